"""The result of auditing a batch as a whole."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING

from ....consensus.audit.combine_registrations import Result

if TYPE_CHECKING:
    from pathlib import Path

    from ....consensus.audit.batch_evidence import RegisteredBatch
    from ....media.dataset.card_check import CardCheck
    from ..base.errors import ExitCode
    from .batch_labels import LabelCheck
    from .fetched_batches import BatchSource


class ImageProblem(StrEnum):
    """What is wrong with one image of an audited batch. The most serious problem comes first."""

    NOT_REPRODUCED = "not-reproduced"
    """The registered model does not give this image."""
    INVALID = "invalid"
    """The node's evidence for this image fails a check."""
    FOREIGN = "foreign"
    """The file is no image of this batch, even if it is registered elsewhere. In `images/`, any unknown file is."""
    UNREADABLE = "unreadable"
    UNPROVEN = "unproven"
    """Generating it again was required, and could not be tried."""
    MISPLACED = "misplaced"
    """The file has an image of the batch under another name, or in another folder."""
    RELABELLED = "relabelled"
    WITHDRAWN = "withdrawn"
    DISPUTED = "disputed"
    UNVOUCHED = "unvouched"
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
            ImageProblem.MISSING: Result.NOT_FOUND,
        }.get(self, Result.FAILED)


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
    """How many of those are thereby proven to be no photograph; see `Reproduction.is_proven`."""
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
        if self._is_described_falsely:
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
        """Whether the audit passed, and every image that is there is proven to be no photograph."""
        return self.result is Result.VERIFIED and self.are_contents_proven

    @property
    def are_contents_proven(self) -> bool:
        """Whether every image that is there is proven and has its registered labels, wherever it is."""
        faults = self.problems.keys() - {ImageProblem.MISSING, ImageProblem.MISPLACED}
        if (
            faults
            or self.further_data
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
        """Whether every image is there, except for those that signed statements show to be withdrawn or erased."""
        return not self.missing and (self.withdrawals_proven or not self.excused)

    @property
    def _is_described_falsely(self) -> bool:
        return bool(
            (self.labels is not None and self.labels.problems)
            or (self.card is not None and self.card.problems)
        )
