"""Numbers the rules by which a data set's files are chosen and decoded, and its people are named.

They decide what a training run learns, and which images it holds out. A run therefore records its rules, and whatever reads the run's
data later uses them again: the resumed run, its release filter and its reports.
"""

from collections.abc import Collection
from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import Final

from facechain.gan.base.errors import DatasetError
from facechain.gan.base.json_files import read_document
from facechain.media.files.file_columns import file_column
from facechain.system.errors import ExplainedError

DATASET_FILE: Final = "dataset.json"
FILES: Final = "files"
"""The key in `dataset.json` for the counts of used and skipped files. A stored run may lack it."""
READING_RULES: Final = "reading_rules"
"""The name under which the rules are recorded: within `FILES`, and in the details of the data set's stage."""
_FIRST_FILE_COLUMNS: Final = ("file", "filename", "file_name", "file name", "path", "image", "image_id")


class ReadingRules(IntEnum):
    """A version of the rules for reading a data set."""

    FIRST = 1
    """The rules of every run that has recorded none."""
    SECOND = 2
    """Skips the recycle bins and snapshots of network drives, and reads CelebA's identity list like any table."""
    THIRD = 3
    """Also fills transparent areas with white, and keeps the copies of an image on one side of the split.

    A table's file column is the one that `produce` and `audit` take.
    """
    FIRST_ON_WHITE = 4
    SECOND_ON_WHITE = 5
    """These two fill transparent areas too, for a new run that must keep the split of an older one."""
    SIXTH = 6
    """Like the third, but also reads a table that has R's row names."""

    @property
    def lists_as_first(self) -> bool:
        """Whether the files are chosen, and the people named, as in the first version."""
        return self in {ReadingRules.FIRST, ReadingRules.FIRST_ON_WHITE}

    @property
    def fills_transparency(self) -> bool:
        return self >= ReadingRules.THIRD

    @property
    def joins_copies(self) -> bool:
        return self in {ReadingRules.THIRD, ReadingRules.SIXTH}

    @property
    def reads_row_names(self) -> bool:
        return self is ReadingRules.SIXTH

    def file_column(self, headings: Collection[str]) -> str | None:
        """Return the heading of the column that names each row's image, or None if there is none."""
        if self in {ReadingRules.THIRD, ReadingRules.SIXTH}:
            return file_column(headings)
        return next((name for name in _FIRST_FILE_COLUMNS if name in headings), None)

    def inherited(self) -> ReadingRules:
        """Return the rules of a new run that holds out the same images as a run with these rules."""
        if self.fills_transparency:
            return self
        return ReadingRules.FIRST_ON_WHITE if self.lists_as_first else ReadingRules.SECOND_ON_WHITE

    def stage_facts(self) -> dict[str, object]:
        """Return what a data set's stage says about these rules. The first version is left out, as it always was."""
        return {} if self is ReadingRules.FIRST else {READING_RULES: int(self)}

    @classmethod
    def recorded_as(cls, value: object) -> ReadingRules:
        """Return the rules that a record names with `value`, which is None if it names none.

        Raises:
            DatasetError: this release does not know those rules.
        """
        try:
            return cls.FIRST if value is None else cls(int(str(value)))
        except ValueError as error:
            raise DatasetError(
                f"the training run read its data using rules that this release does not support ({value})",
                advice="upgrade facechain",
            ) from error


LATEST_RULES: Final = ReadingRules.SIXTH


def recorded_rules(run: Path) -> ReadingRules | None:
    """Return the rules of the training run in a folder, or None if the folder has no run's `dataset.json`."""
    known = {}
    with suppress(OSError, ExplainedError):  # a file of this name may be another program's
        known = read_document(run / DATASET_FILE) or {}
    if "digest" not in known and "heldout_share" not in known:
        return None
    files = known.get(FILES)
    return ReadingRules.recorded_as(files.get(READING_RULES) if isinstance(files, dict) else None)


def rules_to_train(run: Path, *, resume: bool, parent: Path | None = None) -> ReadingRules:
    """Return the rules for training in the folder `run`: a resumed run's own, and otherwise the latest.

    `parent` is a run, or its model's file, which a new run continues on the same data. Its split is kept too.
    """
    if resume and (own := recorded_rules(run)):
        return own
    inherited = parent and recorded_rules(parent if parent.is_dir() else parent.parent)
    return (inherited or LATEST_RULES).inherited()
