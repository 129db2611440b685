"""The results of auditing a batch as a whole, and a data set, which may have several batches and loose images."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.base.errors import ExitCode
from facechain.client.base.node_url import without_credentials
from facechain.consensus.audit.batch_versions import FILE_LIST_DETAIL
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.lacking_blocks import MAY_BE_WITHDRAWN
from facechain.consensus.audit.model_terms import batch_terms
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.base.display import counted
from facechain.consensus.base.short_repr import short_repr
from facechain.media.dataset.layout import METADATA_FILE
from facechain.media.dataset.title import title_of
from facechain.media.files.listed_paths import OWN_LIST, OWN_PROOF
from facechain.media.marks.generator_model import common_model, name_for_programs

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.client.base.versions import NewerVersion
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.card_check import CardCheck

    from .label_comparison import LabelCheck


LIST_REMOVED: Final = f"{OWN_PROOF} is here, but its file list, {OWN_LIST}, is missing"
UNDECODABLE: Final = "the labels could not be checked, because a table is in an unknown encoding"
_RESULTS: Final = {
    ExitCode.OK: "verified",
    ExitCode.NOT_FOUND: "not-found",
    ExitCode.USAGE: "unreadable",
    ExitCode.WITHDRAWN: "withdrawn",
    ExitCode.UNVOUCHED: "unvouched",
}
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
    lacks_blocks: bool = False
    """Whether the node is known to lack blocks. The result is then *cannot tell* in place of a pass."""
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
        result = next((item.result for item in ImageProblem if item.result in found), self.batch.result)
        is_open = self.lacks_blocks or _has_undecodable(self.labels)
        return Result.CANNOT_TELL if result is Result.VERIFIED and is_open else result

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
            or _has_undecodable(self.labels)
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

    @property
    def claimed_as(self) -> str:
        """What the author registered the images as, such as "AI-generated"."""
        return " or ".join(dict.fromkeys(part.provenance.claimed_as for part in self.batch.parts))

    @property
    def faults(self) -> str:
        """The summary of a batch that has faults or is not verified. For any other, it is empty."""
        counts = {problem: len(names) for problem, names in self.problems.items()}
        faults = []
        if count := counts.pop(ImageProblem.NOT_REPRODUCED, 0):
            faults.append(f"the registered model does not give {counted(count, 'image')} of this batch")
        unchecked = counts.pop(ImageProblem.UNPROVEN, 0)
        if self.labels is not None and self.labels.problems:
            counts.pop(ImageProblem.RELABELLED, 0)
            faults.append("the labels are not the registered ones")
        if self.card is not None and self.card.problems:
            faults.append("the card leads to data that was not checked")
        if self.is_list_removed:
            faults.append(LIST_REMOVED)
        is_unvouched = counts.pop(ImageProblem.UNVOUCHED, 0) or self.batch.result is Result.UNVOUCHED
        for kind, count in counts.items():
            what = (
                counted(count, "file")
                if kind is ImageProblem.FOREIGN or self.attachments is not None
                else counted(count, "image")
            )
            faults.append(f"{what} {'is' if count == 1 else 'are'} {kind}")
        if self.labels is not None and self.labels.is_missing and not self.is_subset:
            faults.append(f"the table of labels, {METADATA_FILE}, is missing")
        if is_unvouched:
            faults.append("you have no trust anchor for this chain")
        if unchecked:
            faults.append(f"{counted(unchecked, 'image')} could not be checked")
        if _has_undecodable(self.labels):
            faults.append(UNDECODABLE)
        if not faults and self.lacks_blocks and self.result is Result.CANNOT_TELL:
            return f"a batch registered as {self.claimed_as}, but {MAY_BE_WITHDRAWN}"
        if faults or self.result is not Result.VERIFIED:
            return "; ".join(faults) or f"the batch is {self.result.value}"
        return ""

    @property
    def headline(self) -> str:
        """The one-line summary, as in the JSON."""
        if faults := self.faults:
            return faults
        header = self.batch.provenance.header
        what = "a batch of"
        if len(self.batch.parts) < header.part_count:
            what = f"part {header.part_index + 1} of {header.part_count} of a batch, with"
        if self.folder is not None and self.missing:
            here = self.present + self.moved
            what = f"{here:,} from {what}" if here else f"no image is here, only other files of {what}"
        return f"{what} {counted(self.registered, 'image')}, registered as {self.claimed_as}"

    def to_json(self) -> dict[str, Any]:
        """Return the entry for this batch in the summary that `facechain audit --json --out` prints."""
        model = common_model(self.batch)
        return {
            "id": self.batch.id.hex(),
            "result": self.result.value,
            "headline": self.headline,
            "proven": self.is_proven,
            "contents_proven": self.are_contents_proven,
            "exact": self.is_exact,
            "why_not_exact": self.why_not_exact,
            "complete": None if self.folder is None else self.is_complete,
            "path": None if self.folder is None else str(self.folder),
            "title": title_of(self.batch.provenance),
            "newer_version": self.newer_version and self.newer_version.to_json(),
            "network_from_link": self.network_from_link,
            "authors": [key.hex() for key in self.batch.authors],
            "model": None if model is None else name_for_programs(model),
            "terms": batch_terms(self.batch),
            "registered": self.registered,
            "present": None if self.folder is None else self.present,
            "moved": self.moved,
            "not_at_signed_paths": self.not_at_signed_paths,
            "attachments": self.attachments,
            "shards": self.shards,
            "unregistered_in_shards": self.unregistered_in_shards,
            "not_looked_into": self.not_looked_into,
            "excused": self.excused,
            "tried": self.tried,
            "reproduced": self.reproduced,
            "problems": {problem.value: list(names) for problem, names in self.problems.items()},
            **_files_json(self),
            "left_out": {"charts": self.charts, "hidden": self.hidden},
            "misnamed": self.is_misnamed,
            "withdrawals_proven": self.withdrawals_proven,
            "file_list_erased": self.is_list_erased,
            "lacks_file_list": self.lacks_file_list,
            "lacks_published_labels": self.lacks_published_labels,
            "node": None if self.source is None else without_credentials(self.source.node),
            "cut_off": self.cut_off,
        }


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

    def to_json(self) -> dict[str, Any]:
        return {
            "id": self.batch.id.hex(),
            "title": title_of(self.batch.provenance),
            "authors": [key.hex() for key in self.batch.authors],
            "terms": batch_terms(self.batch),
            "registered": len(self.batch),
            "present": self.present,
            "excused": self.excused,
            "complete": self.is_complete,
            "network_from_link": self.network_from_link,
        }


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
    lacks_blocks: bool = False
    """Whether the node is known to lack blocks. The result is then *cannot tell* in place of a pass."""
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

    @property
    def result(self) -> str:
        """The result as a word, such as `verified`."""
        if self.exit_code is ExitCode.UNVOUCHED and ("unproven" in self.failures or not self.failures):
            return "cannot-tell"
        if self.is_plain and len(self.failures) == 1 and self.failures.keys() <= {"cannot-tell", "disputed"}:
            return next(iter(self.failures))
        is_only_altered = self.failures.keys() <= {"relabelled", "altered", "unproven"}
        return _RESULTS.get(self.exit_code, "altered" if is_only_altered else "failed")

    @property
    def headline(self) -> str:
        """The one-line summary, as in the JSON."""
        faults = [
            f"{counted(len(names), 'image')} {'is' if len(names) == 1 else 'are'} {result.replace('-', ' ')}"
            for result, names in self.failures.items()
            if result not in {"relabelled", "unproven"}
        ]
        if self.labels.problems:
            faults.append("the labels are not the registered ones")
        if self.card.problems:
            faults.append("the card leads to data that was not checked")
        if self.is_list_removed:
            faults.append(LIST_REMOVED)
        if unchecked := self.failures.get("unproven"):
            faults.append(f"{counted(len(unchecked), 'image')} could not be checked")
        if self.labels.undecodable:
            faults.append(UNDECODABLE)
        if faults:
            return f"in {self.path}, {'; '.join(faults)} ({self.images:,} audited)"
        claims = self.registrations.claimed_as
        text = f"{counted(self.images, 'image')} in {self.path}, registered{' as ' if claims else ''}{claims}"
        return f"{text}, but {MAY_BE_WITHDRAWN}" if self.lacks_blocks else text

    def to_json(self) -> dict[str, Any]:
        """Return the entry for these images in the summary that `facechain audit --json --out` prints."""
        return {
            "path": str(self.path),
            "result": self.result,
            "headline": self.headline,
            "proven": self.is_proven,
            "exact": False,
            "file_list_erased": self.is_list_erased,
            "lacks_file_list": self.lacks_file_list,
            "network_from_link": any(share.network_from_link for share in self.shares),
            "images": self.images,
            "tried": self.tried,
            "reproduced": self.reproduced,
            "problems": {result: list(names) for result, names in self.failures.items()},
            **_files_json(self),
            "batches": [share.to_json() for share in self.shares],
            "unnamed_batches": self.unnamed_parts,
        }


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
    def lacks_blocks(self) -> bool:
        """Whether a node that was asked is known to lack blocks."""
        return any(part.lacks_blocks for part in (*self.batches, self.loose) if part is not None)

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

    def to_json(self) -> dict[str, Any]:
        """Return this data set's fields of the summary that `facechain audit --json --out` prints."""
        content: dict[str, Any] = {"exit_code": int(self.exit_code), "exact": self.is_exact}
        if self.batches:
            content["batches"] = [batch.to_json() for batch in self.batches]
        if self.loose is not None and not self.loose.is_plain:
            content["data_sets"] = [self.loose.to_json()]
        return content


def _has_undecodable(labels: LabelCheck | None) -> bool:
    return labels is not None and bool(labels.undecodable)


def _files_json(found: BatchAudit | LooseAudit) -> dict[str, Any]:
    """Return the JSON fields on labels, card and further files."""
    labels, card = found.labels, found.card
    return {
        "labels": None
        if labels is None
        else {
            "checked": labels.checked,
            "not_checked": labels.not_checked,
            "not_compared": labels.not_compared,
            "tables": labels.tables,
            "problems": labels.problems,
            "missing": labels.is_missing,
            "undecodable": dict(labels.undecodable),
        },
        "card": None if card is None else {"problems": card.problems, "changed_terms": card.changed_terms},
        "not_checked": found.not_checked,
        "not_compared": found.not_compared,
        "causes": dict(found.causes),
        "further_data": dict(found.further_data),
    }
