"""The result of auditing a batch as a whole."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from ....consensus.audit.combine_registrations import Result

if TYPE_CHECKING:
    from pathlib import Path

    from ....consensus.audit.batch_evidence import RegisteredBatch
    from ..base.errors import ExitCode
    from .batch_labels import LabelCheck


class ImageProblem(StrEnum):
    """What is wrong with one image of an audited batch. The most serious problem comes first."""

    NOT_REPRODUCED = "not-reproduced"
    """The registered model does not give this image."""
    INVALID = "invalid"
    """The node's evidence for this image fails a check."""
    FOREIGN = "foreign"
    """The file is no image of this batch, even if it is registered elsewhere."""
    UNREADABLE = "unreadable"
    UNPROVEN = "unproven"
    """Generating it again was required, and could not be tried."""
    MISPLACED = "misplaced"
    """The file has an image of the batch under another name, so the labels of that name are not its own."""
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
    """The folder's hidden files and folders that were left out. Those in `images/` were searched for images."""
    charts: tuple[str, ...]
    """The files that were left out because they have the names of the charts of `produce`."""
    is_misnamed: bool
    """Whether the folder's registration file names another batch, network or author than the audited ones."""
    withdrawals_proven: bool
    """False if it rests on the node's word which single images were withdrawn."""

    @property
    def registered(self) -> int:
        """How many images the batch has."""
        return len(self.batch)

    @property
    def result(self) -> Result:
        """The most serious result of the batch, its labels and its images."""
        found = {self.batch.result, *(problem.result for problem in self.problems)}
        if self.labels is not None and self.labels.problems:
            found.add(Result.ALTERED)
        if self.labels is not None and self.labels.is_missing:
            found.add(Result.NOT_FOUND)
        return next((item.result for item in ImageProblem if item.result in found), self.batch.result)

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain audit`."""
        return self.result.exit_code

    @property
    def is_proven(self) -> bool:
        """Whether the audit passed, and every image that is not `excused` is proven to be no photograph."""
        return self.result is Result.VERIFIED and 0 < self.proven == self.registered - self.excused
