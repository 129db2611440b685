"""How often a face verifier accepts a generated face as a training person, beside the same rate for real strangers.

Among thousands of training faces a verifier finds a match for many strangers too. Only a generated rate above theirs
suggests that the generator draws the people it was trained on.
"""

from __future__ import annotations

from dataclasses import dataclass

from ..batch.face_filter import FaceFilter
from ..data.datasets import FaceSet, Pixels


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """Shares from 0 to 1, all at one threshold."""

    generated_accepted: float
    strangers_accepted: float
    same_person_accepted: float
    """Of pairs of different photographs of one held-out person. It shows how much the verifier can recognise at all."""
    method: str

    def facts(self) -> dict[str, object]:
        """Aggregates for the privacy record, which has room for few details."""
        return {
            "verifier": self.method,
            "verifier_accepts_generated": round(self.generated_accepted, 4),
            "verifier_accepts_strangers": round(self.strangers_accepted, 4),
            "verifier_accepts_same_person": round(self.same_person_accepted, 4),
        }


def verify_faces(
    generated: Pixels, training: FaceSet, held_out: FaceSet, *, false_match_rate: float
) -> Verification:
    """Compare generated faces and held-out people with every training face.

    Raises:
        FilterError: there are too few people to calibrate the verifier.
        MissingPackageError: the face embedding is not installed.
    """
    verifier = FaceFilter(training, held_out, false_match_rate=false_match_rate)
    found = verifier.calibration
    return Verification(
        generated_accepted=float((~verifier.check(generated).accepted).mean()),
        strangers_accepted=found.unrelated_rejected,
        same_person_accepted=found.true_match_rate,
        method=(
            f"dlib's face embedding, {verifier.framing.name}, false-match rate {false_match_rate:g}, "
            f"{found.impostor_pairs // len(training)} faces of strangers"
        ),
    )
