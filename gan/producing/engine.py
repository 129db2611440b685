"""Defines the "engines", the objects that generate, filter and encode a batch's images on this machine.

The module `ray_engine` does the same on a cluster. Every engine divides the images by index into the same
fixed-size groups (micro-batches), and computes each group on one thread. All engines therefore give the same
bytes. Steps that need all images at once, such as removing duplicates and clustering, are in the module
`produce`.

The last bit of a floating-point network may still differ between types of processor. A failed reproduction
therefore does not prove fraud.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.producing.existing_images.image_folder import FolderReader
from facechain.gan.producing.filtering.release_filter import ReferenceFilter, ReleaseFilter
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.system.resources import usable_cores
from facechain.system.workers.worker_calls import WorkerCalls

from .folder import EncodedImages, Mark, encode_images
from .imagestore import ImageStore

OnDone = Callable[[int], object]


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidates:
    """One micro-batch of generated images, and which of them differ enough from real faces to be released.

    A micro-batch is a fixed-size group of images that the generator computes in one call. Micro-batches are
    numbered, and the field `block` is this one's number.
    """

    block: int
    images: Pixels
    """The rendered images, with shape (micro-batch size, H, W, 3)."""
    accepted: NDArray[np.bool_]
    """One flag per image: false if the image was rejected for resembling a training face."""
    computed_by: Mapping[str, str] = field(default_factory=dict)
    """The kind of device that generated the images, and the version of its library."""


class Engine(Protocol):
    """The interface for generating a batch's images, rejecting those like a training face, and encoding the rest."""

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        """Generate images and check that they resemble no training face, yielding one group at a time.

        `blocks` has the numbers of the groups (micro-batches of a fixed size), which are yielded in that
        order.
        """

    def encode(
        self, indices: Sequence[int], images: Pixels, encoding: PngEncoding, on_done: OnDone
    ) -> EncodedImages:
        """Encode images (N, H, W, 3) as PNG, hash the files, and save them in the image store if there is one.

        `on_done` is called with the number of images finished since its last call.
        """


class LocalEngine:
    """Generates or reads a batch's images, and filters and encodes them, on all cores of this machine.

    `calls` is the pool that does so. Without one, threads of this process encode, and a single thread filters.
    """

    def __init__(
        self,
        renderer: Renderer | FolderReader,
        *,
        release_filter: ReleaseFilter | None,
        store: ImageStore | None,
        calls: WorkerCalls | None = None,
    ) -> None:
        self._calls = calls
        self._renderer = renderer
        self._filter = release_filter
        # A caller's own `check` may not be thread-safe. That of `RecognizerFilter` uses all cores by itself.
        self._is_thread_safe = getattr(type(release_filter), "check", None) is ReferenceFilter.check
        self._store = store

    @property
    def is_on_gpu(self) -> bool:
        """Whether the images are generated on a GPU, which leaves the CPU free for other work."""
        return self._renderer.facts.get("device", "cpu") != "cpu"

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        from threadpoolctl import threadpool_limits

        rendered = zip(blocks, self._renderer.render_micro_batches(blocks), strict=True)
        # NumPy's limit belongs to the whole process, so it is set once for all threads that filter.
        with threadpool_limits(limits=1):
            if self._calls is not None and self._is_thread_safe:
                yield from self._calls.map(self._filtered, rendered, here=True)
            else:
                yield from map(self._filtered, rendered)

    def _filtered(self, rendered: tuple[int, Pixels]) -> Candidates:
        block, images = rendered
        if self._filter is not None and self._is_thread_safe:
            accepted = self._filter.check(images).accepted
        else:
            accepted = apply_release_filter(self._filter, images)
        return Candidates(block=block, images=images, accepted=accepted, computed_by=self._renderer.facts)

    def encode(
        self, indices: Sequence[int], images: Pixels, encoding: PngEncoding, on_done: OnDone
    ) -> EncodedImages:
        encoded = encode_images(
            indices,
            images,
            encoding=encoding,
            on_image=lambda: on_done(1),
            threads=usable_cores(),
            calls=self._calls,
        )
        self.store(encoded.files)
        return encoded

    def store(self, files: Iterable[bytes]) -> None:
        """Save PNG files in the image store, if there is one."""
        if self._store is not None:
            self._store.put_all(files)


class MarkingEngine:
    """Wraps another `Engine` and adds provenance metadata, such as a signed manifest, to each PNG file.

    The wrapped engine renders. The pool `calls` encodes. Signing happens in this process, so workers never get the key.
    """

    def __init__(
        self, engine: Engine, *, mark: Mark, store: ImageStore | None, calls: WorkerCalls | None = None
    ) -> None:
        self._calls = calls
        self._engine = engine
        self._mark = mark
        self._store = store

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        return self._engine.candidates(blocks)

    def encode(
        self, indices: Sequence[int], images: Pixels, encoding: PngEncoding, on_done: OnDone
    ) -> EncodedImages:
        """Encode images as PNG files with provenance metadata, and return the files with their hashes.

        If this engine was given an image store, the files are also saved there.
        """
        encoded = encode_images(
            indices,
            images,
            encoding=encoding,
            on_image=lambda: on_done(1),
            mark=self._mark,
            threads=usable_cores(),
            calls=self._calls,
        )
        if self._store is not None:
            self._store.put_all(encoded.files)
        return encoded


def apply_release_filter(release_filter: ReleaseFilter | None, images: Pixels) -> NDArray[np.bool_]:
    """Return a mask that is true for each of the images (N, H, W, 3) that may be released.

    `release_filter` rejects images that resemble a training face. If it is None, all images pass. The result
    does not depend on the number of CPU cores.
    """
    if release_filter is None:
        return np.ones(len(images), dtype=np.bool_)
    from threadpoolctl import threadpool_limits

    with threadpool_limits(limits=1):  # sums split by thread would differ in the last bits
        return release_filter.check(images).accepted
