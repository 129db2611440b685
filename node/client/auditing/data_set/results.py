"""The results of auditing a batch as a whole, and a data set, which may have several batches and loose images."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.batch_versions import FILE_LIST_DETAIL
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.base.short_repr import short_repr
from facechain.node.client.auditing.image.bulk_audit import ImageProblem
from facechain.node.client.base.errors import ExitCode

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.card_check import CardCheck
    from facechain.node.client.auditing.image.regeneration_result import Reproduction
    from facechain.node.client.auditing.trust.fetched_batches import BatchSource
    from facechain.node.client.base.versions import NewerVersion

    from .label_comparison import LabelCheck


_SEVERITY: Final = {
    ExitCode.OK: 0,
    ExitCode.NOT_FOUND: 1,
    ExitCode.USAGE: 2,
    ExitCode.WITHDRAWN: 4,
    ExitCode.FAILED: 5,
}
_INCONCLUSIVE_SEVERITY: Final = 3
"""The rank of the exit code "inconclusive", and of any code without a rank."""


def severity_of(code: int) -> int:
    """Return the rank of an audit's exit code. A higher one is more serious."""
    return _SEVERITY.get(ExitCode(code), _INCONCLUSIVE_SEVERITY)


def most_severe_code(codes: Iterable[int]) -> int:
    """Return the exit code of a command that made audits with these exit codes."""
    return max(codes, key=severity_of, default=int(ExitCode.OK))


@dataclass(slots=True, kw_only=True)
class RegenerationTally:
    """Counts what came of generating the images of one audit again."""

    tried: int = 0
    reproduced: int = 0
    proven: int = 0
    not_tried: dict[str, None] = field(default_factory=dict)
    further_data: dict[str, str] = field(default_factory=dict)

    def add(self, name: str, found: Reproduction, *, needs_reason: bool = True) -> None:
        """Count the image `name`. One that has failed anyway needs no reason why it was not generated."""
        self.tried += found.regenerated is not None
        self.reproduced += bool(found.regenerated)
        self.proven += found.is_proven
        if found.error is not None or (found.regenerated is None and needs_reason):
            self.not_tried[found.text] = None
        if found.further_data is not None:
            self.further_data[name] = found.further_data


@short_repr("result", "exit_code", "is_proven", "registered", "present", "missing", "proven")
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchAudit:
    """The result of auditing a batch folder, or the records of a batch, by that batch's own registration."""

    batch: RegisteredBatch
    """The verified registration. Its `provenance` has the author, the model and the stages."""
    folder: Path | None
    """None if an id was audited. The answer is then about pixel hashes, and no file was compared."""
    network_trusted: bool
    present: int
    """How many of the batch's images are in their places in the folder. For an id, all count."""
    excused: int
    """How many are absent because they were withdrawn or erased."""
    tried: int
    """How many were generated again."""
    reproduced: int
    """How many of those matched."""
    proven: int
    """How many of those are thereby proven to be synthetic; see `Reproduction.is_proven`."""
    not_tried: tuple[str, ...]
    """The reasons why images were not generated again."""
    problems: Mapping[ImageProblem, tuple[str, ...]]
    """For each problem that was found, the images' paths in the folder, or their pixel hashes."""
    labels: LabelCheck | None
    """The columns of the folder's table that were `checked` and `not_checked`, its `problems`, and whether it `is_missing`."""
    hidden: tuple[str, ...]
    """The folder's hidden and system files and folders in which no image was found."""
    charts: tuple[str, ...]
    """The images of a produced folder that were not checked, because they have the names of its charts."""
    is_misnamed: bool
    """Whether the folder's registration file names another batch, network or author than the audited ones."""
    withdrawals_proven: bool
    """False if it rests on the node's word which single images were withdrawn."""
    moved: int = 0
    """How many of the batch's images are in the folder, but not in their places."""
    not_checked: tuple[str, ...] = ()
    """The `charts`, and the files that are neither images nor known to be harmless. No result covers them."""
    further_data: Mapping[str, str] = field(default_factory=dict)
    """What files hold besides their image, by their paths. Such a file is not proven."""
    card: CardCheck | None = None
    """The `problems` of the folder's card, and its `changed_terms`."""
    is_subset: bool = False
    """Whether images were allowed to be missing or moved."""
    is_list_true: bool = True
    """False if the proofs of single images contradict the node's list of withdrawn and erased images."""
    source: BatchSource | None = None
    """The `node` and `network` that a link, an id or an earlier fetch led to. None means the client's own."""
    not_compared: tuple[str, ...] = ()
    """The further files that are allowed, but were compared with nothing, such as notes. An exact folder has none."""
    causes: Mapping[str, str] = field(default_factory=dict)
    """Why files are foreign, unreadable or not checked, with the next step, by their paths."""
    attachments: int | None = None
    """The number of attachments whose hashes match the file list, in a folder that has such a list.

    Nothing else about an attachment is checked.
    """
    shards: int = 0
    """The number of shards whose hashes match the file list, in a folder that has such a list."""
    unregistered_in_shards: int = 0
    """The number of images that are in the folder's shards, but not on the file list."""
    not_looked_into: tuple[str, ...] = ()
    """The shards that were hashed but not opened, such as RecordIO and LMDB files."""
    newer_version: NewerVersion | None = None
    """The batch that replaces this one, according to the node. It does not affect the result."""
    why_not_exact: str | None = "no files were compared"
    """The first way in which the folder differs from what `fetch` writes, or None if it is exact."""
    added: tuple[str, ...] = ()
    """The files beside the images that facechain did not write."""
    exact_without: tuple[str, ...] = ()
    """The system files, such as `.DS_Store`, whose deletion would make the folder exact."""
    is_exact_if_unpacked: bool = False
    lacks_file_list: bool = False
    """Whether the author signed a file list, but the folder was not compared with it."""
    has_unknown_files: bool = False
    """Whether a folder with a file list has unexplained hidden files.

    System files such as `.DS_Store`, and the files that the Hugging Face Hub adds, do not count.
    """
    is_list_removed: bool = False
    """Whether the folder has `facechain.fcproof` but lacks its file list, which fails the audit."""
    lacks_published_labels: bool = False
    """Whether the author published labels, and the folder does not have their file."""
    cut_off: str | None = None
    """A sentence on how old the evidence is, if the node may have missed blocks."""
    not_at_signed_paths: int = 0
    """How many files of a folder with a file list were moved or copied to another path."""
    registrations: RegistrationTally = field(default_factory=RegistrationTally, repr=False, compare=False)
    """How many of the images that are there have each author, model and review. If none is there, all count."""

    @property
    def is_list_erased(self) -> bool:
        """Whether the proof shows that the batch's file list was erased."""
        from .required_list import is_list_erased

        return is_list_erased(self.batch)

    @property
    def is_exact(self) -> bool:
        """Whether the folder holds only what `fetch` writes, and every image is proven to be synthetic."""
        return self.why_not_exact is None

    @property
    def network_from_link(self) -> bool:
        """Whether the network, and so the author's name, is known only from a link."""
        return self.source is not None and self.source.is_from_link

    @property
    def registered(self) -> int:
        """How many images the batch has."""
        return len(self.batch)

    @property
    def result(self) -> Result:
        """The most serious result of the batch, its labels and its images."""
        found = {self.batch.result, *(problem.result for problem in self.problems)}
        if self._is_described_falsely or self.is_list_removed:
            found.add(Result.ALTERED)
        if self.labels is not None and self.labels.is_missing and not self.is_subset:
            found.add(Result.NOT_FOUND)
        return next((item.result for item in ImageProblem if item.result in found), self.batch.result)

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain audit`."""
        return self.result.exit_code

    @property
    def is_proven(self) -> bool:
        """Whether the audit passed, and every image that is there is proven to be synthetic."""
        return self.result is Result.VERIFIED and self.are_contents_proven

    @property
    def are_contents_proven(self) -> bool:
        """Whether every image that is there is proven and has its registered labels, wherever it is."""
        faults = self.problems.keys() - {ImageProblem.MISSING, ImageProblem.MISPLACED}
        if (
            faults
            or self.further_data
            or self.shards
            or self.attachments  # they may be images too
            or self._is_described_falsely
            or self.batch.result is not Result.VERIFIED
        ):
            return False
        return 0 < self.proven == self.present + self.moved

    @property
    def missing(self) -> int:
        """How many of the batch's images are nowhere in the folder, although they are not `excused`."""
        invalid = len(self.problems.get(ImageProblem.INVALID, ()))
        return max(0, self.registered - self.present - self.moved - self.excused - invalid)

    @property
    def is_complete(self) -> bool:
        """Whether every published file is present, except those that are proven to be withdrawn or erased."""
        if self.lacks_file_list or self.lacks_published_labels:
            return False
        if self.attachments is not None and ImageProblem.MISSING in self.problems:
            return False
        return not self.missing and (self.withdrawals_proven or not self.excused)

    @property
    def _is_described_falsely(self) -> bool:
        return bool(
            (self.labels is not None and self.labels.problems)
            or (self.card is not None and self.card.problems)
        )


@short_repr("batch", "present", "excused")
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchShare:
    """How much of a batch is among a data set's loose images."""

    batch: RegisteredBatch
    """The verified registration. Its `provenance` has the author, the model and the stages."""
    present: int
    excused: int
    """How many absent images are withdrawn or erased, by the unsigned list of a node or a proof file."""
    source: BatchSource | None = None
    """The `node` and `network` that an earlier fetch led to. None means the client's own."""

    @property
    def network_from_link(self) -> bool:
        """Whether the network, and so the author's name, is known only from a link."""
        return self.source is not None and self.source.is_from_link

    @property
    def is_complete(self) -> bool:
        """Whether every image of every part is there."""
        return (
            self.present == len(self.batch)
            and len(self.batch.parts) == self.batch.provenance.header.part_count
        )


@short_repr("exit_code", "is_proven", "images", "proven", "shares", "path")
@dataclass(frozen=True, slots=True, kw_only=True)
class LooseAudit:
    """The result for the files of a data set that are in no batch folder. Names are relative to `path`."""

    path: Path
    network_trusted: bool
    images: int
    tried: int
    """How many images were generated again."""
    reproduced: int
    proven: int
    not_tried: tuple[str, ...]
    """The reasons why images were not generated again."""
    failures: Mapping[str, tuple[str, ...]]
    """The images that did not pass, by their result or their `ImageProblem`."""
    labels: LabelCheck
    card: CardCheck
    not_checked: tuple[str, ...]
    """The files that are neither audited images nor known to be harmless."""
    further_data: Mapping[str, str]
    """What files hold besides their image, by their names."""
    shares: tuple[BatchShare, ...]
    """The batches that the images belong to."""
    unnamed_parts: int
    """How many further batches there are, which were too many or could not be read."""
    exit_code: ExitCode
    not_compared: tuple[str, ...] = ()
    """The further files that are allowed, but were compared with nothing, such as notes."""
    causes: Mapping[str, str] = field(default_factory=dict)
    """Why files are foreign, unreadable or not checked, with the next step, by their paths."""
    is_plain: bool = False
    """Whether there are only image files, without tables of labels and without shards."""
    is_list_removed: bool = False
    """Whether a published folder has `facechain.fcproof` but no file list, which fails the audit."""
    registrations: RegistrationTally = field(default_factory=RegistrationTally, repr=False, compare=False)
    """How many of the registered images have each author, model and review."""

    @property
    def is_list_erased(self) -> bool:
        """Whether the proofs show that the file list of each batch was erased."""
        from .required_list import is_list_erased

        return bool(self.shares) and all(is_list_erased(share.batch) for share in self.shares)

    @property
    def lacks_file_list(self) -> bool:
        """Whether an author signed a file list for these images, which was not checked.

        Images outside a batch folder are never compared with a file list.
        """
        return self.is_list_removed or any(
            FILE_LIST_DETAIL in dict(share.batch.details) for share in self.shares
        )

    @property
    def is_proven(self) -> bool:
        """Whether there are images, and each is proven to be synthetic and has its registered labels."""
        return self.exit_code is ExitCode.OK and 0 < self.proven == self.images


@short_repr("exit_code", "is_proven", "batches", "loose")
@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetAudit:
    """The result of auditing a folder, an archive, or a Parquet or Arrow file."""

    path: Path
    batches: tuple[BatchAudit, ...]
    """The results for the batch folders in it."""
    loose: LooseAudit | None
    """The result for all other files. None if the data set is one batch folder."""
    unknown: Mapping[Path, ExitCode]
    """The batch folders whose batches the node could not show. Their images are among the loose ones."""

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain audit`."""
        codes = [*(found.exit_code for found in self.batches), *self.unknown.values()]
        return ExitCode(most_severe_code([*codes, *(() if self.loose is None else (self.loose.exit_code,))]))

    @property
    def is_proven(self) -> bool:
        """Whether the audit passed, and every image is proven to be synthetic. It says nothing of other files."""
        results = [found.is_proven for found in self.batches]
        results += [self.loose.is_proven] if self.loose is not None and self.loose.images else []
        return self.exit_code is ExitCode.OK and bool(results) and all(results)

    @property
    def is_exact(self) -> bool:
        """Whether the data set is one folder that holds only what `fetch` writes, with only proven images."""
        return self.loose is None and len(self.batches) == 1 and self.batches[0].is_exact

    @property
    def not_checked(self) -> tuple[Path, ...]:
        """The files that are neither audited images nor known to be harmless."""
        inside = (found.folder / name for found in self.batches if found.folder for name in found.not_checked)
        return (
            *inside,
            *(() if self.loose is None else (self.path / name for name in self.loose.not_checked)),
        )
