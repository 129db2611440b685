"""Decides whether a producer may delete its copy of a batch: the folder with its images, or the entry in the outbox.

`reason_to_keep` is the only rule. The other functions collect its facts. A receipt says only what was true once, so
the node is asked again just before a folder is deleted.

After `--keep` has deleted a folder, its entry is archived once a checkpoint covers the batch, because then only
restoring a backup can lose the batch. On a network without checkpoints, the outbox would grow for ever, so there an
entry is archived when its batch is `SETTLED_BLOCKS` deep. The archive has a fixed size (see `outbox.archive`).

Batches that are unfinished or have left the chain stay in the outbox. So do erasures and the stages of models.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, RefusedError
from facechain.client.submitting.lookups.batch_parts import registered_records
from facechain.client.submitting.lookups.publication import publication_of
from facechain.client.submitting.outbox.archive import OutboxArchive
from facechain.client.submitting.uploads.attachment_upload import attachment_at_node
from facechain.client.submitting.uploads.file_upload import files_at_node
from facechain.client.submitting.uploads.label_upload import labels_at_node
from facechain.client.submitting.uploads.upload_result import UploadResult, UploadState
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.layout import BATCH_FILE, MANIFEST_FILE, PUBLISHED_LABELS_FILE, RECORDS_FILE
from facechain.media.dataset.published_model import MODEL_FILES, PublishedModel
from facechain.media.dataset.registration_file import read_registration
from facechain.system.errors import FileRejected

from .lost_batches import batch_height

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox, OutboxBatch

DAMAGE: Final = (CheckFailedError, DecodeError, FileRejected, OSError, KeyError, TypeError, ValueError)
"""What reading a damaged folder or entry of the outbox can raise."""

_PROBLEMS: Final = {
    UploadState.KEPT_BACK: "were not uploaded",
    UploadState.NOT_TAKEN: "are not accepted by this node",
    UploadState.FAILED: "are missing from the node",
    UploadState.UNREADABLE: "could not be read for the upload",
    UploadState.WITHDRAWN: "are withdrawn, but administrators can still reinstate them",
    UploadState.UNKNOWN: "could not be confirmed by the node",
}
_NO_RECORD: Final = "neither the outbox nor the node confirms its registration"
SETTLED_BLOCKS: Final = 10_000
"""A week of a standard network's blocks."""
PRUNED_AT_ONCE_MAX: Final = 200
"""Most batches removed in one round, so that an outbox of years does not delay the next batch."""


class FolderContents(Protocol):
    """Says how a folder's images could be made again. Only the package of the generators can tell."""

    @property
    def loss(self) -> str | None:
        """What others cannot regenerate from the chain, or None if they can regenerate the files exactly."""

    @property
    def is_seed_kept(self) -> bool:
        """Whether the author's data directory has the seed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivered:
    """What has arrived of one batch."""

    network: bytes
    parts: tuple[bytes, ...]
    is_registered: bool
    """Whether all parts are in blocks."""
    is_settled: bool = False
    """Whether the parts can leave the chain only if a backup is restored."""
    is_public: bool
    is_encrypted: bool = False
    files: UploadState
    labels: UploadState
    model: UploadState = UploadState.NONE_DUE

    @classmethod
    def of_receipt(cls, batch: OutboxBatch) -> Delivered | None:
        """Return what a batch's receipt in the outbox says, or None if it has none."""
        if (receipt := batch.receipt()) is None:
            return None
        draft, upload = batch.draft(), UploadResult.from_json(receipt["objects"])
        return cls(
            network=bytes.fromhex(receipt["network_id"]),
            parts=tuple(map(bytes.fromhex, receipt["batches"])),
            is_registered=receipt["complete"],
            is_public=draft.publication is Publication.PUBLISHED,
            is_encrypted=draft.is_encrypted,
            files=upload.files_state,
            labels=UploadState.NONE_DUE if draft.published_labels is None else upload.labels_state,
        )


def reason_to_keep(batch: Delivered, folder: FolderContents | None) -> str | None:
    """Return why a batch's local copy must not be deleted, or None if it may be.

    The copy is the batch's `folder`. If `folder` is None, only the entry in the outbox is left, and the
    result applies to that entry. These conditions are checked in order:

    1. The batch is registered.
    2. For an entry in the outbox, no reorganisation can lose the batch. The entry may then be archived.
    3. The node has the files that are meant for others and that they cannot regenerate.
    4. The node has the published labels and the published model.
    5. If the batch is not public, the author has its seed.
    """
    if not batch.is_registered:  # 1
        return "it is not in a block on this node's chain"
    if folder is None:  # 2
        return None if batch.is_settled else "it could still be dropped from the chain"
    if (loss := _loss_without_files(batch, folder)) and not batch.files.is_delivered:  # 3
        return (
            f"its files {_PROBLEMS[batch.files]}, and {loss} cannot be regenerated exactly. {_advice(batch)}"
        )
    for what, state in (("labels", batch.labels), ("model's weights", batch.model)):  # 4
        if not state.is_delivered:
            return f"its published {what} {_PROBLEMS[state]}. {_advice(batch)}"
    if batch.is_public:
        return None
    if not folder.is_seed_kept:  # 5
        return "it is not public, and its seed is not in this data directory. It may be the only copy, so move it elsewhere"
    return None


def _advice(batch: Delivered) -> str:
    if UploadState.WITHDRAWN in {batch.files, batch.labels, batch.model}:
        return "If the withdrawal is final, delete the folder yourself"
    command = "facechain submit --encrypt" if batch.is_encrypted else "facechain submit"
    return f"The folder may be the only copy, so upload the files with `{command}` or move it elsewhere"


def _loss_without_files(batch: Delivered, folder: FolderContents) -> str | None:
    if batch.is_encrypted:
        return "encrypted files"
    return folder.loss if batch.is_public else None


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderGuard:
    """Applies `reason_to_keep` to the folders of delivered batches."""

    outbox: Outbox
    read_contents: Callable[[Path], FolderContents]
    _manifests: dict[Path, bytes] = field(default_factory=dict)
    """The manifest hash of each entry of the outbox, so that a run reads an entry only once."""

    async def reasons_to_keep(self, client: NodeApi, folders: Sequence[Path]) -> dict[Path, str]:
        """Return those of the folders that must stay, each with the reason."""
        network = None
        with suppress(ClientError):
            network = (await client.status()).network_id
        batches, reasons = await in_thread(self._batches_by_manifest), {}
        for folder in folders:
            try:
                own = batches.get(sha256((folder / MANIFEST_FILE).read_bytes()), [])
                reason = await self._reason(client, network, folder, own)
            except DAMAGE as error:
                reason = f"it could not be checked: {error}"
            if reason is not None:
                reasons[folder] = reason
        return reasons

    def _batches_by_manifest(self) -> dict[bytes, list[OutboxBatch]]:
        known, found = self._manifests.copy(), dict[bytes, list["OutboxBatch"]]()
        self._manifests.clear()
        for batch in self.outbox.batches():
            with suppress(*DAMAGE):
                manifest = self._manifests[batch.path] = known.get(batch.path) or batch.draft().manifest_hash
                found.setdefault(manifest, []).append(batch)
        return found

    async def _reason(
        self, client: NodeApi, network: bytes | None, folder: Path, batches: Sequence[OutboxBatch]
    ) -> str | None:
        """Decide about one folder. `network` is that of the node, or None if the node does not answer."""
        found = await in_thread(_most_open, batches, network) or await _named_in_folder(client, folder)
        if found is None:
            return _NO_RECORD
        (batch, records), contents = found, await in_thread(self.read_contents, folder)
        if network == batch.network:
            needed = records.file_hashes() if _loss_without_files(batch, contents) else []
            batch = await _confirmed(client, batch, needed)
        else:
            batch = _unconfirmed(batch)
        if (model := await in_thread(_model_in, folder)) is not None:
            batch = replace(batch, model=await attachment_at_node(client, batch.parts[0], model.content))
        return reason_to_keep(batch, contents)


def _model_in(folder: Path) -> PublishedModel | None:
    if not any((folder / name).exists() for name in MODEL_FILES):
        return None
    stage = read_batch_file(folder / BATCH_FILE).own_stage("clustering")
    return None if stage is None else PublishedModel.in_stage(stage["details"])


def _most_open(batches: Sequence[OutboxBatch], network: bytes | None) -> tuple[Delivered, Records] | None:
    """Choose among the complete submissions of one folder the one that promises others the most."""
    found = []
    for saved in batches:
        with suppress(*DAMAGE):
            if (batch := Delivered.of_receipt(saved)) and batch.is_registered:
                found.append((batch, saved.records()))
    return max(
        found,
        key=lambda item: (item[0].is_public, item[0].is_encrypted, item[0].network == network),
        default=None,
    )


async def _named_in_folder(client: NodeApi, folder: Path) -> tuple[Delivered, Records] | None:
    """Look up the registration that the folder itself names, for when the outbox is lost."""
    if (registration := read_registration(folder)) is None:
        return None
    own = records = Records((folder / RECORDS_FILE).read_bytes())
    try:
        header = (await client.statement(registration.parts[0])).content.get("batch")
        if not isinstance(header, dict):  # it was pruned
            return None
        is_public = await publication_of(client, header) is Publication.PUBLISHED
        if not is_public:  # an encrypted batch registers other files than the folder's
            records = Records(
                b"".join([(await registered_records(client, part)).packed for part in registration.parts])
            )
    except ClientError:
        return None
    has_labels = is_public and (folder / PUBLISHED_LABELS_FILE).exists()
    batch = Delivered(
        network=registration.network_id,
        parts=registration.parts,
        is_registered=False,  # until the node has confirmed all parts
        is_public=is_public,
        is_encrypted=records != own,
        files=UploadState.UNKNOWN,
        labels=UploadState.UNKNOWN if has_labels else UploadState.NONE_DUE,
    )
    return batch, records


def _unconfirmed(batch: Delivered) -> Delivered:
    """Doubt the uploads. The registration needs no confirmation, because the outbox can send it again."""
    labels = UploadState.NONE_DUE if batch.labels is UploadState.NONE_DUE else UploadState.UNKNOWN
    return replace(batch, files=UploadState.UNKNOWN, labels=labels)


async def _confirmed(client: NodeApi, batch: Delivered, files: Sequence[bytes]) -> Delivered:
    """Ask the node whether it has the batch, these files of it, and its labels."""
    try:
        batch = replace(batch, is_registered=await batch_height(client, batch.parts) is not None)
        if files:
            batch = replace(batch, files=await files_at_node(client, files))
    except ClientError:
        return _unconfirmed(batch)
    if batch.labels is UploadState.NONE_DUE:
        return batch
    return replace(batch, labels=await labels_at_node(client, batch.parts[0]))


@dataclass(frozen=True, slots=True, kw_only=True)
class OutboxPruner:
    """Prunes one producer's batches. The user's other submissions are left alone."""

    outbox: Outbox
    is_own: Callable[[Path], bool]
    """Says whether a path is that of one of the producer's batch folders."""
    _folders: dict[Path, Path | None] = field(default_factory=dict)
    """The batch folder of each entry that was read, or None if that is not one of the producer's."""

    async def prune(self, client: NodeApi) -> None:
        """Archive the settled batches whose folders have been deleted.

        If the node cannot report a batch's status, the batch is left for the next call.
        """
        with suppress(ClientError):
            status, pruned = (await client.status()).content, 0
            final = (status.get("checkpoint") or {}).get("height", 0)
            settled = max(final, status["height"] - SETTLED_BLOCKS)
            archive = OutboxArchive(self.outbox, bytes.fromhex(status["network_id"]))
            for saved in await in_thread(self.outbox.batches):
                with suppress(RefusedError, *DAMAGE):
                    batch = Delivered.of_receipt(saved) if self._is_deleted(saved) else None
                    if batch is None or batch.network.hex() != status["network_id"] or saved.is_being_resent:
                        continue
                    if (height := await batch_height(client, batch.parts)) is None:
                        continue
                    if reason_to_keep(replace(batch, is_settled=height <= settled), None) is None:
                        await in_thread(self._archive, archive, saved, height)
                        pruned += 1
                    elif batch.is_registered:  # the others are newer
                        break
                    if pruned == PRUNED_AT_ONCE_MAX:
                        break
            with suppress(OSError):
                await in_thread(archive.trim)

    def _is_deleted(self, batch: OutboxBatch) -> bool:
        if batch.path not in self._folders:
            path = Path(batch.draft().path)
            self._folders[batch.path] = path if self.is_own(path) else None
        folder = self._folders[batch.path]
        return folder is not None and not folder.exists()

    def _archive(self, archive: OutboxArchive, batch: OutboxBatch, height: int) -> None:
        """Archive a batch, after deleting the saved ids of its generation, filter and clustering stages.

        These stages belong to this batch alone, so no later batch refers to them.
        """
        draft, network = batch.draft(), bytes.fromhex((batch.receipt() or {})["network_id"])
        for number, stage in reversed(list(enumerate(draft.stages))):
            if stage.stage_type not in {StageType.GENERATION, StageType.FILTER, StageType.CLUSTERING}:
                break
            if (signed := batch.statement(f"stage-{number:04d}")) is not None:
                self.outbox.drop_stage(network, signed.author, signed.payload)
        archive.add(batch, height)
        self._folders.pop(batch.path, None)
