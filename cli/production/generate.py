"""`facechain generate` writes synthetic faces as PNG files, without filtering or registering them."""

from pathlib import Path

import click

from ..common.generator_choice import GeneratorChoice, generator_choice_options
from ..common.generator_options import batch_seed, seed_option, show
from ..common.options import examples, json_option, path_option
from ..common.progress import progress_bar
from ..help_pages import USUAL, SectionedCommand


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--generator", "--count", "--out", "--seed", "--first"],
        "Portraits": ["--variety", "--per-person", "--with"],
        "Computing": ["--device", "--workers", "--micro-batch", "--checkpoint"],
    },
    epilog=examples(
        "facechain generate --generator portraits --count 64 --out faces/",
        "facechain generate --generator portraits --count 40 --per-person 4 --with sex=female --out faces/",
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
    help="Most micro-batches to generate at once. [default: one per processor, as far as memory allows]",
)
@json_option
def generate(
    *,
    count: int,
    out: Path,
    first: int,
    seed: str | None,
    choice: GeneratorChoice,
    workers: int | None,
    as_json: bool,
) -> None:
    """Generate synthetic faces as PNG files.

    On the same machine, the same generator, seed, options and index always give the same file. The faces are not
    filtered, so use `produce` for images that you will publish.
    """
    from ...gan.batch.provenance import generation_only
    from ...gan.faces.generation import Renderer, write_images
    from ...gan.faces.output_folder import record_hashes
    from ...gan.provenance_records import write_stages

    value = batch_seed(seed)
    loaded, stages = choice.open()
    micro_batch = choice.micro_batch_for(loaded.width, loaded.height)
    renderer = Renderer(
        loaded,
        seed=value,
        device=choice.device,
        micro_batch=micro_batch,
        workers=workers,
        portraits=choice.portraits(),
    )
    with progress_bar(count, "generate") as advance:
        written = write_images(renderer, out, count=count, first=first, on_image=lambda: advance(1))
    write_stages(out, generation_only(stages, written=written, loaded=loaded, renderer=renderer))
    record_hashes(out, has_table=renderer.portraits is not None)
    show(
        {
            "out": str(out),
            "images": count,
            "seed": value.hex(),
            "micro_batch": micro_batch,
            "device": renderer.facts["device"],
            "checkpoint_sha256": loaded.digest.hex(),
            "manifest_sha256": written.manifest_digest.hex(),
            "images_per_second": round(written.images_per_second, 1),
        },
        as_json=as_json,
    )
