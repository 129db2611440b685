"""Signs a batch of images and sends it to a node. The batch waits in the outbox, a folder on disk.

First come the statements about how it was made ("stages"), then those that register its images ("parts"), and
then the image files. Each statement is signed, written to the outbox, sent, and polled until it has enough
confirmations.

Nothing is sent twice: a statement that the node already has is reused, and so is an identical one by the same
author. Each key numbers its statements. If another statement takes a number meanwhile, the affected statement
is signed again, as are those that refer to it. Statements that the node loses are sent again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.batch_versions import version_key
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.withhold_or_erase_requests import Erasure, Publication
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD
from facechain.media.dataset.folder_listing import counted_images
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import (
    CheckFailedError,
    ClientError,
    NotFoundError,
    RefusedError,
    UnreachableError,
)
from facechain.node.client.base.failures import is_line_failure
from facechain.node.client.base.links import batch_link
from facechain.node.client.base.node_requests import NodeRefused, persistent_for, retries_of
from facechain.node.client.base.responses import Receipt
from facechain.node.client.submitting.checks.batch_titles import (
    TitleFixedError,
    author_name,
    check_registered_title,
)
from facechain.node.client.submitting.checks.daily_quota import quota_warnings
from facechain.node.client.submitting.checks.withdrawn_models import (
    ModelWithdrawnError,
    check_models,
    known_stages,
    named_stages,
)
from facechain.node.client.submitting.outbox.lost_batches import (
    BatchWithdrawn,
    check_not_withdrawn,
    note_stale_withdrawals,
    statement_slots,
)
from facechain.node.client.submitting.outbox.sequence_numbers import (
    is_superseded,
    next_sequence,
    signing_lock,
)
from facechain.node.client.submitting.removals.attachment_erasure import erasure_name
from facechain.node.client.submitting.removals.pending_erasures import PendingErasures
from facechain.node.client.submitting.removals.shared_images import RemovedImages, removed_images
from facechain.node.client.submitting.uploads.batch_upload import BatchUpload
from facechain.node.client.submitting.uploads.pieces import statement_in_pieces
from facechain.node.client.submitting.uploads.thumbnails_and_privacy_warnings import (
    ALREADY_PUBLIC,
    OLD_NODE_PUBLISHES,
    already_public_warnings,
    predates_erasure,
    publication_of,
)
from facechain.node.client.submitting.uploads.upload_result import UploadResult

from .batch_parts import clustering_details, registered_parts
from .batch_splitting_and_receipts import (
    MISSING,
    Part,
    StatementProgress,
    SubmissionReceipt,
    part_header,
    split,
)
from .key_rotation_lookup import NO_ROLE, advice_without_role
from .predecessor import UnknownPredecessorError, with_predecessor
from .statement_signing import sign_now

if TYPE_CHECKING:
    from collections.abc import Sequence

    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.params import Genesis
    from facechain.consensus.payloads import AnyPayload
    from facechain.consensus.statement import BatchHeader, Statement
    from facechain.media.dataset.link import BatchLink
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.base.responses import StatementStatus
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.batch.provenance_stages import StageDraft
    from facechain.node.client.submitting.outbox.store import Draft, Outbox, OutboxBatch

POLL_SECONDS: Final = 0.25
SIGNINGS_MAX: Final = 8
"""Maximum number of attempts to get one statement accepted.

A new attempt, with a new signature, is needed when another statement of the same key takes its sequence
number.
"""

SEQUENCE_REFUSALS: Final = frozenset({"bad-sequence", "sequence-taken", "sequence-gap"})
"""A node's error codes for a statement with the wrong sequence number, which is then signed again."""

OLDER_GROUP: Final = "the batch's id leads to an earlier registration of the same images, so fetch or audit this one by its link"

KEPT_NOTE: Final = "the batch is kept in the outbox"
RESUME_ADVICE: Final = Step("to send it, run ", Command("facechain submit --resume"), kind=StepKind.RESUMES)

pause = asyncio.sleep
"""The sleep function used between polls, which tests replace."""

Progress = Callable[[str, int, int], None]
"""A progress callback, called with the step's name, the count done and the total."""


class BatchDelivery:
    """Sends one batch of images to a node and tracks its progress. The batch is already saved on disk (the outbox)."""

    # `_prepare` sets these, once the node has answered.
    draft: Draft
    _keys: Sequence[bytes]
    _upload: BatchUpload
    _stage_items: tuple[StatementProgress, ...]
    _part_items: tuple[StatementProgress, ...]
    _given_link: str | None

    def __init__(
        self,
        client: NodeApi,
        outbox: Outbox,
        group: OutboxBatch,
        *,
        open_key: Callable[[], LedgerKey],
        timeout_seconds: float,
        folder: BatchFolder | None = None,
        with_objects: bool | None = None,
        on_progress: Progress = lambda *_: None,
        lineage: Sequence[bytes] = (),
        on_warning: Callable[[str], object] = lambda _: None,
    ) -> None:
        """Prepare to send `group`, a batch that is stored in the outbox.

        `folder` is the batch's images if they are already loaded; otherwise they are read from disk again for
        the upload. `with_objects` says whether to upload the image files; None keeps the choice of the
        last submission. `lineage` is a public key followed by the keys that were rotated to it. If the
        batch's author is among them, the first of them signs, and statements by any of them are reused.
        """
        self._lineage = lineage
        self._on_warning = on_warning
        self._with_objects = with_objects
        self._client = persistent_for(client, timeout_seconds)
        self._outbox = outbox
        self._group = group
        self._open_key = open_key
        self._timeout_seconds = timeout_seconds
        self._folder = folder
        self._registered_groups = () if folder is None else counted_images(folder.image_groups)
        self._on_progress = on_progress
        self._key: LedgerKey | None = None
        self._warnings: list[str] = []
        self._removed: dict[int, RemovedImages] = {}
        """For each part, which of its images are already withdrawn or erased."""
        self._link: BatchLink | None = None
        self._author_name: str | None = None
        self.receipt: SubmissionReceipt | None = None
        """The status of each of the batch's statements so far; None until the node has first answered."""

    async def run(self, *, wait: int) -> SubmissionReceipt:
        """Send the batch's statements and image files to the node, and return the receipt.

        Return only once every statement that registers images has `wait` confirmations.

        Raises:
            ClientError: the node is unreachable or refuses, or the timeout expired. The attribute `receipt`
                then says which statements are missing.
        """
        self._deadline = asyncio.get_running_loop().time() + self._timeout_seconds
        await in_thread(self._prepare, await self._client.genesis())
        if self._folder is not None and self.draft.publication is not Publication.PUBLISHED:
            self._warnings += await already_public_warnings(
                self._client, self._folder, self.draft.publication
            )
        if self.draft.publication is Publication.UNPUBLISHED and predates_erasure(
            await self._client.status()
        ):
            self._warnings.append(OLD_NODE_PUBLISHES)
        await self._find_predecessor()
        await self._check_title()
        await self._warn_of_quota()
        is_finished = False
        try:
            await self._submit_all()
            await self._upload_and_wait(wait)
            if wait and not self._upload.result.is_line_down:  # a withdrawal may have been mined meanwhile
                for index in self._removed:
                    self._removed[index] = await removed_images(
                        self._client, self._part_items[index].id or b""
                    )
            is_finished = True
        except NodeRefused as error:
            if error.code == NO_ROLE:
                error.message = f"{NO_ROLE}: the key has neither the role producer nor submitter"
                error.advice = await advice_without_role(self._client, self._keys[0])
            raise
        finally:
            await in_thread(self._save_receipt, is_finished=is_finished)
        upload = self._upload.result
        if self.draft.sealed and upload.failed:
            if isinstance(failure := upload.failure(), UnreachableError):
                raise failure
            raise RefusedError(
                f"{upload.failed} of the encrypted files were not uploaded, so viewers cannot open "
                f"them: {upload.skipped}"
            )
        return self._update_receipt()

    async def lost_statements(self, first: int) -> list[Statement]:
        """Return the saved statements that may be sent again, from the sequence number `first` on.

        The batch's parts are included only if an earlier submission reported the batch's link to the user. If
        such a batch has statements to send, it is marked as unfinished until `run` has repeated its erasures
        and uploads. See the module `resending`.
        """
        slots = {path.stem: self._group.statement(path.stem) for path in self._group.path.glob("*.statement")}
        saved = {slot: item for slot, item in slots.items() if item is not None and item.sequence >= first}
        if not saved:
            return []
        found: list[Statement] = []
        with self._group.locked():
            await in_thread(self._prepare, await self._client.genesis())
            self._are_models_checked = False
            with suppress(BatchWithdrawn, ModelWithdrawnError):  # `run` reports them
                for item in (*self._stage_items, *(self._part_items if self._given_link else ())):
                    if (statement := saved.get(item.slot)) and await self._may_resend(item, statement):
                        found.append(statement)  # noqa: PERF401 - those before an error count
            if found and self._given_link and (receipt := self._group.receipt()):
                await in_thread(self._group.keep_receipt, {**receipt, "former_link": self._given_link})
        return found

    async def _may_resend(self, item: StatementProgress, statement: Statement) -> bool:
        if statement.author != self._keys[0]:
            return False
        await self._check_not_withdrawn(item, statement.decode_payload())
        if statement.header.batch is None:
            return True
        await self._check_models()
        return not await self._reusable(statement.header.batch)

    async def resend(self, statement: Statement) -> None:
        """Send one of the `lost_statements`.

        Any unused sequence numbers below its own are first filled with `cancel` statements.
        """
        from facechain.consensus.payloads import Cancel

        self._deadline = asyncio.get_running_loop().time() + self._timeout_seconds
        async with signing_lock(self._outbox.root, statement.author):
            for sequence in range(await next_sequence(self._client, statement.author), statement.sequence):
                key, network = self._author(), self.genesis.network_id
                await self._send(
                    await sign_now(key, network, Kind.CANCEL, Cancel(note=""), sequence=sequence)
                )
            await self._send_unless_superseded(statement)

    async def _find_predecessor(self) -> None:
        """Look up the batch that the draft replaces, and complete the draft's details about it.

        The draft is not changed if the batch is already signed.
        """
        if self.draft.replaces is None:
            return
        is_signed = self._group.is_signed
        try:
            draft, warnings = await with_predecessor(self._client, self._outbox, self.draft, self._keys[0])
        except UnknownPredecessorError:
            if is_signed:
                return
            raise
        self._warnings += warnings
        if not is_signed:
            await in_thread(self._group.keep_draft, draft)
            self.draft = draft

    async def _warn_of_quota(self) -> None:
        async def is_registered(part: Part) -> bool:
            unsigned = {stage.label: bytes(32) for stage in self.draft.stages}
            return bool(await self._reusable(part_header(self.draft, self.parts, part, unsigned)))

        if self.draft.path and not self._was_complete:  # a marking client's images just wait for the next day
            author, params = self._keys[0], self.genesis.params
            warnings = await quota_warnings(
                self._client, author, self.draft, self.parts, params=params, is_registered=is_registered
            )
            for warning in warnings:
                self._on_warning(warning)

    async def _check_title(self) -> None:
        """Refuse a title before its stage is published, if an earlier registration without it would be reused."""
        if self.draft.title is None or self._was_signed or self._was_complete:
            return
        unsigned = {stage.label: bytes(32) for stage in self.draft.stages}
        for part in self.parts:
            for other in (await self._reusable(part_header(self.draft, self.parts, part, unsigned)))[:1]:
                await check_registered_title(self._client, self.draft, other)

    async def _look_up_link(self) -> None:
        """Ask the node for the batch's link and its author's name. A failure does not affect the registration."""
        batch, own = self._update_receipt().batch, tuple(item.id for item in self._part_items if item.id)
        if batch is None or not self.draft.path:  # nobody reads a marking client's receipts
            return
        with suppress(ClientError):
            oldest = () if batch in own else await registered_parts(self._client, batch)
            if oldest and oldest != own:
                self._warnings.append(OLDER_GROUP)
                batch = own[0]
            self._link = await batch_link(self._client, batch)
        if self.draft.title is not None:
            self._author_name = await author_name(self._client, self._registered_by)

    def _save_receipt(self, *, is_finished: bool) -> None:
        """Save the receipt in the outbox, and name the registration in the batch's folder."""
        from .folder_registration import note_registration

        if is_finished:
            self._warn_of_new_link()
        receipt = self._update_receipt()
        former = {"former_link": self._given_link} if self._given_link and not is_finished else {}
        self._group.keep_receipt(receipt.to_json() | former)
        folder = Path(self.draft.path) if self._folder is None else self._folder.path
        self._warnings += note_registration(folder, self._group, receipt, self.genesis.name)

    def _warn_of_new_link(self) -> None:
        receipt, old = self._update_receipt(), self._given_link
        if old is None or receipt.batch is None or not self.draft.path:
            return
        if not any(name and name.hex() in old for name in (receipt.batch, receipt.parts[0].id)):
            self._warnings.append(
                f"a link has changed, because the batch from {self.draft.source} had to be signed again: "
                f"{old} no longer works, and the new link is {receipt.link or receipt.batch.hex()}"
            )

    def _prepare(self, genesis: Genesis) -> None:
        """Load the batch from the outbox, and split it into parts that each fit into one statement."""
        self.draft = self._bind_to_network(genesis)
        self.genesis = genesis
        self._erasures = [PendingErasures(self._outbox.root, scope) for scope in (None, genesis.network_id)]
        self._keys = self.keys_of(self.draft)
        self._registered_by = self.draft.author
        before = self._group.receipt()
        self._was_complete = bool(before and before["complete"])
        self._given_link = self._group.given_link()
        self._earlier_ids = {slot: bytes.fromhex(name) for name, slot in statement_slots(self._group).items()}
        records = self._group.records()
        self.parts = split(self.draft, records, self._group.looks(), genesis.params)
        self._stage_items = tuple(
            StatementProgress(slot=f"stage-{number:04d}", label=stage.label)
            for number, stage in enumerate(self.draft.stages)
        )
        self._part_items = tuple(
            StatementProgress(
                slot=f"part-{part.index:04d}",
                label=f"part {part.index + 1} of {len(self.parts)}",
                images=len(part.payload.records),
            )
            for part in self.parts
        )
        # A run that was killed leaves no receipt.
        self._was_signed = self._group.statement(self._part_items[0].slot) is not None
        self._upload = BatchUpload(
            client=self._client,
            group=self._group,
            draft=self.draft,
            parts=self.parts,
            first_part=self._part_items[0],
            folder=self._folder,
            with_objects=self._with_objects,
            author=self._author,
            erased=self._erased,
            on_progress=self._on_progress,
            warnings=self._warnings,
            result=UploadResult.from_json(before["objects"]) if before else UploadResult(),
        )
        self._update_receipt()

    def keys_of(self, draft: Draft) -> Sequence[bytes]:
        """Return the key that signs the batch, followed by the earlier keys whose statements it may reuse."""
        # Encrypted files are tied to their author's key, so a successor cannot take them over.
        is_inherited = draft.author in self._lineage and not draft.sealed
        return self._lineage if is_inherited else (draft.author,)

    def _bind_to_network(self, genesis: Genesis) -> Draft:
        """Tie a saved batch to the node's network, and return the batch's unsigned description.

        Raise RefusedError if the batch was first submitted to another network.
        """
        draft = self._group.draft()
        if draft.network is None:
            self._group.set_network(genesis.network_id)
            return self._group.draft()
        if draft.network != genesis.network_id:
            raise RefusedError(
                f"the node at {self._client.api} is on network {genesis.name} ({genesis.network_id.hex()}), not on the network of this batch, {draft.network.hex()}",
                advice="check the address and the data directory",
            ).with_values(
                expected=f"the network of this batch, {draft.network.hex()}",
                got=f"{genesis.network_id.hex()} ({genesis.name})",
            )
        return draft

    def _update_receipt(self) -> SubmissionReceipt:
        from facechain.consensus.statement import group_id

        self.receipt = SubmissionReceipt(
            network=self.genesis.network_id,
            author=self._registered_by,
            group=group_id(part.records_root for part in self.parts),
            images=sum(item.images for item in self._part_items),
            stages=self._stage_items,
            parts=self._part_items,
            objects=self._upload.result.to_json(),
            left_out=() if self._folder is None else self._folder.omitted,
            warnings=(*(() if self._folder is None else self._folder.warnings), *self._warnings),
            title=self.draft.title,
            author_name=self._author_name,
            publication="encrypted" if self.draft.sealed else self.draft.publication.value,
            can_regenerate=self.draft.can_regenerate,
            link=None if self._link is None else str(self._link),
            link_with_mirrors=None if self._link is None else self._link.with_mirrors,
            terms=self.draft.terms,
            model_file=None if (model := self.draft.published_model) is None else model.name,
            folder=None if self._upload.listed is None else self._upload.listed.summary,
            registered=self._registered_groups,
            likely_mistakes=() if self._folder is None else self._folder.likely_mistakes,
            has_earlier_model=self.draft.has_earlier_model,
            replaces=self.draft.replaces,
            is_version=bool(self.draft.version_key),
            withdrawn=sum(len(item.withdrawn) for item in self._removed.values()),
            erased=sum(len(item.erased) for item in self._removed.values()),
        )
        return self.receipt

    async def _submit_all(self) -> None:
        """Send the statements about how the batch was made (its "stages"), then those that register its images.

        Statements that the node already has are skipped.
        """
        ids: dict[str, bytes] = {}
        self._are_models_checked, self._link = False, None
        steps = len(self._stage_items) + len(self._part_items)
        for number, (stage, item) in enumerate(zip(self.draft.stages, self._stage_items, strict=True)):
            await self._submit_stage(stage, item, ids)
            self._on_progress("submit", number + 1, steps)
        for part, item in zip(self.parts, self._part_items, strict=True):
            await self._submit_part(part, item, ids)
            await self._submit_erasures(part, item)
            self._on_progress("submit", len(self._stage_items) + part.index + 1, steps)
        await self._look_up_link()

    async def _submit_stage(self, stage: StageDraft, item: StatementProgress, ids: dict[str, bytes]) -> None:
        network, author = self.genesis.network_id, self._keys[0]
        payload = stage.payload(ids)
        encoded = payload.encode()
        kept = self._group.statement(item.slot)
        known = self._outbox.stage_id(network, author, encoded)
        # A registered batch keeps its stages, even if the outbox has since forgotten or replaced them.
        own = self._earlier_ids.get(item.slot) if self._was_complete else None

        async def others() -> Sequence[bytes]:
            return [other for other in dict.fromkeys((own, known)) if other is not None]

        await self._ensure_submitted(
            item,
            payload,
            None,
            kept=kept if kept is not None and kept.payload == encoded else None,
            others=others,
        )
        if item.id is not None:
            ids[item.label] = item.id
            if item.id not in {known, own}:
                await in_thread(self._outbox.keep_stage, network, author, encoded, item.id)

    async def _submit_part(self, part: Part, item: StatementProgress, ids: dict[str, bytes]) -> None:
        header = part_header(self.draft, self.parts, part, ids)
        kept = self._group.statement(item.slot)
        if kept is not None and kept.header.batch != header:
            kept = None
        await self._ensure_submitted(
            item, part.payload, header, kept=kept, others=lambda: self._reusable(header)
        )
        if item.id is not None and (signed := self._group.statement(item.slot)) and signed.id == item.id:
            self._registered_by = signed.author
        if item.id is not None:
            removed = self._removed[part.index] = await removed_images(self._client, item.id)
            self._upload.removed.update(removed.files(part.payload.records))
            warnings = removed.warnings(part.payload.records, self._folder)
            self._warnings += [text for text in warnings if text not in self._warnings]

    def _erased(self) -> dict[bytes, PendingErasures]:
        """Return the hashes of the files and parts that the user has erased, each with the set that records it."""
        return {digest: erasures for erasures in self._erasures for digest in erasures.hashes()}

    async def _submit_erasures(self, part: Part, item: StatementProgress) -> None:
        """Ask nodes to erase those images of one statement (`part`) that the user erased before the batch was sent."""
        erased = await in_thread(self._erased)  # `erase` may run while this batch is being sent
        if not part.index and (name := erasure_name(self._group)) in erased and item.id is not None:
            request = Erasure(batch=item.id, record=ATTACHMENTS_RECORD)
            await erased[name].send(self._client, self._author, name, request)
        if part.records_root in erased and item.id is not None:
            request = Erasure(batch=item.id)
            await erased[part.records_root].send(self._client, self._author, part.records_root, request)
        for record, digest in enumerate(part.payload.records.file_hashes() if erased else ()):
            if digest in erased and item.id is not None:
                request = Erasure(batch=item.id, record=record)
                await erased[digest].send(self._client, self._author, digest, request)

    async def _reusable(self, header: BatchHeader) -> Sequence[bytes]:
        """Return the author's earlier statements that make a part with this header unnecessary."""
        found = [await self._client.batches_by_root(key, header.records_root) for key in self._keys]
        return [other for some in found for other in some if await self._can_reuse(other, header)]

    async def _can_reuse(self, statement_id: bytes, header: BatchHeader) -> bool:
        """Return whether an earlier registration of the same images, `statement_id`, makes a new one unnecessary.

        `header` describes the new registration. The earlier one must make at least as much of the images
        public. It must also name the same random seed, because the images' watermarks are derived from that
        seed, and a node uses it to find an image by its watermark. And it must be the same part of the same version,
        since a part of another batch would leave a gap in this one.
        """
        from facechain.consensus.statement import ABSENT

        try:
            batch = (await self._client.statement(statement_id)).content.get("batch")
        except NotFoundError:
            return False
        if not isinstance(batch, dict):  # it was pruned
            return header.seed_commitment == ABSENT and not self.draft.version_key
        earlier, chosen = await publication_of(self._client, batch), self.draft.publication
        if earlier.openness > chosen.openness and not self._warnings:
            self._warnings.append(ALREADY_PUBLIC[earlier].format(names=f"batch {statement_id.hex()}"))
        if (batch.get("group"), batch.get("part_index")) != (header.group.hex(), header.part_index):
            return False
        if version_key(await clustering_details(self._client, batch)) != self.draft.version_key:
            return False
        has_seed = (
            header.seed_commitment == ABSENT or batch.get("seed_commitment") == header.seed_commitment.hex()
        )
        return has_seed and earlier.openness >= chosen.openness and not await self._has_other_labels(batch)

    async def _has_other_labels(self, batch: dict[str, Any]) -> bool:
        """Return whether an earlier registration commits to other labels, or does not publish those that this one does."""
        from facechain.media.dataset.label_digest import DIGEST_DETAIL

        own, clustering = self.draft.labels_digest, batch.get("clustering")
        if own is None or not isinstance(clustering, str):
            return False
        stage = (await self._client.statement(bytes.fromhex(clustering))).content.get("payload")
        default = None if self.draft.published_labels else own
        return isinstance(stage, dict) and stage.get("details", {}).get(DIGEST_DETAIL, default) != own

    async def _ensure_submitted(
        self,
        item: StatementProgress,
        payload: AnyPayload,
        header: BatchHeader | None,
        *,
        kept: Statement | None,
        others: Callable[[], Awaitable[Sequence[bytes]]],
    ) -> None:
        """Ensure that the node has a statement with `payload`, and update that statement's progress, `item`.

        `kept` is a statement that an earlier attempt signed and saved, or None. The function `others` returns
        the ids of equivalent statements. If the node has `kept` or an equivalent, nothing is sent. Otherwise
        `kept` is sent. A new statement is signed only as a last resort.
        """
        if kept is not None and await self._is_held(item, kept.id):
            item.reused = self._was_complete
            return None
        statement = kept if kept is not None and kept.author == self._keys[0] else None
        for _ in range(SIGNINGS_MAX):
            # Check before each attempt, since an earlier statement with the same records may have taken the
            # sequence number.
            for other in await others():
                if await self._is_held(item, other):
                    item.reused = True
                    return None
            await self._check_models()
            await self._check_not_withdrawn(item, payload)
            if statement is None:
                self._author()  # it may ask for a passphrase, for which no other program should wait
            try:
                async with signing_lock(self._outbox.root, self._keys[0]):
                    if statement is not None:
                        return _update(item, await self._send_unless_superseded(statement))
                    return _update(item, await self._send(await self._sign(item.slot, payload, header)))
            except NodeRefused as error:
                item.level = Receipt.REFUSED
                if error.code not in SEQUENCE_REFUSALS:
                    raise
                statement = None
        raise RefusedError(
            f"{item.label} could not get a sequence number, because another program keeps signing with the same key",
            advice="wait for that program to finish, or use another key",
        )

    async def _check_models(self) -> None:
        """Raise ModelWithdrawnError if the batch would name a withdrawn model or withdrawn training data."""
        if self._are_models_checked:
            return
        stages = self.draft.stages
        ids = await in_thread(known_stages, self._outbox, self.genesis.network_id, self._keys[0], stages)
        ids |= {item.label: item.id for item in self._stage_items if item.id is not None}
        await check_models(self._client, stages, ids, named_stages(self.draft))
        self._are_models_checked = True

    async def _check_not_withdrawn(self, item: StatementProgress, payload: AnyPayload) -> None:
        """Raise BatchWithdrawn if the statement was sent before, and sending it again could undo a withdrawal."""
        from facechain.consensus.payloads import ImageBatch

        if lost := item.id or self._earlier_ids.get(item.slot):
            erased: set[int | None] = set()
            if isinstance(payload, ImageBatch) and (hashes := await in_thread(self._erased)):
                files = payload.records.file_hashes()
                erased = {record for record, digest in enumerate(files) if digest in hashes}
                if payload.records.root() in hashes:
                    erased = {None, *range(len(files))}
                if erasure_name(self._group) in hashes:
                    erased.add(ATTACHMENTS_RECORD)
            await note_stale_withdrawals(
                self._client, self._group, item.slot, lost, keys=self._keys, erased=erased
            )
        await in_thread(check_not_withdrawn, self._group, item.slot)

    async def _is_all_held(self) -> bool:
        """Ask the node about this batch's statements, update their status, and return whether it has them all."""
        for item in (*self._stage_items, *self._part_items):
            if item.id is None or not await self._is_held(item, item.id):
                return False
        return True

    async def _is_held(self, item: StatementProgress, statement_id: bytes) -> bool:
        try:
            status = await self._client.statement(statement_id)
        except NotFoundError:
            item.level = MISSING
            return False
        if status.receipt is Receipt.REFUSED:
            item.level = Receipt.REFUSED
            return False
        _update(item, status)
        return True

    async def _sign(self, slot: str, payload: AnyPayload, header: BatchHeader | None) -> Statement:
        """Sign a statement with the author's next sequence number, and save it on disk under the name `slot`.

        If `header` is given, the statement registers images. If it is None, the statement records a step in
        how they were made.
        """
        from facechain.node.client.submitting.outbox.sent_decisions import SentDecisions

        key, kind = self._author(), Kind.STAGE if header is None else Kind.IMAGE_BATCH
        sequence = await next_sequence(self._client, key.public)
        statement = await sign_now(
            key, self.genesis.network_id, kind, payload, sequence=sequence, batch=header
        )
        if (earlier := self._group.statement(slot)) is not None:
            decisions = SentDecisions(self._outbox.root, self.genesis.network_id)
            await in_thread(decisions.note_new_id, earlier.id, statement.id)
        await in_thread(self._group.keep_statement, slot, statement)
        return statement

    def _author(self) -> LedgerKey:
        """Open the signing key. Raise RefusedError if the batch belongs to another key."""
        if self._key is None:
            self._key = self._open_key()
        if self._key.public != self._keys[0]:
            name = self.draft.key or self.draft.author.hex()
            raise RefusedError(
                f"the batch from {self.draft.source} belongs to key {name}, not to key {self._key.public.hex()}",
                advice="name its own key with --key, or submit the images again with the other key",
            )
        return self._key

    async def _send_unless_superseded(self, statement: Statement) -> StatementStatus:
        """Send a saved statement, or raise an error if another statement has taken its sequence number.

        The node would report the author for equivocation if it received such a statement.
        """
        await self._check_not_superseded(statement)
        return await self._send(statement)

    async def _check_not_superseded(self, statement: Statement) -> None:
        if await is_superseded(self._client, statement):
            raise NodeRefused("sequence-taken", f"another statement has the number {statement.sequence}")

    async def _send(self, statement: Statement) -> StatementStatus:
        """Submit a statement. Repeat it after `Retry-After` until the deadline, and in pieces after a drop."""
        retries, submit = retries_of(self._client), self._client.submit
        while True:
            try:
                return await submit(statement)
            except ClientError as error:
                seconds = error.retry_after_seconds if isinstance(error, NodeRefused) else None
                if is_line_failure(error):
                    await retries.pause_or_raise(error)
                    if await statement_in_pieces(self._client, statement):
                        submit = self._client.submit_uploaded
                elif submit != self._client.submit and error.code == "wrong-offset":
                    submit = self._client.submit  # the node has lost the pieces
                elif seconds is None or seconds > self._seconds_left():
                    raise
                else:
                    await pause(seconds)
            await self._check_not_superseded(statement)

    def _seconds_left(self) -> float:
        return self._deadline - asyncio.get_running_loop().time()

    async def _upload_and_wait(self, wait: int) -> None:
        """Upload the batch's files while waiting for confirmations.

        If the wait fails with a ClientError, the upload is still finished before the error is raised.
        """
        is_known = self._was_signed or self._was_complete or any(item.reused for item in self._part_items)
        self._upload.is_repeat = is_known or any(item != RemovedImages() for item in self._removed.values())
        sending = asyncio.create_task(self._upload.run())
        try:
            await self._wait(wait)
        except ClientError:
            await sending
            raise
        except BaseException:
            sending.cancel()
            await asyncio.wait([sending])
            raise
        await sending

    async def _wait(self, wait: int) -> None:
        """Poll until the batch's images have `wait` confirmations. Resend any statement that the node loses."""
        while any(item.confirmations < wait for item in self._part_items):
            done = min(item.confirmations for item in self._part_items)
            self._on_progress("wait", done, wait)
            if self._seconds_left() < POLL_SECONDS:
                raise CheckFailedError(
                    f"the batch has {done} of {wait} confirmations after {self._timeout_seconds:g} s",
                    advice="run the same command again to keep waiting, because the node still has the batch",
                ).with_values(
                    expected=f"{wait} confirmations within {self._timeout_seconds:g} s",
                    got=f"{done}, {self._update_receipt().level}",
                )
            await pause(POLL_SECONDS)
            if not await self._is_all_held():
                await self._submit_all()
        if wait:
            self._on_progress("wait", wait, wait)


def _update(item: StatementProgress, status: StatementStatus) -> None:
    item.id = status.id
    item.level = status.receipt
    item.height = status.height
    item.confirmations = status.confirmations


def add_resume_advice(error: ClientError) -> ClientError:
    """Note on an error that the batch is still saved on disk. If no other step must come first, advise resuming."""
    if not isinstance(error, BatchWithdrawn | TitleFixedError | UnknownPredecessorError):
        error.add_note(KEPT_NOTE)
        error.advice = error.advice or RESUME_ADVICE
    return error
