"""`Submitter`, which runs a submission for commands and programs: draft the batch, store it, and deliver it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from ..base.errors import ClientError, UsageError
from ..base.threads import in_thread
from .delivery import Delivery, Progress
from .objects import max_file_bytes
from .submission import make_draft

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ....consensus.records import Records
    from ....media.marks.model import Model
    from ..base.api import NodeApi
    from ..batch.folder import BatchFolder
    from .outbox import Group, Outbox
    from .submission import SubmissionReceipt


@dataclass(frozen=True, slots=True, kw_only=True)
class Submitter:
    """Submits batches to one node through one outbox."""

    client: NodeApi
    outbox: Outbox
    open_key: Callable[[], LedgerKey]
    """Returns the signing key. It is called only when the key is needed, since it may prompt for a passphrase."""
    timeout_seconds: float
    on_progress: Progress = lambda _step, _done, _total: None
    on_failure: Callable[[ClientError, SubmissionReceipt | None], object] = lambda _error, _receipt: None
    """Called before a failed delivery raises its error, with the receipt so far if the node acknowledged a part."""
    on_warning: Callable[[str], object] = lambda _warning: None
    """Called before anything is sent, for each warning that is known by then. The receipt lists all warnings."""

    async def submit(
        self,
        folder: BatchFolder,
        *,
        author: bytes,
        network: bytes | None,
        key_name: str = "",
        wait: int,
        private: bool,
        encrypt: bool,
        upload: bool,
        unpublished: bool = False,
        model: Model | None = None,
    ) -> SubmissionReceipt:
        """Keep a batch in the outbox and deliver it. `author` is the public key; `key_name` is kept for resuming."""
        from ..batch.choices import choose
        from ..batch.named_model import with_model

        folder = with_model(folder, model)
        folder = choose(folder, private=private or encrypt, unpublished=unpublished, upload=upload)
        for warning in folder.warnings:
            self.on_warning(warning)
        draft = make_draft(
            folder,
            author=author,
            network=network,
            key=key_name,
            private=private,
            wait=wait,
            with_objects=upload,
            sealed=encrypt,
            unpublished=unpublished,
        )
        records = await self._encrypted_records(folder) if encrypt else folder.records
        group = await in_thread(self.outbox.keep, draft, records, folder.looks)
        if model is not None and not set(draft.stages) <= set(group.draft().stages):
            raise UsageError(
                f"the images of {folder.path} were already submitted with another model or with none",
                advice="a registration cannot be changed; leave out --model to get its receipt",
            )
        return await self.deliver(group, wait=wait, folder=folder, upload=upload)

    async def _encrypted_records(self, folder: BatchFolder) -> Records:
        """Return the records of the encrypted files. Reject a file that is too large for the node before signing."""
        from ..batch.sealing import SEALED_BYTES_MAX, sealed_records

        try:
            limit = await max_file_bytes(self.client)
        except ClientError:  # the batch still goes into the outbox
            limit = SEALED_BYTES_MAX
        return await in_thread(sealed_records, folder, self.open_key(), limit)

    async def deliver(
        self, group: Group, *, wait: int, folder: BatchFolder | None = None, upload: bool | None = None
    ) -> SubmissionReceipt:
        """Deliver a batch from the outbox; see `Delivery` for `folder` and `upload`."""
        delivery = Delivery(
            self.client,
            self.outbox,
            group,
            open_key=self.open_key,
            timeout_seconds=self.timeout_seconds,
            folder=folder,
            with_objects=upload,
            on_progress=self.on_progress,
        )
        with group.locked():
            try:
                return await delivery.run(wait=wait)
            except ClientError as error:
                receipt = delivery.receipt
                is_begun = receipt is not None and any(part.id is not None for part in receipt.parts)
                self.on_failure(error, receipt if is_begun else None)
                raise


def unfinished(outbox: Outbox, wait: int) -> Iterator[tuple[Group, int]]:
    """Yield each outbox batch that still lacks statements, confirmations or files, with the confirmations to await.

    That number is the larger of `wait` and the one that was first requested.
    """
    for group in outbox.groups():
        draft, receipt = group.draft(), group.receipt()
        wanted = max(wait, draft.wait)
        if not (receipt and receipt["complete"] and receipt["confirmations"] >= max(wanted, 1)) or (
            receipt["objects"].get("failed") and Path(draft.path).exists()
        ):
            yield group, wanted
