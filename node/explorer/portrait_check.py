"""Regenerates a registered portrait for a visitor, so that a page can say what this node found itself.

That is still only the node's word. Each page that shows it also gives the command that needs no trust in the node.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Final

from aiohttp import web

from ...consensus.withhold_or_erase_requests import FileState
from ...media.pixels.further_data import find_further_data
from ...media.pixels.pixel_hashing import ImageRejected, decode_image, pixel_hash
from ...media.portraits.recipe import CannotRegenerate
from ..api.base.chain_snapshot import ChainSnapshot
from ..api.base.error_responses import ApiProblem
from ..api.handlers.server_config_and_context import ApiContext, context_of
from ..image_store.regenerated_portraits import Portrait, PortraitRecipes
from ..image_store.s3_bucket import StorageUnavailable
from .thumbnails import THUMBNAILS

RECIPES: Final[web.AppKey[PortraitRecipes]] = web.AppKey("portrait-recipes", PortraitRecipes)


class Regenerated(StrEnum):
    """What this node found, as values of the HTML attribute `data-regenerated`."""

    SAME = "same"
    SAME_WITH_MORE = "same-with-more"
    """The pixels are the same, but the file has further data. As in an audit, that is no proof."""
    OTHER = "other"
    NOT_TRIED = "not-tried"
    """Anybody can regenerate the image, but this node is busy, lacks the generator or does not show the image."""


async def check_portrait(
    request: web.Request, claim: Mapping[str, Any], shown_pixels: bytes | None, data: bytes | None = None
) -> Regenerated | None:
    """Regenerate a registered image, and compare it. Return None unless it is a public, built-in portrait.

    Args:
        request: the visitor's request.
        claim: the API's JSON for the registration, which must not be pruned.
        shown_pixels: the pixel hash of the file that the page is about, or None if it has none. A record may pair
            a portrait's pixel hash with the file of a photograph, so the record's own is not enough.
        data: that file, if there is one.
    """
    context, recipes = context_of(request), request.app[RECIPES]
    portrait, is_shown = await context.reader.view(lambda snapshot: _find(snapshot, context, recipes, claim))
    if portrait is None:
        return None
    portraits = None if context.objects is None else context.objects.portraits
    if portraits is None or not is_shown:
        return Regenerated.NOT_TRIED
    try:
        pixels = await request.app[THUMBNAILS].regenerate(portraits, portrait)
    except (ApiProblem, CannotRegenerate):
        return Regenerated.NOT_TRIED
    if pixels is None or shown_pixels != portrait.record.pixel_hash:
        return Regenerated.OTHER
    if data is not None and await context.reader.run(lambda: find_further_data(data) is not None):
        return Regenerated.SAME_WITH_MORE
    return Regenerated.SAME


async def check_shown_portrait(
    request: web.Request, claim: Mapping[str, Any], *, shows_file: bool
) -> Regenerated | None:
    """Run `check_portrait` for an image's page, which shows the registered file or else stands for its pixel hash."""
    if not shows_file:
        return await check_portrait(request, claim, bytes.fromhex(claim["pixel_hash"]))
    context = context_of(request)
    try:
        data = await context.file_to_compare(bytes.fromhex(claim["file_hash"]))
    except StorageUnavailable:
        data = None
    if data is None:
        return Regenerated.NOT_TRIED
    async with context.uploads.alone_if_large(data):
        shown_pixels = await context.reader.run(lambda: _pixel_hash_of(data))
    return await check_portrait(request, claim, shown_pixels, data)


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
