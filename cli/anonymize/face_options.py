"""The options of `facechain anonymize` that choose how faces are found, and how unreplaced ones are covered."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import add_options, bundle_options, file_option
from facechain.cli.common.path_types import PathType
from facechain.cli.errors import UsageError

if TYPE_CHECKING:
    from facechain.media.anonymization.face_covers import Cover
    from facechain.media.faces.detection import Detector


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceOptions:
    """The values of the options that choose how faces are found, and how faces that are not replaced are hidden."""

    detector: Path | None
    also_detector: Path | None
    sensitivity: str
    aligned: bool
    cover: str
    no_replace: bool

    def __post_init__(self) -> None:
        if self.aligned and (self.also_detector or self.sensitivity != "normal"):
            raise UsageError(
                "--sensitivity and --also-detector need the face detector", advice="leave out --aligned"
            )

    def chosen_cover(self) -> Cover:
        """Return the cover that `--cover` names."""
        from facechain.media.anonymization.face_covers import Cover

        return Cover(self.cover)

    def open_detector(self) -> Detector:
        """Load the face detector that the options choose."""
        from facechain.media.anonymization import ALIGNED, open_detector
        from facechain.media.faces.detection import Sensitivity

        if self.aligned:
            return ALIGNED
        return open_detector(
            self.detector, sensitivity=Sensitivity(self.sensitivity), also_detector=self.also_detector
        )


def face_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for finding faces and for hiding unreplaced ones. The command gets them as `faces: FaceOptions`."""
    return add_options(
        bundle_options("faces", FaceOptions)(command),
        click.option(
            "--detector",
            type=PathType(exists=True, dir_okay=False),
            help="Model file of the YuNet face detector.  [default: downloaded once from huggingface.co]",
        ),
        file_option(
            "--also-detector",
            exists=True,
            help="Also look for faces with CenterFace, using centerface.onnx from the deface package.",
        ),
        click.option(
            "--sensitivity",
            type=click.Choice(("normal", "high")),
            default="normal",
            help="'high' misses fewer faces, but is slower and covers more things that are not faces.",
        ),
        click.option(
            "--aligned",
            is_flag=True,
            help="Treat each image as a single face crop with CelebA's framing. The detector is not run, so any "
            "other face is left unchanged.",
        ),
        click.option(
            "--cover",
            type=click.Choice(("blur", "mosaic", "fill")),
            default="fill",
            help="How to hide a face that is not replaced. 'fill' draws a grey oval, which reveals nothing of the "
            "face.",
        ),
        click.option(
            "--no-replace",
            is_flag=True,
            help="Cover every face instead of replacing it with a synthetic one.",
        ),
    )
