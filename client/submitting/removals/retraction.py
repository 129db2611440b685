"""Checks a user's request to withdraw a registration, and sends the `Retract` statements that announce it.

The target is a batch of images, one image, or a stage (a recorded step in making images, such as training).
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError, RefusedError, UsageError
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.base.node_requests import NodeRefused
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.client.submitting.lookups.key_rotation_lookup import NO_ROLE, is_administrator
from facechain.client.submitting.upkeep.lost_batches import (
    batches_with,
    note_withdrawals,
)
from facechain.client.submitting.upkeep.lost_links import warn_of_lost_links
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import AnyPayload, Retract
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG
from facechain.media.files.image_finder import each_image, is_folder_or_archive, join_names
from facechain.system.command_lines import join_words

from .shared_images import DEFAULT_GUARD, LossGuard
from .withdrawal_targets import (
    RegistrationRecord,
    WithdrawalTarget,
    image_claims,
    target_parts,
    valid_elsewhere,
)

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import StatementStatus
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.submitting.outbox.store import Outbox


@dataclass(frozen=True, slots=True, kw_only=True)
class RetractionPlan:
    """The unsigned withdrawals that a key can make, and what they leave undone."""

    payloads: list[Retract]
    still_valid: Mapping[bytes, bytes] = field(default_factory=dict)
    """For the pixel hash of each image that audits will not call withdrawn, the batch that decides."""
    unfinished: RefusedError | None = None
    """The error to raise after sending `payloads`, if the user named such an image."""
    disputed: Sequence[bytes] = ()
    """The pixel hashes of the named images that only disputed keys have registered. A new registration would decide."""

    async def confirm(self, client: NodeApi, *, is_mined: bool) -> None:
        """Raise RefusedError if a named image is not withdrawn, although `payloads` have been sent."""
        if self.unfinished is not None:
            raise self.unfinished
        found = await client.find(self.disputed) if self.disputed and is_mined else ()
        if valid := [image.hash.hex() for image in found if image.result == Result.VERIFIED]:
            raise RefusedError(
                f"another key has registered these images again, so they are not withdrawn: {join_names(valid)}",
                advice=Step(
                    "run the same command again, as an administrator or with that key", kind=StepKind.REPEATS
                ),
            )


async def plan_retractions(
    client: NodeApi,
    outbox: Outbox,
    target: WithdrawalTarget,
    *,
    key: bytes,
    record: int | None,
    reason: str,
    guard: LossGuard = DEFAULT_GUARD,
    keep_attached: bool = False,
) -> RetractionPlan:
    """Plan the withdrawals of `target`: of each part of a batch, or of the registrations that decide for an image.

    With `keep_attached`, they ask nodes to go on serving the files as attachments of the author's batches.
    """
    check_final_blocks(await client.status(), is_removal=True)  # the lost blocks may have the target
    reason += KEEP_ATTACHED_TAG if keep_attached else ""
    parts = await target_parts(client, outbox, target, allows_part=guard.force or record is not None)
    if record is not None and target.digest in parts and not target.is_whole_batch:
        parts = (target.digest,)
    if len(parts) > 1 and record is not None:
        raise UsageError(
            f"--record refers to a position within one part, but this batch has {len(parts)} parts",
            advice=f"specify the image or one of the parts: {', '.join(part.hex() for part in parts)}",
        )
    chosen, left = (
        ([], {}) if parts else await _choose_claims(client, target, key=key, record=record, reason=reason)
    )
    unfinished = _unfinished(left, reason, is_begun=True)
    parts = parts or (target.digest,)
    targets: list[tuple[bytes, int | None]] = [(item.batch, item.record) for item in chosen]
    targets = targets or [(part, record) for part in parts]
    for part, at in targets:
        await draft_retraction(client, outbox, part, record=at, reason=reason)
    targets = await guard.narrow(client, outbox, "withdraw", targets, keep_attached=keep_attached)
    payloads = [Retract(target=part, record=at, reason=reason) for part, at in targets]
    still_valid = (
        _deciding_batches(left) if chosen else await valid_elsewhere(client, parts, record, guard.on_warning)
    )
    if still_valid and record is not None:
        unfinished = RefusedError(
            f"only record {record} was withdrawn: {_describe_still_valid(still_valid)}",
            advice="the author of that batch or an administrator can withdraw that registration",
        )
    elif still_valid and not chosen:
        guard.on_warning(_describe_still_valid(still_valid))
    await guard.check(client, outbox, "withdraw", targets, keep_attached=keep_attached)
    await warn_of_lost_links(client, outbox, key, guard.on_warning)
    disputed = _warn_of_disputed(chosen, guard)
    return RetractionPlan(
        payloads=payloads, still_valid=still_valid, unfinished=unfinished, disputed=disputed
    )


async def plan_image_retractions(
    client: NodeApi,
    outbox: Outbox,
    given: Sequence[Path | WithdrawalTarget],
    *,
    key: bytes,
    reason: str,
    guard: LossGuard = DEFAULT_GUARD,
    keep_attached: bool = False,
) -> RetractionPlan:
    """Plan the withdrawals of several images. A path is a file, a folder, an archive or part of a shard.

    An image is skipped with a warning if it is not registered or is already withdrawn.
    An interrupted run can therefore be repeated. A withdrawn image that is still served as an
    attachment is withdrawn again, unless `keep_attached` is set.

    Raises:
        NotFoundError: no image is left to withdraw.
        RefusedError: only other keys can withdraw the images that are left.
    """
    check_final_blocks(await client.status(), is_removal=True)  # the lost blocks may have the target
    reason += KEEP_ATTACHED_TAG if keep_attached else ""
    is_admin = await is_administrator(client, key)
    images = await in_thread(_hash_images, [item for item in given if isinstance(item, Path)])
    images += ((item.digest.hex(), item) for item in given if isinstance(item, WithdrawalTarget))
    found = () if keep_attached else await client.find([target.digest for _, target in images])
    still_served = {image.hash for image in found if image.attached_by}
    chosen, left = dict[RegistrationRecord, None](), dict[str, RegistrationRecord]()
    skipped, pruned = list[str](), dict[str, RefusedError]()
    for name, target in images:
        try:
            image = await image_claims(client, target, key)
        except NotFoundError:
            image = None
        except RefusedError as error:
            pruned[name] = error
            continue
        allowed = [] if image is None else image.to_withdraw(key, is_admin=is_admin)
        due = [item for item in allowed if not item.is_retracted or target.digest in still_served]
        chosen |= dict.fromkeys(due)
        if image is not None and image.stays_valid(due):
            left[name] = image.deciding
        elif not due:
            skipped.append(name)
    unfinished = _unfinished(left, reason, is_begun=bool(chosen))
    if pruned:
        guard.on_warning(
            f"these images could not be looked up, so they were not withdrawn: {join_names(list(pruned))}"
        )
        unfinished = unfinished or next(iter(pruned.values()))
    reasons = f"these files are not registered or have already been withdrawn: {join_names(skipped)}"
    if not chosen:
        raise unfinished or NotFoundError(f"nothing was withdrawn because {reasons}")
    if skipped:
        guard.on_warning(f"some images were skipped because {reasons}")
    targets = [(item.batch, item.record) for item in chosen]
    await draft_retraction(client, outbox, targets[0][0], record=targets[0][1], reason=reason)
    await guard.narrow(client, outbox, "withdraw", targets)
    await guard.check(client, outbox, "withdraw", targets, keep_attached=keep_attached)
    await warn_of_lost_links(client, outbox, key, guard.on_warning)
    payloads = [Retract(target=part, record=record, reason=reason) for part, record in targets]
    valid, disputed = _deciding_batches(left), _warn_of_disputed(list(chosen), guard)
    return RetractionPlan(payloads=payloads, still_valid=valid, unfinished=unfinished, disputed=disputed)


def _warn_of_disputed(chosen: Sequence[RegistrationRecord], guard: LossGuard) -> list[bytes]:
    """Return the pixel hashes for which only disputed registrations are withdrawn, and warn if there are any."""
    settled = {item.pixel_hash for item in chosen if not item.is_disputed}
    if disputed := sorted({item.pixel_hash for item in chosen} - settled):
        guard.on_warning(
            "this withdraws a disputed key's registration. If another key registers the image, or has a batch "
            "with the image waiting for a block, withdraw the image again after that block"
        )
    return disputed


def _images_at(path: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the name and bytes of each image in a file, folder or archive, or under a path or pattern inside a shard."""
    from facechain.media.dataset.shards import read_shard, shard_around

    if is_folder_or_archive(path) or (shard := shard_around(path)) is None:
        yield from ((image.name, image.read()) for image in each_image([path], error=BatchRejected))
        return
    is_empty, pattern = True, path.relative_to(shard).as_posix()
    for name, data in read_shard(str(shard), lambda: shard.open("rb")):
        if (shard / name).is_relative_to(path) or ("*" in pattern and fnmatchcase(name, pattern)):
            is_empty = False
            yield str(shard / name), data
    if is_empty:
        raise BatchRejected(f"{path} does not match any image in the shard {shard}")


def _hash_images(paths: Sequence[Path]) -> list[tuple[str, WithdrawalTarget]]:
    """Return the name and the hashes of each image in `paths`. Raises BatchRejected."""
    from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image, pixel_hash

    found = []
    for name, data in (image for path in paths for image in _images_at(path)):
        try:
            pixels = pixel_hash(decode_image(data))
        except ImageRejected:  # the file may be registered all the same
            pixels = None
        found.append((name, WithdrawalTarget(digest=sha256(data), pixel_hash=pixels, is_file=True)))
    return found


def _deciding_batches(left: Mapping[str, RegistrationRecord]) -> dict[bytes, bytes]:
    return {item.pixel_hash: item.batch for item in left.values()}


def _unfinished(
    left: Mapping[str, RegistrationRecord], reason: str, *, is_begun: bool
) -> RefusedError | None:
    """Return the error that says who can withdraw the images that are `left`, and how. Return None if none is."""
    if not left:
        return None
    keys = join_names(list(dict.fromkeys(item.author.hex() for item in left.values())))
    how = "by running the same command with their --key"
    if len(left) == 1:
        (only,) = left.values()
        options = ["--reason", reason.removesuffix(KEEP_ATTACHED_TAG)]
        if reason.endswith(KEEP_ATTACHED_TAG):
            options.append("--keep-attached")
        command = join_words(["facechain", "retract", only.pixel_hash.hex(), *options, "--wait", "1"])
        how = Step("with their --key: ", Command(command))
    was, it = ("was", "it") if len(left) == 1 else ("were", "them")
    done = "; the withdrawals that this key can make were sent" if is_begun else ""
    return RefusedError(
        f"{join_names(list(left))} {was} registered by key {keys}, whose registration takes precedence, so "
        f"audits will not report {it} as withdrawn{done}",
        advice=Step(
            f"only that key or an administrator can withdraw {it} (only an administrator, if the key was "
            "rotated or revoked), ",
            how,
        ),
    )


def _describe_still_valid(still_valid: Mapping[bytes, bytes]) -> str:
    batches = join_names([batch.hex() for batch in dict.fromkeys(still_valid.values())])
    count = "1 image remains" if len(still_valid) == 1 else f"{len(still_valid):,} images remain"
    return (
        f"{count} valid because another registration takes precedence (in batch {batches}). To withdraw an "
        "image everywhere, pass its file or pixel hash to `facechain retract`: "
        f"{join_names([digest.hex() for digest in still_valid])}"
    )


async def send_retractions(
    client: NodeApi,
    outbox: Outbox,
    author: Author,
    payloads: list[Retract],
    *,
    wait: int,
    timeout_seconds: float,
) -> list[StatementStatus]:
    """Sign and send withdrawals, and return their statuses once all have `wait` confirmations."""
    affected = await in_thread(batches_with, outbox, {payload.target for payload in payloads})
    await in_thread(note_withdrawals, [(batch, slot) for _, batch, slot in affected])
    sent: list[StatementStatus] = []
    try:
        for item in payloads:
            patience_seconds = timeout_seconds if sent else 0
            sent.append(await send_patiently(client, author, Kind.RETRACT, item, patience_seconds))
            if item.record is None:
                whole = [(batch, slot) for target, batch, slot in affected if target == item.target]
                await in_thread(note_withdrawals, whole, is_whole=True)
    except ClientError as error:
        if sent:
            error.advice = Step(
                f"{len(sent):,} of the {len(payloads):,} withdrawals were sent. When they are in a block, run the "
                "command again to send the rest",
                kind=StepKind.REPEATS,
            )
        elif error.code == NO_ROLE:
            error.advice = (
                "only the author's key can make this withdrawal, and only until that key is rotated or revoked. An "
                "administrator can always make it by running the same command with their --key"
            )
        raise
    if not wait:
        return sent
    # A key's statements enter the chain in order, so only the wait for the last one takes time.
    waits = (client.wait(item.id, confirmations=wait, timeout_seconds=timeout_seconds) for item in sent[::-1])
    return [await waiting for waiting in waits][::-1]


async def send_patiently(
    client: NodeApi, author: Author, kind: Kind, payload: AnyPayload, patience_seconds: float
) -> StatementStatus:
    """Send one statement, and retry for up to `patience_seconds` if the node asks the client to wait.

    A node accepts only a limited number of statements from one key until the next block.
    """
    clock = asyncio.get_running_loop().time
    deadline = clock() + patience_seconds
    while True:
        try:
            return await author.say(client, kind, payload, wait=0, timeout=0)
        except NodeRefused as error:
            if error.retry_after_seconds is None or clock() + error.retry_after_seconds > deadline:
                raise
            await asyncio.sleep(error.retry_after_seconds)


async def _choose_claims(
    client: NodeApi, target: WithdrawalTarget, *, key: bytes, record: int | None, reason: str
) -> tuple[list[RegistrationRecord], dict[str, RegistrationRecord]]:
    """Return the registrations of an image that `key` should withdraw, and the deciding one if that stays valid.

    Both are empty if the target is no image.

    Raises:
        UsageError: `record` (a position in a batch) is given, but the target is an image.
        RefusedError: the key did not register the image and is not an administrator's.
    """
    image = await image_claims(client, target, key)
    if image is None:
        return [], {}
    if record is not None:
        raise UsageError("--record can only be used with a batch id, not with an image or its hash")
    chosen = image.to_withdraw(key, is_admin=await is_administrator(client, key))
    left = {"this image": image.deciding} if image.stays_valid(chosen) else {}
    if not chosen:
        raise _unfinished(left, reason, is_begun=False) or RefusedError(
            f"this image was registered by key {image.deciding.author.hex()} and has already been withdrawn",
            advice="only that key or an administrator can withdraw it",
        )
    return chosen, left


async def draft_retraction(
    client: NodeApi, outbox: Outbox, target: bytes, *, record: int | None, reason: str
) -> Retract:
    """Build the unsigned withdrawal of the statement with the id `target`, or only of the image at `record`, from 0.

    Raises:
        UsageError: the reason is invalid, the id is that of a submission that was split into several
            statements, or there is no such image.
        NotFoundError: the node does not know the target.
        RefusedError: the target is not in a block yet.
    """
    try:
        Retract.decode(Retract(target=target, record=None, reason=reason).encode())
    except DecodeError as error:
        raise UsageError(f"--reason must be {error.expected}, not {error.got}") from error
    if parts := outbox.parts_of(target):
        advice = f"retract each of its parts: {', '.join(part.hex() for part in parts)}"
        raise UsageError("TARGET is a group of batches, which cannot be withdrawn in one step", advice=advice)
    found = await client.statement(target)
    if found.height is None:
        raise RefusedError(
            f"the target is not in a block (it is {found.receipt.value}), so it cannot be withdrawn"
        )
    # The consensus rules accept a record number that does not exist, but withdrawing it would have no effect.
    if record is not None:
        count = await client.record_count(target)
        if record not in range(count):
            allowed = f"its records are numbered 0 to {count - 1}" if count else "it is not a batch"
            raise UsageError(f"the target has no --record {record}: {allowed}")
    return Retract(target=target, record=record, reason=reason)
