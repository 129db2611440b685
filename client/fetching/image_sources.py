"""Gets each image of a batch from the cheapest source that has it.

These are, in order: the folder itself, the files that the node holds, the built-in generator, and the node's peers.
The peers come before the generator if that gives other bytes, as it does for files with Content Credentials.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby, islice
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.node_requests import NodeBusy
from facechain.client.base.retries import RequestSize
from facechain.media.pixels.pixel_hashing import Pixels, file_hash, pixel_hash
from facechain.media.pixels.png_encoding import encode_as_registered
from facechain.media.portraits.recipe import (
    CannotRegenerate,
    PortraitRecipe,
    names_portraits,
    portrait_recipe,
)
from facechain.system.resources import usable_cores

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember

    from .fetch_nodes import FetchNodes
    from .image_files import ImageFiles

IMAGES_PER_STEP: Final = 64
"""The number of images handled in one call in a worker thread. Cancellation waits for running calls."""
FIRST_REQUEST_IMAGES: Final = 12
REQUEST_IMAGES_MAX: Final = 256
GENERATED_PER_STEP: Final = 16
"""The portraits that a core generates, encodes and saves in one step."""
STEPS_AT_ONCE: Final = 4
SINGLE_REQUESTS_AT_ONCE: Final = 8


async def gather_images(
    nodes: FetchNodes | None, images: Sequence[BatchMember], files: ImageFiles
) -> list[str]:
    """Get as many of the images as possible into `files`. Return the reasons why portraits could not be generated.

    Without `nodes`, nothing is downloaded.
    """
    earlier = [image for image in images if image.stem in files.earlier]
    await _in_parallel(lambda step: in_thread(files.keep, step), _steps(earlier), STEPS_AT_ONCE)
    images = files.obtainable(images)
    if nodes is None:
        return await _gather_from(None, images, files)
    obstacles: list[str] = []

    async def get(client: NodeApi) -> list[bytes]:
        wanted = [image for image in images if image.record.file_hash not in nodes.stopped]
        try:
            obstacles[:] = await _gather_from(client, wanted, files)
        finally:
            if files.rejected:
                nodes.on_wrong_file()
        return [] if files.rejected else [image.record.file_hash for image in files.lacking(wanted)]

    await nodes.gather(get)
    return obstacles


async def _gather_from(client: NodeApi | None, images: Sequence[BatchMember], files: ImageFiles) -> list[str]:
    if client is not None:
        await _download_held(client, files, files.lacking(images))
    obstacles = []
    for part, members in groupby(files.lacking(images), key=lambda image: image.part):
        lacking = list(members)
        try:
            await _generate_lacking(client, files, portrait_recipe(part.provenance, part.seed), lacking)
        except CannotRegenerate as error:
            if client is not None:
                await _download_from_peers(client, files, lacking)
            if names_portraits(part.provenance) and files.lacking(lacking):
                obstacles.append(str(error))
    return list(dict.fromkeys(obstacles))


async def _download_held(client: NodeApi, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    """Download images in bulk.

    On a slow connection each request asks for fewer images, so that an interrupted run loses little.
    """
    size, remaining = RequestSize(FIRST_REQUEST_IMAGES, least=1, most=REQUEST_IMAGES_MAX), iter(images)

    async def download(step: Sequence[BatchMember]) -> None:
        with size.measuring(len(step)):
            while step and (sent := await client.image_objects([image.record.file_hash for image in step])):
                await in_thread(files.add_downloads, step[: len(sent)], sent)
                step = step[len(sent) :]
        if step:  # the node does not send files in bulk
            await _download_each(client, files, step)

    def steps() -> Iterator[Sequence[BatchMember]]:
        # Requests of equal size would end together, and leave the line idle while their files are saved.
        while step := list(islice(remaining, random.randint((size.value + 1) // 2, size.value))):  # noqa: S311
            yield step

    await _in_parallel(download, steps(), STEPS_AT_ONCE)


async def _download_each(client: NodeApi, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    """Request the files one by one, which makes the node ask its peers."""

    async def download(single: Sequence[BatchMember]) -> None:
        try:
            data = await client.image_object(single[0].record.file_hash)
        except NodeBusy as error:
            if error.code != "object-unreadable":
                raise
            files.unreadable[single[0].stem] = error.message
            return
        if data:
            await in_thread(files.add_downloads, single, [data])

    await _in_parallel(download, _steps(images, 1), SINGLE_REQUESTS_AT_ONCE)


async def _download_from_peers(client: NodeApi, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    """Request files that the node lacks, until a whole step brings none. Each that nobody has takes it a second.

    The order is random, so that a gap in the batch does not hide the files after it.
    """
    for step in _steps(random.sample(images, len(images))):
        await _download_each(client, files, step)
        if len(files.lacking(step)) == len(step):
            return


async def _generate_lacking(
    client: NodeApi | None, files: ImageFiles, recipe: PortraitRecipe, images: Sequence[BatchMember]
) -> None:
    from facechain.media.regeneration import render_portrait_group

    def render(step: Sequence[BatchMember]) -> list[tuple[bytes, bytes]]:
        indices = [image.record.generator_index for image in step]
        return list(map(_hash_and_encode, render_portrait_group(recipe, indices), step, strict=True))

    def generate(step: Sequence[BatchMember]) -> None:
        for image, result in zip(step, render(step), strict=True):
            files.add_generated(image, *result)

    if client is not None:
        ((_, trial),) = await in_thread(render, images[:1])
        if file_hash(trial) != images[0].record.file_hash:
            with suppress(NodeBusy):
                await _download_from_peers(client, files, images)
    steps = _steps(files.lacking(images), GENERATED_PER_STEP)
    await _in_parallel(lambda step: in_thread(generate, step), steps, usable_cores())


def _hash_and_encode(pixels: Pixels, image: BatchMember) -> tuple[bytes, bytes]:
    return pixel_hash(pixels), encode_as_registered(pixels.to_array(), image.record.file_hash)


def _steps(images: Sequence[BatchMember], size: int = IMAGES_PER_STEP) -> Iterator[Sequence[BatchMember]]:
    return (images[start : start + size] for start in range(0, len(images), size))


async def _in_parallel(
    work: Callable[[Sequence[BatchMember]], Awaitable[None]],
    steps: Iterator[Sequence[BatchMember]],
    tasks: int,
) -> None:
    """Do `work` on each step, in several tasks. The first error cancels the others, and is raised by itself."""

    async def run() -> None:
        for step in steps:
            await work(step)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(tasks):
                group.create_task(run())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
