"""Writes a batch of generated images to a folder (layout: docs/formats.md).

The folder is built under a temporary name, synced and then renamed. An incomplete one therefore never has the final
name, even after a power cut.
"""

import hashlib
import itertools
import shutil
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from facechain.consensus.image_records import Record, Records
from facechain.gan.base.errors import BatchFolderError
from facechain.gan.base.json_files import canonical_json
from facechain.gan.base.provenance_records import StageRecord, extend
from facechain.gan.models.generators.generation import (
    ImageObject,
    describe_object,
    image_name,
    manifest_bytes,
)
from facechain.gan.models.generators.image_workers import pieces
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.dataset.batch_file import FORMAT
from facechain.media.dataset.layout import BATCH_FILE, IMAGES, MANIFEST_FILE, PERCEPTUAL_FILE, RECORDS_FILE
from facechain.media.files.file_origin import ORIGIN_FIELD, REAL_FACES
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.media.pixels.perceptual_hashing import perceptual_hashes
from facechain.media.pixels.pixel_hashing import Pixels as DecodedImage
from facechain.media.pixels.pixel_hashing import pixel_hash
from facechain.media.pixels.png_encoding import PngEncoding, encode_png
from facechain.system.files.atomic_write import Durability, sync_folder, write_file
from facechain.system.files.synced import make_folders, sync_tree
from facechain.system.workers.worker_calls import WorkerCalls, map_in_threads

THREADED_PIXELS = 128 * 128
"""Without worker processes, smaller images are encoded on one thread, because threads would contend for the GIL."""

Mark = Callable[[bytes], bytes]
"""A function that adds provenance metadata to a PNG file without changing its pixels."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EncodedImages:
    """Generated images as PNG files, with their file, pixel and perceptual hashes.

    The images are sorted by generator index: the number that, with the batch's seed, determines an image's
    latent vector. `files` is empty once they have been written.
    """

    indices: tuple[int, ...]
    width: int
    height: int
    files: tuple[bytes, ...]
    objects: tuple[ImageObject, ...]
    pixel_hashes: tuple[bytes, ...]
    perceptual: tuple[bytes, ...]

    def records(self, labels: Sequence[int]) -> Records:
        """Return the entry that goes on the chain for each image: its hashes, its number and its cluster.

        The number ("generator index") and the batch's seed together determine the image. `labels` has each
        image's cluster number.
        """
        rows = zip(self.pixel_hashes, self.objects, self.indices, labels, strict=True)
        return Records.of(
            Record(pixel_hash=pixel, file_hash=item.file_hash, generator_index=index, cluster=int(label))
            for pixel, item, index, label in rows
        )

    def manifest(self) -> bytes:
        return manifest_bytes(self.objects)


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchFacts:
    """The settings and provenance of a batch of generated images, such as its seed, to be saved in `batch.json`."""

    public: bool
    seed: bytes | None
    micro_batch: int
    """0 if the images cannot be generated again."""
    stages: tuple[StageRecord, ...]
    model: str | None
    clustering: str | None
    filter: str | None
    store: str | None
    is_seed_random: bool | None = None
    has_real_faces: bool = False
    verdict: GeneratorVerdict | None = None


def encode_images(
    indices: Sequence[int],
    images: Pixels,
    *,
    encoding: PngEncoding = PngEncoding.STANDARD,
    on_image: Callable[[], object] = lambda: None,
    mark: Mark | None = None,
    threads: int = 1,
    calls: WorkerCalls | None = None,
) -> EncodedImages:
    """Encode uint8 images (N, H, W, 3) as PNG files, and return them with their file, pixel and perceptual hashes.

    `mark`, if given, adds provenance metadata to each file before the file is hashed. It runs in the caller's
    thread. The other work is done by the pool `calls`, or else by `threads` threads.
    """
    height, width = images.shape[1:3]
    threads = threads if height * width >= THREADED_PIXELS else 1
    spread = partial(map_in_threads, threads=threads) if calls is None else calls.map
    done: list[_EncodedImage] = []
    for image in itertools.chain.from_iterable(
        spread(partial(_encode_piece, encoding=encoding), pieces(images))
    ):
        done.append(image if mark is None else image.with_file(mark(image.file)))
        on_image()
    return EncodedImages(
        indices=tuple(indices),
        width=width,
        height=height,
        files=tuple(image.file for image in done),
        objects=tuple(image.described for image in done),
        pixel_hashes=tuple(image.pixel_hash for image in done),
        perceptual=tuple(image.perceptual for image in done),
    )


class _EncodedImage(NamedTuple):
    file: bytes
    described: ImageObject
    pixel_hash: bytes
    perceptual: bytes

    def with_file(self, file: bytes) -> _EncodedImage:
        return self._replace(file=file, described=describe_object(file))


def _encode_piece(images: Pixels, encoding: PngEncoding) -> list[_EncodedImage]:
    files = (encode_png(pixels, encoding) for pixels in images)
    return [
        _EncodedImage(file, describe_object(file), pixel_hash(DecodedImage.from_array(pixels)), perceptual)
        for pixels, file, perceptual in zip(images, files, perceptual_hashes(images), strict=True)
    ]


def join_encoded(parts: Sequence[EncodedImages]) -> EncodedImages:
    """Merge several `EncodedImages` (PNG files with their hashes) into one, in the given order."""
    return EncodedImages(
        indices=tuple(itertools.chain.from_iterable(part.indices for part in parts)),
        width=parts[0].width,
        height=parts[0].height,
        files=tuple(itertools.chain.from_iterable(part.files for part in parts)),
        objects=tuple(itertools.chain.from_iterable(part.objects for part in parts)),
        pixel_hashes=tuple(itertools.chain.from_iterable(part.pixel_hashes for part in parts)),
        perceptual=tuple(itertools.chain.from_iterable(part.perceptual for part in parts)),
    )


def check_new(path: Path) -> None:
    """Raise `BatchFolderError` if `path` already exists."""
    if path.exists():
        raise BatchFolderError(f"the batch folder {path} already exists", advice="choose another --out")


def building_path(path: Path) -> Path:
    """Return the name that the batch folder `path` has until it is complete."""
    return path.with_name(f".{path.name}.building")


def start_building(path: Path) -> Path:
    """Create and return the temporary folder in which the batch `path` is built.

    A temporary folder left by an interrupted run is deleted first.
    """
    building = building_path(path)
    shutil.rmtree(building, ignore_errors=True)
    make_folders(path.parent)
    (building / IMAGES).mkdir(parents=True)
    return building


@contextmanager
def building_folder(path: Path) -> Iterator[Path]:
    """Provide a folder in which to build a batch. It is renamed to `path` at the end, or removed after an error."""
    check_new(path)
    building = start_building(path)
    try:
        yield building
        sync_tree(building)
        check_new(path)  # it may have been created meanwhile
        building.rename(path)
        sync_folder(path.parent)
    except BaseException:
        shutil.rmtree(building, ignore_errors=True)
        raise


def write_image_files(
    folder: Path, encoded: EncodedImages, on_image: Callable[[], object] = lambda: None
) -> None:
    """Add the files of some images to a batch folder that is being built."""
    for index, data in zip(encoded.indices, encoded.files, strict=True):
        write_file(f"{folder}/{IMAGES}/{image_name(index)}", data, durability=Durability.NONE)
        on_image()


def read_image_files(folder: Path, indices: Sequence[int]) -> Iterator[bytes]:
    """Yield the files of the images with these generator indices from a batch folder."""
    return ((folder / IMAGES / image_name(index)).read_bytes() for index in indices)


def read_records(folder: Path) -> Records:
    """Return the records of a finished batch folder."""
    return Records((folder / RECORDS_FILE).read_bytes())


def cluster_sizes(folder: Path) -> list[int]:
    """Return the number of images in each cluster of a finished batch folder."""
    return list(Counter(record.cluster for record in read_records(folder)).values())


def write_records(folder: Path, encoded: EncodedImages, *, labels: Sequence[int], facts: BatchFacts) -> None:
    """Write the files that describe all images of a batch, from which `facechain submit` registers it."""
    manifest = encoded.manifest()
    (folder / MANIFEST_FILE).write_bytes(manifest)
    (folder / RECORDS_FILE).write_bytes(encoded.records(labels).packed)
    if facts.public:
        (folder / PERCEPTUAL_FILE).write_bytes(b"".join(encoded.perceptual))
    (folder / BATCH_FILE).write_bytes(canonical_json(_describe(encoded, manifest, facts)))


def _describe(encoded: EncodedImages, manifest: bytes, facts: BatchFacts) -> dict[str, object]:
    return {
        "format": FORMAT,
        "count": len(encoded.indices),
        "width": encoded.width,
        "height": encoded.height,
        "public": facts.public,
        "seed": facts.seed.hex() if facts.public and facts.seed else None,
        **({} if facts.is_seed_random is None else {"random_seed": facts.is_seed_random}),
        "micro_batch": facts.micro_batch,
        "manifest_sha256": hashlib.sha256(manifest).hexdigest(),
        "stages": [record.to_json() for record in extend(facts.stages)],
        "model": facts.model,
        "clustering": facts.clustering,
        "filter": facts.filter,
        "store": facts.store,
        **({} if facts.verdict is None else {VERDICT_FIELD: facts.verdict.to_json()}),
        **({ORIGIN_FIELD: REAL_FACES} if facts.has_real_faces else {}),
    }
