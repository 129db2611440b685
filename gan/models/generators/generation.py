"""Render images deterministically from a generator, a seed and an index.

Floating-point results depend on how many images are computed together. The generator therefore always
computes a fixed group of *m* images (a micro-batch), even if only one of them is wanted. Image *i* is row *i
mod m* of micro-batch *i div m*. To keep results repeatable, each micro-batch runs in float32 on one thread.
Several micro-batches run in parallel, as far as cores and memory allow.

PyTorch is imported only for a generator that needs it, and not for one in an ONNX file.
"""

import itertools
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from facechain.consensus.latent_vectors import MAX_INDEX
from facechain.gan.base.errors import ConfigError, check_range
from facechain.gan.models.latents import latent_batch
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.portraits.codes import portrait_codes
from facechain.media.portraits.options import PortraitOptions
from facechain.system.resources import spare_memory_bytes, usable_cores
from facechain.system.workers.worker_calls import map_in_threads

from .call_memory import calls_that_fit, measure_call
from .onnx_generator import Floats, OnnxGenerator, OnnxRenderer, open_onnx_renderer

if TYPE_CHECKING:
    import torch

    from facechain.gan.base.device import Device
    from facechain.gan.models.checkpoints import LoadedGenerator

type AnyGenerator = LoadedGenerator | OnnxGenerator
type MapIndices = Callable[[Callable[[range], Floats], Iterable[range]], Iterable[Floats]]
"""Works like `map`, but may call the function in other processes."""

DEFAULT_MICRO_BATCH = 64
DEFAULT_MICRO_BATCH_PIXELS = DEFAULT_MICRO_BATCH * 128 * 128
"""Most pixels of a micro-batch whose size the user did not choose, because a generator's memory grows with them."""
MAX_MICRO_BATCH = 4096
NAME_DIGITS = 8
OUTPUT_PIXEL_BYTES = 48
"""The memory for each pixel of a micro-batch while it is rounded: four copies of three float32 values."""

_FITTING_CALLS: dict[tuple[bytes, int], int] = {}
"""How many calls fit into memory, by the generator's hash and the micro-batch size.

Only a process's first measurement is valid, because later calls reuse the memory that the runtime has kept.
"""


class Renderer:
    """Generates images reproducibly from one generator and one seed. Each image is identified by its index.

    Args:
        loaded: the generator.
        seed: 32 bytes that, with an image's index, determine its latent vector.
        device: where to compute: `auto`, `cpu`, `cuda` or an open device. bfloat16 is never used.
        micro_batch: the number of images per generator call. It must be recorded, because it can affect the
            pixels.
        workers: the most parallel generator calls; by default one per processor. Fewer run if memory is short,
            and one on a GPU.
        first_way: compute in the other way in which registered images were made (see `TorchRenderer`).
        portraits: the people and attributes to draw. Only a portrait generator takes these options.
    """

    def __init__(
        self,
        loaded: AnyGenerator,
        *,
        seed: bytes,
        device: Device | str,
        micro_batch: int = DEFAULT_MICRO_BATCH,
        workers: int | None = None,
        first_way: bool = False,
        portraits: PortraitOptions | None = None,
    ) -> None:
        check_range("the micro-batch size", micro_batch, 1, MAX_MICRO_BATCH)
        self.seed = seed
        self.digest = loaded.digest
        self.micro_batch = micro_batch
        self.portraits = portrait_options_for(loaded, portraits)
        self._latents = partial(_latents, seed, loaded.latent_dimension, self.portraits)
        renderer: OnnxRenderer | TorchRenderer
        if isinstance(loaded, OnnxGenerator):
            renderer = open_onnx_renderer(loaded, device, micro_batch=micro_batch)
        else:
            from .torch_renderer import TorchRenderer

            renderer = TorchRenderer.of(loaded, device, first_way=first_way, micro_batch=micro_batch)
        self._generate = renderer
        self.gpu = (
            None if isinstance(renderer, OnnxRenderer) or renderer.where.type == "cpu" else renderer.where
        )
        """The GPU on which PyTorch computes, if there is one."""
        self.facts: Mapping[str, str] = renderer.facts
        """The kind of device that computes, and the version of the library, as a generation stage records them."""
        self._is_one_by_one = isinstance(renderer, OnnxRenderer) and renderer.is_one_by_one
        self._workers = (workers or usable_cores()) if self.facts["device"] == "cpu" else 1
        self._call_key = loaded.digest, micro_batch
        self._kept_bytes = loaded.trial_bytes if isinstance(loaded, OnnxGenerator) else 0
        self.image_pixels = loaded.width * loaded.height
        self._output_bytes = OUTPUT_PIXEL_BYTES * micro_batch * self.image_pixels

    def render(self, indices: Sequence[int]) -> Generator[tuple[int, Pixels]]:
        """Generate the images with these indices, which must ascend. Yield each index with its uint8 image (H, W, 3)."""
        if list(indices) != sorted(set(indices)) or not all(0 <= i <= MAX_INDEX for i in indices):
            raise ConfigError(
                f"generator indices must be in ascending order between 0 and {MAX_INDEX}, but they run from "
                f"{indices[0]} to {indices[-1]}"
            )
        wanted = [
            (block, list(members))
            for block, members in itertools.groupby(indices, lambda index: index // self.micro_batch)
        ]
        rendered = self._in_parallel(self._render_members, wanted)
        for (_, members), images in zip(wanted, rendered, strict=True):
            yield from zip(members, images, strict=True)

    def _render_members(self, wanted: tuple[int, list[int]]) -> Pixels:
        block, members = wanted
        if self._is_one_by_one:
            return self._generate(self._latents(members))
        return self.render_micro_batch(block)[[index % self.micro_batch for index in members]]

    def render_micro_batches(self, blocks: Sequence[int], map_codes: MapIndices = map) -> Iterator[Pixels]:
        """Yield the generated images one micro-batch (the images of one generator call) at a time.

        `blocks` has the numbers of the wanted micro-batches. Worker threads render the next few in advance. Deriving
        the code of a portrait takes longer than a GPU needs to draw it, so `map_codes` can share out that work.
        """
        if self.portraits is None:
            return self._in_parallel(self.render_micro_batch, blocks)
        return self._in_parallel(self._generate, map_codes(self._latents, map(self._indices, blocks)))

    def _in_parallel[JobT](self, render: Callable[[JobT], Pixels], jobs: Iterable[JobT]) -> Iterator[Pixels]:
        jobs = iter(jobs)
        if (
            self._workers > 1
            and self._call_key not in _FITTING_CALLS
            and (job := next(jobs, None)) is not None
        ):
            first = self._fit_to_memory(partial(render, job))
            if first is None:
                jobs = itertools.chain([job], jobs)
            else:
                yield first
        workers = min(self._workers, _FITTING_CALLS.get(self._call_key, 1))
        yield from map_in_threads(render, jobs, threads=workers, name="render")

    def _fit_to_memory(self, first_call: Callable[[], Pixels]) -> Pixels | None:
        """Work out how many calls fit into memory. Return the result of `first_call` if it had to be measured.

        Images that are computed one by one take no more than the generator's trial images did.
        """
        spare_bytes = spare_memory_bytes() + self._kept_bytes
        images, grown_bytes = (None, 0) if self._is_one_by_one else measure_call(first_call)
        call_bytes = self._kept_bytes + max(grown_bytes, self._output_bytes)
        _FITTING_CALLS[self._call_key] = calls_that_fit(call_bytes=call_bytes, spare_bytes=spare_bytes)
        return images

    def render_micro_batch(self, block: int) -> Pixels:
        """Generate one micro-batch: the group of images that the generator computes in a single call.

        Group number `block` has the m = `self.micro_batch` images that start at index `block` * m. The result
        has the shape (m, H, W, 3).
        """
        return self._generate(self._latents(self._indices(block)))

    def _indices(self, block: int) -> range:
        return range(block * self.micro_batch, (block + 1) * self.micro_batch)


def _latents(
    seed: bytes, dimension: int, portraits: PortraitOptions | None, indices: Sequence[int]
) -> Floats:
    if portraits is None:
        return latent_batch(seed, indices, dimension)
    return portrait_codes(seed, indices, portraits)[0]


def draws_portraits(source: object) -> bool:
    """Return whether a source of images is a portrait generator."""
    return isinstance(source, OnnxGenerator) and source.is_portraits


def portrait_options_for(loaded: object, given: PortraitOptions | None) -> PortraitOptions | None:
    """Return the options with which a generator draws people, or None if it is no portrait generator.

    Raises:
        ConfigError: options are given, but the source of the images cannot follow them.
    """
    if draws_portraits(loaded):
        return given or PortraitOptions()
    if given not in {None, PortraitOptions()}:
        raise ConfigError(
            "only a portrait generator can produce a specific kind of person, or several images of the "
            "same person",
            advice="use --generator portraits, or omit --with, --per-person and --variety",
        )
    return None


def default_micro_batch(width: int, height: int) -> int:
    """Return the micro-batch for images of this size: `DEFAULT_MICRO_BATCH`, or less above 128 pixels a side."""
    return max(1, min(DEFAULT_MICRO_BATCH, DEFAULT_MICRO_BATCH_PIXELS // (width * height)))


def quantize(images: torch.Tensor) -> Pixels:
    """Convert images (N, 3, H, W) in [-1, 1] to uint8 (N, H, W, 3), rounding half to even."""
    from .torch_renderer import levels

    return levels(images).cpu().numpy()


def image_name(index: int) -> str:
    """Return the file name of the generated image number `index`: the zero-padded number, then `.png`."""
    return f"{index:0{NAME_DIGITS}d}.png"
