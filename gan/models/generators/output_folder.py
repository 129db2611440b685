"""Prepares the folder into which `facechain generate` writes, without overwriting anything of the user's.

A script may repeat its command, or move the images away and generate others into the same folder. The manifest, the
table, the terms and the stage file of the earlier run are then replaced, unless the user has changed them. `stage.json` records the hashes of all but
the terms for that purpose. Files without such a record are recognised by their exact layout.

The folder has no card, so `ImageTerms` words the terms of use and the credit of its images.
"""

import hashlib
import json
import logging
import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

import numpy as np

from facechain.consensus.audit.model_terms import CELEBA_TERMS, FROM_PORTRAITS_TERMS
from facechain.consensus.base.bounded_json import parse_json
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.gan.base.provenance_records import FORMAT as STAGES_FORMAT
from facechain.gan.base.provenance_records import recorded_terms, stages_document
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.dataset.card import CELEBA_CREDIT, FAIRFACE_CREDIT, PORTRAITS_LICENSE, PORTRAITS_TERMS
from facechain.media.dataset.layout import BATCH_FILE, MANIFEST_FILE, METADATA_FILE, STAGE_FILE, TERMS_FILE
from facechain.media.dataset.people import PERSON, PERSON_ID
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.dataset.table import FILE_NAME
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.limits import ImageRejected
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.pixels.png_encoding import possible_files
from facechain.media.portraits.options import ATTRIBUTES
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file
from facechain.system.files.cut_short import is_cut_short

MANIFEST_FORMAT: Final = "facechain-manifest-1"
HASHES_FIELD: Final = "written_sha256"

_log = logging.getLogger(__name__)

_IMAGE_NAME: Final = re.compile(r"([0-9]{8}|[1-9][0-9]{8,})\.png")
_DAMAGE: Final = (OSError, ExplainedError, ValueError, LookupError, TypeError, AttributeError, RecursionError)


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageTerms:
    """The terms of a generator's images, and the works that a user of them must credit."""

    terms: str
    credits: tuple[str, ...]

    @classmethod
    def of(cls, stages: Sequence[StageRecord]) -> Self | None:
        """Return the terms of the images that have these records, or None if the records leave them open."""
        terms = recorded_terms(stages)
        return None if terms is None else cls.with_credits(terms)

    @classmethod
    def with_credits(cls, terms: str) -> Self:
        known = {
            PORTRAITS_TERMS: FAIRFACE_CREDIT,
            FROM_PORTRAITS_TERMS: FAIRFACE_CREDIT,
            CELEBA_TERMS: CELEBA_CREDIT,
        }
        return cls(terms=terms, credits=tuple(dict.fromkeys(known[part] for part in known if part in terms)))

    def text(self) -> str:
        """Return the content of the file with the terms. The terms are indented, so that Markdown shows them as they are."""
        parts = [
            "# Terms of these images",
            "They are AI-generated, and were made with facechain. Their terms of use are:",
            f"    {' '.join(self.terms.split())}",
            *([f"The licence: <{PORTRAITS_LICENSE}>"] if PORTRAITS_TERMS in self.terms else []),
            *(f"Credit: {credit}" for credit in self.credits),
        ]
        return "\n\n".join(parts) + "\n"


def is_own_text(text: str, stages: Sequence[StageRecord]) -> bool:
    """Return whether a text is what `ImageTerms.text` gives for these records or for a built-in generator."""
    known = (PORTRAITS_TERMS, CELEBA_TERMS, recorded_terms(stages))
    return any(text == ImageTerms.with_credits(terms).text() for terms in known if terms)


def present_images(out: Path, indices: range) -> list[int]:
    """Return in order the generator indices of the PNG files in `out`.

    Raises:
        ConfigError: a PNG file is not named as one of `indices`.
    """
    found = []
    for path in out.iterdir():
        if path.name.lower().endswith(".png"):  # some file systems ignore the case of letters
            number = _IMAGE_NAME.fullmatch(path.name)
            if not number or int(number[1]) not in indices or path.is_symlink() or not path.is_file():
                raise _other_images(path)
            found.append(int(number[1]))
    return sorted(found)


def kept_image(path: Path, pixels: Pixels, label: OriginLabel | None = None) -> bytes | None:
    """Return the content of an image file that has these pixels, or None if a stopped run wrote only its beginning.

    Raises:
        ConfigError: the file has another image.
    """
    found = path.read_bytes()
    for expected in possible_files(pixels):
        if found == expected:
            return found
        if (labelled := label.written_into(expected) if label else expected) == found:
            return found
        if is_cut_short(found, expected) or is_cut_short(found, labelled):
            return None
    # Another version of the PNG library may have compressed the same pixels.
    with suppress(ImageRejected):
        image = decode_image(found)
        if image.media_type == "image/png" and np.array_equal(image.to_array(), pixels):
            return found
    raise _other_images(path)


def _other_images(path: Path) -> ConfigError:
    return ConfigError(
        f"the output folder {path.parent} already contains images that this run would not generate, such as "
        f"{path.name}",
        advice="choose another --out, or use the same --seed, --device and options as the earlier run",
    )


def own_leftovers(out: Path, *, has_table: bool) -> list[Path]:
    """Return the files that an earlier run left in `out` beside its images, which a new run deletes.

    Raises:
        ConfigError: `out` has another file that would be overwritten.
    """
    written = {MANIFEST_FILE, STAGE_FILE, *([METADATA_FILE] if has_table else [])}
    leftovers = _leftovers(out)
    names = sorted(path.name for path in out.iterdir())
    if taken := [name for name in names if name.lower() in written and name not in leftovers]:
        raise ConfigError(
            f"the output folder {out} already contains {' and '.join(taken)}, which `generate` did not write "
            "or which someone has since changed",
            advice="move the existing content elsewhere, or choose another --out",
        )
    return [out / name for name in leftovers]


def write_terms(out: Path, terms: ImageTerms | None) -> None:
    """Write the images' terms and credit beside them. A file of that name that is not known as ours gets a warning."""
    if os.path.lexists(out / TERMS_FILE):
        _log.warning(
            "%s was not replaced, so check that it states the terms of these images", out / TERMS_FILE
        )
    elif terms is not None:
        write_file(out / TERMS_FILE, terms.text().encode())


def write_record(
    out: Path,
    stages: Sequence[StageRecord],
    *,
    verdict: GeneratorVerdict | None,
    is_seed_guessable: bool,
    has_table: bool = False,
) -> None:
    """Write `stage.json`, with the hashes by which a later run knows that the user has changed nothing."""
    content: dict[str, Any] = stages_document(stages)
    if verdict is not None:
        content[VERDICT_FIELD] = verdict.to_json()
    if is_seed_guessable:
        content["random_seed"] = False
    hashes = {"stages": _hash_of_stages(content)}
    if has_table:
        hashes[METADATA_FILE] = _hash_of_file(out / METADATA_FILE)
    write_file(out / STAGE_FILE, canonical_json({**content, HASHES_FIELD: hashes}))


def _leftovers(out: Path) -> list[str]:
    """Return the names of the files in `out` that are as `generate` wrote them."""
    stages: Mapping[str, Any] = {}
    with suppress(*_DAMAGE):
        stages = read_document(out / STAGE_FILE) or {}
    found = []
    for name, is_own in (
        (MANIFEST_FILE, _is_manifest),
        (METADATA_FILE, _is_table),
        (TERMS_FILE, _is_terms_file),
        (STAGE_FILE, _is_stage_file),
    ):
        with suppress(*_DAMAGE):
            if not (out / name).is_symlink() and (out / name).is_file() and is_own(out / name, stages):
                found.append(name)
    return found


def _is_stage_file(path: Path, stages: Mapping[str, Any]) -> bool:
    known = {"format", "stages", "random_seed", HASHES_FIELD, VERDICT_FIELD}
    if stages.keys() - known or path.read_bytes() != canonical_json(stages):
        return False
    if HASHES_FIELD in stages:
        return bool(stages[HASHES_FIELD]["stages"] == _hash_of_stages(stages))
    return bool(stages["format"] == STAGES_FORMAT and _generation(stages))


def _is_manifest(path: Path, stages: Mapping[str, Any]) -> bool:
    if generation := _generation(stages):
        return bool(generation["artifact"] == _hash_of_file(path))
    if (path.parent / BATCH_FILE).exists():  # `produce` writes the same kind of manifest
        return False
    content = parse_json(data := path.read_bytes())
    return data == canonical_json({"format": MANIFEST_FORMAT, "objects": content["objects"]})


def _is_terms_file(path: Path, stages: Mapping[str, Any]) -> bool:
    records = [StageRecord.from_json(item) for item in stages.get("stages", ())]
    return is_own_text(path.read_bytes().decode(), records)


def _is_table(path: Path, stages: Mapping[str, Any]) -> bool:
    if HASHES_FIELD in stages and _generation(stages):  # the record of a stopped run has no hash of the table
        return bool(stages[HASHES_FIELD][METADATA_FILE] == _hash_of_file(path))
    with path.open("rb") as file:
        numbers = [_number_of_row(line) for line in file]
    details = dict(_generation(stages).get("details", ()))
    first, count = int(details.get("first_index", numbers[0])), int(details.get("count", len(numbers)))
    return len(numbers) == count and numbers == list(range(first, first + count))


def _number_of_row(line: bytes) -> int:
    """Return the generator index in a line of the table. Raise ValueError unless `generate` writes such lines."""
    row = parse_json(line)
    if (
        row.keys() - {PERSON_ID} != {FILE_NAME, PERSON, *ATTRIBUTES}
        or any(row[name] not in values for name, values in ATTRIBUTES.items())
        or line != json.dumps(row, separators=(",", ":")).encode() + b"\n"
    ):
        raise ValueError(line)
    return int(row[FILE_NAME].removesuffix(".png"))


def _generation(stages: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the last record of a stage file if it is that of `generate`, and otherwise an empty one."""
    with suppress(*_DAMAGE):
        last: Mapping[str, Any] = stages["stages"][-1]
        if last["stage_type"] == "generation" and "count" in dict(last["details"]):
            return last
    return {}


def _hash_of_stages(content: Mapping[str, Any]) -> str:
    return hashlib.sha256(canonical_json(content["stages"])).hexdigest()


def _hash_of_file(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
