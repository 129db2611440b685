"""Definitions from earlier releases that facechain itself no longer uses.

The module `facechain.moves` keeps their old import paths working.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from facechain.client.auditing.image.image_reading import AuditedImage
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft, Outbox
    from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget
    from facechain.consensus.audit.not_found_reliability import Search
    from facechain.media.files.file_sources import Source
    from facechain.media.verdict.registry_search import Candidate

KEY_CHARACTERS_MAX: Final = 255
"""The length up to which release 0.4.0 accepts a key. facechain has no limit now, but other programs may import this."""
WHOLE_UPLOAD_CODES: Final = frozenset(
    {"object-quota", "object-folder", "not-registered", "not-published", "request-timeout", "internal"}
)
"""The error codes that made release 0.3.0 abort a whole upload.

The module `base.failures` now decides which errors abort an upload.
"""


async def find_visual_match(client: NodeApi, image: AuditedImage) -> Candidate | None:
    """Return the registered image that best matches `image` visually, or None if there is no match."""
    from facechain.client.auditing.image.near_duplicates import search_near_duplicates

    return (await search_near_duplicates(client, image)).best


def is_ignored(name: str) -> bool:
    """Return whether a file is hidden or was created by an operating system."""
    from facechain.media.files.file_names import is_system_file

    return is_system_file(name)


def check_count(path: Path, count: int) -> None:
    """Raise BatchRejected if `count` exceeds the limit of files in one folder or archive."""
    from facechain.client.batch.batch_rejection import BatchRejected
    from facechain.media.files import file_sources

    file_sources.check_count(path, count, BatchRejected)


def numbered(path: Path, source: Source, names: Sequence[str]) -> tuple[bytes, list[int]] | None:
    """Look up image files in the list of watermarks that `facechain mark` wrote, without reading the images.

    Return the seed of the watermarks and each image's number, or None if none of `names` is listed.

    Raises:
        BatchRejected: the list is damaged, or there are several lists.
    """
    from facechain.client.batch.batch_rejection import BatchRejected
    from facechain.client.batch.watermark_seeds_and_numbers import _sidecars, indices_of
    from facechain.media.watermark.registration_code import NUMBERING_FILE, split_code

    sidecars, entries = _sidecars(path, source, names)
    if len(sidecars) > 1:
        raise BatchRejected(
            f"{path} has {len(sidecars)} files named {NUMBERING_FILE}, but only one is allowed"
        ).with_values(expected=f"one {NUMBERING_FILE}", got=str(len(sidecars)))
    numbers = {name: split_code(entry.code)[1] for name, entry in entries.items() if entry.code is not None}
    return (sidecars[0].seed, indices_of(names, numbers)) if numbers else None


def make_draft(
    folder: BatchFolder, *, key: str, with_objects: bool, sealed: bool = False, **choices: Any
) -> Draft:
    """Build the unsigned description of the batch of images in `folder`. `choices` are fields of `SubmitRequest`."""
    from facechain.client.submitting.planning import draft_of
    from facechain.client.submitting.request import SubmitRequest

    return draft_of(folder, SubmitRequest(key_name=key, upload=with_objects, encrypt=sealed, **choices))


async def find_retracted(
    client: NodeApi, target: WithdrawalTarget, *, key: bytes, record: int | None
) -> tuple[bytes, int | None]:
    """Return the first statement and position that `key` would withdraw for `target`."""
    from facechain.client.submitting.removals.retraction import _choose_claims

    chosen, _ = await _choose_claims(client, target, key=key, record=record, reason="REASON")
    return (chosen[0].batch, chosen[0].record) if chosen else (target.digest, record)


def is_dropped(error: Exception) -> bool:
    """Return whether a connection was made and then broke, so that the same request may well succeed."""
    from facechain.client.base.connection_errors import _code_of

    return _code_of(error.__cause__) == "connection-dropped"


async def search_of(client: NodeApi) -> Search:
    """Fetch the facts that show whether a node's "not registered" is reliable, such as its height and peer count.

    Facts that a node of an older release does not report get harmless defaults.
    """
    from facechain.client.auditing.image.registration_evidence import _search
    from facechain.consensus.audit.chain_choice import TrustAnchors

    return _search(client, await client.status(), TrustAnchors())


async def pixel_hashes(client: NodeApi, outbox: Outbox, digest: bytes) -> tuple[bytes, ...]:
    """Return the pixel hashes of the images in the batch with the id `digest`.

    A large submission is split into several batches, which `outbox`, the client's record of its submissions,
    lists. `digest` may also be the id of such a submission. For any other id, the result is empty.
    """
    parts = [await _pixel_hashes(client, batch) for batch in outbox.parts_of(digest) or (digest,)]
    # A submission with a missing part must not count as verified.
    return tuple(image for part in parts for image in part) if all(parts) else ()


async def _pixel_hashes(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    from facechain.client.base.errors import NotFoundError
    from facechain.consensus.base.errors import DecodeError
    from facechain.consensus.payloads import ImageBatch
    from facechain.consensus.statement import Statement

    try:
        statement = Statement.decode(await client.statement_bytes(batch))
        payload = statement.decode_payload()
    except (NotFoundError, DecodeError):
        return ()
    if statement.id != batch or not isinstance(payload, ImageBatch):
        return ()
    return tuple(record.pixel_hash for record in payload.records)
