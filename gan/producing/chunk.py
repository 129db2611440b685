"""Defines the chunk, the few images that pass through the stages of the pipeline together."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.image_records import Record, Records
from facechain.gan.base.json_files import canonical_json
from facechain.gan.models.generators.output_folder import MANIFEST_FORMAT
from facechain.gan.real_faces.datasets import Pixels

_JOINED: Final = (
    *("indices", "without_face", "without_watermark", "expressions"),
    *("sizes", "file_hashes", "pixel_hashes", "perceptual"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Chunk:
    """Some images in the order of their generator indices, with what the stages so far have found out about them.

    The fields are in the order of the stages that fill them. A chunk loses its pixels when it is hashed, and its
    files when they are written, so the chunks of a whole batch fit into memory.
    """

    indices: Sequence[int]
    pixels: Pixels
    """The shape is (N, H, W, 3), or (0, H, W, 3) once the pixels are no longer needed."""
    computed_by: Mapping[str, str] = field(default_factory=dict)
    """The kind of device that generated the images, and the version of its library."""
    rejected: Sequence[int] = ()
    """The rows that resemble a real face."""
    features: NDArray[Any] | None = None
    """The rows by which the images are clustered."""
    without_face: Sequence[int] = ()
    """The indices of the images that a recogniser could not compare, because no face was found in them."""
    without_watermark: Sequence[int] = ()
    expressions: Sequence[Sequence[float]] = ()
    """The probability of each facial expression."""
    files: Sequence[bytes] = ()
    sizes: Sequence[int] = ()
    file_hashes: Sequence[bytes] = ()
    pixel_hashes: Sequence[bytes] = ()
    perceptual: Sequence[bytes] = ()

    @classmethod
    def joined(cls, chunks: Iterable[Chunk]) -> Chunk:
        """Join the chunks that have left the pipeline."""
        columns: dict[str, Any] = {name: [] for name in _JOINED}
        pixels = np.empty((0, 0, 0, 3), np.uint8)
        for chunk in chunks:
            pixels = chunk.pixels
            for name, column in columns.items():
                column.extend(getattr(chunk, name))
        return cls(pixels=pixels, **columns)

    def sorted(self) -> Chunk:
        """Return the hashes of a joined chunk in the order of their indices."""
        order = np.argsort(self.indices).tolist()
        names = ("indices", "sizes", "file_hashes", "pixel_hashes")
        columns: dict[str, Any] = {name: list(map(getattr(self, name).__getitem__, order)) for name in names}
        return Chunk(pixels=self.pixels, **columns)

    @property
    def width(self) -> int:
        return int(self.pixels.shape[2])

    @property
    def height(self) -> int:
        return int(self.pixels.shape[1])

    def records(self, clusters: Sequence[int]) -> Records:
        """Return what goes on the chain for each image: its hashes, its generator index and its cluster."""
        rows = zip(self.pixel_hashes, self.file_hashes, self.indices, clusters, strict=True)
        return Records.of(
            Record(pixel_hash=pixel, file_hash=file, generator_index=index, cluster=cluster)
            for pixel, file, index, cluster in rows
        )

    def manifest(self) -> bytes:
        """Return the list of the files' hashes and sizes as canonical JSON. docs/formats.md describes it."""
        entries = [
            {"media_type": "image/png", "name": file_hash.hex(), "size": size}
            for file_hash, size in zip(self.file_hashes, self.sizes, strict=True)
        ]
        return canonical_json({"format": MANIFEST_FORMAT, "objects": entries})
