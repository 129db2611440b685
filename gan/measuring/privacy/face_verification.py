"""Test whether generated faces show people from the training set, with a face recogniser.

Among thousands of training faces, a recogniser finds a false match even for many real strangers. So the test
compares two rates: only if generated faces match more often than strangers do is there a sign of leakage.
"""

from dataclasses import dataclass

from facechain.gan.producing.filtering.face_recognition_filter import FaceFilter
from facechain.gan.producing.filtering.release_filter import NOT_MEASURED
from facechain.gan.real_faces.datasets import FaceSet, Pixels


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifierRates:
    """How often a face recogniser reports a match, measured in three cases at one threshold.

    The cases are generated faces against the training set, real strangers against the training set, and two
    photographs of the same person.
    """

    generated_accepted: float
    strangers_accepted: float
    same_person_accepted: float | None
    """How often the face recogniser matches two photographs of the same person, as a fraction.

    This shows its sensitivity. It is measured on people who are not in the training set, and is None if none
    of them has two images.
    """
    method: str

    def facts(self) -> dict[str, object]:
        """Return the match rates and the method, as entries for the report on a model's privacy."""
        return {
            "verifier": self.method,
            "verifier_accepts_generated": round(self.generated_accepted, 4),
            "verifier_accepts_strangers": round(self.strangers_accepted, 4),
            "verifier_accepts_same_person": NOT_MEASURED
            if self.same_person_accepted is None
            else round(self.same_person_accepted, 4),
        }


def verify_faces(
    generated: Pixels, training: FaceSet, held_out: FaceSet, *, false_match_rate: float
) -> VerifierRates:
    """Return how often generated faces match a training face, and how often real strangers do.

    The strangers are the people in `held_out`, on whom the generator was not trained.

    Raises:
        FilterError: there are too few people to calibrate the face recogniser.
        MissingPackageError: the face embedding is not installed.
    """
    verifier = FaceFilter(training, held_out, false_match_rate=false_match_rate)
    calibration = verifier.calibration
    return VerifierRates(
        generated_accepted=float((~verifier.check(generated).accepted).mean()),
        strangers_accepted=calibration.unrelated_rejected,
        same_person_accepted=calibration.true_match_rate if calibration.genuine_pairs else None,
        method=(
            f"dlib's face embedding, {verifier.framing.name}, false-match rate {false_match_rate:g}, "
            f"{calibration.impostor_pairs // len(training)} faces of strangers"
        ),
    )
