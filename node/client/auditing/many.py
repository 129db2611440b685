"""Many images and hashes, audited one after another through one client.

Owns the order of the work: while some images are judged, the next ones are read in a thread, and the node is asked for
the evidence of all of them at once.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Generator, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Final, TypeAlias

from ..base.errors import ClientError, ExitCode
from ..base.threads import in_thread
from .asked import ImageFile
from .audit import Unproven, audit_hash, audit_image
from .audited_image import AuditedImage, read_image, read_small
from .claims import ReadyJudge

if TYPE_CHECKING:
    from ..base.api import NodeApi
    from .asked import Asked
    from .audit import Audit
    from .claims import Ready
    from .trust_store import Keeper

GROUP_MAX: Final = 64
"""Images in one request."""

GROUP_SECONDS: Final = 0.5
"""Images that take longer to come are read in smaller groups."""

GROUP_PIXELS_MAX: Final = 1 << 26
"""Bytes of pixels after which a group is full."""

Item: TypeAlias = AuditedImage | bytes | ClientError
"""An image, a hash, or why there is neither."""


Given: TypeAlias = "tuple[str, Item, Ready | None]"
"""Its name, what it holds, and the evidence if that was to be had."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Audited:
    """One of many: what its audit found, or why there was none."""

    name: str
    """See `Asked`."""
    audit: Audit | None
    error: ClientError | None = None
    """It cannot be read, or the node names a registration that it does not prove."""

    @property
    def exit_code(self) -> ExitCode:
        """Return what a shell would be told of this one alone."""
        if self.audit is not None:
            return self.audit.result.exit_code
        return ExitCode.FAILED if self.error is None else self.error.exit_code


async def audit_each(
    client: NodeApi, asked: Iterator[Asked], *, trusted: bytes | None, keeper: Keeper | None
) -> AsyncGenerator[Audited, None]:
    """Yield an answer for each; a ClientError when the node fails, which would fail the next ones as well."""
    groups = _Groups(client, asked)
    ahead = asyncio.ensure_future(groups.next())
    try:
        while group := await ahead:
            ahead = asyncio.ensure_future(groups.next())
            while group:
                judged = await in_thread(_judge_some, group, trusted, keeper)
                group = group[len(judged) :]
                for name, found, ready in judged:
                    yield await _audit_one(client, name, found, ready, trusted=trusted, keeper=keeper)
    finally:
        ahead.cancel()
        await asyncio.wait([ahead])
        if not ahead.cancelled():
            ahead.exception()  # or asyncio complains that nobody looked at it
        if isinstance(asked, Generator):
            asked.close()


async def _audit_one(
    client: NodeApi,
    name: str,
    found: Item,
    ready: Ready | None,
    *,
    trusted: bytes | None,
    keeper: Keeper | None,
) -> Audited:
    if isinstance(found, ClientError):
        return Audited(name=name, audit=None, error=found)
    try:
        if isinstance(found, bytes):
            audit = await audit_hash(client, found, trusted=trusted, keeper=keeper, ready=ready)
        else:
            audit = await audit_image(client, found, trusted=trusted, keeper=keeper, ready=ready)
    except Unproven as error:
        return Audited(name=name, audit=None, error=error)
    return Audited(name=name, audit=audit)


def _judge_some(group: Sequence[Given], trusted: bytes | None, keeper: Keeper | None) -> list[Given]:
    """Judge the evidence that is at hand, up to the first of which more has to be asked.

    What the node answers to that, such as the headers of new blocks, the following ones need as well.
    """
    judge = ReadyJudge(trusted, keeper)
    judged: list[Given] = []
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
    """Images that are read together, and whose evidence is fetched in one request."""

    def __init__(self, client: NodeApi, asked: Iterator[Asked]) -> None:
        self._client = client
        self._asked = asked
        self._size = 1

    async def next(self) -> list[Given]:
        """Return the next images, each with its evidence if that was to be had; none at the end.

        Groups grow as long as images come quickly, so that nobody waits for an answer because the next image is late.
        """
        started = time.monotonic()
        items = await in_thread(_read_some, self._asked, self._size)
        is_quick = time.monotonic() - started < GROUP_SECONDS
        self._size = min(2 * self._size, GROUP_MAX) if is_quick else max(1, self._size // 2)
        digests = [_digest(found) for _, found in items]
        wanted = list(dict.fromkeys(filter(None, digests)))
        proofs: dict[bytes | None, tuple[bytes, ...] | None] = {}
        if len(wanted) > 1:
            proofs = dict(zip(wanted, await self._client.all_evidence(wanted), strict=False))
        return [
            (name, found, proofs.get(digest)) for (name, found), digest in zip(items, digests, strict=True)
        ]


def _digest(found: Item) -> bytes | None:
    """Return the hash that is looked for, None for what cannot be read."""
    if isinstance(found, ClientError):
        return None
    return found if isinstance(found, bytes) else found.digest


def _read_some(asked: Iterator[Asked], count: int) -> list[tuple[str, Item]]:
    """Return the next items with what they hold, fewer at the end and after a large image."""
    from ....media.pixels.plain_png import may_be_plain

    found: list[tuple[str, Item | ImageFile]] = []
    room = GROUP_PIXELS_MAX
    for item in islice(asked, count):
        content: Item | ImageFile
        try:
            content = item.read()
            if isinstance(content, ImageFile) and not may_be_plain(content.data):
                content = read_image(content.data, item.name)
        except ClientError as error:
            content = error
        found.append((item.name, content))
        room -= _bytes_held(content)
        if room <= 0:
            break
    small = iter(read_small([(name, item.data) for name, item in found if isinstance(item, ImageFile)]))
    return [(name, next(small) if isinstance(item, ImageFile) else item) for name, item in found]


def _bytes_held(item: Item | ImageFile) -> int:
    """Return how much memory an image takes until it is judged."""
    if isinstance(item, ImageFile):
        return len(item.data)
    return len(item.pixels.rgb) + len(item.data) if isinstance(item, AuditedImage) and item.pixels else 0
