"""The stages of the pipeline, in their order. Each takes a chunk, and returns it with more of its fields filled.

A function here returns its stage, or None if the batch does not need it. No stage depends on which other images
are in its chunk, so the files are the same on any number of cores.
"""

import hashlib
from collections.abc import Callable, Generator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray

from facechain.gan.models.generators.generation import MapIndices, Renderer, image_name
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.errors import MarkError
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.perceptual_hashing import perceptual_hashes
from facechain.media.pixels.pixel_hashing import Pixels as DecodedImage
from facechain.media.pixels.pixel_hashing import pixel_hash
from facechain.media.pixels.png_encoding import PngEncoding, encode_png

from .chunk import Chunk
from .workers import Place, Stage

if TYPE_CHECKING:
    import torch

    from facechain.media.watermark.interface import Watermarks

    from .clusters.image_features import Features
    from .existing_images.image_folder import FolderReader
    from .filtering.recognizer_filter import RecognizerFilter
    from .filtering.release_filter import ReleaseFilter
    from .imagestore import ImageStore
    from .options import Mark

LABELLED_AT_ONCE: Final = 32
"""The classifier's results depend on its groups of this size, so a chunk that it labels must have whole groups."""

type Classify = Callable[[Pixels], NDArray[np.float32]]
"""Returns the probability of each facial expression for RGB images."""


def generate(source: Renderer | FolderReader, blocks: range, map_codes: MapIndices = map) -> Generator[Chunk]:
    """Yield a chunk for each of the micro-batches with the numbers `blocks`."""
    if isinstance(source, Renderer):
        micro_batches = source.render_micro_batches(blocks, map_codes)
    else:
        micro_batches = source.render_micro_batches(blocks)
    for block, pixels in zip(blocks, micro_batches, strict=True):
        start = block * source.micro_batch
        yield Chunk(indices=range(start, start + len(pixels)), pixels=pixels, computed_by=source.facts)


def release_filter(opened: ReleaseFilter | None, gpu: torch.device | None = None) -> Stage | None:
    """Note the images that resemble a real face, and search on `gpu` for that. A recogniser uses all cores by itself."""
    if opened is None:
        return None
    search = None
    if gpu is not None:
        from .filtering.gpu_search import GpuSearch

        search = GpuSearch(gpu)

    def check(chunk: Chunk) -> Chunk:
        return replace(chunk, rejected=np.flatnonzero(~opened.check(chunk.pixels, search).accepted).tolist())

    return Stage(check, Place.ANY_THREAD if _recognizers(opened) == [] else Place.MAIN_THREAD)


def _recognizers(opened: ReleaseFilter) -> list[RecognizerFilter]:
    from .filtering.combined_filter import CombinedFilter
    from .filtering.recognizer_filter import RecognizerFilter

    parts = opened.parts if isinstance(opened, CombinedFilter) else [opened]
    return [part for part in parts if isinstance(part, RecognizerFilter)]


def describe(features: Features | None) -> Stage | None:
    """Compute what the images are clustered by. Other machines might round differently, and so change the clusters."""
    return None if features is None else Stage(partial(_describe, features), Place.ANY_PROCESS)


def _describe(features: Features, chunk: Chunk) -> Chunk:
    return replace(chunk, features=features(chunk.pixels))


def find_faces(opened: ReleaseFilter | None) -> Stage | None:
    """Note the images that a recogniser could not compare. A Ray worker or an earlier run may have filtered them."""
    if opened is None or not (recognizers := _recognizers(opened)):
        return None

    def find(chunk: Chunk) -> Chunk:
        faces = zip(chunk.indices, map(recognizers[0].reader.find, chunk.pixels), strict=True)
        return replace(chunk, without_face=[index for index, face in faces if face is None])

    return Stage(find, Place.ANY_THREAD)


def watermark(watermarks: Watermarks | None, seed: bytes) -> Stage | None:
    """Embed a watermark in each image that can carry one. Algorithms other than our own have a model."""
    if watermarks is None:
        return None
    from facechain.media.watermark.interface import BuiltInWatermarks

    place = Place.ANY_PROCESS if isinstance(watermarks, BuiltInWatermarks) else Place.MAIN_THREAD
    return Stage(partial(_watermark, watermarks, seed), place)


def _watermark(watermarks: Watermarks, seed: bytes, chunk: Chunk) -> Chunk:
    from facechain.media.watermark.interface import embed_in
    from facechain.media.watermark.registration_code import watermark_code

    pixels, unmarked = chunk.pixels.copy(), list(chunk.indices)
    for image, index in zip(pixels, chunk.indices, strict=True):
        with suppress(MarkError):
            image[:] = embed_in(image, watermark_code(seed, index), watermarks)
            unmarked.remove(index)
    return replace(chunk, pixels=pixels, without_watermark=unmarked)


def label(classify: Classify | None) -> Stage | None:
    """Predict each face's expression."""
    if classify is None:
        return None
    return Stage(lambda chunk: replace(chunk, expressions=classify(chunk.pixels).tolist()), Place.ANY_THREAD)


def encode(encoding: PngEncoding, origin: OriginLabel | None = None) -> Stage:
    """Make the PNG files. Their `origin` is written before any signature, which then covers it."""
    return Stage(partial(_encode, encoding, origin), Place.ANY_MACHINE)


def _encode(encoding: PngEncoding, origin: OriginLabel | None, chunk: Chunk) -> Chunk:
    files = [encode_png(image, encoding) for image in chunk.pixels]
    return replace(chunk, files=files if origin is None else list(map(origin.written_into, files)))


def sign(mark: Mark | None) -> Stage | None:
    """Add Content Credentials to the files. No worker gets the key."""
    if mark is None:
        return None
    return Stage(lambda chunk: replace(chunk, files=list(map(mark, chunk.files))), Place.ANY_THREAD)


def hash_images(*, perceptual: bool) -> Stage:
    """Hash the files and the pixels, and drop the pixels."""
    return Stage(partial(_hash, perceptual=perceptual), Place.ANY_MACHINE)


def _hash(chunk: Chunk, *, perceptual: bool) -> Chunk:
    return replace(
        chunk,
        pixels=chunk.pixels[:0].copy(),
        sizes=list(map(len, chunk.files)),
        file_hashes=[hashlib.sha256(file).digest() for file in chunk.files],
        pixel_hashes=[pixel_hash(DecodedImage.from_array(image)) for image in chunk.pixels],
        perceptual=perceptual_hashes(chunk.pixels) if perceptual else (),
    )


def write(folder: Path) -> Stage:
    """Write the files into `folder`, and drop them. The caller syncs the folder once it is complete."""
    return Stage(partial(_write, folder.absolute()), Place.ANY_PROCESS)


def _write(folder: Path, chunk: Chunk) -> Chunk:
    for index, data in zip(chunk.indices, chunk.files, strict=True):
        with open(f"{folder}/{image_name(index)}", "wb") as file:  # noqa: PTH123 - paths as objects are slow
            file.write(data)
    return replace(chunk, files=())


def copy_to_store(folder: Path, store: ImageStore) -> Stage:
    """Copy the files from `folder` to the image store. The caller syncs the store, and a bucket has its own threads."""
    place = Place.MAIN_THREAD if store.folder is None else Place.ANY_PROCESS
    return Stage(partial(_copy, folder.absolute(), store), place)


def _copy(folder: Path, store: ImageStore, chunk: Chunk) -> Chunk:
    store.put_unsynced((folder / image_name(index)).read_bytes() for index in chunk.indices)
    return chunk
