"""Makes and reads the names by which people pass a batch on: its link, its id, and the start of its id."""

import re
from typing import TYPE_CHECKING

from facechain.consensus.base.display import SHORT_ID_DIGITS
from facechain.consensus.base.steps import Command, Step
from facechain.media.dataset.link import (
    BatchLink,
    is_public_address,
    is_web_address,
    parse_link,
    usable_mirrors,
)
from facechain.system.command_lines import join_words

from .errors import NotFoundError, UsageError
from .hash_parsing import HASH_DIGITS, hash_fault, parse_hash, parse_short_id
from .node_url import without_credentials
from .responses import Fields

if TYPE_CHECKING:
    from .low_level_client import NodeApi


async def batch_link(client: NodeApi, batch_id: bytes) -> BatchLink:
    """Return the link to a batch. It has the node's public address, or else the one at which `client` reaches it."""
    status = await client.status()
    public = status.content.get("public_url")
    node = public.rstrip("/") if isinstance(public, str) and is_public_address(public) else client.api
    named = status.content.get("mirror_urls")
    mirrors = usable_mirrors(named) if isinstance(named, list) else ()
    return BatchLink(node=node, batch=batch_id, network=status.network_id, mirrors=mirrors)


def read_link(text: str) -> BatchLink:
    """Parse a batch's link for `NodeClient.fetch` or `audit_batch`. Raise UsageError if it is invalid."""
    try:
        return parse_link(text)
    except ValueError as error:
        raise UsageError(
            f"{without_credentials(text)[:300]!r} is not a link to a batch: {error}",
            advice="copy the full link from the batch's page",
        ) from error


async def linked_batch_id(client: NodeApi, link: BatchLink) -> bytes:
    """Return the id of a link's batch, for a request to the node of `client`.

    Raises UsageError if that node is on another network, where the same id would be another registration. The advice
    does not name the link's node, which would then get the user's token.
    """
    found = (await client.status()).network_id
    if link.network is not None and link.network != found:
        raise UsageError(
            f"the link is for network {link.network.hex()}, but the node at {client.api} is on {found.hex()}",
            advice="use --api to choose your own node on the link's network",
        )
    return link.batch


async def read_batch_id(client: NodeApi, given: bytes | str) -> bytes:
    """Return a batch's id, given the id or its start, which the node completes.

    Raises:
        UsageError: the text is neither, or several batches have this start.
        NotFoundError: no batch has this start.
    """
    text = given if isinstance(given, str) else given.hex()
    if (whole := parse_hash(text)) is not None:
        return whole
    if is_web_address(text):
        raise UsageError(
            f"{without_credentials(text)[:80]!r} is a URL, not a batch id",
            advice="to follow a link that you trust, pass read_link(text)",
        )
    if (start := parse_short_id(text)) is None:
        search = join_words(["facechain", "list", *text.replace("-", " ").split()])
        is_title = text.isprintable() and not re.search(r"/|[0-9a-fA-F]{8}|^[0-9a-fA-F ]*$", text)
        raise UsageError(
            f"{text[:80]!r} is not a batch id of {SHORT_ID_DIGITS} to {HASH_DIGITS} hex digits: {hash_fault(text)}",
            advice=Step("to find the batch's id, run ", Command(search if is_title else "facechain list")),
        )
    ids = sorted(set(await client.batch_ids(start)))
    if not ids:
        raise NotFoundError(
            f"the node at {client.api} has no batch whose id starts with {start}",
            advice=f"check that you have the right id and node; for an image, pass all {HASH_DIGITS} digits of its hash",
        )
    if len(ids) > 1:
        raise UsageError(
            f"several batches start with {start}, such as {ids[0].hex()} and {ids[1].hex()}",
            advice="pass the full id or the link",
        )
    return ids[0]


async def complete_pixel_hash(client: NodeApi, start: str) -> bytes | None:
    """Return the registered pixel hash that begins with the digits `start`.

    Raises:
        UsageError: several images have this start.
    """
    answer = Fields.of("batch ids", await client.get("/v1/batch-ids", {"prefix": start}))
    listed = () if answer.is_null("pixel_hashes") else answer.hashes("pixel_hashes")
    if not listed:  # an older node does not search pixel hashes
        await client.check_version()
    found = {digest for digest in listed if digest.hex().startswith(start)}
    if len(found) > 1:
        raise UsageError(
            f"the hashes of several images start with {start}", advice="pass the full hash or the file"
        )
    return found.pop() if found else None
