"""`facechain crop` makes a data set of aligned faces from ordinary photographs."""

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.failed_files import raise_failures
from facechain.cli.common.options import examples, file_option, folder_option, json_option
from facechain.cli.common.output import emit, facts, say, say_warning
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import can_ask
from facechain.cli.errors import UsageError

if TYPE_CHECKING:
    from facechain.gan.real_faces.cropping.crop_photographs import CropReport


@click.command(
    epilog=examples(
        "facechain crop photos/ --out faces/",
        "facechain crop people.zip --out faces/ --folders-are-people --detector yunet.onnx",
    )
)
@click.argument("photos", type=PathType(exists=True))
@folder_option("--out", required=True, help="Folder for the crops.")
@click.option(
    "--size", type=click.IntRange(32, 1024), default=64, help="Width and height of a crop, in pixels."
)
@click.option(
    "--min-face",
    type=click.IntRange(0),
    default=32,
    help="Drop faces that measure fewer than this many pixels from cheek to cheek.",
)
@click.option(
    "--min-sharpness",
    type=click.FloatRange(0, 1),
    default=0.3,
    help="Drop faces whose sharpness is below this value. A sharp face scores about 0.5; use 0 to keep all "
    "faces.",
)
@click.option(
    "--folders-are-people",
    is_flag=True,
    help="Declare that each folder contains photographs of one person, and that nobody appears in two "
    "folders. A labels.csv file overrides this.",
)
@file_option(
    "--detector",
    exists=True,
    help="Model file for the YuNet face detector. [default: downloaded once from huggingface.co]",
)
@click.option(
    "--missing",
    type=click.Choice(["set-aside", "keep"]),
    help="What to do with crops whose photographs are gone. Set them aside if a person has withdrawn their consent, "
    "and keep them if the photographs have only moved.  [default: ask]",
)
@json_option
def crop(
    *,
    photos: Path,
    out: Path,
    size: int,
    min_face: int,
    min_sharpness: float,
    folders_are_people: bool,
    detector: Path | None,
    as_json: bool,
    missing: str | None = None,
) -> None:
    """Find, align and crop the faces in photographs, for training.

    PHOTOS is a folder or zip archive. Faces that are small, blurred, uncertain or duplicated are dropped. A
    person's name is carried over to labels.csv only from a photograph that shows one face.

    Run the command again to continue after an interruption, or after you have added or deleted photographs.
    """
    from facechain.gan.real_faces.cropping.crop_photographs import crop_photographs
    from facechain.gan.real_faces.cropping.face_crops import CropOptions
    from facechain.gan.real_faces.cropping.missing_photographs import Answer, MissingPhotographsError
    from facechain.media.anonymization import open_detector

    options = CropOptions(size=size, min_face=min_face, min_sharpness=min_sharpness)
    finder = open_detector(detector)
    arguments = [
        word
        for name, value in asdict(options).items()
        for word in (f"--{name.replace('_', '-')}", str(value))
    ]
    arguments += ["--folders-are-people"] if folders_are_people else []
    arguments += ["--detector", str(detector.resolve())] if detector else []

    def ask(question: MissingPhotographsError) -> Answer | None:
        if missing is None and can_ask():
            say(question.message)
            choices = click.Choice([answer.value for answer in Answer])
            return Answer(click.prompt("Set these crops aside, or keep them?", type=choices, err=True))
        return None if missing is None else Answer(missing)

    with bars() as progress:
        report = crop_photographs(
            photos,
            out,
            finder,
            options,
            folders_are_people=folders_are_people,
            on_progress=progress,
            ask=ask,
            arguments=arguments,
        )
    for line in report.statistics.lines():
        say(f"{photos}: {line}")
    _print(report, as_json=as_json)
    if report.unanswered is not None:
        raise report.unanswered
    raise_failures((item.source, item.error) for item in report.failed)
    if not report.people:
        raise UsageError(f"no usable face was found in {photos}")


def _print(report: CropReport, *, as_json: bool) -> None:
    from facechain.gan.real_faces.identities import normalise_name

    named = [normalise_name(who) for who in report.people.values() if who]
    dropped = dict(sorted(report.dropped.items()))
    content = {
        "photographs": report.photographs,
        "from_earlier_run": report.from_earlier_run,
        "without_face": list(report.without_face),
        "crops": len(report.people),
        "named_crops": len(named),
        "people": len(set(named)),
        "dropped": dropped,
        "failed": [{"image": item.source, "error": item.error.diagnostics()} for item in report.failed],
        "warnings": list(report.warnings),
        "contact_sheet": str(report.contact_sheet),
    }
    earlier = f", {report.from_earlier_run:,} finished by an earlier run" if report.from_earlier_run else ""
    reasons = ", ".join(f"{count:,} {reason.replace('-', ' ')}" for reason, count in dropped.items())
    rows = {
        "photographs": f"{report.photographs:,}{earlier}",
        "without a face": f"{len(report.without_face):,}",
        "crops": f"{len(report.people):,}",
        "dropped faces": reasons or "none",
        "crops with a name": f"{len(named):,}",
        "people": f"{len(set(named)):,}",
        "contact sheet": report.contact_sheet,
    }
    emit(content, as_json=as_json, lines=facts(rows.items()))
    for warning in report.warnings:
        say_warning(warning)
