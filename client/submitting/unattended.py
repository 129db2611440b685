"""Registers the batch folders of a producer that nobody watches, and that repeats a submission until it succeeds."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, RefusedError, UnreachableError
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.submitting.checks.withdrawn_models import ModelWithdrawnError
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
from facechain.client.submitting.preparing.planning import read_request
from facechain.client.submitting.upkeep.lost_batches import is_lost, published, reopen_lost
from facechain.client.submitting.upkeep.lost_links import lost_with_unused_numbers
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Plan

from .resending import resume_batches
from .submitter import Submitter

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.base.signing import LedgerKey

    from .receipts import SubmissionReceipt
    from .request import SubmitRequest

RECENT_BATCHES: Final = 100
"""How many of the outbox's newest batches are read in a round, so that rounds do not get slower over the years."""


class _Selection(Outbox):
    """A view of the outbox with only the recent batches that `is_wanted` accepts, and those in `also`.

    This leaves the user's other submissions untouched.
    """

    def __init__(
        self, outbox: Outbox, is_wanted: Callable[[Draft], bool], also: Sequence[OutboxBatch] = ()
    ) -> None:
        super().__init__(outbox.root)
        self._is_wanted = is_wanted
        self._also = also

    def batches(self) -> tuple[OutboxBatch, ...]:
        found = {batch.path: batch for batch in self._also}
        for batch in BatchIndex(self).newest(RECENT_BATCHES):
            with suppress(CheckFailedError):
                if self._is_wanted(batch.draft()):
                    found[batch.path] = batch
        return tuple(found.values())


@dataclass(frozen=True, slots=True, kw_only=True)
class UnattendedSubmitter:
    """Submits folders so that each is registered once, even if the key or the options changed between two tries."""

    outbox: Outbox
    key: LedgerKey
    request: SubmitRequest
    """The choices that apply to every folder."""
    timeout_seconds: float
    on_warning: Callable[[str], object]
    _checked: set[bytes] = field(default_factory=set)
    """The networks for which a scan of the whole outbox found no batch that is being sent again."""
    _warned: set[str] = field(default_factory=set)

    async def submit(self, client: NodeApi, path: Path) -> SubmissionReceipt:
        """Return the receipt once the batch at `path` is in a block and the node has the files and labels that it accepts.

        The key's earlier batches are first sent again if the chain has lost them.

        Raises:
            ClientError: the batch is not delivered yet. Unless that is a `UsageError` or a refusal by the gate, call this again later.
        """
        status = await client.status()
        has_lost_blocks = bool(status.content.get("lost_final_blocks"))
        if status.syncing and not has_lost_blocks:  # it may not know yet that the batch is registered
            raise RefusedError(f"the node at {client.api} is still catching up")
        submitter = Submitter(
            client=client,
            outbox=self.outbox,
            open_key=lambda: self.key,
            timeout_seconds=self.timeout_seconds,
            on_warning=self._warn,
            disclose=self.request.disclose,
            lineage=(self.key.public, *await predecessors(client, self.key.public)),
        )
        if not has_lost_blocks:
            await self._resend_lost(submitter, path.absolute())
        request = replace(self.request, images=path, author=self.key.public, wait=max(self.request.wait, 1))
        folder = await in_thread(read_request, request, submitter.on_progress)
        begun = await in_thread(self._begun, folder.manifest_hash)
        if (
            has_lost_blocks and begun is None
        ):  # it waits unsigned, until the lost batches have been sent again
            await submitter.keep(folder, request)
        check_final_blocks(status)
        try:
            if begun is not None:
                receipt = await submitter.deliver(
                    begun, wait=request.wait, folder=folder, upload=request.upload
                )
            else:
                receipt = await submitter.send(replace(request, images=folder))
        except ModelWithdrawnError as error:
            error.advice = Plan(
                advice_of(error), f"before you start the producer with another model, move {path} elsewhere"
            )
            raise
        upload = receipt.upload
        if upload.failed:
            raise RefusedError(
                f"{upload.failed} files from {path} have not been uploaded yet: {upload.skipped}"
            )
        if upload.attachments_failed and not upload.are_attachments_refused:  # else the receipt warns
            raise RefusedError(f"the model of {path} was {upload.attachments}")
        if upload.is_refusal_lasting:
            self._warn(f"the published labels of {path} were {upload.labels}")
        elif upload.labels_failed:
            raise RefusedError(f"the published labels of {path} were {upload.labels}")
        for warning in (*receipt.likely_mistakes, *receipt.warnings):
            self._warn(warning)
        return receipt

    def _begun(self, manifest_hash: bytes) -> OutboxBatch | None:
        """Return the earlier submission that may have registered these images.

        One that is not signed yet is dropped if it is another key's, has another title, or would publish what is
        now to be private.
        """
        for batch, draft in BatchIndex(self.outbox).with_any([manifest_hash]):
            if batch.path.parent != self.outbox.root / "groups":  # it is archived
                continue
            reveals = self.request.is_private and draft.public
            if batch.statement("part-0000") is not None:
                if reveals:
                    self._warn(f"{draft.path} was already signed as a public batch, and stays public")
                return batch
            if draft.author == self.key.public and not reveals and self.request.title in {None, draft.title}:
                return batch
            batch.drop()
        return None

    async def _resend_lost(self, submitter: Submitter, path: Path) -> None:
        """Finish the batches of recent rounds.

        If the node has lost batches of this key, send them all again, before a new batch takes their sequence
        numbers.
        """
        client, key = submitter.client, self.key.public
        network = (await client.status()).network_id
        recent = _Selection(self.outbox, lambda draft: draft.author == key)
        newest = next(published(reversed(await in_thread(recent.batches)), network), None)
        lost: list[OutboxBatch] = []
        if (
            await reopen_lost(client, recent)
            or (newest is not None and await is_lost(client, newest))
            or await lost_with_unused_numbers(client, self.outbox, key)
        ):
            await reopen_lost(client, self.outbox)
            lost = [
                saved for saved in published(self.outbox.batches(), network) if await is_lost(client, saved)
            ]
        if network not in self._checked:
            lost += (saved for saved in published(self.outbox.batches(), network) if saved.is_being_resent)
            self._checked.add(network)
        if lost:
            self._checked.discard(network)
        earlier = _Selection(
            self.outbox,
            lambda draft: Path(draft.path).parent == path.parent and Path(draft.path) != path,
            lost,
        )
        async for batch in resume_batches(replace(submitter, outbox=earlier), wait=1, author=key):
            if batch.error is not None:
                if batch.blocked_key == key or (lost and isinstance(batch.error, UnreachableError)):
                    raise batch.error
                self._warn(f"could not confirm the earlier batch {batch.path}: {batch.error.diagnostics()}")
            for warning in () if batch.receipt is None else batch.receipt.warnings:
                self._warn(warning)

    def _warn(self, warning: str) -> None:
        if warning not in self._warned:
            self._warned.add(warning)
            self.on_warning(warning)
