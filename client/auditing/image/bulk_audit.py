"""Audits many images and hashes through one client, and yields the results in order.

The work is pipelined: while one group of images is verified, the evidence for the next is fetched in a single
request, and a third group is read in a thread. The node therefore works at the same time as the client.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Generator, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, ExitCode
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.short_repr import short_repr

from .audit import Audit, Unproven, audit_hash, audit_image, audit_of
from .bulk_inputs import AuditInput, ImageFile
from .evidence_json import UNREADABLE, printable_name
from .image_reading import AuditedImage, read_image, read_small
from .registration_evidence import OrdinaryProofs, PrefetchedEvidence, PrefetchedVerifier

if TYPE_CHECKING:
    from facechain.client.auditing.trust.cut_off import CutOff
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi


GROUP_MAX: Final = 64
"""Maximum number of images for which a bulk audit fetches the proofs of registration in one request."""

GROUP_SECONDS: Final = 0.5
"""Target time for reading one group of images in a bulk audit. After a slower group, the group size is halved."""

GROUP_PIXELS_MAX: Final = 1 << 26
"""Memory budget, in bytes, of a group of images that are audited together. Files and decoded pixels both count."""

type LoadedInput = AuditedImage | bytes | ClientError
"""One input of a bulk audit after it was read: a decoded image, a hash, or the error from reading it."""


type PrefetchedInput = tuple[str, LoadedInput, PrefetchedEvidence | None]
"""One image or hash of a bulk audit: its display name, what was read, and any proofs fetched in advance."""


UNPROVEN: Final = "unproven"
"""The label in the `result` column for an image that could be read, but whose audit ended with an error."""


_OF_LISTED_FILES: Final = frozenset({"changed", "added", "misplaced", "missing"})
"""The problems that are found by comparing a file with the file list, without auditing the file."""


class ImageProblem(StrEnum):
    """What is wrong with one image of an audited batch. The members are ordered from most to least serious."""

    NOT_REPRODUCED = "not-reproduced"
    """The registered model does not produce this image."""
    INVALID = "invalid"
    """The node's evidence for this image fails a check."""
    FOREIGN = "foreign"
    """The file is not one of this batch's images, although it may be registered elsewhere.

    Any unknown file in `images/` counts as foreign.
    """
    CHANGED = "changed"
    """The file's contents do not match the entry for its path in the author's file list."""
    ADDED = "added"
    """The file is not on the author's file list."""
    UNREADABLE = "unreadable"
    MISPLACED = "misplaced"
    """The file contains one of the batch's images, but under the wrong name or in the wrong folder."""
    RELABELLED = "relabelled"
    WITHDRAWN = "withdrawn"
    DISPUTED = "disputed"
    UNVOUCHED = "unvouched"
    UNPROVEN = "unproven"
    """The caller required regeneration, but the image could not be checked that way."""
    MISSING = "missing"

    @property
    def result(self) -> Result:
        """The result of an audit that finds this problem."""
        return {
            ImageProblem.MISPLACED: Result.ALTERED,
            ImageProblem.RELABELLED: Result.ALTERED,
            ImageProblem.WITHDRAWN: Result.WITHDRAWN,
            ImageProblem.DISPUTED: Result.DISPUTED,
            ImageProblem.UNVOUCHED: Result.UNVOUCHED,
            ImageProblem.UNPROVEN: Result.CANNOT_TELL,
            ImageProblem.MISSING: Result.NOT_FOUND,
        }.get(self, Result.FAILED)


@short_repr("name", "audit", "problem", "error")
@dataclass(frozen=True, slots=True, kw_only=True)
class Audited:
    """The result for one input of a bulk audit: its `audit`, or the `error` that prevented one."""

    name: str
    """The input's path or hash, or "image N" if input number N was given as bytes."""
    audit: Audit | None
    error: ClientError | None = None
    """Set if the input cannot be read, or if the node reports a registration that it cannot prove."""
    problem: ImageProblem | None = None
    """The most serious problem with this image, when a batch is audited."""
    network_from_link: bool = False
    """Whether the network, and therefore the author's name, is known only from a link."""
    listed_as: tuple[str, ...] = ()
    """The file names listed next to this hash in a list of checksums. Those files were not read."""

    def despite(self, cut_off: CutOff | None) -> Audited:
        """Return this result as far as it stands, given that its node may have missed blocks."""
        return (
            self
            if cut_off is None or self.audit is None
            else replace(self, audit=self.audit.despite(cut_off))
        )

    @property
    def is_unproven(self) -> bool:
        """Whether the registration is valid, but regeneration was required and was not possible."""
        audit = self.audit
        return bool(audit and not audit.result.exit_code and audit.reproduction and audit.reproduction.error)

    @property
    def exit_code(self) -> ExitCode:
        """The exit code that `facechain audit` would return for this input alone."""
        if self.audit is not None:
            return ExitCode.UNVOUCHED if self.is_unproven else self.audit.result.exit_code
        return ExitCode.FAILED if self.error is None else self.error.exit_code

    @property
    def result(self) -> str:
        """The word for this input in a list of results: that of its audit, or else `unreadable` or `unproven`."""
        if self.audit is not None:
            return UNPROVEN if self.is_unproven else self.audit.result.value
        if self.problem is not None and self.problem in _OF_LISTED_FILES:
            return self.problem.result.value
        return UNREADABLE if self.exit_code is ExitCode.USAGE else UNPROVEN

    @property
    def headline(self) -> str:
        """The one-line summary of the audit or of the error."""
        if self.audit is not None:
            return self.audit.headline
        return "" if self.error is None else printable_name(self.error.diagnostics())

    def to_json(self) -> dict[str, Any]:
        """Return the object that `facechain audit --json` prints on a line for each of several images."""
        content: dict[str, Any] = {"subject": printable_name(self.name), "exit_code": int(self.exit_code)}
        if self.audit is None:
            content |= {"result": self.result, "headline": self.headline}
        else:
            content |= self.audit.to_json() | {
                "result": self.result,
                "network_from_link": self.network_from_link,
            }
        if self.problem is not None:
            content["problem"] = self.problem.value
        if self.listed_as:
            content["listed_as"] = list(map(printable_name, self.listed_as))
        return content


@dataclass(frozen=True, slots=True)
class OrdinaryHash:
    """A pixel hash whose proofs are verified and show nothing but its registrations.

    Building an `Audited` takes longer than that check, so it is left to the callers that need one.
    """

    name: str
    digest: bytes
    proofs: OrdinaryProofs
    trusted: bytes | None


def audited(found: Audited | OrdinaryHash) -> Audited:
    """Return the whole result for an answer of `verify_each`."""
    if isinstance(found, Audited):
        return found
    return Audited(
        name=found.name, audit=audit_of(found.proofs.judged(None), found.digest, None, found.trusted)
    )


async def audit_each(
    client: NodeApi, asked: Iterator[AuditInput], *, trusted: bytes | None, trust_store: TrustStore | None
) -> AsyncGenerator[Audited]:
    """Audit each image or hash in `asked`, and yield the results in order.

    A failure of the node raises ClientError instead, since it would affect all the remaining audits.
    """
    async with aclosing(verify_each(client, asked, trusted=trusted, trust_store=trust_store)) as results:
        async for found in results:
            yield audited(found)


async def verify_each(
    client: NodeApi, asked: Iterator[AuditInput], *, trusted: bytes | None, trust_store: TrustStore | None
) -> AsyncGenerator[Audited | OrdinaryHash]:
    """Do the same as `audit_each`, but build no result for an ordinary hash."""
    groups = _Groups(client, asked)
    verifier = PrefetchedVerifier(trusted, trust_store)
    ahead = asyncio.ensure_future(groups.next())
    try:
        while group := await ahead:
            ahead = asyncio.ensure_future(groups.next())
            while group:
                has_proofs = any(ready for *_, ready in group)
                own = await trust_store.at(client) if trust_store is not None and has_proofs else None
                if own is not verifier.own:
                    verifier = PrefetchedVerifier(trusted, trust_store, own)
                judged = await in_thread(_judge_some, group, verifier)
                group = group[len(judged) :]
                for item in judged:
                    yield await _audit_one(client, item, trusted=trusted, trust_store=trust_store)
    finally:
        await _stop(ahead, groups.reading)
        if isinstance(asked, Generator):
            asked.close()


async def _stop(*tasks: asyncio.Future[Any]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
    for task in tasks:
        if not task.cancelled():
            task.exception()  # avoids "exception was never retrieved"


async def _audit_one(
    client: NodeApi, item: PrefetchedInput, *, trusted: bytes | None, trust_store: TrustStore | None
) -> Audited | OrdinaryHash:
    name, found, ready = item
    if isinstance(found, bytes) and isinstance(ready, OrdinaryProofs):
        return OrdinaryHash(name, found, ready, trusted)
    if isinstance(found, ClientError):
        return Audited(name=name, audit=None, error=found)
    try:
        if isinstance(found, bytes):
            audit = await audit_hash(client, found, trusted=trusted, trust_store=trust_store, ready=ready)
        else:
            audit = await audit_image(client, found, trusted=trusted, trust_store=trust_store, ready=ready)
    except Unproven as error:
        return Audited(name=name, audit=None, error=error)
    return Audited(name=name, audit=audit)


def _judge_some(group: Sequence[PrefetchedInput], judge: PrefetchedVerifier) -> list[PrefetchedInput]:
    """Verify the already downloaded proofs of the first images in `group`, and return those images with the results.

    Stop after the first image whose check needs more data from the node, such as the headers of new blocks.
    The following images probably need the same data, so the caller fetches it before going on.
    """
    judged: list[PrefetchedInput] = []
    for name, found, ready in group:
        digest = _digest(found)
        if digest is None or not isinstance(ready, tuple) or not ready:
            judged.append((name, found, ready))
            continue
        about = found.subject if isinstance(found, AuditedImage) else None
        answer = judge.judge(digest, about, ready)
        judged.append((name, found, answer or ready))
        if answer is None:
            break
    return judged


class _Groups:
    """Reads the images and hashes of a bulk audit in groups, and fetches each group's proofs in one request."""

    def __init__(self, client: NodeApi, asked: Iterator[AuditInput]) -> None:
        self._client = client
        self._asked = asked
        self._size = 1
        self.reading = asyncio.ensure_future(self._read())
        """Reads the group that `next` will return."""

    async def _read(self) -> list[tuple[str, LoadedInput]]:
        """Groups grow only while inputs arrive quickly, so that a slow input does not delay earlier results."""
        started = time.monotonic()
        items = await in_thread(_read_some, self._asked, self._size)
        is_quick = time.monotonic() - started < GROUP_SECONDS
        self._size = min(2 * self._size, GROUP_MAX) if is_quick else max(1, self._size // 2)
        return items

    async def next(self) -> list[PrefetchedInput]:
        """Return the next group of images or hashes to audit, with their proofs. The list is empty at the end."""
        if items := await self.reading:
            self.reading = asyncio.ensure_future(self._read())
        digests = [_digest(found) for _, found in items]
        wanted = list(dict.fromkeys(filter(None, digests)))
        proofs: dict[bytes | None, tuple[bytes, ...] | None] = {}
        if len(wanted) > 1:
            proofs = dict(zip(wanted, await self._client.all_evidence(wanted), strict=False))
        return [
            (name, found, proofs.get(digest)) for (name, found), digest in zip(items, digests, strict=True)
        ]


def _digest(found: LoadedInput) -> bytes | None:
    """Return the hash to look up for an input; None if the input could not be read."""
    if isinstance(found, ClientError):
        return None
    return found if isinstance(found, bytes) else found.digest


def _read_some(asked: Iterator[AuditInput], count: int) -> list[tuple[str, LoadedInput]]:
    """Read and decode the next `count` images or hashes to audit. Stop early once they fill `GROUP_PIXELS_MAX` bytes."""
    from facechain.media.pixels.png_batch_decoder import may_be_plain

    found: list[tuple[str, LoadedInput | ImageFile]] = []
    bytes_left = GROUP_PIXELS_MAX
    for item in islice(asked, count):
        content: LoadedInput | ImageFile
        try:
            content = item.read()
            if isinstance(content, ImageFile) and not may_be_plain(content.data):
                content = read_image(content.data, item.name)
        except ClientError as error:
            content = error
        found.append((item.name, content))
        bytes_left -= _bytes_held(content)
        if bytes_left <= 0:
            break
    small = iter(read_small([(name, item.data) for name, item in found if isinstance(item, ImageFile)]))
    return [(name, next(small) if isinstance(item, ImageFile) else item) for name, item in found]


def _bytes_held(item: LoadedInput | ImageFile) -> int:
    """Return how many bytes of memory an image occupies while it waits to be audited. A hash or an error counts as 0."""
    if isinstance(item, ImageFile):
        return len(item.data)
    return len(item.pixels.rgb) + len(item.data) if isinstance(item, AuditedImage) and item.pixels else 0
