"""`facechain anonymize` writes copies of photographs in which every face is replaced with a synthetic one."""

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.certificate_options import MarkSigner, mark_signer_options, open_marker
from facechain.cli.common.generator_options import folders_are_people_option
from facechain.cli.common.options import (
    add_options,
    bundle_options,
    data_dir_option,
    examples,
    file_option,
    json_option,
)
from facechain.cli.common.output import emit, say, say_warning
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import bars
from facechain.cli.common.ray_options import EngineOptions, engine_options
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.consensus.base.display import counted

from .report import print_report
from .review import review_options, run_and_review

if TYPE_CHECKING:
    from facechain.gan.real_faces.datasets import FaceSet
    from facechain.media.anonymization.conversion.output_options import OutputOptions
    from facechain.media.anonymization.face_covers import Cover
    from facechain.media.anonymization.painter import FacePainter
    from facechain.media.anonymization.stand_ins.portraits import StandIns
    from facechain.media.faces.detection import Detector
    from facechain.media.marks.marker import Marker
    from facechain.system.data_dir import DataDir


class _PathOrUrl(PathType):
    """A click parameter that is either a local path, as for `PathType`, or an `s3://` URL, which stays a string."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return value if str(value).startswith("s3://") else super().convert(value, param, ctx)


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


def output_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add `--max-size`, `--format` and `--quality`. The command gets them as `output: OutputOptions`."""
    return add_options(
        bundle_options("output", _output, "max_size", "format", "quality")(command),
        click.option(
            "--max-size",
            type=click.IntRange(min=64),
            metavar="PIXELS",
            help="Scale results down so that their longer side is at most this long. Faces are still detected at "
            "full size.",
        ),
        click.option(
            "--format",
            type=click.Choice(("jpeg", "png", "webp", "avif"), case_sensitive=False),
            help="Write results in this format, with the matching file extension.  [default: each photograph's "
            "own format]",
        ),
        click.option(
            "--quality", type=click.IntRange(1, 100), help="Quality of lossy formats.  [default: 92]"
        ),
    )


def _output(**given: Any) -> object:
    from facechain.media.anonymization.conversion.output_options import OutputOptions

    return OutputOptions(file_format=given.pop("format"), **given)


@click.command(
    short_help="Replace the faces in photographs with synthetic ones.",
    cls=SectionedCommand,
    sections={
        USUAL: ["--out", "--review", "--decisions", "--cover", "--no-replace", "--sensitivity"],
        "Detector": ["--detector", "--also-detector"],
        "New faces": ["--no-steering", "--stand-ins", "--weights"],
        "Output files": ["--max-size", "--format", "--quality", "--keep-credit"],
        "Data sets of face crops": ["--aligned", "--k", "--folders-are-people"],
        "Signing": ["--mark", "--certificate", "--certificate-key", "--sign-command", "--time-stamp"],
        "Workers": ["--workers", "--engine", "--ray-address"],
    },
    epilog=examples(
        "facechain anonymize photos/ --out public/ --review",
        "facechain anonymize photos/ --out public/ --no-replace --cover blur --sensitivity high",
        "facechain anonymize crops/ --out public/ --aligned --k 10",
    ),
)
@click.argument(
    "photos",
    metavar="PHOTO|FOLDER|ZIP...",
    nargs=-1,
    required=True,
    type=_PathOrUrl(exists=True),
)
@click.option(
    "--out",
    type=_PathOrUrl(file_okay=False),
    required=True,
    help="Folder or s3:// URL for the results.",
)
@face_options
@click.option(
    "--no-steering",
    is_flag=True,
    help="Use only the position of each real face, not its pose, skin tone or expression.",
)
@click.option(
    "--k",
    type=click.IntRange(min=2),
    metavar="N",
    help="With --aligned: write one synthetic face for each group of at least N different people, instead of "
    "their own images.",
)
@folders_are_people_option
@click.option(
    "--weights",
    type=PathType(exists=True, file_okay=False),
    help="Folder containing a face replacement model that you trained.  [default: the built-in model]",
)
@click.option(
    "--stand-ins",
    type=PathType(exists=True),
    metavar="FOLDER|ZIP",
    help="A set of 20 to 1,000 generated portraits. Each large face is replaced with a suitable portrait, chosen at "
    "random. By using these portraits, you declare that none shows a real person.",
)
@click.option(
    "--keep-credit",
    is_flag=True,
    help="Keep the author, credit, copyright and resolution metadata. The location and date are still removed.",
)
@output_options
@review_options
@click.option("--mark", is_flag=True, help="Sign each result with a C2PA manifest (needs the 'c2pa' extra).")
@mark_signer_options
@engine_options("Number of worker processes. [default: one per processor, if memory allows]")
@data_dir_option
@json_option
def anonymize(
    *,
    photos: tuple[Path | str, ...],
    out: Path | str,
    faces: FaceOptions,
    no_steering: bool,
    k: int | None,
    folders_are_people: bool,
    weights: Path | None,
    stand_ins: Path | None,
    keep_credit: bool,
    output: OutputOptions,
    review: bool,
    decisions: Path | None,
    mark: bool,
    mark_signer: MarkSigner,
    cluster: EngineOptions,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Write copies of photographs with synthetic faces in place of the real ones, and without metadata.

    A face that cannot be replaced convincingly is covered, and the output says why. Faces can be missed: check and
    correct the results with --review before you publish. Hair, bodies, clothes and surroundings remain
    recognisable.

    `facechain submit --batch` registers the output folder privately. This command can also be spelled `anonymise`.
    Photographs and results may also be in S3 (with the 's3' extra).
    """
    from facechain.media.anonymization.anonymize_review_and_mark import Anonymizer
    from facechain.media.anonymization.painter import FacePainter
    from facechain.media.marks.manifest_builder import Origin

    others = (no_steering, faces.no_replace, keep_credit, review, decisions, *astuple(output))
    is_local = cluster.engine == "local" and all(isinstance(path, Path) for path in (*photos, out))
    fits_k = faces.aligned and is_local and len(photos) == 1 and not any(others)
    _check_k(k, fits_k=fits_k, folders_are_people=folders_are_people)
    _check_signer(mark_signer, mark=mark)
    _check_stand_ins(stand_ins, faces)
    painter = FacePainter(weights)
    with open_marker(mark_signer, Origin(), data_dir) if mark else nullcontext() as marker:
        if k is not None:
            people = _read_people(Path(photos[0]), folders_are_people=folders_are_people)
            _release(
                people, Path(out), k=k, marker=marker, painter=painter, data_dir=data_dir, as_json=as_json
            )
            return
        finder = faces.open_detector()
        anonymizer = Anonymizer(
            detector=finder,
            painter=painter,
            stand_ins=None if stand_ins is None else _read_stand_ins(stand_ins, finder),
            marker=marker,
            steer=not no_steering,
            cover=faces.chosen_cover(),
            replace=not faces.no_replace,
            keep_credit=keep_credit,
            output=output,
        )
        report = run_and_review(
            photos, out, anonymizer, data_dir, decisions, cluster=cluster, opens_page=review
        )
    print_report(report, out, as_json=as_json)


def _check_stand_ins(stand_ins: Path | None, faces: FaceOptions) -> None:
    if stand_ins and faces.aligned:
        raise UsageError("--stand-ins needs the face detector", advice="leave out --aligned")


def _check_signer(signer: MarkSigner, *, mark: bool) -> None:
    if not mark and (signer.certificate or signer.sign_command or signer.time_stamp):
        raise UsageError("certificates and timestamps are used only for marking", advice="add --mark")


def _check_k(k: int | None, *, fits_k: bool, folders_are_people: bool) -> None:
    if k is not None and not fits_k:
        raise UsageError(
            "--k needs --aligned and one folder or zip archive, and cannot be used with --no-steering, "
            "--no-replace, --keep-credit, --max-size, --format, --quality, --review, --decisions, Ray or S3"
        )
    if folders_are_people and k is None:
        raise UsageError("--folders-are-people is used only with --k")


def _read_stand_ins(path: Path, detector: Detector) -> StandIns:
    from facechain.media.anonymization import open_stand_ins

    with bars() as progress:
        stand_ins = open_stand_ins(path, detector, on_progress=progress)
    skipped = "".join(f"; {count:,} skipped ({reason})" for reason, count in stand_ins.skipped.items())
    say(f"Using {len(stand_ins):,} stand-ins{skipped}")
    for warning in stand_ins.warnings:
        say_warning(warning)
    return stand_ins


def _read_people(source: Path, *, folders_are_people: bool) -> FaceSet:
    from facechain.gan.real_faces.aligned_crops import open_people

    faces = open_people(source, folders_are_people=folders_are_people)
    for line in faces.census.lines():
        say(line)
    return faces


def _release(
    faces: FaceSet,
    out: Path,
    *,
    k: int,
    marker: Marker | None,
    painter: FacePainter,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    from facechain.gan.real_faces.person_folders import guess_warning
    from facechain.media.anonymization import release_k_anonymous

    warning = guess_warning(faces)
    groups = release_k_anonymous(
        faces.images,
        faces.identities,
        out,
        k=k,
        marker=marker,
        painter=painter,
        data_dir=data_dir.root,
        warning=warning,
    )
    sizes = [len(group.people) for group in groups]
    content = {
        "k": k,
        "images": len(faces),
        "people": sum(sizes),
        "groups": [{"face": str(group.face), "people": len(group.people)} for group in groups],
        "people_source": str(faces.people_source),
        "warnings": [warning] if warning else [],
    }
    line = f"{counted(len(groups), 'synthetic face')} for {sum(sizes):,} people, at least {min(sizes):,} each, in {out}"
    emit(content, as_json=as_json, lines=[line])
    if warning:
        say_warning(warning)
