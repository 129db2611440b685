"""Finds out whether an image was labelled as AI-generated earlier with the user's own signing key.

Older keys that this key has replaced through key rotation count too. The records in the data directory are
consulted first, and then a node. The file's own C2PA manifest is not consulted, because anyone can write one
that names the key.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.errors import ClientError
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.marking_queues import DATABASE
from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.exit_codes import ReportedError
from facechain.media.watermark.registration_code import (
    NUMBERING_BYTES_MAX,
    NUMBERING_FILE,
    Numbering,
    watermark_code,
)
from facechain.system.files.file_sources import read_path

from .issued_watermarks_file import CLASSIFIED_FILE, has_issued, is_composite, record_codes, record_composite
from .queue import ImageQueue, queue_folder
from .queue_move_after_key_rotation import saved_predecessors

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import Registration
    from facechain.client.base.low_level_client import NodeApi

UNNAMED: Final = "unnamed"
"""The name of the folder that records the watermarks which `facechain mark` made without a signing key (`--author`).

Other watermarks are recorded in sibling folders, each named after a public key.
"""
ASK_SECONDS: Final = 5.0
"""How many seconds to wait for a node to say whether the user's own key registered an image or its watermark."""

type AskNode = Callable[[Callable[[NodeApi], Coroutine[Any, Any, bool]]], bool]
"""The type of a function with which a worker thread puts a yes-or-no question to a node, and waits for the answer.

The question is an async function that takes a client of the node.
"""


class OwnImageFinder:
    """Answers whether a watermark or a file comes from an image that one signing key labelled as AI-generated.

    Older keys that this key has replaced through key rotation count too. The class implements the protocols
    `OwnImages` and `KnownComposites`, and its methods block.
    """

    def __init__(
        self, folder: Path, key: bytes | None, ask: AskNode, queue: ImageQueue | None = None
    ) -> None:
        """Prepare to look up the earlier images of the public key `key`.

        `folder` holds that key's records on disk, and `queue` is its open queue of images that await
        registration. `ask` sends a question to a node. If `key` is None, only the records on disk are used.
        """
        self._folder = folder
        self._key = key
        self._ask = ask
        self._queue = queue
        self._unanswered: bytes | None = None
        """The watermark code about which the node was last asked in vain, so that it is not awaited twice."""
        self.has_lost_records = False
        """Whether a composite could not be recorded, which is tolerated only without a queue."""

    def has_watermark(self, code: bytes) -> bool:
        """Return whether this 8-byte watermark code was issued by the signing key or an older key that it replaced."""
        if self._has_issued(code, saved_predecessors(self._folder)):
            return True

        async def ask(api: NodeApi, keys: tuple[bytes, ...]) -> bool:
            is_own = self._has_issued(code, keys) or _is_first(await api.watermarked(code), keys)
            self._unanswered = None
            return is_own

        self._unanswered = code
        return self._node_confirms(ask)

    def is_composite(self, code: bytes) -> bool | None:
        """Return whether any provider's image with this watermark is a composite; None if that is not known.

        If the data directory does not know the watermark, its oldest registration decides.
        """
        known = [is_composite(folder, code) for folder in self._folders(saved_predecessors(self._folder))]

        async def ask(api: NodeApi, _: tuple[bytes, ...]) -> bool:
            known.extend(map(_declares_composite, (await api.watermarked(code))[:1]))
            return True

        if set(known) == {None} and code != self._unanswered:
            self._node_confirms(ask)
        return None if set(known) == {None} else any(known)

    def record_composite(self, code: bytes) -> None:
        """Record in the data directory that the image with this watermark is only partly AI-generated."""
        try:
            record_composite(self._folder, code)
        except OSError:
            if self._queue is not None:
                raise
            self.has_lost_records = True

    def has_file(self, file_hash: bytes) -> bool:
        """Return whether the signing key, or an older key that it replaced, queued or registered this file hash."""
        if self._waits_under(saved_predecessors(self._folder), file_hash):
            return True

        async def ask(api: NodeApi, keys: tuple[bytes, ...]) -> bool:
            earlier.extend(keys[1:])
            return any(claim.author in keys for claim in await api.file_registrations(file_hash))

        earlier: list[bytes] = []
        return self._node_confirms(ask) or self._waits_under(earlier, file_hash)

    def _waits_under(self, keys: Iterable[bytes], file_hash: bytes) -> bool:
        """Return whether a file is queued for registration under the current signing key or one of the older `keys`.

        The current key's queue is searched last, because images move there from the older keys' queues.
        """
        for folder in (self._folder.with_name(key.hex()) for key in keys):
            if (folder / DATABASE).exists():
                with (
                    suppress(OSError, ClientError),
                    closing(ImageQueue.open(folder, issues_numbers=False)) as old,
                ):
                    if old.find(file_hash) is not None:
                        return True
        return self._queue is not None and self._queue.find(file_hash) is not None

    def _has_issued(self, code: bytes, keys: tuple[bytes, ...]) -> bool:
        return any(has_issued(folder, code) for folder in self._folders(keys))

    def _folders(self, keys: tuple[bytes, ...]) -> Iterator[Path]:
        names = dict.fromkeys((self._folder.name, UNNAMED, *(key.hex() for key in keys)))
        return map(self._folder.with_name, names)

    def _node_confirms(
        self, question: Callable[[NodeApi, tuple[bytes, ...]], Coroutine[Any, Any, bool]]
    ) -> bool:
        """Run the yes-or-no `question` against the node, and return its answer.

        `question` gets a client of the node, and the signing key followed by the older keys that it replaced.
        Return False if there is no signing key, or if the node does not answer in time.
        """
        if (key := self._key) is None:
            return False

        async def ask(api: NodeApi) -> bool:
            async with asyncio.timeout(ASK_SECONDS):
                return await question(api, (key, *await predecessors(api, key)))

        with suppress(ClientError, TimeoutError):
            return self._ask(ask)
        return False


@contextmanager
def recording_watermarks(
    data_dir: Path, author: bytes | None, out: Path, ask: AskNode
) -> Iterator[OwnImageFinder]:
    """Keep track of the watermarks that are issued while a `with` block writes labelled images into the folder `out`.

    Before and after the block, the watermarks listed in `out` are recorded in the data directory as belonging
    to the public key `author`. The yielded object recognises the images that this key has labelled before.
    """
    folder = queue_folder(data_dir, author) if author else queue_folder(data_dir, b"") / UNNAMED

    own = OwnImageFinder(folder, author, ask)

    def record(first_new: int | None = None) -> int:
        """Record the folder's watermarks, and return how many it has. Those from `first_new` on are classified."""
        numbers = range(0)
        # Errors are ignored, so that marking also works with a read-only data directory.
        with suppress(ReportedError, DecodeError, OSError):
            numbering = Numbering.decode(read_path(str(out / NUMBERING_FILE), NUMBERING_BYTES_MAX))
            numbers = range(max(numbering.numbers.values(), default=0) + 1)
            if not has_issued(folder, watermark_code(numbering.seed, numbers[-1])):
                record_codes(folder, numbering.seed, numbers)
            if first_new is not None and numbers[first_new:] and not own.has_lost_records:
                record_codes(folder, numbering.seed, numbers[first_new:], CLASSIFIED_FILE)
        return len(numbers)

    count = record()
    try:
        yield own
    finally:
        record(count)


def _declares_composite(claim: Registration) -> bool | None:
    """Return whether a registration declares its image only partly AI-generated; None if the node has pruned that."""
    model, (name, value) = claim.content.get("model"), COMPOSITE_DETAIL
    details = {} if model == "none" else model.get("details") if isinstance(model, dict) else None
    return details.get(name) == value if isinstance(details, dict) else None


def _is_first(claims: tuple[Registration, ...], keys: tuple[bytes, ...]) -> bool:
    """Return whether one of the public `keys` made the oldest of `claims`, the registrations of one watermark.

    Only the oldest shows who owns the watermark, because anyone can register it again later.
    """
    return bool(claims) and claims[0].author in keys
