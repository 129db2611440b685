"""Warns an author when a withdrawal or an erasure affects images that other batches share.

A withdrawn or erased image is removed from all these batches. The checks only guard against the author's own
mistakes, so the node's answers are not verified.
"""

from __future__ import annotations

import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Literal, Self

from facechain.client.base.errors import ClientError, NotFoundError, RefusedError
from facechain.client.base.responses import Fields
from facechain.client.base.versions import versions_of
from facechain.client.submitting.batch_parts import registered_records
from facechain.consensus.base.display import counted
from facechain.consensus.base.errors import DecodeError
from facechain.media.dataset.title import safe_title
from facechain.media.files.image_finder import join_names

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.consensus.image_records import Records

BATCHES_NAMED_MAX: Final = 20
PIXELS_BARRED: Final = (
    "after the erasure, the key that registered these images can never publish their pixels again, even in "
    "a file with other metadata. If the metadata is the only problem, publish cleaned files with another key"
)

Action = Literal["withdraw", "erase"]

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class LossGuard:
    """Names the author's other batches that a withdrawal or an erasure takes images from."""

    force: bool = False
    """Whether to proceed even if the target was replaced by a newer version."""
    on_warning: Callable[[str], object] = _log.warning
    before_loss: Callable[[bool], object] | None = None
    """Asks the author after the warnings, if other batches would lose images. Without it, only `force` goes on.

    Its argument says whether the target is a single image. If it raises an error, nothing is signed.
    """

    @classmethod
    def for_program(cls, *, force: bool, yes: bool) -> Self:
        """Return the guard for a caller that cannot be asked, and so answers in advance."""
        return cls(force=force).without_question() if yes else cls(force=force)

    def without_question(self) -> Self:
        """Return a guard that warns and refuses like this one, but takes the answer to its question as yes."""
        return replace(self, before_loss=lambda _is_image: None)

    async def check(
        self,
        client: NodeApi,
        action: Action,
        targets: Sequence[tuple[bytes, int | None]],
        *,
        is_image: bool,
        keep_attached: bool = False,
    ) -> list[str]:
        """Warn about the other batches that would lose images, through `on_warning`, and return the warnings.

        Each target is a part's id and a position in that part. The position None means the whole part.

        `is_image` means that the user named an image, not a batch. Such a request is meant to remove the
        image from every version, so a yes is enough.

        Batches that have the files as attachments get a warning too, unless the withdrawal lets them keep the
        files (`keep_attached`). Before an erasure, `on_warning` also learns what that means for the pixels.

        Raises:
            RefusedError: other batches would lose images, and the target is a replaced version or nobody agreed.
        """
        try:
            warnings, is_replaced = await _consequences(client, action, targets, is_image=is_image)
            has_losses = bool(warnings)
        except ClientError as error:  # for example, the node is still indexing its chain
            if not (is_image or self.force):
                error.advice = (
                    "try again later, or add --force to skip the check for batches that would lose images"
                )
                raise
            warnings = [f"cannot tell whether other batches would lose images: {error.message}"]
            is_replaced = has_losses = False
        further = [] if keep_attached else await _attached_losses(client, action, targets)
        warnings += further
        if is_replaced and not (is_image or self.force):
            raise RefusedError(
                f"this batch was replaced by a newer version, and other batches need its images: {'; '.join(warnings)}",
                advice=f"leave the batch as it is, since its link points readers to the newer version. To {action} "
                f"only some images, specify their files. To {action} the batch anyway, add --force",
            )
        for warning in warnings:
            self.on_warning(warning)
        if action == "erase":
            self.on_warning(PIXELS_BARRED)
        if not (has_losses or further):
            return warnings
        if self.before_loss is not None:
            self.before_loss(is_image or any(record is not None for _, record in targets))
        elif not self.force:
            raise RefusedError(
                f"nothing was signed, because {'; '.join(warnings)}",
                advice="to go on anyway, pass `yes=True`",
            )
        return warnings


DEFAULT_GUARD: Final = LossGuard()


async def _consequences(
    client: NodeApi, action: Action, targets: Sequence[tuple[bytes, int | None]], *, is_image: bool
) -> tuple[list[str], bool]:
    """Return the warnings, and whether they are about a replaced version."""
    losses, is_pruned = await _losses(client, action, targets)
    warnings = _sentences(losses)
    is_replaced = any(loss.content.get("waits_to_replace") for loss in losses)
    if (losses or is_pruned) and not is_image:
        with suppress(NotFoundError):
            is_replaced |= (await versions_of(client, targets[0][0])).flag("replaced")
    if is_pruned and is_replaced:
        warnings.append(
            "the node has pruned this batch, and cannot tell which images the newer version shares"
        )
    return warnings, is_replaced


async def _losses(
    client: NodeApi, action: Action, targets: Sequence[tuple[bytes, int | None]]
) -> tuple[list[Fields], bool]:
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


async def _attached_losses(
    client: NodeApi, action: Action, targets: Sequence[tuple[bytes, int | None]]
) -> list[str]:
    """Name the other batches that attach the targets' files, and would lose them too."""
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
    return [
        f"batch {batch.hex()} would lose {count:,} of its attachments{unless}"
        for batch, count in counts.most_common(BATCHES_NAMED_MAX)
    ]


def _sentences(losses: Sequence[Fields]) -> list[str]:
    counts = Counter[str]()
    for loss in losses:
        batch, title = loss.hash("id").hex(), safe_title(loss.optional_text("title") or "")
        counts[batch if title is None else f'{batch} ("{title}")'] += loss.number("images")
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
