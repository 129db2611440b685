"""Reads and writes `anonymization.json`, which lists the anonymised images in a folder and how each was made.

`facechain submit` reads the file to register those images privately. The file may be published with the
folder, so it contains nothing of the original photographs, not even a hash.

Version 1 of the format records one model and its options for the whole folder. Version 2 also records them
for each image. It puts each image on a line of its own, so that a run can append to the file.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import chain, repeat
from typing import Any, Final

from facechain.consensus.audit.anonymization_review_claims import DeclaredReview
from facechain.consensus.audit.declared_image_kind import (
    COVERED_FACES_DETAIL,
    REPLACED_FACES_DETAIL,
    stand_in_details,
)
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.media.errors import MarkError
from facechain.media.files.file_origin import ANONYMIZATION_FILE, ANONYMIZATION_FORMAT, ANONYMIZATION_FORMAT_1
from facechain.media.marks.generator_model import Model
from facechain.system.errors import FileRejected

RECORD_FILE: Final = ANONYMIZATION_FILE
FORMAT_1: Final = ANONYMIZATION_FORMAT_1
FORMAT: Final = ANONYMIZATION_FORMAT
SHEET_FILE: Final = "contact-sheet.html"
RECORD_BYTES_MAX: Final = 2**29
RECORD_END: Final = b"}}\n"
"""The last line of `anonymization.json`.

To add an image to the file, overwrite this line with the image's line, and then write this line again.
"""
MODEL_NAME: Final = "facechain face replacement"
STAND_INS_MAX: Final = 1_000
"""Maximum size of a set of stand-ins, the synthetic portraits that replace large faces in photographs.

All of them are kept in memory, and `anonymization.json` lists their hashes.
"""

Box = tuple[int, int, int, int]


def stand_ins_digest(file_hashes: Iterable[bytes]) -> str:
    """Return the hash that identifies a set of stand-ins, the synthetic portraits that replace large faces.

    It is the SHA-256, in hex, of the portraits' file hashes in ascending order.
    """
    return sha256(b"".join(sorted(file_hashes))).hex()


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizationMethod:
    """The model and options with which the faces in an image were replaced."""

    weights: bytes
    """The SHA-256 of the model that generated the replacement faces."""
    detector: str
    is_steered: bool
    stand_ins: str | None = None
    """The hash, in hex, of the set of ready-made synthetic portraits that replaced large faces; None if none did."""

    @property
    def model(self) -> Model:
        """The name and hash of the model that generated the new faces, for C2PA manifests and the ledger."""
        return Model(name=MODEL_NAME, weights=self.weights)


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultEntry:
    """The record of one anonymised image. Boxes are (left, top, right, bottom) in pixels."""

    file_hash: bytes
    """The SHA-256 of the anonymised image file. The original photograph's hash is never recorded."""
    width: int
    height: int
    method: AnonymizationMethod
    replaced: tuple[Box, ...]
    """The boxes of the faces that were replaced with synthetic ones."""
    filled: tuple[Box, ...]
    """The bounding boxes of the faces that were covered instead of replaced with synthetic ones."""
    from_stand_ins: tuple[Box, ...] = ()
    """The bounding boxes of those replaced faces for which a ready-made synthetic portrait (a stand-in) was used."""
    fill_reasons: tuple[str, ...] = ()
    """Why each face in `filled` was covered instead of replaced. Empty if no reasons were recorded."""
    boxes: tuple[Box, ...] = ()
    """The rectangles that were covered because a person or a program asked for it, such as over a name tag."""
    kept: tuple[Box, ...] = ()
    """The boxes of the real faces that were kept on purpose."""
    is_checked: bool = False
    """Whether a person has checked this version of the image."""
    warnings: tuple[str, ...] = ()
    """Warnings that a real face may still be visible in the anonymised image, one sentence each."""
    dropped: tuple[Box, ...] = ()
    """The boxes of the detections that stay visible: those that a person declared to be no face, and `undecided`."""
    undecided: tuple[Box, ...] = ()
    """The detections that were left visible without a record. They were either dropped or missed."""
    chosen: tuple[tuple[Box, str], ...] = ()
    """Those of the hidden boxes that a decision asked for, each with its action. A result that is made again keeps them."""
    uncovered: tuple[Box, ...] = ()
    """The covers that a decisions file has removed, until a person checks the result."""
    uncovered_by: str = ""
    """The digest of the decisions that removed them. The same decisions cannot declare the result checked."""
    is_reduced: bool = False
    """Whether the result is smaller than its photograph."""
    quality: int | None = None
    """The quality that was asked for, at which corrections are encoded too."""
    pixel_hash: bytes | None = None
    """A hash of the result's pixels, which new metadata does not change. It is not the ledger's pixel hash.

    None if nothing is hidden, since it could then be the original's.
    """
    is_unedited: bool | None = None
    """Whether it is certain that no correction has taken over another program's changes to the pixels.

    None in an entry that does not record this, until a run with its photograph completes it.
    """

    @property
    def hidden(self) -> tuple[Box, ...]:
        """The boxes of all new faces and covers."""
        return (*self.replaced, *self.filled, *self.boxes)

    @property
    def has_no_face(self) -> bool:
        """Whether nothing was detected or marked in the photograph."""
        return not (self.hidden or self.kept or self.dropped)

    @property
    def is_corrected(self) -> bool:
        """Whether a decision has hidden, kept or dropped anything."""
        return bool(self.chosen or self.boxes or self.kept or self.dropped)

    @property
    def is_reviewed(self) -> bool:
        """Whether the result was corrected or checked. Its covers are then kept if it is made again."""
        return self.is_corrected or self.is_checked

    @property
    def all_warnings(self) -> tuple[str, ...]:
        """The `warnings`, and those that name the boxes in `uncovered` and `undecided`."""
        reasons = {
            "A decisions file uncovered an area that an earlier decision had hidden": self.uncovered,
            "An earlier release dropped or missed what may be a real face": self.undecided,
        }
        return self.warnings + tuple(
            f"{reason} at {', '.join(str(list(box)) for box in boxes)}. Check the image again."
            for reason, boxes in reasons.items()
            if boxes
        )

    @property
    def has_faces(self) -> bool:
        """Whether any face was replaced, or anything was covered.

        Any other image is never registered, because its pixels may be identical to the original
        photograph's.
        """
        return bool(self.hidden)

    @property
    def review(self) -> DeclaredReview:
        """What the ledger states about this image's review: whether a person checked it, and how many faces stay real."""
        return DeclaredReview(is_checked=self.is_checked, faces_kept=len(self.kept))

    @property
    def fills(self) -> list[tuple[Box, str | None]]:
        """A (bounding box, reason) pair for each face that was covered. An unrecorded reason is None."""
        return [
            (box, reason or None)
            for box, reason in zip(self.filled, chain(self.fill_reasons, repeat("")), strict=False)
        ]

    def line(self, name: str, *, is_first: bool) -> bytes:
        """Encode this entry as one line of `anonymization.json`, under the image's path `name`.

        The line starts with a comma unless it is the file's first entry.
        """
        return f"{'' if is_first else ','}{json.dumps(name)}: {json.dumps(self.to_json())}\n".encode()

    @classmethod
    def from_json(cls, item: Any) -> ResultEntry:
        """Parse one image's entry of `anonymization.json`."""
        return _entry(item, _method(item["method"]))

    def to_json(self) -> dict[str, Any]:
        """Return the entry as it appears in `anonymization.json`."""
        optional = {
            "from_stand_ins": self.from_stand_ins,
            "boxes": self.boxes,
            "kept": self.kept,
            "dropped": self.dropped,
            "undecided": self.undecided,
            "chosen": [{"box": box, "action": action} for box, action in self.chosen],
            "uncovered": self.uncovered,
            "uncovered_by": self.uncovered_by,
            "reduced": self.is_reduced,
            "quality": self.quality,
            "warnings": self.warnings,
            "pixels_sha256": self.pixel_hash and self.pixel_hash.hex(),
        }
        return {
            "sha256": self.file_hash.hex(),
            "width": self.width,
            "height": self.height,
            "method": _method_json(self.method),
            "replaced": self.replaced,
            "filled": self.filled,
            "fill_reasons": self.fill_reasons,
            "faces_kept": len(self.kept),
            "checked": self.is_checked,
            **({} if self.is_unedited is None else {"unedited": self.is_unedited}),
            **{key: value for key, value in optional.items() if value},
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizationRecord:
    """The content of `anonymization.json`."""

    method: AnonymizationMethod
    """The model and options of the latest anonymisation run in this folder.

    The folder's images may have been made with different model weights. But they all used the same face
    detector, and the same choice of whether a new face imitates the real one's pose, age and so on.
    """
    images: Mapping[str, ResultEntry]
    """The entry of each anonymised image, by the image's path relative to the folder."""
    stand_in_sets: Mapping[str, tuple[bytes, ...]] = field(default_factory=dict)
    """The file hashes of each set of synthetic portraits that replaced large faces, keyed by the set's hash.

    `facechain submit` looks these portraits up on the chain.
    """
    deleted: Mapping[str, ResultEntry] = field(default_factory=dict)
    """The entries of deleted results that a review had corrected or checked. Their covers apply if the result is made again."""

    def details(self, file_hashes: frozenset[bytes]) -> tuple[tuple[str, str], ...]:
        """Describe for the ledger how the images with these file hashes were anonymised.

        Returns sorted (name, value) pairs, which give the options that were used and the numbers of faces.
        """
        entries = [entry for entry in self.images.values() if entry.file_hash in file_hashes]
        steering = "pose, light, skin tone, smile, sex, glasses, age" if self.method.is_steered else "none"
        details = {
            "method": "faces erased and replaced with synthetic ones; metadata removed",
            "detector": self.method.detector,
            "steering": steering,
            "images": len(entries),
            "faces_replaced": sum(len(entry.replaced) for entry in entries),
            "faces_filled": sum(len(entry.filled) for entry in entries),
        }
        if entries and not details["faces_replaced"]:
            del details["steering"]
            details |= {
                "method": "faces erased and covered; metadata removed",
                **dict([COVERED_FACES_DETAIL]),
            }
        if boxes := sum(len(entry.boxes) for entry in entries):
            details["boxes_covered"] = boxes
        details |= stand_in_details(entry.method.stand_ins for entry in entries)
        return tuple(sorted((REPLACED_FACES_DETAIL, *((key, str(value)) for key, value in details.items()))))

    def encode(self) -> bytes:
        """Return the content of `anonymization.json`, in version 2 of its format."""
        content = {"format": FORMAT, **_method_json(self.method)}
        if self.stand_in_sets:
            content["stand_in_sets"] = [
                [file.hex() for file in files] for files in self.stand_in_sets.values()
            ]
        if self.deleted:
            content["deleted"] = {name: entry.to_json() for name, entry in self.deleted.items()}
        head = json.dumps(content | {"images": {}})
        lines = (entry.line(name, is_first=not at) for at, (name, entry) in enumerate(self.images.items()))
        return b"".join((head.removesuffix("}}").encode(), b"\n", *lines, RECORD_END))

    @classmethod
    def decode(cls, data: bytes, what: str, error: type[FileRejected] = FileRejected) -> AnonymizationRecord:
        """Parse the content of `anonymization.json`, in version 1 or 2 of its format.

        If it is invalid, raise the exception class `error`. `what` is the file's name in the error message.
        """
        try:
            content = _parse(data)
            if content["format"] not in {FORMAT, FORMAT_1}:
                raise ValueError(f"unknown format {content['format']}")
            method = _method(content)
            images = {name: _entry(item, method) for name, item in content["images"].items()}
            deleted = {name: _entry(item, method) for name, item in content.get("deleted", {}).items()}
            sets = [tuple(map(_digest, files)) for files in content.get("stand_in_sets", ())]
        except _INVALID as problem:
            raise error(
                f"{what} is damaged or was written by a newer version of facechain ({type(problem).__name__}: {problem})",
                advice="anonymise the photographs again, into a new folder",
            ) from problem
        return cls(
            method=method,
            images=images,
            deleted=deleted,
            stand_in_sets={stand_ins_digest(files): files for files in sets},
        )


_INVALID: Final = (AttributeError, KeyError, MarkError, OverflowError, RecursionError, TypeError, ValueError)


def _parse(data: bytes) -> Any:
    """Parse `anonymization.json`, dropping a last line that a killed process or a full disk left incomplete."""
    try:
        return parse_json(data)
    except ValueError:
        return parse_json(data.rstrip().rpartition(b"\n")[0] + RECORD_END)


def _method_json(method: AnonymizationMethod) -> dict[str, object]:
    content = {"weights": method.weights.hex(), "detector": method.detector, "steered": method.is_steered}
    return content | ({"stand_ins": method.stand_ins} if method.stand_ins else {})


def _method(item: Any) -> AnonymizationMethod:
    return AnonymizationMethod(
        weights=_digest(item["weights"]),
        detector=Model(name=item["detector"]).name,  # it goes into a stage, so check it like a model's name
        is_steered=item["steered"] is not False,
        stand_ins=_digest(item["stand_ins"]).hex() if item.get("stand_ins") else None,
    )


def _entry(item: Any, default: AnonymizationMethod) -> ResultEntry:
    optional = (item.get(key, ()) for key in ("from_stand_ins", "boxes", "kept", "dropped", "uncovered"))
    replaced, filled, from_stand_ins, covered, kept, dropped, uncovered = (
        tuple(map(_box, boxes)) for boxes in (item["replaced"], item["filled"], *optional)
    )
    unedited = (
        item.get("unedited") if "checked" in item else True
    )  # an entry without `checked` cannot have corrections
    return ResultEntry(
        file_hash=_digest(item["sha256"]),
        width=int(item["width"]),
        height=int(item["height"]),
        method=_method(item["method"]) if "method" in item else default,
        replaced=replaced,
        filled=filled,
        from_stand_ins=from_stand_ins,
        fill_reasons=tuple(map(str, item.get("fill_reasons", ()))),
        boxes=covered,
        kept=kept,
        is_checked=item.get("checked") is True,
        warnings=tuple(map(str, item.get("warnings", ()))),
        dropped=dropped,
        undecided=tuple(map(_box, item.get("undecided", ()))),
        chosen=tuple((_box(choice["box"]), _hiding(choice["action"])) for choice in item.get("chosen", ())),
        uncovered=uncovered,
        uncovered_by=str(item.get("uncovered_by", "")),
        is_reduced=item.get("reduced") is True,
        quality=int(item["quality"]) if "quality" in item else None,
        pixel_hash=_digest(item["pixels_sha256"]) if "pixels_sha256" in item else None,
        is_unedited=None if unedited is None else unedited is True,
    )


def _box(values: Any) -> Box:
    left, top, right, bottom = map(int, values)
    return left, top, right, bottom


def _hiding(action: str) -> str:
    if action not in {"replace", "blur", "mosaic", "fill"}:
        raise ValueError(f"unknown action {action}")
    return action


def _digest(text: str) -> bytes:
    digest = bytes.fromhex(text)
    if len(digest) != HASH_BYTES:
        raise ValueError(f"a hash has the wrong length: {len(digest)} bytes")
    return digest
