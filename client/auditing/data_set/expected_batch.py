"""Checks that a verified data set is the batch that the user's link names.

Verification alone does not show this. Any key of a network can register a changed copy under the same title,
and that copy then verifies as a separate batch.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.lookups.batch_parts import all_parts, stage_details
from facechain.consensus.audit.batch_versions import predecessor_in, version_number
from facechain.consensus.base.display import short_batch_id
from facechain.consensus.base.steps import Command, Plan, Step
from facechain.consensus.statement import group_id
from facechain.media.dataset.layout import REGISTRATION_FILE
from facechain.media.dataset.registration_file import FILE_BYTES_MAX
from facechain.media.dataset.title import title_in
from facechain.media.files.listed_paths import OWN_REGISTRATION
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import read_path

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.link import BatchLink

_FETCH = Command("facechain fetch LINK")


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpectedBatch:
    """The batch that the user's link names."""

    link: BatchLink
    is_required: bool
    """Whether the check fails if the data set is another batch.

    If False, the link was given only to name the network, and a mismatch is only reported, unless the data set
    claims to be the link's.
    """

    def matches(self, batch: RegisteredBatch) -> bool:
        """Return whether a verified batch is the one that the link names.

        A single part of a larger batch matches only if the link has that part's id.
        """
        if self.link.network not in {None, batch.provenance.network_id}:
            return False
        if any(part.id == self.link.batch for part in batch.parts):
            return True
        # Versions with the same images share their group, whose id means the oldest registration.
        # The id is computed, because an author can write any group into the header of a single part.
        roots = (part.provenance.header.records_root for part in batch.parts)
        return not batch.is_version and group_id(roots) == self.link.batch

    def doubt_about_author(self, batch: RegisteredBatch) -> str | None:
        """Return a warning if the link does not identify the batch's author, or else None.

        A link with a group id identifies only the images, so a matching batch may have been registered by
        another key. A link with the id of a part also identifies the author.
        """
        if any(part.id == self.link.batch for part in batch.parts):
            return None
        author = batch.provenance.author.hex()
        return (
            f"this link identifies the images but not their author; compare key {author} with the key shown "
            "on the link's page"
        )

    def compare(self, path: Path, batch: RegisteredBatch, *, subset: bool = False) -> str | None:
        """Return a message if the batch found at `path` is not the link's batch, or else None.

        If `is_required` is set, a mismatch raises CheckFailedError instead. A single part with the link's id
        then passes only if `subset` is set. A part that merely names the link's group in its header never
        passes.
        """
        if self.matches(batch):
            is_part = len(batch.parts) < batch.provenance.header.part_count
            if is_part and self.is_required and not subset:
                raise CheckFailedError(
                    f"{path} contains only part of the linked batch {short_batch_id(self.link.batch)}",
                    advice=Step("download the complete batch with ", _FETCH, ", or add --subset"),
                )
            return None
        found = f"batch {short_batch_id(batch.id)}, registered by key {batch.provenance.author.hex()}"
        if predecessor_in(batch.details) is not None:
            found += f" as version {version_number(batch.details)} of a data set"
        if self.link.network not in {None, batch.provenance.network_id}:
            found += ", on another network"
        text = f"{path} is not the linked batch {short_batch_id(self.link.batch)}; it is {found}"
        header = batch.provenance.header
        if len(batch.parts) < header.part_count and header.group == self.link.batch:
            text = (
                f"{path} contains one part that claims to belong to the linked batch, but this cannot be "
                "checked without the other parts"
            )
        download = Step("download the linked batch with ", _FETCH)
        if self.is_required:
            raise CheckFailedError(text, advice=download)
        try:
            claim = self._claim(path, batch)
        except ClientError:  # `verify` must work offline
            return f"{text}. The link's node did not answer, so their titles were not compared"
        if claim:
            other = f"if you do mean another batch, pass --trust-network {(self.link.network or b'').hex() or 'ID'}"
            raise CheckFailedError(f"{text}, and {claim}", advice=Plan(download, other))
        return text

    def _claim(self, path: Path, batch: RegisteredBatch) -> str | None:
        """Return how another batch could be taken for the link's, if it could. Only the title needs the link's node."""
        if predecessor_in(batch.details) == self.link.batch:
            return "it claims to replace the linked one"
        for name in (REGISTRATION_FILE, OWN_REGISTRATION):
            with suppress(OSError, FileRejected):
                if self.link.batch.hex().encode() in read_path(str(path / name), FILE_BYTES_MAX):
                    return f"its {name} names the linked one"
        if (title := title_in(batch.details)) is None:
            return None
        with ThreadPoolExecutor(1) as thread:  # the caller's event loop may be running
            linked = thread.submit(lambda: asyncio.run(self._title())).result()
        return (
            "it has the linked one's title"
            if (linked or "").casefold().split() == title.casefold().split()
            else None
        )

    async def _title(self) -> str | None:
        """Ask the link's node for its batch's title. The link's author chose that node, so its answer is taken."""
        async with NodeApi(self.link.node, patience_seconds=0) as client:
            first, *_ = await all_parts(client, self.link.batch) or (self.link.batch,)
            header = (await client.statement(first)).content.get("batch") or {}
            return title_in(await stage_details(client, header, "clustering"))
