"""Render images deterministically from a generator, a seed and an index, and encode them as PNG.

Floating-point results depend on how many images are computed together. The generator therefore always
computes a fixed group of *m* images (a micro-batch), even if only one of them is wanted. Image *i* is row *i
mod m* of micro-batch *i div m*. To keep results repeatable, each micro-batch runs in float32 on one thread.
Several micro-batches run in parallel.
"""

from __future__ import annotations

import hashlib
import io
import itertools
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import torch
from PIL import Image

from ...consensus.latent_vectors import MAX_INDEX
from ...media.files.atomic_write import write_atomically
from ...media.system.resources import usable_cores
from ..data.datasets import HALF_RANGE, Pixels
from ..device import Device, torch_threads
from ..errors import ConfigError, check_range
from ..json_files import canonical_json
from ..model.checkpoints import LoadedGenerator
from ..model.latents import latent_batch
from ..model.matrix_convolutions import use_fast_cpu_layers

DEFAULT_MICRO_BATCH = 64
MAX_MICRO_BATCH = 4096
GENERATION_THREADS = 1
"""Number of CPU threads for one call of the generator.

With more, PyTorch splits its sums among them, and the pixels would depend on the number of cores.
"""
PNG_COMPRESSION = 6
PNG_MEDIA_TYPE = "image/png"
NAME_DIGITS = 8
MANIFEST_FILE = "manifest.json"
MANIFEST_FORMAT = "facechain-manifest-1"


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageObject:
    """The hash, size and media type of one image file, for the batch's list of files (its manifest)."""

    file_hash: bytes
    size_bytes: int
    media_type: str = PNG_MEDIA_TYPE


@dataclass(frozen=True, slots=True, kw_only=True)
class WrittenImages:
    """Summary of the images that `write_images` wrote."""

    count: int
    first: int
    manifest_digest: bytes
    images_per_second: float


class Renderer:
    """Generates images reproducibly from one generator and one seed. Each image is identified by its index.

    Args:
        loaded: the generator.
        seed: 32 bytes that, with an image's index, determine its latent vector.
        device: where to compute. float32 is used even if the device is set to bfloat16.
        micro_batch: the number of images per generator call. It must be recorded, because it can affect the
            pixels.
        workers: the number of parallel generator calls; by default one per processor, and one on a GPU.
        first_way: compute CPU convolutions as facechain 0.1.0 did, to reproduce its images. That is a third
            slower, and a few images in a hundred differ by a grey level.
    """

    def __init__(
        self,
        loaded: LoadedGenerator,
        *,
        seed: bytes,
        device: Device,
        micro_batch: int = DEFAULT_MICRO_BATCH,
        workers: int | None = None,
        first_way: bool = False,
    ) -> None:
        check_range("the micro-batch size", micro_batch, 1, MAX_MICRO_BATCH)
        self.seed = seed
        self.micro_batch = micro_batch
        self._device = device
        self._dimension = loaded.config.generator.latent_dimension
        self._module = loaded.module.to(device.torch_device)
        on_cpu = device.torch_device.type == "cpu"
        if on_cpu and not first_way:
            use_fast_cpu_layers(self._module)
        self._workers = workers or (usable_cores() if on_cpu else 1)

    def render(self, indices: Sequence[int]) -> Iterator[tuple[int, Pixels]]:
        """Generate the images with these indices, which must ascend. Yield each index with its uint8 image (H, W, 3)."""
        if list(indices) != sorted(set(indices)) or not all(0 <= i <= MAX_INDEX for i in indices):
            raise ConfigError(
                f"generator indices must ascend between 0 and {MAX_INDEX}, but go from {indices[0]} to "
                f"{indices[-1]}"
            )
        wanted = [
            (block, list(members))
            for block, members in itertools.groupby(indices, lambda index: index // self.micro_batch)
        ]
        rendered = self.render_micro_batches([block for block, _ in wanted])
        for (_, members), images in zip(wanted, rendered, strict=True):
            for index in members:
                yield index, images[index % self.micro_batch]

    def render_micro_batches(self, blocks: Sequence[int]) -> Iterator[Pixels]:
        """Yield the generated images one micro-batch (the images of one generator call) at a time.

        `blocks` has the numbers of the wanted micro-batches. Worker threads render the next few in advance.
        """
        waiting: deque[Future[Pixels]] = deque()
        with ThreadPoolExecutor(self._workers, thread_name_prefix="render") as pool:
            try:
                for block in blocks:
                    waiting.append(pool.submit(self.render_micro_batch, block))
                    if len(waiting) > self._workers:
                        yield waiting.popleft().result()
                while waiting:
                    yield waiting.popleft().result()
            finally:
                pool.shutdown(wait=True, cancel_futures=True)

    def render_micro_batch(self, block: int) -> Pixels:
        """Generate one micro-batch: the group of images that the generator computes in a single call.

        Group number `block` has the m = `self.micro_batch` images that start at index `block` * m. The result
        has the shape (m, H, W, 3).
        """
        start = block * self.micro_batch
        latents = latent_batch(self.seed, range(start, start + self.micro_batch), self._dimension)
        with torch.inference_mode(), torch_threads(GENERATION_THREADS):
            images = self._module(torch.from_numpy(latents).to(self._device.torch_device))
            return quantize(images)


def quantize(images: torch.Tensor) -> Pixels:
    """Convert images (N, 3, H, W) in [-1, 1] to uint8 (N, H, W, 3), rounding half to even."""
    scaled = images.float().add(1.0).mul(HALF_RANGE).round().clamp(0, 255).to(torch.uint8)
    result: Pixels = scaled.permute(0, 2, 3, 1).contiguous().cpu().numpy()
    return result


def encode_png(pixels: Pixels) -> bytes:
    """Encode a uint8 image (H, W, 3) as PNG. The same pixels always give the same bytes."""
    buffer = io.BytesIO()
    Image.fromarray(pixels).save(buffer, format="PNG", compress_level=PNG_COMPRESSION)
    return buffer.getvalue()


def image_name(index: int) -> str:
    """Return the file name of the generated image number `index`: the zero-padded number, then `.png`."""
    return f"{index:0{NAME_DIGITS}d}.png"


def describe_object(data: bytes) -> ImageObject:
    """Return a PNG file's SHA-256 and size, as the batch's list of files (its manifest) records them."""
    return ImageObject(file_hash=hashlib.sha256(data).digest(), size_bytes=len(data))


def manifest_bytes(objects: Sequence[ImageObject]) -> bytes:
    """Serialise a batch's list of image files (its manifest) as canonical JSON, ready to be hashed.

    docs/batch-folder.md describes the format.
    """
    entries = [
        {"media_type": item.media_type, "name": item.file_hash.hex(), "size": item.size_bytes}
        for item in objects
    ]
    return canonical_json({"format": MANIFEST_FORMAT, "objects": entries})


def write_images(
    renderer: Renderer,
    out: Path,
    *,
    count: int,
    first: int = 0,
    on_image: Callable[[], object] = lambda: None,
) -> WrittenImages:
    """Generate `count` images, starting at index `first`, and save them as PNG files in the folder `out`.

    A list of the files' hashes and sizes (the manifest) is saved too. Raises `ConfigError` if `out` already
    contains PNG files.
    """
    out.mkdir(parents=True, exist_ok=True)
    if any(out.glob("*.png")):
        raise ConfigError(f"the output folder {out} already contains images", hint="choose another --out")
    objects: list[ImageObject] = []
    started = time.monotonic()
    for index, pixels in renderer.render(range(first, first + count)):
        data = encode_png(pixels)
        (out / image_name(index)).write_bytes(data)
        objects.append(describe_object(data))
        on_image()
    manifest = manifest_bytes(objects)
    write_atomically(out / MANIFEST_FILE, lambda path: path.write_bytes(manifest))
    return WrittenImages(
        count=count,
        first=first,
        manifest_digest=hashlib.sha256(manifest).digest(),
        images_per_second=count / max(time.monotonic() - started, 1e-9),
    )
