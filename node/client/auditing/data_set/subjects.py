"""Decides whether the subject of an audit is one image, a data set or a registered batch.

1. An existing path is an image file or a data set, even if its name looks like a hash.
2. These always mean a batch: a link, a prefix of an id, and the id of a batch that was fetched with this
   data directory.
3. Any other hash is first looked up as an image, and then as the id of a batch. The order is reversed if the
   hash is the only entry of a list, because the caller must know before the audit whether it gets a batch.

Steps 1 and 2 need no node. `SubjectResolver` performs all three steps.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias

from facechain.consensus.base.exit_codes import advice_of
from facechain.media.dataset.link import is_web_address
from facechain.node.client.base.errors import (
    ClientError,
    ExitCode,
    NotFoundError,
    UnreachableError,
    UsageError,
)
from facechain.node.client.base.hash_parsing import hash_unless_file, parse_short_id

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.node.client.auditing.image.audit import Audit
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.settings.data_dir import DataDir

    from .auditor import Auditor
    from .batch_download import BatchPruned
    from .results import BatchAudit

IDS_MAX: Final = 256
"""In a longer list, unknown hashes are not tried as the ids of batches, which takes further requests for each."""
CUT_HASH_DIGITS: Final = 32
"""So many digits are more likely a wrong hash than a typed id, which is a usage error also when no node answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageSubject:
    """The path of an image file, or a hash in hex. A hash may yet turn out to be the id of a batch."""

    source: Path | str


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetSubject:
    """A folder, an archive, or a Parquet or Arrow file."""

    path: Path


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSubject:
    """The link of a batch, its id, or the start of its id."""

    text: str

    @property
    def is_whole_id(self) -> bool:
        return hash_unless_file(self.text) is not None

    async def audit(self, auditor: Auditor, *, is_alone: bool) -> BatchAudit | ImageSubject:
        """Audit the batch, and return the result.

        If the subject is an id for which the node has no batch, return an `ImageSubject` instead. The caller
        then reports the id like any other hash. The start of a pixel hash is completed.

        Raises:
            UsageError: the subject is the only one (`is_alone`), and is a prefix that matches no batch or image.
        """
        from facechain.node.client.base.links import complete_pixel_hash, read_link

        from .batch_download import BatchPruned

        is_link = is_web_address(self.text)
        try:
            return await auditor.audit_named(read_link(self.text) if is_link else self.text)
        except BatchPruned as error:
            if not self.is_whole_id:
                error.exit_code = ExitCode.UNVOUCHED
                raise
        except NotFoundError as error:
            if is_link:
                raise
            if start := parse_short_id(self.text):
                with suppress(NotFoundError, UnreachableError):
                    if digest := await complete_pixel_hash(auditor.trust.node, start):
                        return ImageSubject(source=digest.hex())
            self._refuse_cut_hash(error, is_alone=is_alone)
        except UnreachableError as error:
            if len(parse_short_id(self.text) or "") < CUT_HASH_DIGITS:
                raise
            self._refuse_cut_hash(error, is_alone=is_alone)
        return _image(self.text)

    def _refuse_cut_hash(self, error: ClientError, *, is_alone: bool) -> None:
        """Raise UsageError if the only subject is a truncated hash.

        Otherwise the hash would be reported as an unregistered image.
        """
        if is_alone and parse_short_id(self.text):
            what = f"{self.text!r} is neither an existing file nor a hash of 64 hex digits"
            raise UsageError(f"{what}; {error.message}", advice=advice_of(error)) from error


Subject: TypeAlias = ImageSubject | DataSetSubject | BatchSubject


def listed_subject(line: str) -> ImageSubject | DataSetSubject:
    """Return the image or the data set that one line of a list of hashes and paths refers to."""
    from facechain.media.dataset.forms import holds_many

    image = _image(line)
    if isinstance(image.source, Path) and holds_many(image.source):
        return DataSetSubject(path=image.source)
    return image


def lone_hash(subjects: Sequence[Subject]) -> bytes | None:
    """Return the hash if `subjects` consists of exactly one hash, or else None.

    Such a hash is looked up as a batch id first.
    """
    match subjects:
        case [ImageSubject(source=str(text))]:
            return hash_unless_file(text)
    return None


def _image(text: str) -> ImageSubject:
    return ImageSubject(source=Path(text) if hash_unless_file(text) is None else text)


@dataclass(slots=True, kw_only=True)
class SubjectResolver:
    """Finds out what the subjects of one audit are. It asks the node at most once whether a hash is a batch's id."""

    data_dir: DataDir
    trusted_network: Callable[[], bytes | None]
    """Returns the id of the network that the user trusts."""
    auditor: Callable[[NodeApi], Auditor]
    """Returns the auditor that reads a batch from a node. It is called only if a hash may be a batch's id."""
    on_pruned: Callable[[BatchPruned], None]
    """Called if the node has pruned the batch that an id names. The id then counts as an unknown hash."""
    _batches: dict[bytes, RegisteredBatch | None] = field(default_factory=dict)

    def subject(self, argument: str) -> Subject:
        """Return what a path, a hash, a link or the start of an id names."""
        return BatchSubject(text=argument) if self._can_only_be_batch(argument) else listed_subject(argument)

    def _can_only_be_batch(self, text: str) -> bool:
        from facechain.node.client.auditing.trust.fetched_batches import FetchedBatches

        if (digest := hash_unless_file(text)) is None:
            return (is_web_address(text) or bool(parse_short_id(text))) and not os.path.lexists(text)
        if not self.data_dir.fetched.is_dir():
            return False
        return bool(FetchedBatches(self.data_dir.fetched).find(digest, self.trusted_network()))

    async def batch_instead_of(
        self, client: NodeApi, audit: Audit | None, *, list_length: int = 1
    ) -> RegisteredBatch | None:
        """Look a hash up as a batch id, after `audit` has found no image with that hash.

        Return the batch, or None if the result of the image audit stands.
        """
        if audit is None or audit.image is not None or audit.claims or list_length > IDS_MAX:
            return None
        return await self.batch(client, audit.digest)

    async def batch(self, client: NodeApi, digest: bytes) -> RegisteredBatch | None:
        """Return the registered batch whose id is `digest`, or None if the node cannot show one."""
        from .batch_download import BatchPruned

        if digest not in self._batches:
            self._batches[digest] = None
            try:
                self._batches[digest] = await self.auditor(client).read_batch(digest)
            except NotFoundError:
                return None
            except BatchPruned as error:
                self.on_pruned(error)
        return self._batches[digest]
