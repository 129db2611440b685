"""The results of auditing a batch as a whole, and a data set, which may have several batches and loose images."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.base.errors import ExitCode
from facechain.consensus.audit.batch_versions import FILE_LIST_DETAIL
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.base.short_repr import short_repr

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.client.base.versions import NewerVersion
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.card_check import CardCheck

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
    """The result of auditing a batch folder, or a batch's records, against that batch's own registration."""

    batch: RegisteredBatch
    """The verified registration. Its `provenance` has the author, the model and the stages."""
    folder: Path | None
    """The audited folder, or None if an id was audited, in which case only pixel hashes were checked."""
    network_trusted: bool
    present: int
    """The number of the batch's images that are at their expected paths. For an id, every image counts."""
    excused: int
    """The number of images that are absent because they were withdrawn or erased."""
    tried: int
    """The number of images that were regenerated."""
    reproduced: int
    """The number of regenerated images that matched."""
    proven: int
    """The number of matching images that are proven to be synthetic; see `Reproduction.is_proven`."""
    not_tried: tuple[str, ...]
    """The reasons why images were not regenerated."""
    problems: Mapping[ImageProblem, tuple[str, ...]]
    """For each problem that was found, the paths or pixel hashes of the affected images."""
    labels: LabelCheck | None
    """The result of checking the folder's table of labels.

    It lists the columns that were `checked` and `not_checked`, any `problems`, and whether the table
    `is_missing`.
    """
    hidden: tuple[str, ...]
    """The hidden and system files and subfolders in which no image was found."""
    charts: tuple[str, ...]
    """The images in a folder from `produce` that were skipped because they are named like its charts."""
    is_misnamed: bool
    """Whether the folder's registration file specifies a different batch, network or author from the audit."""
    withdrawals_proven: bool
    """False if the withdrawals of individual images are unverified, and only reported by the node."""
    moved: int = 0
    """The number of the batch's images that are in the folder, but not at their expected paths."""
    not_checked: tuple[str, ...] = ()
    """The files that the audit does not cover: the `charts`, and non-image files not known to be harmless."""
    further_data: Mapping[str, str] = field(default_factory=dict)
    """The extra data that files contain besides their image, by path. Such files do not count as proven."""
    card: CardCheck | None = None
    """The result of checking the folder's data set card, with its `problems` and `changed_terms`."""
    is_subset: bool = False
    """Whether images were allowed to be missing or moved."""
    is_list_true: bool = True
    """False if the proofs of individual images contradict the node's list of withdrawn and erased images."""
    source: BatchSource | None = None
    """The `node` and `network` found from a link, an id or an earlier fetch. None means the client's own."""
    not_compared: tuple[str, ...] = ()
    """Extra files, such as notes, that are allowed but were not compared. An exact folder has none."""
    causes: Mapping[str, str] = field(default_factory=dict)
    """For each foreign, unreadable or unchecked file, the reason and the suggested next step, by path."""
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
    """The files that facechain did not write, not counting the batch's images."""
    exact_without: tuple[str, ...] = ()
    """The system files, such as `.DS_Store`, that you would have to delete to make the folder exact."""
    is_exact_if_unpacked: bool = False
    lacks_file_list: bool = False
    """Whether the author signed a file list, but the folder was not compared with it."""
    has_unknown_files: bool = False
    """Whether a folder with a file list has unexplained hidden files.

    System files such as `.DS_Store`, and the files that the Hugging Face Hub adds, do not count.
    """
    is_list_removed: bool = False
    """Whether the folder has `facechain.fcproof` but its file list is missing, which fails the audit."""
    lacks_published_labels: bool = False
    """Whether the author published a labels file that is missing from the folder."""
    cut_off: str | None = None
    """A sentence that says how old the evidence is, if the node may have missed blocks."""
    not_at_signed_paths: int = 0
    """The number of files that were moved or copied to a path other than the one in the file list."""
    registrations: RegistrationTally = field(default_factory=RegistrationTally, repr=False, compare=False)
    """The number of images present for each author, model and review.

    If none of the batch's images is present, all of them are counted.
    """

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
        """Whether the network, and therefore the author's name, is known only from a link."""
        return self.source is not None and self.source.is_from_link

    @property
    def registered(self) -> int:
        """The number of images in the batch."""
        return len(self.batch)

    @property
    def result(self) -> Result:
        """The most serious of the results for the batch, its labels and its images."""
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
        """Whether the audit passed and every image present is proven to be synthetic."""
        return self.result is Result.VERIFIED and self.are_contents_proven

    @property
    def are_contents_proven(self) -> bool:
        """Whether every image present is proven and has its registered labels, regardless of its path."""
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
        """The number of the batch's images that are not in the folder at all, and are not `excused`."""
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
    """How much of a batch was found among a data set's loose images (those outside any batch folder)."""

    batch: RegisteredBatch
    """The verified registration. Its `provenance` has the author, the model and the stages."""
    present: int
    excused: int
    """The number of absent images that a node or proof file lists as withdrawn or erased. That list is unsigned."""
    source: BatchSource | None = None
    """The `node` and `network` recorded by an earlier fetch. None means the client's own."""

    @property
    def network_from_link(self) -> bool:
        """Whether the network, and therefore the author's name, is known only from a link."""
        return self.source is not None and self.source.is_from_link

    @property
    def is_complete(self) -> bool:
        """Whether every image of every part is present."""
        return (
            self.present == len(self.batch)
            and len(self.batch.parts) == self.batch.provenance.header.part_count
        )


@short_repr("exit_code", "is_proven", "images", "proven", "shares", "path")
@dataclass(frozen=True, slots=True, kw_only=True)
class LooseAudit:
    """The result for a data set's files that are outside any batch folder. Names are relative to `path`."""

    path: Path
    network_trusted: bool
    images: int
    tried: int
    """The number of images that were regenerated."""
    reproduced: int
    proven: int
    not_tried: tuple[str, ...]
    """The reasons why images were not regenerated."""
    failures: Mapping[str, tuple[str, ...]]
    """The images that did not pass, grouped by their result or `ImageProblem`."""
    labels: LabelCheck
    card: CardCheck
    not_checked: tuple[str, ...]
    """The files that are neither audited images nor known to be harmless."""
    further_data: Mapping[str, str]
    """The extra data that files contain besides their image, by file name."""
    shares: tuple[BatchShare, ...]
    """The batches that the images belong to."""
    unnamed_parts: int
    """The number of batches that are not in `shares`, because there were too many or they could not be read."""
    exit_code: ExitCode
    not_compared: tuple[str, ...] = ()
    """Extra files, such as notes, that are allowed but were not compared."""
    causes: Mapping[str, str] = field(default_factory=dict)
    """For each foreign, unreadable or unchecked file, the reason and the suggested next step, by path."""
    is_plain: bool = False
    """Whether the data set contains only image files, with no label tables or shards."""
    is_list_removed: bool = False
    """Whether a published folder has `facechain.fcproof` but no file list, which fails the audit."""
    registrations: RegistrationTally = field(default_factory=RegistrationTally, repr=False, compare=False)
    """The number of registered images for each author, model and review."""

    @property
    def is_list_erased(self) -> bool:
        """Whether the proofs show that the file list of each batch was erased."""
        from .required_list import is_list_erased

        return bool(self.shares) and all(is_list_erased(share.batch) for share in self.shares)

    @property
    def lacks_file_list(self) -> bool:
        """Whether an author signed a file list for these images, but the images were not compared with it.

        Images outside a batch folder are never compared with a file list.
        """
        return self.is_list_removed or any(
            FILE_LIST_DETAIL in dict(share.batch.details) for share in self.shares
        )

    @property
    def is_proven(self) -> bool:
        """Whether there is at least one image, and each is proven to be synthetic and has its registered labels."""
        return self.exit_code is ExitCode.OK and 0 < self.proven == self.images


@short_repr("exit_code", "is_proven", "batches", "loose")
@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetAudit:
    """The result of auditing a folder, an archive, or a Parquet or Arrow file."""

    path: Path
    batches: tuple[BatchAudit, ...]
    """The results for the batch folders in the data set."""
    loose: LooseAudit | None
    """The result for all other files. None if the data set is one batch folder."""
    unknown: Mapping[Path, ExitCode]
    """The batch folders for which the node does not have the batch, or has pruned it.

    Their images are audited one by one, as part of `loose`.
    """

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain audit`."""
        codes = [*(found.exit_code for found in self.batches), *self.unknown.values()]
        return ExitCode(most_severe_code([*codes, *(() if self.loose is None else (self.loose.exit_code,))]))

    @property
    def is_proven(self) -> bool:
        """Whether the audit passed and every image is proven to be synthetic. Other files are not covered."""
        results = [found.is_proven for found in self.batches]
        results += [self.loose.is_proven] if self.loose is not None and self.loose.images else []
        return self.exit_code is ExitCode.OK and bool(results) and all(results)

    @property
    def is_exact(self) -> bool:
        """Whether the data set is a single folder that holds only what `fetch` writes, with every image proven."""
        return self.loose is None and len(self.batches) == 1 and self.batches[0].is_exact

    @property
    def not_checked(self) -> tuple[Path, ...]:
        """The files that are neither audited images nor known to be harmless."""
        inside = (found.folder / name for found in self.batches if found.folder for name in found.not_checked)
        return (
            *inside,
            *(() if self.loose is None else (self.path / name for name in self.loose.not_checked)),
        )
