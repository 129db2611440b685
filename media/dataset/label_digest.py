"""Commits a published batch to those of its labels that do not follow from the chain.

The folder keeps a salt and a hash of each image's labels, and a stage records one digest of them all. An audit can
therefore name the changed rows, also after the rows of withdrawn images were deleted. Without the salt, the digest
confirms no guess about the labels.

The digest is in the clustering stage, because a batch's header names that stage and no proof can leave it out.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.consensus.payloads import MAX_VALUE_BYTES
from facechain.system.errors import FileRejected

from .layout import HASHES_FILE
from .published_labels import HASH_DETAIL, SIZE_DETAIL
from .table import image_stem

FORMAT: Final = "facechain-label-hashes-1"
DIGEST_DETAIL: Final = "labels_sha256"
COLUMNS_DETAIL: Final = "label_columns"
"""The stage's detail with the names of the columns, as a JSON list. It has as many of them as fit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelHashes:
    """The contents of `label-hashes.json`."""

    salt: str
    columns: tuple[str, ...]
    rows: Mapping[str, str]
    """The hash of each image's labels, by the image's name without its suffix."""

    @classmethod
    def of(cls, rows: Iterable[Mapping[str, object]], columns: Sequence[str], salt: bytes) -> Self:
        """Hash the named columns of a table."""
        hashes = {
            image_stem(row): _row_hash(image_stem(row), map(row.get, columns), salt.hex()) for row in rows
        }
        return cls(salt=salt.hex(), columns=tuple(columns), rows=hashes)

    @classmethod
    def parse(cls, text: str, digest: str) -> Self:
        """Parse the text of the file. Raises FileRejected unless the hashes have the registered `digest`."""
        try:
            content = parse_json(text)
            found = cls(
                salt=content["salt"], columns=tuple(map(str, content["columns"])), rows=dict(content["rows"])
            )
            if found.details()[DIGEST_DETAIL] == digest:
                return found
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise FileRejected(f"{HASHES_FILE} is damaged") from error
        raise FileRejected(f"{HASHES_FILE} does not match the registered file")

    def encode(self) -> bytes:
        """Return the file, whose SHA-256 is the digest."""
        return _canonical({"format": FORMAT, "salt": self.salt, "columns": self.columns, "rows": self.rows})

    def details(self) -> dict[str, str]:
        """Return the details with which a stage commits to the labels."""
        names = list(self.columns[:MAX_VALUE_BYTES])
        while len(listed := json.dumps(names)) > MAX_VALUE_BYTES:
            names.pop()
        return {DIGEST_DETAIL: sha256(self.encode()).hex(), COLUMNS_DETAIL: listed}

    def has_values(self, stem: str, values: Sequence[object]) -> bool:
        """Return whether `values`, one for each of the `columns`, are the labels of the image with this name."""
        return self.rows.get(stem) == _row_hash(stem, values, self.salt)


def committed_columns(details: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names of the columns whose digest a stage records. A malformed list names none."""
    try:
        names = parse_json(details.get(COLUMNS_DETAIL, "[]"))
    except ValueError, RecursionError:
        return ()
    return tuple(name for name in names if isinstance(name, str)) if isinstance(names, list) else ()


def without_digest(details: Iterable[tuple[str, str]]) -> tuple[tuple[str, str], ...]:
    """Return a stage's details for a batch that is not published, which does not even name its labels."""
    omitted = {DIGEST_DETAIL, COLUMNS_DETAIL, HASH_DETAIL, SIZE_DETAIL}
    return tuple(item for item in details if item[0] not in omitted)


def _row_hash(stem: str, values: Iterable[object], salt: str) -> str:
    return sha256(_canonical([salt, stem, list(map(_plain, values))])).hex()


def _plain(value: object) -> object:
    # pandas saves the integers of a column with gaps as floats.
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _canonical(content: object) -> bytes:
    return json.dumps(content, sort_keys=True, separators=(",", ":")).encode() + b"\n"
