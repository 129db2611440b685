"""`facechain ablation` varies one design choice of the face generator at a time, and measures the effect.

The choices are self-attention, label smoothing, training within clusters, and the features by which generated faces
are clustered.
"""

from pathlib import Path
from typing import Any

import click

from facechain.cli.common.generator_options import device_option, load_faces, training_holdout_option
from facechain.cli.common.options import examples, json_option, path_option
from facechain.cli.common.output import emit
from facechain.cli.common.stop_signals import stop_on_signals

from .produce_progress import announced_steps


@click.command(
    epilog=examples(
        "facechain ablation --data faces.zip --out ablation/",
        "facechain ablation --data faces.zip --images 200000 --seeds 3 --count 5000 --out ablation/",
    )
)
@path_option("--data", exists=True, required=True, help="Data set of real faces, labelled by identity.")
@path_option(
    "--out", required=True, help="Folder for the training runs. Any unfinished runs in it are resumed."
)
@click.option(
    "--preset",
    type=click.Choice(("ppsa-paper", "ppsa-plus", "tiny")),
    default="ppsa-paper",
    help="The preset to vary.",
)
@click.option(
    "--images", type=click.IntRange(1), default=20_000, help="Length of each training run, in images shown."
)
@click.option("--seeds", type=click.IntRange(1), default=2, help="Number of training runs per variant.")
@click.option(
    "--count",
    type=click.IntRange(10),
    default=1_000,
    help="Number of faces to generate for each distance measurement and for clustering.",
)
@click.option("--clusters", type=click.IntRange(2), default=125, help="Number of clusters.")
@click.option(
    "--within-clusters",
    is_flag=True,
    help="Add a variant in which each mini-batch comes from one cluster of the training faces.",
)
@training_holdout_option
@device_option
@json_option
def ablation(
    *,
    data: Path,
    out: Path,
    preset: str,
    images: int,
    seeds: int,
    count: int,
    clusters: int,
    within_clusters: bool,
    holdout_share: float,
    device: str,
    as_json: bool,
) -> None:
    """Repeat the paper's ablation study on a small budget.

    The command trains the preset unchanged, without attention and without smoothed labels, each with several
    seeds. It also clusters the first variant's faces in three feature spaces. A difference smaller than the
    spread between seeds is not evidence of an effect.
    """
    from facechain.gan.base.device import open_device
    from facechain.gan.measuring.metrics.extractors import open_network
    from facechain.gan.models.checkpoints import GENERATOR_FILE
    from facechain.gan.models.presets import find_preset
    from facechain.gan.research import ablation as study

    config = find_preset(preset)
    options = study.AblationOptions(
        images=images,
        seeds=seeds,
        count=count,
        clusters=clusters,
        holdout_share=holdout_share,
        within_clusters=within_clusters,
    )
    faces = load_faces(data, config.generator.resolution, rules=study.rules_of_study(out))
    where = open_device(device, bf16=config.bf16)
    network = open_network("efficientnet-lite0", device=where.torch_device)
    with announced_steps() as announce:
        trainings = study.run_trainings(
            config,
            faces,
            network,
            out,
            options=options,
            device=where,
            on_step=lambda text: announce(f"training: {text}"),
            stopping=stop_on_signals,
        )
        announce("clustering")
        made = study.generate(out / "as-printed-0" / GENERATOR_FILE, count, where)
        spaces = study.compare_spaces(made, network, clusters=clusters)
    facts = {
        "preset": preset,
        "images": images,
        "seeds": seeds,
        "count": count,
        "metric": f"fd_{network.name}",
        "weights_sha256": network.weights_sha256,
        "data_sha256": faces.digest,
    }
    document = study.write_ablation(out, trainings, spaces, facts)
    emit(document, as_json=as_json, lines=_lines(document))


def _lines(document: dict[str, Any]) -> list[str]:
    lines = [f"{document['metric']} after {document['images']:,} images, {document['count']:,} faces"]
    for row in document["trainings"]:
        spread = row["deviation_between_seeds"]
        between = f" ± {spread:g} between seeds" if spread is not None else ""
        lines.append(
            f"  {row['variant']:<15} {row['mean']:g}{between}  ({row['images_per_second']:g} images/s)"
        )
        for seed, curve in enumerate(row.get("curves", ())):
            points = ", ".join(f"{distance:.0f} after {int(seen):,}" for seen, distance in curve.items())
            lines.append(f"    seed {seed}: {points}")
    lines.append(f"clusters of {document['count']:,} faces")
    lines += [
        f"  {row['space']:<32} silhouette {row['silhouette_here']} here, {row['silhouette_pixels']} in pixels; "
        f"agreement {row['agreement']:g}"
        for row in document["clusterings"]
    ]
    return lines
