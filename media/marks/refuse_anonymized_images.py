"""Words the refusal to mark an anonymised photograph as an AI-generated image.

Registering a generated image publishes its perceptual hash. An anonymised photograph has nearly the same hash
as its original, so publishing the hash would link the two.
"""

from facechain.media.errors import MarkError


def anonymized_image_error(reason: str) -> MarkError:
    """Return the error for an attempt to mark an anonymised photograph as a generated image."""
    return MarkError(
        f"{reason}, and this mark would allow it to be published as AI-generated",
        advice="to mark photographs with replaced faces, run `facechain anonymize --mark` on the originals",
    )
