"""`facechain generate` writes synthetic faces as PNG files, without filtering or registering them."""

from dataclasses import replace
from pathlib import Path
from typing import Final

import click

from facechain.cli.common.generator_options import PRINTED, generator_choice_options, seed_option
from facechain.cli.common.options import bundle_options, examples, json_option, path_option
from facechain.cli.common.output import emit_report, facts
from facechain.cli.common.progress import bars
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.consensus.base.display import counted
from facechain.gan.producing.options import BatchOptions, ProducerSettings
from facechain.media.pixels.copies import MAX_SIZE, CopyOptions

_NOT_REGISTERED: Final = (
    "They are neither filtered nor registered. To make images for publishing, use `facechain produce`."
)


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--generator", "--count", "--out", "--seed", "--first", "--border", "--size"],
        "Portraits": ["--variety", "--per-person", "--with"],
        "Computing": ["--device", "--workers", "--micro-batch"],
    },
    epilog=examples(
        "facechain generate --variety studio --with age=adult --count 64 --size 64 --seed 7 --out avatars/",
        "facechain generate --variety studio --count 100 --border --seed ci --out test-faces/",
        "facechain generate --generator stylegan2.onnx --count 1000 --seed 7 --out faces/",
    ),
)
@click.option("--count", type=click.IntRange(1), required=True, help="Number of images.")
@path_option("--out", required=True, help="Folder for the images.")
@click.option("--first", type=click.IntRange(0), default=0, help="Generator index of the first image.")
@seed_option
@generator_choice_options
@click.option(
    "--workers",
    type=click.IntRange(1),
    help="Maximum number of micro-batches to generate at once. [default: one per CPU, memory permitting]",
)
@click.option(
    "--border",
    is_flag=True,
    help="Centre each image on a plain background twice as wide and high. Many face detectors need this "
    "margin.",
)
@click.option(
    "--size", type=click.IntRange(1, MAX_SIZE), help="Scale each image's longer side to this many pixels."
)
@json_option
@bundle_options("copies", CopyOptions)
def generate(
    *,
    count: int,
    out: Path,
    first: int,
    choice: BatchOptions,
    device: str,
    workers: int | None,
    copies: CopyOptions,
    as_json: bool,
) -> None:
    """Generate synthetic faces as PNG files.

    On the same machine, the same generator, seed, options and index always produce the same file, so a run
    with --seed can be repeated in the same folder. The faces are not filtered, so use `produce` for images
    that you will publish.
    """
    from facechain.gan.producing.generate_folder import generate_folder

    options = replace(choice, count=count, first=first)
    settings = ProducerSettings(device=device, workers=workers, messages=PRINTED)
    with bars() as report:
        written = generate_folder(options, settings, out, copies=copies, on_progress=report)
    renderer, terms = written.renderer, written.terms
    result = {"out": str(out), "images": count, "seed": renderer.seed.hex()}
    if terms is not None:
        result |= {"terms": terms.terms, "credit": "; ".join(terms.credits) or None}
    details = {
        "micro_batch": renderer.micro_batch,
        "device": renderer.facts["device"],
        "checkpoint_sha256": renderer.digest.hex(),
        "manifest_sha256": written.manifest_digest.hex(),
        "images_per_second": round(written.images_per_second, 1),
    }
    rows = [(name, value) for name, value in result.items() if name in {"seed", "terms", "credit"} and value]
    lines = [f"GENERATED: {counted(count, 'image')} in {out}", _NOT_REGISTERED, *facts(rows)]
    emit_report(result | details, as_json=as_json, lines=lines)
