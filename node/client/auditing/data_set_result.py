"""The result of auditing a data set, which may have several batch folders and images outside them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from ..base.errors import ExitCode

if TYPE_CHECKING:
    from pathlib import Path

    from ....consensus.audit.batch_evidence import RegisteredBatch
    from ....media.dataset.card_check import CardCheck
    from .batch_labels import LabelCheck
    from .batch_result import BatchAudit

_SEVERITY: Final = {
    ExitCode.OK: 0,
    ExitCode.NOT_FOUND: 1,
    ExitCode.USAGE: 2,
    ExitCode.WITHDRAWN: 4,
    ExitCode.FAILED: 5,
}
_INCONCLUSIVE_SEVERITY: Final = 3
"""The rank of the exit code "inconclusive", and of any code without a rank."""


def most_severe_code(codes: Iterable[int]) -> int:
    """Return the exit code of a command that made audits with these exit codes."""
    return max(
        codes,
        key=lambda code: _SEVERITY.get(ExitCode(code), _INCONCLUSIVE_SEVERITY),
        default=int(ExitCode.OK),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchShare:
    """How much of a batch is among a data set's loose images."""

    batch: RegisteredBatch
    """The verified registration. Its `provenance` has the author, the model and the stages."""
    present: int
    excused: int
    """How many absent images are withdrawn or erased, by the unsigned list of a node or a proof file."""

    @property
    def is_complete(self) -> bool:
        """Whether every image of every part is there."""
        return (
            self.present == len(self.batch)
            and len(self.batch.parts) == self.batch.provenance.header.part_count
        )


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
    """How many further batches or parts there are, which were too many or could not be read."""
    exit_code: ExitCode

    @property
    def is_proven(self) -> bool:
        """Whether there are images, and each is proven to be no photograph and has its registered labels."""
        return self.exit_code is ExitCode.OK and 0 < self.proven == self.images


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
        """Whether the audit passed, and every image is proven to be no photograph. It says nothing of `not_checked`."""
        results = [found.is_proven for found in self.batches]
        results += [self.loose.is_proven] if self.loose is not None and self.loose.images else []
        return self.exit_code is ExitCode.OK and bool(results) and all(results)

    @property
    def not_checked(self) -> tuple[Path, ...]:
        """The files that are neither audited images nor known to be harmless."""
        inside = (found.folder / name for found in self.batches if found.folder for name in found.not_checked)
        return (
            *inside,
            *(() if self.loose is None else (self.path / name for name in self.loose.not_checked)),
        )
