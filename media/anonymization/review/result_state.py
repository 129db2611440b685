"""Defines what is remembered in private about each anonymised image, so that it can be corrected later.

It has the hash of the original, the doubtful detections and the seeds of the new faces. None of that may be
published.
"""

from dataclasses import asdict, dataclass
from typing import Any

from facechain.media.anonymization.anonymization_json import ResultEntry
from facechain.media.anonymization.face_covers import Cover
from facechain.media.anonymization.replacement import Action, CoveredFace
from facechain.media.faces.alignment import Placement
from facechain.media.faces.cover_reasons import FillReason
from facechain.media.faces.detection import Face

from .apply_decisions import Area, AreaKind, entry_with
from .decisions import Decision, PhotographDecisions


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultState:
    """How one version of an anonymised image was made from its photograph."""

    entry: ResultEntry
    """The entry that `anonymization.json` has for this version of the anonymised image."""
    areas: tuple[Area, ...]
    photograph_hash: str
    """The SHA-256, in hex, of the original file."""
    unmarked_hash: str
    """The SHA-256, in hex, of the anonymised file without its C2PA signature.

    A reviewer's approval is tied to this hash, so that it stays valid when the file is signed later.
    """
    keeps_credit: bool

    @property
    def decisions(self) -> PhotographDecisions:
        """The review decisions that were applied to this version of the anonymised image."""
        decided = [(area.decision, area.kind is AreaKind.BOX) for area in self.areas if area.decision]
        return PhotographDecisions(
            faces=tuple(item for item, is_box in decided if not is_box),
            boxes=tuple(item for item, is_box in decided if is_box),
            is_checked=self.entry.is_checked,
            photograph_hash=self.photograph_hash,
            result_hash=self.entry.file_hash.hex() if self.entry.is_checked else None,
            size=(self.entry.width, self.entry.height) if self.entry.is_reduced else None,
        )

    def agrees_with(self, entry: ResultEntry) -> bool:
        """Return whether this describes the result that the record has, and lacks no decision made elsewhere."""
        own = entry_with(self.entry, self.areas)
        return (
            (own.file_hash, own.hidden, own.kept) == (entry.file_hash, entry.hidden, entry.kept)
            and set(entry.chosen) <= set(own.chosen)
            and set(entry.dropped) <= set(own.dropped)
        )

    def to_json(self) -> dict[str, Any]:
        return {
            "entry": self.entry.to_json(),
            "areas": list(map(_area_json, self.areas)),
            "photograph_hash": self.photograph_hash,
            "unmarked_hash": self.unmarked_hash,
            "keeps_credit": self.keeps_credit,
        }

    @classmethod
    def from_json(cls, item: Any) -> ResultState:
        """Parse the JSON that `to_json` made. Raise KeyError, TypeError or ValueError if it is damaged."""
        areas = tuple(map(_area, item["areas"]))
        return cls(**item | {"entry": ResultEntry.from_json(item["entry"]), "areas": areas})


_PLACEMENTS = ("placement", "profile_placement")


def _area_json(area: Area) -> dict[str, Any]:
    content = asdict(area)
    for key in _PLACEMENTS:
        if placement := content["face"][key]:
            content["face"][key] = [str(complex(placement[name])) for name in ("origin", "step")]
    return content


def _area(item: Any) -> Area:
    face, outcome = item["face"], item["outcome"]
    face |= {"box": tuple(face["box"]), "fill_reason": FillReason(face["fill_reason"])}
    for key in _PLACEMENTS:
        face[key] = face[key] and Placement(origin=complex(face[key][0]), step=complex(face[key][1]))
    if outcome:
        outcome |= {"box": tuple(outcome["box"]), "cover": outcome["cover"] and Cover(outcome["cover"])}
    return Area(
        kind=AreaKind(item["kind"]),
        face=Face(**face),
        default=item["default"] and Action(item["default"]),
        seed=int(item["seed"]),
        is_repeatable=item["is_repeatable"],
        decision=item["decision"] and Decision.from_json(item["decision"]),
        outcome=outcome and CoveredFace(**outcome),
    )
