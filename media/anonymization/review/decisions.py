"""Reads and writes the decisions file, which says what to do with single faces and rectangles of photographs.

The review page saves its decisions in this format, and a program can supply its own. `docs/formats.md`
describes it. The file tells where real faces are, so it must not be published.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.conversion.output_options import Size, scaled_box
from facechain.media.anonymization.replacement import AGES, SEXES, Action
from facechain.media.faces.alignment import Box
from facechain.system.errors import FileRejected
from facechain.system.files.text_decoding import json_advice, unreadable_byte

FORMAT: Final = "facechain-decisions-1"
DROP: Final = "drop"
"""The action by which a reviewer rejects a false face detection. Its pixels stay, and it counts as no face."""
ACTIONS: Final = (*(action.value for action in Action), DROP)
DECISIONS_MAX: Final = 5_000
"""The longest list of faces, or of boxes, that a reviewer's decisions file may have for one photograph."""
NUMBER_MAX: Final = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """What to do with one face or rectangle. `box` is in pixels of the upright photograph."""

    box: Box
    action: str
    """What to do with the face or rectangle, such as `replace`, `blur` or `keep`; one of `ACTIONS`."""
    draw: int = 0
    """Selects the synthetic face for the action `replace`. A reviewer raises this number to get a different face."""
    age: str | None = None
    """With `replace`, the age group of the new face, if the estimate is wrong."""
    sex: str | None = None
    """With `replace`, the apparent sex of the new face, if the estimate is wrong."""

    @property
    def hides(self) -> bool:
        """Whether the action removes the original pixels."""
        return self.action not in {Action.KEEP, DROP}

    def to_json(self) -> dict[str, Any]:
        """Return the decision as it appears in the decisions file."""
        optional = {"draw": self.draw, "age": self.age, "sex": self.sex}
        return {"box": self.box, "action": self.action} | {
            key: value for key, value in optional.items() if value
        }

    @classmethod
    def from_json(cls, item: Any) -> Decision:
        """Parse a decision. Raise ValueError, with a sentence for the user, if it is invalid."""
        _check_keys(item, "box", "action", "draw", "age", "sex")
        box, action, draw = item.get("box"), item.get("action"), item.get("draw", 0)
        is_box = isinstance(box, list) and len(box) == len("ltrb") and all(map(_is_number, box))
        if not is_box or box[0] >= box[2] or box[1] >= box[3]:
            raise ValueError(f"a box must be [left, top, right, bottom] in pixels, not {_shown(box)}")
        if action not in ACTIONS:
            raise ValueError(f"the action must be one of {', '.join(ACTIONS)}, not {_shown(action)}")
        if not _is_number(draw) or draw < 0:
            raise ValueError(f"draw must be a number from 0 to {NUMBER_MAX:,}, not {_shown(draw)}")
        for key, choices in (("age", AGES), ("sex", SEXES)):
            if item.get(key) not in (None, *choices):
                raise ValueError(f"{key} must be one of {', '.join(choices)}, not {_shown(item[key])}")
            if item.get(key) and action != Action.REPLACE:
                raise ValueError(f"{key} describes a new face, so it requires the replace action")
        left, top, right, bottom = box
        outward = int(left // 1), int(top // 1), -int(-right // 1), -int(-bottom // 1)
        return cls(box=outward, action=action, draw=int(draw), age=item.get("age"), sex=item.get("sex"))


@dataclass(frozen=True, slots=True, kw_only=True)
class PhotographDecisions:
    """A reviewer's instructions for one photograph: which faces and rectangles to replace, cover or keep."""

    faces: tuple[Decision, ...] = ()
    """The reviewer's instructions for detected faces. Each applies to the detection that its box overlaps most."""
    boxes: tuple[Decision, ...] = ()
    """The reviewer's instructions for hand-drawn rectangles, whether or not a face was detected in them."""
    is_checked: bool = False
    photograph_hash: str | None = None
    """The SHA-256, in hex, of the original file that the decisions were made for; None if any file will do."""
    result_hash: str | None = None
    """The SHA-256, in hex, of the anonymised file that the reviewer approved; None if the approval covers any version."""
    size: Size | None = None
    """The width and height of the image that the boxes were measured in; None for the upright photograph."""

    @property
    def digest(self) -> str:
        """A short hash by which these decisions are recognised again. Nothing of the original file goes into it."""
        return sha256(json.dumps(replace(self, photograph_hash=None).to_json()).encode()).hex()[:16]

    def scaled(self, given: Size, wanted: Size) -> PhotographDecisions:
        """Return the decisions for an image of the size `wanted`, if their boxes are in one of the size `given`."""
        faces, boxes = (
            tuple(replace(item, box=scaled_box(item.box, given, wanted)) for item in items)
            for items in (self.faces, self.boxes)
        )
        return replace(self, faces=faces, boxes=boxes, size=wanted)

    def only_hiding(self) -> PhotographDecisions:
        """Return only the decisions that hide something. These are harmless even if made for another photograph."""
        faces, boxes = (tuple(item for item in items if item.hides) for items in (self.faces, self.boxes))
        return replace(self, faces=faces, boxes=boxes, is_checked=False)

    def with_covers_of(self, other: PhotographDecisions) -> PhotographDecisions:
        """Return these decisions with all that `other`, which is in the same pixels, hides as well."""

        def merged(own: tuple[Decision, ...], theirs: tuple[Decision, ...]) -> tuple[Decision, ...]:
            hidden = {item.box for item in own if item.hides}
            added = {item.box: item for item in theirs if item.hides and item.box not in hidden}
            return (*(item for item in own if item.box not in added), *added.values())

        return replace(self, faces=merged(self.faces, other.faces), boxes=merged(self.boxes, other.boxes))

    def to_json(self) -> dict[str, Any]:
        """Return the photograph's entry in the decisions file."""
        optional = {"sha256": self.photograph_hash, "result_sha256": self.result_hash, "size": self.size}
        return {
            "faces": [item.to_json() for item in self.faces],
            "boxes": [item.to_json() for item in self.boxes],
            "checked": self.is_checked,
            **{key: value for key, value in optional.items() if value},
        }

    @classmethod
    def from_json(cls, item: Any) -> PhotographDecisions:
        """Parse a photograph's entry. Raise ValueError, with a sentence for the user, if it is invalid."""
        _check_keys(item, "faces", "boxes", "checked", "sha256", "result_sha256", "size")
        if not isinstance(is_checked := item.get("checked", False), bool):
            raise ValueError(f"checked must be true or false, not {_shown(is_checked)}")  # noqa: TRY004
        return cls(
            faces=_decisions(item, "faces"),
            boxes=_decisions(item, "boxes"),
            is_checked=is_checked,
            photograph_hash=_hash(item, "sha256"),
            result_hash=_hash(item, "result_sha256"),
            size=_size(item.get("size")),
        )


def encode_decisions(photographs: Mapping[str, PhotographDecisions]) -> bytes:
    """Return the content of a decisions file, with one line for each photograph."""
    lines = (
        f"{json.dumps(name)}: {json.dumps(item.to_json())}" for name, item in sorted(photographs.items())
    )
    return (f'{{"format": "{FORMAT}", "photographs": {{\n' + ",\n".join(lines) + "\n}}\n").encode()


def decode_decisions(data: bytes, what: str) -> dict[str, PhotographDecisions]:
    """Parse a file of a reviewer's corrections into a dict by output file name. `what` names the file in errors.

    Raises:
        FileRejected: the file is invalid. An unknown key is an error too, since a misspelt one could leave
            something uncovered.
    """
    photographs, place = {}, ""
    try:
        content = _parse(data)
        if not isinstance(content, dict) or content.get("format") != FORMAT:
            raise ValueError(f'it is missing "format": "{FORMAT}"')
        _check_keys(content, "format", "photographs")
        if not isinstance(content.get("photographs"), dict):
            raise ValueError('"photographs" must be an object with an entry for each name')  # noqa: TRY004
        for name, item in content["photographs"].items():
            place = f"for {name}, "
            photographs[name] = PhotographDecisions.from_json(item)
    except (RecursionError, ValueError) as problem:
        raise FileRejected(
            f"{what} is not a valid decisions file: {place}{problem}",
            advice="correct the file, or pass a new file name to --review to create a valid one",
        ) from problem
    return photographs


def _parse(data: bytes) -> Any:
    try:
        return parse_json(data, object_pairs_hook=_without_repeats)
    except UnicodeDecodeError as error:
        raise ValueError(f"it is not UTF-8 text: {unreadable_byte(error)}") from error
    except json.JSONDecodeError as error:
        raise ValueError(f"{error}{json_advice(error)}") from error


def _without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    content: dict[str, Any] = {}
    for key, value in pairs:
        if key in content:
            raise ValueError(f"{_shown(key)} appears twice")
        content[key] = value
    return content


def _check_keys(item: Any, *known: str) -> None:
    if not isinstance(item, dict) or item.keys() - set(known):
        found = min(item.keys() - set(known)) if isinstance(item, dict) else item
        raise ValueError(f"expected an object with the keys {', '.join(known)}, but found {_shown(found)}")


def _decisions(item: Any, key: str) -> tuple[Decision, ...]:
    items = item.get(key, [])
    if not isinstance(items, list) or len(items) > DECISIONS_MAX:
        raise ValueError(f"{key} must be a list of at most {DECISIONS_MAX:,} decisions")
    return tuple(map(Decision.from_json, items))


def _hash(item: Any, key: str) -> str | None:
    text = item.get(key)
    if text is not None and not (isinstance(text, str) and re.fullmatch("[0-9a-fA-F]{64}", text)):
        raise ValueError(f"{key} must have 64 hexadecimal digits, not {_shown(text)}")
    return text and text.lower()


def _size(size: Any) -> Size | None:
    if size is None:
        return None
    if not (
        isinstance(size, list) and len(size) == 2 and all(_is_number(side) and side >= 1 for side in size)
    ):
        raise ValueError(f"size must be [width, height] in pixels, not {_shown(size)}")
    return int(size[0]), int(size[1])


def _is_number(value: Any) -> bool:
    return type(value) in {int, float} and abs(value) <= NUMBER_MAX


def _shown(value: Any) -> str:
    return json.dumps(value)[:80]
