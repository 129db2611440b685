"""Decides whether the subject of an audit is one image, a data set or a registered batch.

1. An existing path is an image file or a data set, even if its name looks like a hash.
2. These always mean a batch: a link, a prefix of an id, and the id of a batch that was fetched with this
   data directory.
3. Any other hash means an image if one is registered under it, and otherwise the batch with that id, if there is one.

`SubjectResolver.subject` takes the first two steps, which need no node. `SubjectResolver.identify` asks the node for the rest.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import (
    ClientError,
    ExitCode,
    NotFoundError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.hash_parsing import hash_unless_file, parse_short_id, read_digest
from facechain.consensus.base.exit_codes import advice_of
from facechain.media.dataset.link import is_web_address

if TYPE_CHECKING:
    from facechain.client.auditing.image.audit import Audit
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.system.data_dir import DataDir

    from .auditor import Auditor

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
    """The link of a batch, its id, or the start of its id, before a node was asked for that batch."""

    text: str

    @property
    def is_whole_id(self) -> bool:
        return hash_unless_file(self.text) is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundBatch:
    """A batch that a node has shown, and whose registration was verified. Its images are still to be audited."""

    batch: RegisteredBatch
    source: BatchSource | None = None
    is_named_by_hash: bool = True
    """False if the user gave a link, or only the start of the id."""


type Subject = ImageSubject | DataSetSubject | BatchSubject
type SetSubject = DataSetSubject | FoundBatch


def listed_subject(line: str) -> ImageSubject | DataSetSubject:
    """Return the image or the data set that one line of a list of hashes and paths refers to."""
    from facechain.media.dataset.forms import holds_many

    image = _image(line)
    if isinstance(image.source, Path) and holds_many(image.source):
        return DataSetSubject(path=image.source)
    return image


async def is_block_hash(client: NodeApi, audit: Audit, *, list_length: int = 1) -> bool:
    """Return whether the node has a block with the hash that `audit` did not find among the images.

    This only chooses a hint, so an error counts as no.
    """
    if _is_unknown_hash(audit, list_length):
        with suppress(ClientError):
            return (await client.block(audit.digest)).hash == audit.digest
    return False


def _is_unknown_hash(audit: Audit, list_length: int) -> bool:
    """Return whether a bare hash matched no image, and is worth looking up as something else."""
    return audit.image is None and not audit.claims and list_length <= IDS_MAX


def _image(text: str) -> ImageSubject:
    return ImageSubject(source=Path(text) if hash_unless_file(text) is None else text)


def _cut_hash_error(text: str, error: ClientError) -> UsageError:
    """Return the error for a truncated hash, which would otherwise be reported as an unregistered image."""
    what = f"{text!r} is neither an existing file nor a hash of 64 hex digits"
    return UsageError(f"{what}; {error.message}", advice=advice_of(error))


@dataclass(slots=True, kw_only=True)
class SubjectResolver:
    """Finds out what the subjects of one audit are. It asks the node at most once whether a hash is a batch's id."""

    data_dir: DataDir
    trusted_network: Callable[[], bytes | None]
    """Returns the id of the network that the user trusts."""
    auditor: Callable[[NodeApi], Auditor]
    """Returns the auditor that reads a batch from a node. It is called only if a hash may be a batch's id."""
    notify: Callable[[str], None]
    """Shows the user a note on how a subject was understood."""
    has_met_pruned_batch: bool = False
    """Whether the node has pruned a batch that an id names. Such an id counts as an unknown hash."""
    _batches: dict[bytes, RegisteredBatch | None] = field(default_factory=dict)

    def subject(self, argument: str) -> Subject:
        """Return what a path, a hash, a link or the start of an id names."""
        return BatchSubject(text=argument) if self._can_only_be_batch(argument) else listed_subject(argument)

    def _can_only_be_batch(self, text: str) -> bool:
        from facechain.client.auditing.trust.fetched_batches import FetchedBatches

        if (digest := hash_unless_file(text)) is None:
            return (is_web_address(text) or bool(parse_short_id(text))) and not os.path.lexists(text)
        if not self.data_dir.fetched.is_dir():
            return False
        return bool(FetchedBatches(self.data_dir.fetched).find(digest, self.trusted_network()))

    async def identify(
        self, client: NodeApi, subject: Subject, *, is_alone: bool, prefers_batch: bool = False
    ) -> ImageSubject | SetSubject:
        """Ask the node what a hash, a link or the start of an id stands for. Other subjects are returned as they are.

        With `prefers_batch`, a batch's id means the batch even if somebody has registered it as an image's hash.

        Raises:
            UsageError: the subject is the only one (`is_alone`), and is a prefix that matches no batch or image.
        """
        if isinstance(subject, BatchSubject):
            return await self._find_batch(self.auditor(client), subject, is_alone=is_alone)
        if isinstance(subject, DataSetSubject) or isinstance(subject.source, Path):
            return subject
        digest = read_digest(subject.source)
        if not prefers_batch and await client.claims(digest):
            return subject
        batch = await self.batch(client, digest)
        return subject if batch is None else FoundBatch(batch=batch)

    async def _find_batch(
        self, auditor: Auditor, subject: BatchSubject, *, is_alone: bool
    ) -> FoundBatch | ImageSubject:
        """Read the batch that a subject names. An id for which the node has no batch is taken for an image's hash."""
        from facechain.client.base.links import read_link

        from .batch_download import BatchPruned

        text, is_link, start = subject.text, is_web_address(subject.text), parse_short_id(subject.text)
        try:
            batch, source = await auditor.find_named(read_link(text) if is_link else text)
        except BatchPruned as error:
            if subject.is_whole_id:
                return _image(text)
            error.exit_code = ExitCode.UNVOUCHED
            raise
        except NotFoundError as error:
            if is_link:
                raise
            if start and (image := await self._image_starting_with(auditor.trust.node, start)):
                return image
            if start and is_alone:
                raise _cut_hash_error(text, error) from error
            return _image(text)
        except UnreachableError as error:
            if len(start or "") < CUT_HASH_DIGITS:
                raise
            if is_alone:
                raise _cut_hash_error(text, error) from error
            return _image(text)
        return FoundBatch(batch=batch, source=source, is_named_by_hash=subject.is_whole_id)

    async def _image_starting_with(self, client: NodeApi, start: str) -> ImageSubject | None:
        from facechain.client.base.links import complete_pixel_hash

        with suppress(NotFoundError, UnreachableError):
            if digest := await complete_pixel_hash(client, start):
                self.notify(
                    f"no batch id starts with {start}, so this result is for the only matching image, whose "
                    f"pixel hash is {digest.hex()}. Another image's hash could start with the same digits; "
                    "to be sure, audit the file"
                )
                return ImageSubject(source=digest.hex())
        return None

    async def batch_instead_of(
        self, client: NodeApi, audit: Audit | None, *, list_length: int = 1
    ) -> RegisteredBatch | None:
        """Look a hash of a list up as a batch id, after `audit` has found no image with that hash.

        A list takes the third step this way, because its images are looked up in groups. Return the batch, or None if
        the result of the image audit stands.
        """
        if audit is None or not _is_unknown_hash(audit, list_length):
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
                self.has_met_pruned_batch = True
                self.notify(str(error))
        return self._batches[digest]
