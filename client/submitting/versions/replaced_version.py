"""Finds out what the version that a submission replaces states, and how public it is.

The outbox is asked first, because it works without a node, and knows whether a batch was encrypted or its files were
kept back. This guards against the author's own mistakes, so the node's answers are not verified.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_list
from facechain.client.base.errors import CheckFailedError, ClientError, RefusedError, UnreachableError
from facechain.client.base.responses import Fields
from facechain.client.submitting.lookups.batch_parts import generation_at, stage_at, stage_details
from facechain.client.submitting.outbox.batch_index import BatchIndex, generation_of
from facechain.consensus.audit.model_terms import image_terms
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.title import safe_title, title_in

from .predecessor import find_predecessor

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox, OutboxBatch


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierVersion:
    """The batch that a submission replaces."""

    first_part: bytes
    publication: Publication | None = None
    """None if the node has pruned the batch, and the outbox does not have it. Nothing else is known then either."""
    details: Sequence[tuple[str, str]] = ()
    """The details of its clustering stage."""
    terms: str | None = None
    """Its terms of use, as an audit reports them."""
    saved: OutboxBatch | None = None
    files: FileList | None = None
    """Its file list, if it has one that could be read."""

    @property
    def title(self) -> str | None:
        return safe_title(title_in(self.details) or "")

    @property
    def recorded_list(self) -> RecordedFile | None:
        """The hash and size of its file list, if it is a published folder."""
        return RecordedFile.in_stage(self.details, AttachmentKind.FILE_LIST)

    def check_form(self, *, is_folder: bool) -> None:
        """Refuse a new version that would drop a published folder's paths and attachments, or register the latter."""
        if self.recorded_list is not None and not is_folder:
            raise RefusedError(
                "nothing was signed, because the earlier version is a published folder, and this one is not",
                advice="submit the folder with --publish-folder, or leave out "
                "--replaces to register a separate batch",
            )


async def find_earlier(client: NodeApi | None, outbox: Outbox, batch: bytes) -> EarlierVersion:
    """Describe the batch with this id, or with a part that has it. The result lacks the file list."""
    if (found := await in_thread(_in_outbox, outbox, batch)) is not None:
        return found
    if client is None:
        raise UnreachableError("the earlier version is not in the outbox, and there is no node to ask for it")
    first = (await find_predecessor(client, outbox, batch)).first_part
    if not (header := (await client.statement(first)).content.get("batch")):
        return EarlierVersion(first_part=first)
    model = await stage_at(client, header.get("model"))
    return EarlierVersion(
        first_part=first,
        publication=Publication.of(
            public=Fields.of("batch", header).flag("public"), model_details=model.details if model else ()
        ),
        details=await stage_details(client, header, "clustering"),
        terms=image_terms(model, await generation_at(client, header.get("clustering"))),
    )


def _in_outbox(outbox: Outbox, batch: bytes) -> EarlierVersion | None:
    for saved, draft in BatchIndex(outbox).with_any([batch]):
        with suppress(CheckFailedError, OSError):
            parts = (saved.receipt() or {}).get("batches")
            if not parts or batch.hex() not in {saved.batch_id(), *parts}:
                continue
            if not any(
                saved.path.glob("part-*.statement")
            ):  # it only reused a registration, which may state more
                continue
            return EarlierVersion(
                first_part=bytes.fromhex(parts[0]),
                publication=draft.publication,
                details=draft.batch_details,
                terms=draft.terms,
                saved=saved,
            )
    return None


async def with_model_terms(client: NodeApi | None, earlier: EarlierVersion) -> EarlierVersion:
    """Add the terms to a version from the outbox whose model only the node can describe."""
    if earlier.saved is None or not (draft := await in_thread(earlier.saved.draft)).has_earlier_model:
        return earlier
    model = None if client is None else await stage_at(client, draft.model)
    return replace(earlier, terms=image_terms(model, generation_of(draft)))


async def with_files(client: NodeApi | None, earlier: EarlierVersion) -> EarlierVersion:
    """Add the file list to a version, if it has one that the outbox or the node can supply."""
    if (recorded := earlier.recorded_list) is None:
        return earlier
    data = None if earlier.saved is None else await in_thread(earlier.saved.file_list)
    if data is None and client is not None:
        try:
            data = await download_list(client, earlier.first_part, recorded)
        except UnreachableError:
            raise
        except ClientError:  # it may be erased, and the author is then asked
            return earlier
    return earlier if data is None else replace(earlier, files=FileList.of(data))
