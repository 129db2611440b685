"""Regenerates a registered portrait for a visitor, so that a page can say what this node found itself.

That is still only the node's word. Each page that shows it also gives the command that needs no trust in the node.
Outcomes are cached. A page waits only briefly for one; the check then goes on, and a later view shows it.
"""

from collections.abc import Awaitable, Callable, Hashable, Mapping
from enum import StrEnum
from typing import Any, Final

from aiohttp import web

from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.pixels.further_data import find_further_data
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image, pixel_hash
from facechain.media.portraits.recipe import CannotRegenerate
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.shared_tasks import SharedTasks
from facechain.node.api.handlers.server_config_and_context import ApiContext, context_of
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.image_store.due.regenerated_portraits import Portrait, PortraitRecipes
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable

from .thumbnails import THUMBNAILS

WAIT_SECONDS: Final = 2.0
"""How long a page waits for the portrait, and then for the check of its file."""
FORM_WAIT_SECONDS: Final = 20.0
"""How long the form waits, since a visitor would have to upload the file again."""
CHECKS_RUNNING_MAX: Final = 16
OUTCOMES_KEPT: Final = 16_384


class Regenerated(StrEnum):
    """What this node found, as values of the HTML attribute `data-regenerated`."""

    SAME = "same"
    SAME_WITH_MORE = "same-with-more"
    """The pixels are the same, but the file has further data. As in an audit, that is no proof."""
    PIXELS_ONLY = "pixels-only"
    """The seed gives the record's pixel hash. No file was compared, and the record's may be a photograph."""
    OTHER = "other"
    NOT_TRIED = "not-tried"
    """Anybody can regenerate the image, but this node is busy, lacks the generator or does not show the image."""


class PortraitChecks:
    """Runs each check once for all visitors, and caches its outcome. Use it on the event loop."""

    def __init__(self) -> None:
        self.recipes = PortraitRecipes()
        self.tasks: SharedTasks[Regenerated | None] = SharedTasks("checking portraits", CHECKS_RUNNING_MAX)
        self._outcomes: dict[Hashable, Regenerated] = {}

    async def outcome(
        self, key: Hashable, check: Callable[[], Awaitable[Regenerated | None]], *, wait_seconds: float
    ) -> Regenerated | None:
        """Return the outcome of `check`, which depends on nothing but `key`, or None if there is none for now."""

        async def check_and_keep() -> Regenerated | None:
            if (found := await check()) is not None:
                put_bounded(self._outcomes, key, found, OUTCOMES_KEPT)
            return found

        try:
            return self._outcomes.get(key) or await self.tasks.run(key, check_and_keep, wait_seconds)
        except ApiProblem, CannotRegenerate, StorageUnavailable:
            return None


CHECKS: Final[web.AppKey[PortraitChecks]] = web.AppKey("portrait-checks", PortraitChecks)


def add_portrait_checks(app: web.Application) -> None:
    """Give a server its cache of outcomes, and cancel the running checks when it shuts down."""
    checks = app[CHECKS] = PortraitChecks()

    async def close(_app: web.Application) -> None:
        await checks.tasks.close()

    app.on_cleanup.append(close)


async def check_portrait(
    request: web.Request, claim: Mapping[str, Any], shown_pixels: bytes | None, data: bytes
) -> Regenerated | None:
    """Regenerate a registered image, and compare a file with it. Return None unless it is a public, built-in portrait.

    Args:
        request: the visitor's request.
        claim: the API's JSON for the registration, which must not be pruned.
        shown_pixels: the pixel hash of the file, or None if it has none.
        data: the file.
    """
    found = await _check_record(request, claim, wait_seconds=FORM_WAIT_SECONDS)
    if found is not Regenerated.PIXELS_ONLY:
        return found
    return await context_of(request).reader.run(lambda: _compare(claim, shown_pixels, data))


async def check_shown_portrait(
    request: web.Request, claim: Mapping[str, Any], *, shows_file: bool
) -> Regenerated | None:
    """Do as `check_portrait` with the registered file, if this node stores it. No peer is asked for it."""
    found = await _check_record(request, claim, wait_seconds=WAIT_SECONDS)
    context, digest = context_of(request), bytes.fromhex(claim["file_hash"])
    objects = context.objects
    if found is not Regenerated.PIXELS_ONLY or not shows_file or objects is None:
        return found

    async def check() -> Regenerated | None:
        if (data := await context.reader.transfer(lambda: objects.get(digest))) is None:
            return None
        return await context.uploads.run(data, lambda file: _compare(claim, _pixel_hash_of(file), file))

    key = ("file", claim["pixel_hash"], digest)
    return await request.app[CHECKS].outcome(key, check, wait_seconds=WAIT_SECONDS) or found


async def _check_record(
    request: web.Request, claim: Mapping[str, Any], *, wait_seconds: float
) -> Regenerated | None:
    """Find out whether the seed of a registration gives its pixel hash."""
    context, checks, thumbnails = context_of(request), request.app[CHECKS], request.app[THUMBNAILS]
    portrait, is_shown = await context.reader.view(
        lambda snapshot: _find(snapshot, context, checks.recipes, claim)
    )
    if portrait is None:
        return None
    portraits = None if context.objects is None else context.objects.portraits
    if portraits is None or not is_shown:
        return Regenerated.NOT_TRIED

    async def check() -> Regenerated:
        pixels = await thumbnails.regenerate(portraits, portrait)
        return Regenerated.OTHER if pixels is None else Regenerated.PIXELS_ONLY

    key = ("record", claim["batch"], claim["record_index"])
    return await checks.outcome(key, check, wait_seconds=wait_seconds) or Regenerated.NOT_TRIED


def _compare(claim: Mapping[str, Any], shown_pixels: bytes | None, data: bytes) -> Regenerated:
    """Compare a file with a record whose pixels were regenerated."""
    if shown_pixels != bytes.fromhex(claim["pixel_hash"]):
        return Regenerated.OTHER
    return Regenerated.SAME if find_further_data(data) is None else Regenerated.SAME_WITH_MORE


def _pixel_hash_of(data: bytes) -> bytes | None:
    try:
        return pixel_hash(decode_image(data))
    except ImageRejected:
        return None


def _find(
    snapshot: ChainSnapshot, context: ApiContext, recipes: PortraitRecipes, claim: Mapping[str, Any]
) -> tuple[Portrait | None, bool]:
    """Return the portrait of a registration, and whether this node may show it."""
    chain = snapshot.chain
    place = chain.place_of(bytes.fromhex(claim["batch"]))
    recipe = None if place is None else recipes.at(chain, place)
    opened = None if place is None or recipe is None else snapshot.batches.open(chain, place)
    if recipe is None or opened is None:
        return None, False
    record, folders = opened.records[claim["record_index"]], context.config.images
    is_hidden = folders is not None and folders.hidden.is_hidden_by_operator(record.file_hash)
    is_published = snapshot.files.state(chain, record.file_hash) is FileState.PUBLISHED
    return Portrait(recipe=recipe, record=record, is_withdrawn=False), is_published and not is_hidden
