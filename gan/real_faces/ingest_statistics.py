"""Count how many files of a data set were used, and why the others were left out.

The counts are saved with a training run, in `dataset.json`. File names must not end up there, so the counts
never include one.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final

from facechain.consensus.base.display import counted

COPY: Final = "copies of other pictures"
SYSTEM: Final = "hidden or system files"
LINKED: Final = "links to folders"
SPECIAL: Final = "broken links or special files"
UNUSED_TABLE: Final = "tables of other content"
NO_CLASS: Final = "rows without a class"
UNDECIDED: Final = "faces without one expression of the seven"
OTHER: Final = "other files"
_ENDING: Final = re.compile(r"\.[a-z0-9]{1,8}")
PACKED: Final = frozenset({".7z", ".bz2", ".gz", ".rar", ".tar", ".tgz", ".xz", ".zst"})
"""Suffixes of unsupported archives. Users get a warning about these, because they may contain images."""


@dataclass(slots=True, kw_only=True)
class IngestStatistics:
    """Statistics that are collected while a data set is read.

    Attributes:
        pictures: number of images used.
        tables: number of label tables read.
        left_out: number of unused files, by reason.
        remarks: warnings and notes for the user, one sentence each.
        ignored_names: number of rows in label tables whose name is a placeholder or may be incomplete.
        transparent: number of images that can have transparent areas. It is never saved.
    """

    pictures: int = 0
    tables: int = 0
    left_out: Counter[str] = field(default_factory=Counter)
    remarks: list[str] = field(default_factory=list)
    ignored_names: int = 0
    transparent: int = 0

    @classmethod
    def of(cls, parts: Sequence[IngestStatistics]) -> IngestStatistics:
        """Add up the statistics of several data sets."""
        return cls(
            pictures=sum(part.pictures for part in parts),
            ignored_names=sum(part.ignored_names for part in parts),
            tables=sum(part.tables for part in parts),
            left_out=sum((part.left_out for part in parts), Counter()),
            transparent=sum(part.transparent for part in parts),
            remarks=[line for part in parts for line in part.remarks],
        )

    @property
    def found(self) -> int:
        """The total number of files, used or not. An image that is stored as a table row counts as a file."""
        return self.pictures + self.tables + self.left_out.total()

    def leave(self, kind: str) -> None:
        """Count one file of the data set as unused. `kind` is the reason, as it is shown to the user."""
        self.left_out[kind] += 1

    def leave_file(self, path: str) -> None:
        """Count a file that was skipped because it is not an image. Such files are tallied by suffix."""
        ending = PurePosixPath(path).suffix.lower()
        self.leave(f"{ending} files" if _ENDING.fullmatch(ending) else OTHER)

    def facts(self) -> dict[str, object]:
        """Return the counts as they are stored in `dataset.json`."""
        return {
            "found": self.found,
            "pictures": self.pictures,
            "tables": self.tables,
            "left_out": dict(sorted(self.left_out.items())),
        }

    def lines(self) -> list[str]:
        """Return a summary and any warnings, as lines to show to the user."""
        line = f"found {self.found:,}: {self.pictures:,} images used"
        if self.tables:
            line += f", {counted(self.tables, 'table')} read"
        if self.left_out:
            line += f"; left out: {self.reasons()}"
        packed = sorted(ending for ending in PACKED if self.left_out[f"{ending} files"])
        advice = [f"{', '.join(packed)} archives are not supported; unpack them if they contain images"]
        return [line, *(advice if packed else ()), *self.remarks]

    def reasons(self) -> str:
        """Format the reasons for leaving files out, each with its count."""
        return ", ".join(f"{kind} ({count:,})" for kind, count in sorted(self.left_out.items()))
