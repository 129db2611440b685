"""Keeps a withdrawal or an erasure from taking images out of other batches by accident.

A withdrawn or erased image is removed from all these batches. The checks only guard against the author's own
mistakes, so the node's answers are not verified.
"""

import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, Literal, Self

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError, RefusedError, UsageError
from facechain.client.base.responses import Fields
from facechain.client.base.versions import versions_of
from facechain.client.submitting.lookups.batch_parts import all_parts, registered_records
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors, successors
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.display import counted
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.title import safe_title
from facechain.media.files.image_finder import join_names

from .waiting_batches import WaitingBatch, waiting_batches

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import ImageStatus
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.consensus.image_records import Record, Records

BATCHES_NAMED_MAX: Final = 20
PIXELS_BARRED: Final = (
    "after the erasure, the key that registered these images can never publish their pixels again, even in "
    "a file with other metadata. If the metadata is the only problem, publish cleaned files with another key"
)

Action = Literal["withdraw", "erase"]
Target = tuple[bytes, int | None]
"""A part's id and a position in that part. The position None means the whole part."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class LossGuard:
    """Refuses to remove a batch whose images the author's other batches use, and asks before removing such an image."""

    force: bool = False
    """Whether to go on even if other batches lose images."""
    keep_shared: bool = False
    """Whether a batch stands for only those of its images that no other batch uses."""
    on_warning: Callable[[str], object] = _log.warning
    before_loss: Callable[[], object] | None = None
    """Asks the author after the warnings, if other batches would lose a named image. Without it, only `force` goes on.

    If it raises an error, nothing is signed.
    """
    ways_forward: str = (
        "to remove only the images that no other batch uses, pass `keep_shared=True`; to remove the shared images "
        "from every batch too, pass `force=True`"
    )
    """The advice with which a batch is refused."""

    def __post_init__(self) -> None:
        if self.force and self.keep_shared:
            raise UsageError("--force removes the shared images, so it cannot be used with --keep-shared")

    @classmethod
    def for_program(cls, *, force: bool, yes: bool, keep_shared: bool) -> Self:
        """Return the guard for a caller that cannot be asked, and so answers in advance."""
        guard = cls(force=force, keep_shared=keep_shared)
        return guard.without_question() if yes else guard

    def without_question(self) -> Self:
        """Return a guard that warns and refuses like this one, but takes the answer to its question as yes."""
        return replace(self, before_loss=lambda: None)

    async def narrow(
        self,
        client: NodeApi,
        outbox: Outbox,
        action: Action,
        targets: Sequence[Target],
        *,
        keep_attached: bool = False,
    ) -> list[Target]:
        """Return the targets as they are, or with `keep_shared` only the images that no other batch would lose.

        Raises:
            UsageError: `keep_shared` is set, but the targets are single images.
            RefusedError: no such image is left, or the node cannot name them yet.
        """
        if not self.keep_shared:
            return list(targets)
        if _are_images(targets):
            raise UsageError("--keep-shared can only be used with a whole batch")
        losses, _ = await _losses(client, action, targets)
        waiting = await _own_waiting(client, outbox, targets)
        unsent = await _waiting_losses(client, action, targets, waiting, keep_attached=keep_attached)
        if not (losses or unsent) and (keep_attached or not await _attached_losses(client, action, targets)):
            return list(targets)
        shared, left = (await _pixels_of(client, losses)).union(*unsent.values()), list[Target]()
        for part, record in targets:
            found = await _unshared(client, action, part, shared, keep_attached=keep_attached)
            left += ((part, at) for at in found if record in {None, at})
        if not left:
            raise RefusedError(f"nothing is left to {action}, because other batches use all remaining images")
        return left

    async def check(
        self,
        client: NodeApi,
        outbox: Outbox,
        action: Action,
        targets: Sequence[Target],
        *,
        keep_attached: bool = False,
    ) -> list[str]:
        """Warn about the other batches that would lose images, through `on_warning`, and return the warnings.

        Someone who names an image means to remove it from every batch, so a yes is enough. A batch needs `force`.

        Batches that have the files as attachments count too, unless the withdrawal lets them keep the
        files (`keep_attached`). Before an erasure, `on_warning` also learns what that means for the pixels.

        Raises:
            RefusedError: other batches would or might lose images, and the author has not allowed that.
        """
        is_image = _are_images(targets)
        try:
            warnings = await _consequences(client, outbox, action, targets, keep_attached=keep_attached)
        except ClientError as error:  # for example, the node is still indexing its chain
            if not (is_image or self.force):
                error.advice = (
                    "try again later, or add --force to skip the check for batches that would lose images"
                )
                raise
            warnings = [f"the node cannot tell whether other batches would lose images: {error.message}"]
        has_losses = bool(warnings)
        further = {} if keep_attached else await _attached_losses(client, action, targets)
        warnings += islice(further.values(), BATCHES_NAMED_MAX)
        if further and not (
            has_losses or self.force
        ):  # a stranger's attachment cannot keep a batch from being removed
            has_losses = is_image or bool(await _of_same_author(client, targets[0][0], further))
        needs_consent = has_losses and not self.force
        reason = f"nothing was signed, because {'; '.join(warnings)}"
        if needs_consent and not is_image:
            raise RefusedError(reason, advice=self.ways_forward)
        for warning in warnings:
            self.on_warning(warning)
        if action == "erase":
            self.on_warning(PIXELS_BARRED)
        if needs_consent:
            if self.before_loss is None:
                raise RefusedError(reason, advice="to go on anyway, pass `yes=True`")
            self.before_loss()
        return warnings


DEFAULT_GUARD: Final = LossGuard()


def _are_images(targets: Sequence[Target]) -> bool:
    return all(record is not None for _, record in targets)


async def _consequences(
    client: NodeApi, outbox: Outbox, action: Action, targets: Sequence[Target], *, keep_attached: bool
) -> list[str]:
    """Name the author's other batches that would lose the targets' images. For a batch, that includes the outbox."""
    losses, is_pruned = await _losses(client, action, targets)
    counts = Counter[str]()
    for loss in losses:
        counts[_name(loss.hash("id").hex(), loss.optional_text("title"))] += loss.number("images")
    if _are_images(targets):
        return _sentences(counts)
    waiting = await _own_waiting(client, outbox, targets)
    unsent = await _waiting_losses(client, action, targets, waiting, keep_attached=keep_attached)
    counts.update({name: len(pixels) for name, pixels in unsent.items()})
    warnings = _sentences(counts)
    if is_pruned:
        with suppress(NotFoundError):
            versions = await versions_of(client, targets[0][0])
            is_replaced = versions.flag("replaced") or any(
                batch.draft.replaces == versions.hash("id") for batch in waiting
            )
            # A withdrawal takes nothing from an earlier version, because the oldest registration decides.
            if is_replaced or (action == "erase" and versions.objects("earlier")):
                warnings.append(
                    "the node has pruned this batch, and cannot tell which images its other versions share"
                )
    return warnings


async def _own_waiting(client: NodeApi, outbox: Outbox, targets: Sequence[Target]) -> list[WaitingBatch]:
    """Return the other batches of the targets' author that wait in the outbox."""
    waiting = await waiting_batches(client, outbox, {part for part, _ in targets})
    if not waiting or (author := await _author_of(client, targets[0][0])) is None:
        return waiting
    keys = await _keys_of(client, author)
    return [batch for batch in waiting if batch.draft.author in keys]


async def _waiting_losses(
    client: NodeApi,
    action: Action,
    targets: Sequence[Target],
    waiting: Sequence[WaitingBatch],
    *,
    keep_attached: bool,
) -> dict[str, set[bytes]]:
    """Return the pixel hashes of the images that each of the `waiting` batches would lose, by its name."""
    if not waiting:
        return {}
    named: list[Record] = []
    for part, record in targets:
        with suppress(NotFoundError):  # the node has pruned it
            records = await registered_records(client, part)
            named += (item for at, item in enumerate(records) if record in {None, at})
    losses = {}
    for batch in waiting:
        used = await in_thread(partial(batch.hashes, with_attached=not keep_attached))
        shared = [item for item in named if item.pixel_hash in used or item.file_hash in used]
        if shared and (pixels := await _taken_by(client, action, targets, shared)):
            losses[f"{_name(batch.saved.path.name, batch.draft.title)}, which waits in the outbox,"] = pixels
    return losses


async def _taken_by(
    client: NodeApi, action: Action, targets: Sequence[Target], records: Sequence[Record]
) -> set[bytes]:
    """Return the pixel hashes of those of the targets' `records` that the action would take from every batch."""
    if action == "withdraw":
        parts = {part for part, _ in targets}
        images = await client.find([record.pixel_hash for record in records])
        return {
            item.hash for item in images if item.deciding_batch in parts and item.result != Result.WITHDRAWN
        }
    author = await _author_of(client, targets[0][0])
    files = await client.find([record.file_hash for record in records])
    pairs = zip(records, files, strict=True)
    return {record.pixel_hash for record, file in pairs if _is_erasable(file, author)}


def _is_erasable(file: ImageStatus, author: bytes | None) -> bool:
    """Return whether erasing a file has any effect. Nodes ignore that if another key registered it first."""
    return file.file_state is not FileState.ERASED and file.file_author in {None, author}


async def _pixels_of(client: NodeApi, losses: Sequence[Fields]) -> set[bytes]:
    """Return the pixel hashes of all images in the batches that `losses` name."""
    if any("waits_to_replace" in loss.content for loss in losses):
        raise RefusedError(
            "another batch with these images is not in a block yet", advice="try again after the next block"
        )
    pixels: set[bytes] = set()
    for batch in {loss.hash("id") for loss in losses}:
        for part in await all_parts(client, batch) or (batch,):
            pixels.update((await registered_records(client, part)).pixel_hashes())
    return pixels


async def _unshared(
    client: NodeApi, action: Action, part: bytes, shared: Container[bytes], *, keep_attached: bool
) -> list[int]:
    """Return the positions of those images of a part that are still there, and that none of the author's other batches uses."""
    records, removed = await registered_records(client, part), await removed_images(client, part)
    author = await _author_of(client, part)
    files, found = await client.find(list(records.file_hashes())), []
    attaching = () if keep_attached else {batch for file in files for batch in file.attached_by}
    own = await _of_same_author(client, part, attaching)
    for at, (record, file) in enumerate(zip(records, files, strict=True)):
        if record.pixel_hash in shared or not own.isdisjoint(file.attached_by):
            continue
        is_due = at not in removed.withdrawn if action == "withdraw" else _is_erasable(file, author)
        if is_due:
            found.append(at)
    return found


async def _author_of(client: NodeApi, statement: bytes) -> bytes | None:
    return Fields.of("statement", (await client.statement(statement)).content).optional_hash("author")


async def _of_same_author(client: NodeApi, part: bytes, batches: Collection[bytes]) -> set[bytes]:
    """Return those of `batches` that the author of `part` has signed, also with an earlier or later key."""
    if not batches or (author := await _author_of(client, part)) is None:
        return set(batches)
    keys = {None, *await _keys_of(client, author)}
    return {batch for batch in batches if await _author_of(client, batch) in keys}


async def _keys_of(client: NodeApi, author: bytes) -> set[bytes]:
    return {author, *await predecessors(client, author), *await successors(client, author)}


async def _losses(client: NodeApi, action: Action, targets: Sequence[Target]) -> tuple[list[Fields], bool]:
    """Return the node's entries for all targets, and whether it has pruned any target."""
    losses, is_pruned = [], False
    for part, record in targets:
        query = {"action": action} | ({} if record is None else {"record": str(record)})
        try:
            answer = await client.get(f"/v1/batches/{part.hex()}/losses", query)
            losses += Fields.of("losses", answer).objects("batches")
        except NotFoundError as error:  # also for a stage
            is_pruned |= error.code == "evidence-unavailable"
    return losses, is_pruned


async def _attached_losses(client: NodeApi, action: Action, targets: Sequence[Target]) -> dict[bytes, str]:
    """Return a warning for each other batch that attaches the targets' files, and would lose them too."""
    records = defaultdict[bytes, set[int | None]](set)
    for part, record in targets:
        records[part].add(record)
    attaching = dict[bytes, tuple[bytes, ...]]()
    for part, wanted in records.items():
        with suppress(ClientError, DecodeError):  # the request does not depend on this remark
            hashes = (await registered_records(client, part)).file_hashes()
            named = [digest for at, digest in enumerate(hashes) if None in wanted or at in wanted]
            found = await client.find(named) if named else ()
            attaching |= {image.hash: image.attached_by for image in found if image.attached_by}
    whole = {part for part, wanted in records.items() if None in wanted}
    counts = Counter(batch for batches in attaching.values() for batch in batches if batch not in whole)
    unless = ""
    if action == "withdraw":
        unless = (
            ", unless it is your batch and you add --keep-attached. If another key published that batch "
            "before your registration, the batch keeps the attachments, and only `facechain erase` stops them from "
            "being served"
        )
    return {
        batch: f"batch {batch.hex()} would lose {count:,} of its attachments{unless}"
        for batch, count in counts.most_common()
    }


def _name(batch: str, title: str | None) -> str:
    shown = safe_title(title or "")
    return batch if shown is None else f'{batch} ("{shown}")'


def _sentences(counts: Counter[str]) -> list[str]:
    sentences = [
        f"batch {name} would lose {counted(count, 'image')}"
        for name, count in counts.most_common(BATCHES_NAMED_MAX)
    ]
    if len(counts) > BATCHES_NAMED_MAX:
        sentences.append(f"in total, {len(counts):,} batches would lose images")
    return sentences


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedImages:
    """The positions of the images of a submitted part that have been taken back."""

    withdrawn: frozenset[int] = frozenset()
    erased: frozenset[int] = frozenset()
    """Those that are erased but not withdrawn."""
    withdrawn_before: frozenset[int] = frozenset()
    """Those that are valid again, because the key of their withdrawn registration is disputed."""

    def files(self, records: Records) -> list[bytes]:
        """Return the hashes of the files that are not to be uploaded."""
        gone = self.withdrawn | self.erased
        return [records[index].file_hash for index in gone if index < len(records)]

    def warnings(self, records: Records, folder: BatchFolder | None) -> list[str]:
        """Return the warning about `withdrawn_before`, if any. Without `folder`, it names pixel hashes."""
        hashes = [
            records[index].pixel_hash for index in sorted(self.withdrawn_before) if index < len(records)
        ]
        if not hashes:
            return []
        names = {} if folder is None else dict(zip(folder.records.pixel_hashes(), folder.names, strict=True))
        shown = join_names([names.get(digest, digest.hex()) for digest in hashes])
        text = (
            "these images were withdrawn under a key that is now disputed, and this batch makes them "
            f"VERIFIED again: {shown}. Their withdrawn files are still not served. Withdraw the images again with "
            "`facechain retract`, or ask the administrators to reinstate any that were withdrawn with a "
            "stolen key"
        )
        return [text]


async def removed_images(client: NodeApi, part: bytes) -> RemovedImages:
    """Ask which images of a submitted part have been taken back. None have if the node does not answer."""
    with suppress(ClientError):
        answer = Fields.of("withdrawals", await client.get(f"/v1/batches/{part.hex()}/withdrawals"))
        withdrawn = frozenset(answer.numbers("withdrawn"))
        before = () if answer.is_null("withdrawn_before") else answer.numbers("withdrawn_before")
        erased = frozenset(answer.numbers("erased")) - withdrawn
        return RemovedImages(withdrawn=withdrawn, erased=erased, withdrawn_before=frozenset(before))
    return RemovedImages()
