"""Lists the reasons for which a face is covered instead of being replaced."""

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from facechain.consensus.base.display import counted


class FillReason(StrEnum):
    """Why a face was covered. The values appear in JSON output and in `anonymization.json`."""

    UNCERTAIN = "uncertain"
    PROFILE = "profile"
    CUT_OFF = "cut-off"
    TOO_LARGE = "too-large"
    SKIN_COLOUR = "skin-colour"
    MALFORMED = "malformed"
    REQUESTED = "requested"
    PANORAMA = "panorama"
    UNCERTAIN_AGE = "uncertain-age"


_EXPLANATIONS: Final[dict[str, str]] = {
    FillReason.UNCERTAIN: "the detector could not confirm or align the face",
    FillReason.PROFILE: "this model cannot paint a face in profile",
    FillReason.CUT_OFF: "the face is cut off by the edge of the image",
    FillReason.TOO_LARGE: "a new face of this size would look blurred; try --stand-ins or a smaller image",
    FillReason.SKIN_COLOUR: "the new face had an unnatural skin colour",
    FillReason.MALFORMED: "the new face did not look like an upright face in the right place",
    FillReason.REQUESTED: "as requested",
    FillReason.PANORAMA: "the panorama's projection splits or bends the face",
    FillReason.UNCERTAIN_AGE: "could be a child or an adult; choose the age in a review",
}


def explain_fill(reason: str | None) -> str:
    """Turn the code for why a face was covered, such as `too-large`, into plain words.

    A missing or unknown code, as other releases may have saved, gives "reason unknown".
    """
    return _EXPLANATIONS.get(reason or "", "reason unknown")


def explain_fills(reasons: Iterable[str | None]) -> list[str]:
    """Summarise why faces were covered, in phrases such as "2 faces covered (…)".

    `reasons` has one code for each face. Faces with the same reason share a phrase.
    """
    counts = Counter(map(explain_fill, reasons))
    return [f"{counted(count, 'face')} covered ({why})" for why, count in counts.items()]
