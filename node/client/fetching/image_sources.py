"""Gets each image of a batch from the cheapest source that has it.

These are, in order: the folder itself, the files that the node holds, those that it can get from its peers, and
the built-in generator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Final

from ....media.pixels.pixel_hashing import Pixels, pixel_hash
from ....media.pixels.png_encoding import encode_png
from ....media.portraits.recipe import CannotRegenerate, PortraitRecipe, names_portraits, portrait_recipe
from ..base.asyncio_bridge import in_thread
from ..base.node_requests import NodeBusy

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember, BatchPart
    from ..base.low_level_client import NodeApi
    from .image_files import ImageFiles

IMAGES_PER_STEP: Final = 64
"""The images of one request or one call in a thread. A stop waits for the steps that have begun."""
STEPS_AT_ONCE: Final = 4
SINGLE_REQUESTS_AT_ONCE: Final = 8


async def gather_images(client: NodeApi, images: Sequence[BatchMember], files: ImageFiles) -> list[str]:
    """Get as many of the images as possible into `files`. Return the reasons why portraits could not be generated."""
    earlier = [image for image in images if image.stem in files.earlier]
    await _in_parallel(partial(in_thread, files.keep), _steps(earlier), STEPS_AT_ONCE)
    await _in_parallel(partial(_download_held, client, files), _steps(files.lacking(images)), STEPS_AT_ONCE)
    obstacles = []
    for part, members in groupby(files.lacking(images), key=lambda image: image.part):
        lacking = list(members)
        try:
            recipe = await in_thread(_open_generator, part)
        except CannotRegenerate as error:
            await _download_each(client, files, lacking)
            if names_portraits(part.provenance) and files.lacking(lacking):
                obstacles.append(str(error))
            continue
        await _download_while_fruitful(client, files, lacking)
        for step in _steps(files.lacking(lacking)):
            await in_thread(_generate, recipe, files, step)
    return list(dict.fromkeys(obstacles))


async def _download_held(client: NodeApi, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    while images and (sent := await client.image_objects([image.record.file_hash for image in images])):
        await in_thread(files.add_downloads, images[: len(sent)], sent)
        images = images[len(sent) :]
    if images:  # the node does not send files in bulk
        await _download_each(client, files, images)


async def _download_each(client: NodeApi, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    """Request the files one by one, which makes the node ask its peers."""

    async def download(single: Sequence[BatchMember]) -> None:
        if data := await client.image_object(single[0].record.file_hash):
            await in_thread(files.add_downloads, single, [data])

    await _in_parallel(download, _steps(images, 1), SINGLE_REQUESTS_AT_ONCE)


async def _download_while_fruitful(client: NodeApi, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    """Prefer the registered files, which may carry Content Credentials, until the network seems to have none."""
    for step in _steps(images, 2 * SINGLE_REQUESTS_AT_ONCE):
        try:
            await _download_each(client, files, step)
        except NodeBusy:
            return
        if len(files.lacking(step)) == len(step):
            return


def _open_generator(part: BatchPart) -> PortraitRecipe:
    recipe = portrait_recipe(part.provenance, part.seed)
    from ....media.regeneration import load_portraits

    load_portraits()
    return recipe


def _generate(recipe: PortraitRecipe, files: ImageFiles, images: Sequence[BatchMember]) -> None:
    from ....media.regeneration import render_portraits

    def finish(pixels: Pixels) -> tuple[bytes, bytes]:
        return pixel_hash(pixels), encode_png(pixels.to_array())

    results = render_portraits(recipe, (image.record.generator_index for image in images), finish)
    for image, result in zip(images, list(results), strict=True):
        files.add_generated(image, *result)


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
