"""How many files a data set has, how many of them were taken, and why the others were not.

Owns the counts and their words. It holds kinds and numbers, never the name of a file: `dataset.json` keeps them.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final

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
"""Endings of archives that are not read: their content may belong to the data set."""


@dataclass(slots=True, kw_only=True)
class Census:
    """Counts that grow while a data set is read.

    Attributes:
        pictures: files that were taken.
        tables: files that say something about the pictures.
        left_out: number of files of each kind that were not taken.
        remarks: what else a person should know, a sentence each.
    """

    pictures: int = 0
    tables: int = 0
    left_out: Counter[str] = field(default_factory=Counter)
    remarks: list[str] = field(default_factory=list)

    @classmethod
    def of(cls, parts: Sequence[Census]) -> Census:
        """Several data sets together."""
        return cls(
            pictures=sum(part.pictures for part in parts),
            tables=sum(part.tables for part in parts),
            left_out=sum((part.left_out for part in parts), Counter()),
            remarks=[line for part in parts for line in part.remarks],
        )

    @property
    def found(self) -> int:
        """All files, and rows of tables that are pictures, taken or not."""
        return self.pictures + self.tables + self.left_out.total()

    def leave(self, kind: str) -> None:
        """Count a file that is not taken."""
        self.left_out[kind] += 1

    def leave_file(self, path: str) -> None:
        """Count a file that is no picture by the ending of its name."""
        ending = PurePosixPath(path).suffix.lower()
        self.leave(f"{ending} files" if _ENDING.fullmatch(ending) else OTHER)

    def facts(self) -> dict[str, object]:
        """Plain values for `dataset.json`."""
        return {
            "found": self.found,
            "pictures": self.pictures,
            "tables": self.tables,
            "left_out": dict(sorted(self.left_out.items())),
        }

    def lines(self) -> list[str]:
        """What a person is told, a line each."""
        line = f"found {self.found:,}: {self.pictures:,} images used"
        if self.tables:
            line += f", {self.tables:,} table{'s' if self.tables > 1 else ''} read"
        if self.left_out:
            line += f"; left out: {self.reasons()}"
        packed = sorted(ending for ending in PACKED if self.left_out[f"{ending} files"])
        advice = [f"{', '.join(packed)} archives are not read: unpack them if they contain images"]
        return [line, *(advice if packed else ()), *self.remarks]

    def reasons(self) -> str:
        """What was left out, each kind with its number."""
        return ", ".join(f"{kind} ({count:,})" for kind, count in sorted(self.left_out.items()))
