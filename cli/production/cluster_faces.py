"""`facechain cluster` sorts faces into clusters by mini-batch k-means, and draws charts of the result."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.clustering_options import clustering_options
from facechain.cli.common.generator_options import PRINTED
from facechain.cli.common.options import (
    LongNameOption,
    examples,
    folder_option,
    is_typed,
    json_option,
    path_option,
)
from facechain.cli.common.output import columns, emit, facts, plain, say_warning
from facechain.cli.common.progress import progress_bar
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.consensus.base.display import counted
from facechain.media.dataset.layout import CLUSTER_DESCRIPTIONS_FILE, MEDOIDS_FILE

if TYPE_CHECKING:
    from facechain.gan.producing.clusters.clustering import Clustering, ClusteringOptions
    from facechain.gan.producing.clusters.share_comparison import ShareComparison
    from facechain.gan.producing.clusters.stored_images import StoredImages

_FOR_NEW_CLUSTERS = (
    *("clusters", "cluster_by", "components", "umap"),
    *("k_min_cluster_size", "small_clusters", "cluster_backend", "seed"),
)
SHARES_SHOWN: Final = 12


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--images", "--out", "--clusters", "--cluster-by", "--from", "--umap"],
        "Finding the faces": ["--framing", "--detector"],
        "Small clusters": ["--k-min-cluster-size", "--small-clusters"],
        "k-means": ["--components", "--cluster-backend", "--seed"],
    },
    epilog=examples(
        "facechain cluster --images faces/ --cluster-by face --clusters 8 --out clusters/",
        "facechain cluster --images faces.npy --clusters 0 --umap --out clusters/",
        "facechain cluster --images other-faces/ --from batch/ --out comparison/",
    ),
)
@path_option(
    "--images",
    required=True,
    help="Batch, folder or zip of synthetic faces, or a NumPy file of uint8 (N, H, W, 3), which does not have to "
    "fit in memory.",
)
@path_option("--out", required=True, help="Folder for the results. It must not be a training run or a batch.")
@folder_option(
    "--from",
    "earlier",
    cls=LongNameOption,
    exists=True,
    help="Sort the images into the clusters of this batch or earlier result, and compare the two sets' shares.",
)
@clustering_options
@click.option(
    "--components",
    type=click.IntRange(1),
    default=64,
    help="Number of principal components to use for clustering.",
)
@click.option("--umap", is_flag=True, help="Also draw a UMAP map. Requires the 'umap' extra.")
@click.option("--seed", default="0", help="Seed: 64 hex digits, or any text.")
@json_option
def cluster(
    *,
    images: Path,
    out: Path,
    clustering: ClusteringOptions,
    components: int,
    umap: bool,
    seed: str,
    as_json: bool,
    earlier: Path | None = None,
) -> None:
    """Sort faces into clusters by mini-batch k-means.

    Images are clustered either by their pixels or by their facial features. The command writes the model, a
    table of each image's cluster, a table of each cluster's size and representative image, and charts. It prints
    how well the clusters are separated.

    With --from, no new clusters are formed. Each image goes to the nearest of the earlier centroids.
    """
    from facechain.gan.base.provenance_records import write_stages
    from facechain.gan.base.result_folders import check_result_folder
    from facechain.gan.models.generators.copy_details import is_framed_as_portrait
    from facechain.gan.models.latents import parse_seed
    from facechain.gan.producing.clusters.files import (
        shown_images,
        write_clustering,
        write_umap,
    )
    from facechain.gan.producing.clusters.stage_record import clustering_record, stages_before_clustering
    from facechain.media.dataset.stage_records import extend
    from facechain.media.privacy.known_images import KnownImages

    check_result_folder(out)
    if earlier is not None:
        _sort_into(earlier, images, out, clustering, as_json=as_json)
        return
    stored, before = _open_images(images), stages_before_clustering(images)
    faces = stored.faces
    if any(is_framed_as_portrait(dict(stage.details)) for stage in before):
        clustering = clustering.for_portraits()
    options = replace(clustering, components=components).for_count(len(faces))
    with progress_bar(len(faces), "cluster") as advance:
        result = stored.cluster(options, seed=parse_seed(seed), advance=advance)
    _warn_of_missing_faces(result.without_face, len(faces))
    previews = stored.previews(shown_images(result))
    digest = write_clustering(result, faces.names, previews, out)
    if umap:
        write_umap(result, out, seed=parse_seed(seed), images=previews)
    stored.remember_charts(out, shown_images(result), KnownImages())
    source = before[-1].label if before else None
    record = clustering_record(result, options, source, shape=faces.images.shape[1:3])
    write_stages(out, extend(before, record), stored.verdict())
    content, lines = _clustering_result(result, out, digest, seed=parse_seed(seed))
    emit(content, as_json=as_json, lines=lines)


def _sort_into(folder: Path, images: Path, out: Path, options: ClusteringOptions, *, as_json: bool) -> None:
    """Sort `images` into the clusters that are saved in `folder`, and print how the two sets differ."""
    from facechain.gan.producing.clusters.earlier_clusters import EarlierClusters
    from facechain.gan.producing.clusters.share_comparison import check_comparison_folder, compare_shares

    for name in _FOR_NEW_CLUSTERS:
        if is_typed(name):
            raise UsageError(
                f"--{name.replace('_', '-')} is for new clusters, but --from uses those of {folder}",
                advice="leave it out",
            )
    earlier = EarlierClusters.open(folder)
    check_comparison_folder(out)
    stored = _open_images(images)
    with progress_bar(len(stored.faces), "cluster") as advance:
        comparison = compare_shares(earlier, stored, options, advance=advance)
    comparison.write(out)
    content, lines = _comparison_result(comparison, out)
    emit(content, as_json=as_json, lines=lines)
    _warn_of_missing_faces(comparison.without_face or 0, len(stored.faces))
    for warning in comparison.warnings:
        say_warning(warning)


def _open_images(images: Path) -> StoredImages:
    from facechain.gan.producing.clusters.stored_images import open_stored_images

    with progress_bar(None, "decode") as advance:
        stored = open_stored_images(images, advance=advance)
    if stored.faces.census.found:
        PRINTED.census(images.name, stored.faces.census)
    return stored


def _warn_of_missing_faces(missing: int, total: int) -> None:
    if missing:
        say_warning(f"no face was found in {missing} of the {total} images")


def _clustering_result(
    result: Clustering, out: Path, digest: bytes, *, seed: bytes
) -> tuple[dict[str, object], list[str]]:
    """Return the figures of a new clustering, which was written to `out` and whose model has the hash `digest`."""
    from facechain.gan.producing.clusters.descriptions import describe_clusters
    from facechain.gan.producing.clusters.image_features import FaceFraming
    from facechain.gan.producing.clusters.quality import measure_quality

    content: dict[str, object] = {
        "out": str(out),
        "images": len(result.labels),
        "withheld": len(result.labels) - int(result.sizes.sum()),
        "clusters": len(result.centroids),
        "feature_space": result.feature_space,
        **({"framing": result.framing, "without_face": result.without_face} if result.framing else {}),
        "smallest": int(result.sizes.min()),
        "largest": int(result.sizes.max()),
        "variance_kept": round(result.explained, 4),
        **measure_quality(result, seed=seed).to_json(),
        "model_sha256": digest.hex(),
    }
    shown = content | {"representatives": f"{out / CLUSTER_DESCRIPTIONS_FILE}, {out / MEDOIDS_FILE}"}
    if result.framing is not FaceFraming.DETECT:  # no detector looked; scripts still get their number
        shown.pop("without_face", None)
    labels = {name: name.replace("_", " ") for name in shown} | {"withheld": "dropped"}
    lines = facts((labels[name], plain(value)) for name, value in shown.items() if value is not None)
    if descriptions := describe_clusters(result):
        content["descriptions"] = rows = descriptions.to_json()
        lines += ["", *columns(list(rows[0]), [[str(cell) for cell in row.values()] for row in rows])]
    return content, lines


def _comparison_result(comparison: ShareComparison, out: Path) -> tuple[dict[str, object], list[str]]:
    """Return how two sets share the same clusters. The text has only the clusters in which they differ most."""
    from facechain.gan.producing.clusters.files import SHARES_CHART, SHARES_FILE

    earlier, rows, count = comparison.earlier, comparison.rows(), len(comparison.labels)
    difference, by_chance = comparison.difference, comparison.chance_difference
    empty = sum(not row["images"] for row in rows)
    content: dict[str, object] = {
        "out": str(out),
        "from": str(earlier.folder),
        "images": count,
        "earlier_images": int(earlier.sizes.sum()),
        "clusters": len(rows),
        "empty_clusters": empty,
        "feature_space": earlier.feature_space,
        "without_face": comparison.without_face,
        "difference": round(difference, 4),
        "difference_by_chance": round(by_chance, 4),
        "shares": rows,
        "model_sha256": earlier.digest.hex(),
        "warnings": list(comparison.warnings),
    }
    summary = (
        (
            "difference",
            f"{difference:.1%} of the images would have to change cluster for the shares to agree",
        ),
        ("by chance", f"{by_chance:.1%}, for two random parts of one set"),
        ("empty clusters", f"{empty:,}"),
        ("all shares", f"{out / SHARES_FILE}, {out / SHARES_CHART}"),
    )
    largest = sorted(rows, key=lambda row: -abs(row["share"] - row["earlier_share"]))[:SHARES_SHOWN]
    table = (
        (
            str(row["cluster"]),
            *(f"{row[f'{side}share']:.1%} ({row[f'{side}images']:,})" for side in ("earlier_", "")),
            f"{100 * (row['share'] - row['earlier_share']):+.1f}",
        )
        for row in largest
    )
    lines = [
        f"SORTED: {counted(count, 'image')} into the {len(rows):,} clusters of {earlier.folder}",
        *facts(summary),
        "",
        *([f"the {len(largest)} clusters that differ most"] if len(largest) < len(rows) else []),
        *columns(("cluster", "earlier images", "these images", "percentage points"), table),
    ]
    return content, lines
