"""`facechain mark` writes copies of images with a signed C2PA manifest that declares them AI-generated."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.certificate_options import MarkSigner, mark_signer_options, open_marker
from facechain.cli.common.failed_files import raise_failures
from facechain.cli.common.key_files_and_passphrases import public_key
from facechain.cli.common.options import api_option, data_dir_option, examples, folder_option, json_option
from facechain.cli.common.output import emit, say_left_out, say_note
from facechain.cli.common.path_types import PATH_OR_TEXT, PathType
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import advising_commands
from facechain.cli.common.submit_options import disclose_option, model_options, weights_hash
from facechain.cli.common.trusted_network import trusted_network
from facechain.cli.common.watermark_options import OWN, WatermarkChoice, WatermarkCommand, watermark_options
from facechain.cli.help_pages import USUAL
from facechain.media.watermark.strength import WatermarkStrength

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model
    from facechain.media.marks.mark_folder import MarkReport
    from facechain.media.marks.marker import MarkOptions
    from facechain.system.data_dir import DataDir


@click.command(
    cls=WatermarkCommand,
    sections={
        USUAL: [
            "--out",
            "--watermark",
            "--model",
            "--model-version",
            "--remove-prompts",
            "--source-type",
            "--disclose",
        ],
        "Manifest contents": ["--author", "--network", "--model-weights", "--generator"],
        "Watermark": [
            "--watermark-strength",
            "--watermark-optional",
            "--keep-other-watermark",
            "--trustmark-models",
            "--api",
        ],
        "Signing": ["--certificate", "--certificate-key", "--sign-command", "--time-stamp", "--yes"],
    },
    epilog=examples(
        "facechain mark face.png --out marked/",
        "facechain mark faces/ --out marked/ --watermark --author alice --model sdxl --remove-prompts",
        "facechain mark faces/ --out marked/ --certificate chain.pem --certificate-key key.pem",
    ),
)
@click.argument(
    "pictures",
    metavar="IMAGE|FOLDER|ZIP...",
    nargs=-1,
    required=True,
    type=PathType(exists=True),
)
@folder_option("--out", required=True, help="Folder for the marked copies.")
@click.option(
    "--author",
    metavar="KEY",
    type=PATH_OR_TEXT,
    help="The key that will register the images: its name, or the public key in hex.",
)
@click.option(
    "--network",
    metavar="ID|FILE",
    type=PATH_OR_TEXT,
    help="The network that the images will be registered on: its genesis file or its id.  [default: genesis.json "
    "in the data directory]",
)
@model_options
@click.option(
    "--generator",
    metavar="FILE|HASH",
    type=PATH_OR_TEXT,
    help="Like --model-weights, but for a model without a name.",
)
@watermark_options(
    "Also add an invisible watermark, so that the registration can be found if the manifest is removed. Pass "
    "'trustmark' to use Adobe's watermark instead of facechain's."
)
@click.option(
    "--watermark-strength",
    type=click.Choice([item.value for item in WatermarkStrength]),
    help="A fainter watermark is harder to see, and a stronger one survives more edits. Does not apply to "
    "TrustMark.  [default: normal]",
)
@click.option(
    "--watermark-optional",
    is_flag=True,
    help="If an image cannot carry a watermark, mark it without one and note that in its manifest.",
)
@click.option(
    "--keep-other-watermark",
    is_flag=True,
    help="Accept an upright, uncropped image with another provider's watermark. That watermark is kept, and the "
    "manifest lists it as the source.",
)
@click.option(
    "--source-type",
    type=click.Choice(["generated", "composite"]),
    help="How the images were made: by a generator, or as a composite with generated parts, such as an edited "
    "photograph. If a file already declares a more specific type, it is kept.  [default: generated; images "
    "that say otherwise are refused]",
)
@click.option(
    "--remove-prompts",
    is_flag=True,
    help="Remove prompts, workflows, captions and unknown metadata from the copies. Labels and copyright notices "
    "are kept.",
)
@mark_signer_options
@disclose_option
@click.option(
    "--yes", "-y", is_flag=True, expose_value=False, help="Has no effect, since this command asks nothing."
)
@api_option
@data_dir_option
@json_option
def mark(
    *,
    pictures: tuple[Path, ...],
    out: Path,
    author: str | None,
    network: str | None,
    model: Model | None,
    generator: str | None,
    watermark: WatermarkChoice,
    watermark_strength: str | None,
    watermark_optional: bool,
    keep_other_watermark: bool = False,
    source_type: str | None,
    remove_prompts: bool,
    mark_signer: MarkSigner,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    disclose: frozenset[str] = frozenset(),
) -> None:
    """Mark images as AI-generated, with Content Credentials.

    Signing needs a certificate: pass --certificate, or create a trial certificate with `facechain certificate new`.
    To register the copies, run `facechain submit --batch` on their folder.

    The command writes a copy of each image with a signed C2PA manifest. The pixels stay the same unless you
    ask for a watermark, and existing manifests are kept. If you run the command again, it continues where it stopped.

    If you mark an edited version of one of your own images, --watermark replaces the old watermark. If your data
    directory has no record of that watermark, the command asks the node at --api whether it belongs to --author.
    """
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.marking.recognize_own_images import recording_watermarks
    from facechain.media.marks.manifest_builder import Origin
    from facechain.media.marks.mark_folder import mark_files

    options = _options(
        watermark,
        watermark_strength,
        source_type,
        remove_prompts=remove_prompts,
        watermark_optional=watermark_optional,
        keep_other_watermark=keep_other_watermark,
    )
    origin = Origin(
        network=trusted_network(network, data_dir),
        author=None if author is None else public_key(data_dir, author),
        generator=None if generator is None else weights_hash("--generator", generator),
        model=model,
    )
    watermarks = watermark.open()
    with (
        open_marker(mark_signer, origin, data_dir, watermarks, options) as marker,
        recording_watermarks(data_dir.root, origin.author, out, partial(ask_node, api, data_dir)) as own,
        bars() as progress,
        advising_commands(can_withhold=False),
    ):
        report = mark_files(
            pictures,
            out,
            marker.recognizing(own),
            watermark=watermarks is not None,
            on_progress=progress,
            on_left_out=say_left_out,
            disclose=disclose,
            data_dir=data_dir.root,
        )
    _print(report, as_json=as_json)


def _options(
    choice: WatermarkChoice, strength: str | None, source_type: str | None, **flags: bool
) -> MarkOptions:
    """Return the marker's options, after checking that they suit the chosen kind of watermark."""
    from facechain.media.marks.marker import MarkOptions
    from facechain.media.marks.source_type_writer import SourceType

    options = MarkOptions(
        source_type=None if source_type is None else SourceType(source_type),
        watermark_strength=None if strength is None else WatermarkStrength(strength),
        **flags,
    )
    if (strength and choice.watermark != OWN) or (options.watermark_optional and not choice.watermark):
        raise click.UsageError(
            "--watermark-strength and --watermark-optional need --watermark, and a TrustMark has only one strength."
        )
    if options.keep_other_watermark and choice.watermark != OWN:
        raise click.UsageError(
            "--keep-other-watermark needs --watermark, and does not work with a TrustMark."
        )
    return options


def _print(report: MarkReport, *, as_json: bool) -> None:
    """Print the files that were written and their notes, then raise the error of the first file that failed."""
    rows = [
        {"picture": file.source, "copy": str(file.copy), "result": file.result, "notes": list(file.notes)}
        for file in report.files
    ]
    lines = [f"{'marked' if file.result == 'marked' else 'skipped'}  {file.copy}" for file in report.files]
    emit(rows, as_json=as_json, lines=lines)
    for file in report.files:
        for note in file.notes:
            say_note(f"{file.copy}: {note}")
    raise_failures((failure.source, failure.error) for failure in report.failed)
