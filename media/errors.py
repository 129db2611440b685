"""Defines the errors raised while working on an image or marking it as AI-generated."""

from facechain.consensus.base.exit_codes import ExitCode
from facechain.system.errors import ExplainedError

from .disclosure import PrivacyRefusedError
from .option_advice import WITHOUT_WATERMARK, Interface


class OutOfMemoryError(ExplainedError):
    """There is not enough memory to work on an image."""

    exit_code = ExitCode.REFUSED


class MarkError(ExplainedError):
    """A mark of an image's origin, such as a C2PA manifest or a watermark, cannot be added or read."""


class WatermarkImpossibleError(MarkError):
    """An image cannot carry a watermark: it is too small, too elongated, too transparent or too noisy."""

    def __init__(self, message: str, *, advice: str = WITHOUT_WATERMARK) -> None:
        super().__init__(message, advice=advice)


class WatermarkSizeError(WatermarkImpossibleError):
    """An image is too small or too elongated to carry a watermark."""


class AlreadyWatermarkedError(MarkError):
    """An image already has a watermark, which a new one must not replace. `code` is the 8 bytes that it carries."""

    code: bytes = b""


class SigningError(MarkError):
    """Signing a manifest failed in the signing command, the time stamp authority or the C2PA library."""


class CertificateError(MarkError):
    """A certificate or its private key cannot be used to sign C2PA manifests."""


class _RefusedBeforeWriting(MarkError, PrivacyRefusedError):
    exit_code = ExitCode.REFUSED
    code = "disclosure-refused"
    _undone = "written"
    _interface = Interface(arguments={"--disclose": "disclose", "--reference": "reference"})


class CropsRefusedError(_RefusedBeforeWriting):
    """Real faces, or a sheet of them, would be marked or produced as AI-generated."""


class UnfilteredRefusedError(_RefusedBeforeWriting):
    """Generated faces that may be copies of their generator's training faces would be marked, or made without a filter."""


class TargetExistsError(MarkError):
    """An output file or folder is already in use, and will not be overwritten."""

    exit_code = ExitCode.REFUSED


def anonymized_image_error(reason: str) -> MarkError:
    """Return the error for an attempt to mark an anonymised photograph as a generated image.

    Registering a generated image publishes its perceptual hash. An anonymised photograph has nearly the same hash
    as its original, so publishing the hash would link the two.
    """
    return MarkError(
        f"{reason}, and this mark would allow it to be published as AI-generated",
        advice="to mark photographs with replaced faces, run `facechain anonymize --mark` on the originals",
    )
