"""Maintains the output folder of `facechain crop`.

DIR/single/PHOTOGRAPH-1.png   the face of a photograph that shows one face
DIR/group/PHOTOGRAPH-N.png    the faces of a photograph that shows several
DIR/labels.csv                who is in each crop
DIR/contact-sheet.html        all crops, for a person to check
DIR/.sources.json, DIR/.set-aside/   see `missing_photographs`
DIR/crops.jsonl               the options, and one line for each finished photograph

A photograph gets its line after its crops are written. A stopped run therefore continues with the first
photograph that has no line, and a crop that has a line but no file was deleted on purpose. A
photograph that has changed gets further lines, of which the last counts.
"""

import csv
import io
import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final

from facechain.gan.real_faces.csv_tables import read_table
from facechain.gan.real_faces.identities import LABELS_NAME
from facechain.gan.real_faces.list_files import one_file
from facechain.gan.real_faces.placeholder_names import is_placeholder
from facechain.media.anonymization.anonymization_json import SHEET_FILE
from facechain.media.anonymization.contact_sheet import figure, sheet_page
from facechain.media.anonymization.output_listings import check_empty
from facechain.media.errors import TargetExistsError
from facechain.media.files.file_origin import CROPS_FILE, CROPS_FORMAT
from facechain.media.files.label_csv import split_cell_lines
from facechain.media.files.result_folder import ResultFolder
from facechain.system.files.atomic_write import write_file
from facechain.system.files.spreadsheet_cells import without_formula
from facechain.system.files.synced import close_to_others, sync_tree

from .duplicate_faces import Fingerprint
from .face_crops import CropOptions

FORMAT: Final = CROPS_FORMAT
RECORD_FILE: Final = CROPS_FILE
SINGLE: Final = "single"
GROUP: Final = "group"
COLUMNS: Final = ("file", "identity", "carried_over")
"""The columns of `labels.csv`, the table that says who is in each cropped face.

`carried_over` is the name that was copied from the original photograph's label. `identity` is the name that
training uses. If the two differ, the user has corrected `identity` by hand.
"""

_INSTRUCTIONS: Final = (
    "<p><b>These are real faces: keep this folder private.</b> Delete any file that does not show a face, "
    "or that shows someone who must not be used for training. Deleted files are not created again. Correct "
    "any wrong names in the <code>identity</code> column of <code>labels.csv</code>.</p>\n"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredCrop:
    """A face crop that was saved. `name` is its path in the output folder."""

    name: str
    fingerprint: Fingerprint
    is_padded: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PhotographEntry:
    """The result of cropping one photograph: the faces saved and those dropped. It is one line of `crops.jsonl`."""

    photograph: str
    sha256: str
    """The hash of the photograph's file, or "" if the photograph has to be cropped again."""
    is_group: bool
    crops: tuple[StoredCrop, ...]
    dropped: tuple[str, ...]
    """For each detected face that was not saved, the reason why, such as "blurred" (see `DropReason`)."""
    originals: tuple[str, ...]
    """For each face that was dropped as a duplicate, the file name of the earlier crop that it duplicates."""

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> PhotographEntry:
        """Build an entry from a parsed line. Raise KeyError or TypeError if the line is not an entry."""
        crops = tuple(
            StoredCrop(
                **crop
                | {
                    "fingerprint": Fingerprint(
                        **crop["fingerprint"] | {"place": tuple(crop["fingerprint"]["place"])}
                    )
                }
            )
            for crop in fields["crops"]
        )
        values: dict[str, Any] = fields | {"crops": crops}
        return cls(**values)


class CropFolder(ResultFolder):
    """The output folder of `facechain crop`: the cropped faces, their labels, a contact sheet and a progress log."""

    def __init__(self, path: Path, options: CropOptions) -> None:
        super().__init__(path)
        self._header = {"format": FORMAT, **asdict(options)}
        self.entries: dict[str, PhotographEntry] = {}
        """The photographs whose faces have been cropped, keyed by their path in the source folder or archive."""
        self.retired: dict[StoredCrop, str] = {}
        """The deleted crops of photographs that have changed since, with those photographs. Their names may now belong to other faces."""

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Lock the folder during a `with` block, and load what earlier runs have finished.

        Raises:
            TargetExistsError: the folder has other files or crops with other options, or is in use.
        """
        with self.locked(wait=False):
            if not self.has(RECORD_FILE):
                check_empty(self.path)
                close_to_others(self.path)
                write_file(self.path / RECORD_FILE, json.dumps(self._header).encode() + b"\n")
            self._load()
            self._label_rows()  # a damaged table is reported before the work, not after it
            if not self.has(LABELS_NAME):  # without a table, training would guess people from the folders
                self._write_labels([])
            yield
            sync_tree(self.path)

    def add(self, entry: PhotographEntry) -> None:
        """Log that a photograph is finished, so that a later run skips it. Its cropped faces must be saved already."""
        with (self.path / RECORD_FILE).open("a", encoding="ascii") as record:
            record.write(json.dumps(asdict(entry)) + "\n")
        self._remember(entry)

    def _remember(self, entry: PhotographEntry) -> None:
        """Make `entry` the current one of its photograph. Copies that relied on a crop which it lacks become unfinished."""
        earlier = self.entries.get(entry.photograph)
        retired = [crop for crop in earlier.crops if crop not in entry.crops] if earlier else []
        self.retired |= dict.fromkeys(retired, entry.photograph)
        if names := {crop.name for crop in retired}:
            for copy in [copy for copy in self.entries.values() if not names.isdisjoint(copy.originals)]:
                originals = tuple(name for name in copy.originals if name not in names)
                self.entries[copy.photograph] = replace(copy, sha256="", originals=originals)
        self.entries[entry.photograph] = entry

    def drop_label(self, name: str) -> None:
        """Remove a crop's row from `labels.csv`, before its file name is given to another face."""
        rows = self._label_rows()
        if rows.pop(name, None):
            self._write_labels(list(rows.values()))

    def crops(self) -> list[StoredCrop]:
        """Return the saved face crops whose files the user has not deleted, sorted by name."""
        crops = (crop for entry in self.entries.values() for crop in entry.crops if self.has(crop.name))
        return sorted(crops, key=lambda crop: crop.name)

    def save_listings(self, people: Mapping[str, str]) -> dict[str, str]:
        """Write the table of who is in each cropped face (`labels.csv`), and an HTML page that shows all crops.

        `people` maps a crop's file name to the person named in its photograph's label. The table's existing
        row is kept for a crop that is not in `people`. Names that the user corrected by hand, and additional
        columns, are kept too. Return the person in each crop, or "" if that is unknown.
        """
        earlier, rows = self._label_rows(), []
        for crop in self.crops():
            row = dict.fromkeys(COLUMNS, "") | earlier.get(crop.name, {}) | {"file": crop.name}
            if crop.name in people:
                carried = without_formula(people[crop.name])
                is_by_hand = row["identity"] != row["carried_over"]
                row |= {"identity": row["identity"] if is_by_hand else carried, "carried_over": carried}
            rows.append(row)
        self._write_labels(rows)
        sections: dict[str, list[bytes]] = {"With a name": [], "Without a name": []}
        named = {row["file"]: "" if is_placeholder(row["identity"]) else row["identity"] for row in rows}
        for name, who in named.items():
            sections["With a name" if who else "Without a name"].append(figure(name, None, remark=who))
        write_file(self.path / SHEET_FILE, sheet_page(_INSTRUCTIONS, sections, hides_deleted=True))
        return named

    def _label_rows(self) -> dict[str, dict[str, str]]:
        if not self.has(LABELS_NAME):
            return {}
        table = read_table(one_file(self.path / LABELS_NAME), lambda columns: columns >= set(COLUMNS[:2]))
        if table is None:
            raise TargetExistsError(
                f"{self.path / LABELS_NAME} no longer has its `file` and `identity` columns",
                advice="restore those columns, or delete the table so that it is created again",
            )
        rows = list(table)
        if split := split_cell_lines(rows, COLUMNS[1:2]):  # writing the table again would hide the mistake
            raise TargetExistsError(
                f"{self.path / LABELS_NAME} line {split[0]} has more cells than the table has columns",
                advice='put quotes around names that contain a comma, as in "Lee, Ann", and give every '
                "column a heading",
            )
        return {row.value(["file"]): dict(row.cells) for row in rows}

    def _write_labels(self, rows: list[dict[str, str]]) -> None:
        text = io.StringIO()
        table = csv.DictWriter(text, list(dict.fromkeys([*COLUMNS, *(name for row in rows for name in row)])))
        table.writeheader()
        table.writerows(rows)
        # Without the byte-order mark, Excel would read names in the system's code page.
        content = text.getvalue().encode("utf-8", "replace")
        write_file(self.path / LABELS_NAME, content if content.isascii() else b"\xef\xbb\xbf" + content)

    def _load(self) -> None:
        path = self.path / RECORD_FILE
        with path.open("r+b") as record:
            *lines, unfinished = record.read().split(b"\n")
            try:
                header, *entries = map(json.loads, lines)
                if header != self._header:
                    earlier = ", ".join(
                        f"{name.replace('_', '-')} {value}" for name, value in dict(header).items()
                    )
                    raise TargetExistsError(
                        f"{self.path} contains crops that were made with different options ({earlier})",
                        advice="use the same options, or choose another --out",
                    )
                self.entries, self.retired = {}, {}
                for fields in entries:
                    self._remember(PhotographEntry.from_json(fields))
            except (ValueError, KeyError, TypeError) as error:
                raise TargetExistsError(f"{path} is damaged", advice="choose another --out") from error
            record.truncate(record.tell() - len(unfinished))
