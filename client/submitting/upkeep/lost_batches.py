"""Asks a node whether it still has the batches that the outbox shows as finished.

A receipt can become out of date: a reorganisation can take a batch off the chain, and a node can lose its
disk. A batch is therefore checked at every resumption, until a checkpoint is seen to cover it. After that,
only restoring a backup can lose the batch. A restore loses the newest batches first, so the check of these
final batches starts with the newest, and stops at the first one that the node has.

A withdrawal is lost together with its batch. Whatever the user has withdrawn is therefore marked in the
outbox, and is not sent again. The same applies to withdrawals and erasures that were made from another data
directory, if the node's stale blocks show them.
"""

import math
import os
from collections import defaultdict, deque
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import filterfalse
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, RefusedError
from facechain.client.base.responses import Fields
from facechain.client.submitting.lookups.key_rotation_lookup import is_administrator
from facechain.client.submitting.outbox.archive import OutboxArchive, with_archived
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch, drop_command
from facechain.client.submitting.uploads.attachment_upload import (
    PublishedFiles,
    attachment_at_node,
    lacks_attachments,
)
from facechain.client.submitting.uploads.file_upload import files_at_node
from facechain.client.submitting.uploads.label_upload import labels_at_node
from facechain.client.submitting.uploads.upload_result import ATTACHMENTS_HELD, UploadResult, UploadState
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.consensus.payloads import Retract
from facechain.node.repair_advice import command_in
from facechain.system.command_lines import join_words
from facechain.system.files.synced import sync_files

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

FINAL_FILE: Final = "final"
"""An empty file in the folder of a batch that a checkpoint covers."""
NAMED_MAX: Final = 5
"""The maximum number of lost batches that `doctor` names."""
_WHOLE: Final = "-whole"
"""The suffix in the name of the extra marker file that records the withdrawal of a whole part."""
_UNREADABLE: Final = (CheckFailedError, OSError, KeyError)


class BatchWithdrawn(RefusedError):
    """A batch is not sent, because some of it was withdrawn or erased."""


def is_final(batch: OutboxBatch) -> bool:
    """Return whether a batch has been seen below a checkpoint, in which case only restoring a backup can lose it."""
    return (batch.path / FINAL_FILE).exists()


def forget_finality(outbox: Outbox) -> None:
    """Have the next resumption check every batch again, because a restored node may lack even final ones."""
    unmark_final(outbox.batches())


def unmark_final(batches: Iterable[OutboxBatch]) -> None:
    """Have the next resumption check these batches again."""
    _mark((batch.path / FINAL_FILE for batch in batches if is_final(batch)), is_set=False)


async def reopen_lost(client: NodeApi, outbox: Outbox) -> bool:
    """Reopen the final and archived batches that the node has lost, so that resuming checks them again.

    Return whether there were any.
    """
    status = await client.status()
    if status.syncing:
        return False
    final = await _lost_though_final(client, outbox.batches(), status.network_id)
    archived = await lost_from_archive(client, outbox, status.network_id)
    await in_thread(unmark_final, [*archived, *final][::-1])
    await in_thread(_mark_from_record, outbox, status.network_id, archived)
    for batch in reversed(archived):  # the newest goes last, so that an interrupted run is continued
        await in_thread(OutboxArchive(outbox, status.network_id).take_back, batch)
    return bool(final or archived)


def _mark_from_record(outbox: Outbox, network: bytes, batches: Sequence[OutboxBatch]) -> None:
    """Mark the withdrawals of marked images that were made before their batch had left the marking queue."""
    from facechain.client.submitting.outbox.sent_decisions import SentDecisions

    slots = {name: (batch, slot) for batch in batches for name, slot in statement_slots(batch).items()}
    for item in SentDecisions(outbox.root, network).oldest_first() if slots else ():
        if isinstance(item.change, Retract) and item.change.target.hex() in slots:
            note_withdrawals([slots[item.change.target.hex()]])


async def describe_lost(client: NodeApi, outbox: Outbox) -> tuple[str, str] | None:
    """Return a message that names the published batches that the node has lost, and advice to restore them.

    Return None if no batch is lost, or if the node is still syncing. Nothing is changed.
    """
    status = await client.status()
    if status.syncing:
        return None
    archived = await lost_from_archive(client, outbox, status.network_id)
    lost = await lost_among(client, outbox.batches(), status.network_id)
    names, withdrawn = list[str](), list[str]()
    for batch in (*archived[::-1], *lost):
        with suppress(*_UNREADABLE):
            name = (batch.batch_id() or batch.path.name)[:16]
            if not is_wholly_withdrawn(batch):
                names.append(f"{name} from {batch.draft().source}")
                if not batch.draft().is_from_marking_client and any(batch.path.glob("*.withdrawn")):
                    withdrawn.append(name)
    if not names:
        return None
    more = f", and {len(names) - NAMED_MAX:,} more" if len(names) > NAMED_MAX else ""
    return (
        (
            f"the node is missing {len(names):,} of the batches that were submitted from here: "
            f"{', '.join(names[:NAMED_MAX])}{more}"
        ),
        _advice_for_lost(
            outbox.data_dir, withdrawn, must_resume=len(withdrawn) < len(names) or bool(archived)
        ),
    )


def _advice_for_lost(data_dir: Path, withdrawn: Sequence[str], *, must_resume: bool) -> str:
    """Return advice on how to restore lost batches.

    `withdrawn` names the batches that cannot be restored, because something in them was withdrawn.
    """
    steps = []
    if must_resume:
        first = "to restore them with their original links, run this before you publish anything else: "
        steps.append(Step(first, command_in(data_dir, "submit", "--resume"), kind=StepKind.RESUMES))
    if withdrawn:
        why = f"batch {withdrawn[0]} cannot get its link back, because that could undo a withdrawal. Run "
        then = ", submit the images that should stay, and share the new link"
        steps.append(Step(why, drop_command(withdrawn[0], data_dir), then, kind=StepKind.DISCARDS))
    return Plan(*steps)


def is_wholly_withdrawn(batch: OutboxBatch) -> bool:
    """Return whether the user has withdrawn every part of a batch. Losing such a batch does no harm."""
    parts = range(len((batch.receipt() or {})["parts"]))
    return all((batch.path / f"part-{index:04d}{_WHOLE}.withdrawn").exists() for index in parts)


def published(batches: Iterable[OutboxBatch], network: bytes) -> Iterator[OutboxBatch]:
    """Yield the batches that were once submitted in full to `network`. Damaged entries are skipped."""
    for batch in batches:
        with suppress(*_UNREADABLE):
            if batch.given_link() and (batch.receipt() or {})["network_id"] == network.hex():
                yield batch


async def is_lost(client: NodeApi, batch: OutboxBatch) -> bool:
    """Return whether the last part of a `published` batch is neither in a block nor in the mempool."""
    if (receipt := batch.receipt()) is None:  # a running producer has moved it
        return False
    if receipt["complete"]:
        return await status_if_held(client, bytes.fromhex(receipt["batches"][-1])) is None
    with suppress(DecodeError):  # sending it again has failed, so the receipt lacks the id
        if (last := batch.statement(f"part-{len(receipt['parts']) - 1:04d}")) is not None:
            return await status_if_held(client, last.id) is None
    return True


async def lost_among(client: NodeApi, batches: Sequence[OutboxBatch], network: bytes) -> list[OutboxBatch]:
    """Return those of the outbox's `batches` that the node has lost, the final ones first.

    Each batch that is not known to be final is checked, because any write to its folder changes its place in the outbox.
    """
    final = await _lost_though_final(client, batches, network)
    others = published(filterfalse(is_final, batches), network)
    return [*final[::-1], *[batch for batch in others if await is_lost(client, batch)]]


async def _lost_though_final(
    client: NodeApi, batches: Sequence[OutboxBatch], network: bytes
) -> list[OutboxBatch]:
    """Return the final batches that the node has lost, newest first."""
    final = sorted(published(filter(is_final, batches), network), key=lambda batch: -batch.height())
    return await until_held(client, final)


async def lost_from_archive(client: NodeApi, outbox: Outbox, network: bytes) -> list[OutboxBatch]:
    """Return the archived batches that the node has lost, newest first."""
    archived = await in_thread(OutboxArchive(outbox, network).newest_first)
    return await until_held(client, published(archived, network))


async def until_held(client: NodeApi, newest_first: Iterable[OutboxBatch]) -> list[OutboxBatch]:
    """Return the `published` batches that come before the first one that the node has."""
    lost = []
    for batch in newest_first:
        if not await is_lost(client, batch):
            break
        lost.append(batch)
    return lost


def in_signed_order(batches: Sequence[tuple[OutboxBatch, Draft]]) -> list[tuple[OutboxBatch, Draft]]:
    """Put each author's batches into the order of their sequence numbers, within the places that they have.

    Lost batches keep their ids, and so their links, only if they are sent again in that order.
    """
    queues: dict[bytes, deque[tuple[OutboxBatch, Draft]]] = defaultdict(deque)
    for batch, draft in sorted(batches, key=lambda item: _signed_sequence(item[0])):
        queues[draft.author].append((batch, draft))
    return [queues[draft.author].popleft() for _, draft in batches]


def _signed_sequence(batch: OutboxBatch) -> float:
    """Return the sequence number of a batch's first part, or infinity if that is not signed."""
    with suppress(CheckFailedError, DecodeError):  # its delivery reports the damage
        if (statement := batch.statement("part-0000")) is not None:
            return statement.sequence
    return math.inf


def batches_with(outbox: Outbox, targets: Container[bytes]) -> list[tuple[bytes, OutboxBatch, str]]:
    """Return the id, the batch and the slot of each part or stage among `targets`. This reads the whole archive."""
    found = []
    for batch in with_archived(outbox):
        with suppress(CheckFailedError, DecodeError, FileNotFoundError, KeyError):  # it cannot be sent either
            slots = {bytes.fromhex(name): slot for name, slot in statement_slots(batch).items()}
            found += [(name, batch, slot) for name, slot in slots.items() if name in targets]
    return found


def note_withdrawals(withdrawn: Iterable[tuple[OutboxBatch, str]], *, is_whole: bool = False) -> None:
    """Mark the parts or stages in these slots as withdrawn. Call this before their withdrawals are sent.

    Repeat it with `is_whole` only once a node has accepted that, because a part's loss is then no longer reported.
    """
    ending = f"{_WHOLE}.withdrawn" if is_whole else ".withdrawn"
    _mark(
        batch.path / (slot + ending if slot.startswith("part") else "stages.withdrawn")
        for batch, slot in withdrawn
    )


async def note_stale_withdrawals(
    client: NodeApi,
    batch: OutboxBatch,
    slot: str,
    lost: bytes,
    *,
    keys: Sequence[bytes],
    erased: Container[int | None],
) -> None:
    """Mark a batch if its statement `lost` was withdrawn or erased in blocks that have left the chain.

    Anybody can request an erasure, so only those of the author's `keys` and of administrators count. They are
    not repeated on the node's word alone. `erased` are the records whose erasure the outbox repeats anyway.
    """
    answer = await client.get(f"/v1/statements/{lost.hex()}/stale-withdrawals")
    found = Fields.of("stale withdrawals", answer).objects("withdrawals")
    erasers = {item.hash("author") for item in found if item.optional_number("record") not in erased}
    if not all(item.flag("erasure") for item in found) or any(
        [key in keys or await is_administrator(client, key) for key in erasers]
    ):
        await in_thread(note_withdrawals, [(batch, slot)])


def statement_slots(batch: OutboxBatch) -> dict[str, str]:
    """Return the slot of each of a batch's statements, by its id in hex."""
    receipt = batch.receipt() or {}
    slots = {
        item["id"]: f"{kind}-{number:04d}"
        for kind in ("stage", "part")
        for number, item in enumerate(receipt.get(f"{kind}s", ()))
        if item["id"]
    }
    if not receipt.get("complete"):
        for path in batch.path.glob("*.statement"):
            if (statement := batch.statement(path.stem)) is not None:
                slots[statement.id.hex()] = path.stem
    return slots


def check_not_withdrawn(outbox: Outbox, batch: OutboxBatch, slot: str) -> None:
    """Raise BatchWithdrawn if sending the statement of `slot` could bring back something that was withdrawn."""
    if any((batch.path / f"{name}.withdrawn").exists() for name in (slot, "stages")):
        raise BatchWithdrawn(
            f"the batch from {batch.draft().source} was not sent again because that could undo a withdrawal "
            "or an erasure",
            advice=_advice_for_withdrawn(outbox, batch),
        )


def _advice_for_withdrawn(outbox: Outbox, batch: OutboxBatch) -> str:
    drop = Step("run ", drop_command(batch.path.name, outbox.data_dir), kind=StepKind.DISCARDS)
    if not batch.draft().is_from_marking_client:
        return Step(drop, ", and submit only the images that should stay")
    remove = Command(join_words(["rm", *sorted(map(str, batch.path.glob("*.withdrawn")))]))
    keep = Step(
        "to register the other marked images, run ",
        remove,
        ", resume again, and repeat the withdrawals immediately",
    )
    return Step(keep, "; to discard them all, ", drop)


async def lost_batches(
    client: NodeApi, finished: Sequence[OutboxBatch], warn: Callable[[str], object]
) -> list[OutboxBatch]:
    """Return the `finished` batches that are in no block of the node, or whose uploaded files or labels it lacks.

    Batches of other networks are skipped. If the node cannot tell, `warn` is called.
    """
    lost: list[OutboxBatch] = []
    if not finished:
        return lost
    unchecked = "could not check whether the node still has the finished batches"
    try:
        status = (await client.status()).content  # before the batches, which may leave the chain meanwhile
        if status["syncing"]:  # it lacks batches that the chain has, and signing them again would equivocate
            warn(f"{unchecked}: the node is still catching up; try again later")
            return lost
        for batch in finished:
            receipt = batch.receipt()
            if receipt is None or receipt["network_id"] != status["network_id"]:
                continue
            height = await batch_height(client, map(bytes.fromhex, receipt["batches"]))
            if height is None and not any(batch.path.glob("*.withdrawn")):
                source = batch.draft().source
                warn(
                    f"the batch from {source} is not on this node's chain; if it is sent again, repeat any withdrawal or erasure that was made from another data directory"
                )
            if height is None or await _lacks_files(client, batch, receipt):
                lost.append(batch)
            elif height <= (status.get("checkpoint") or {}).get("height", 0):
                await in_thread(_mark_final, batch)
    except ClientError as error:
        warn(f"{unchecked}: {error.diagnostics()}")
    return lost


async def batch_height(client: NodeApi, parts: Iterable[bytes]) -> int | None:
    """Return the height of the last block with a part of the batch, or None if a part is in no block."""
    height = 0
    for part in parts:
        status = await status_if_held(client, part)
        if status is None or status.height is None:
            return None
        height = max(height, status.height)
    return height


async def _lacks_files(client: NodeApi, batch: OutboxBatch, receipt: dict[str, Any]) -> bool:
    """Return whether the node has lost files of a complete upload, or lacks labels that it would now accept."""
    upload = UploadResult.from_json(receipt["objects"])
    if upload.files_state is UploadState.HELD:
        files = await files_at_node(client, batch.records().file_hashes())
        if files is UploadState.FAILED:
            return True
    if upload.attachments is not None and (data := await in_thread(batch.file_list)) is not None:
        listed = PublishedFiles(data, Path(batch.draft().path))
        return await lacks_attachments(client, bytes.fromhex(receipt["batches"][0]), listed, upload)
    if upload.attachments == ATTACHMENTS_HELD and (model := batch.draft().published_model):
        state = await attachment_at_node(client, bytes.fromhex(receipt["batches"][0]), model.content)
        if state is UploadState.FAILED and batch.draft().folder:
            return True
    if upload.labels_state in {UploadState.HELD, UploadState.NOT_TAKEN} and batch.draft().folder:
        return await labels_at_node(client, bytes.fromhex(receipt["batches"][0])) is UploadState.FAILED
    return False


def _mark_final(batch: OutboxBatch) -> None:
    with suppress(OSError):  # then the batch is only checked once more
        _mark([batch.path / FINAL_FILE])


def _mark(markers: Iterable[Path], *, is_set: bool = True) -> None:
    """Create or delete empty files in the folders of batches, and sync them all at once."""
    for marker in (files := list(markers)):
        with suppress(FileNotFoundError):  # a running producer may have moved the batch
            before = marker.parent.stat()
            if is_set:
                marker.touch(mode=0o600)
            else:
                marker.unlink()
            os.utime(
                marker.parent, ns=(before.st_atime_ns, before.st_mtime_ns)
            )  # the outbox is ordered by it
    sync_files(files)
