"""`facechain cluster` sorts faces into clusters by mini-batch k-means, and draws charts of the result."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..common.generator_options import clustering_options, load_faces, show
from ..common.options import examples, json_option, path_option

if TYPE_CHECKING:
    from ...gan.clusters.clustering import ClusteringOptions


@click.command(
    epilog=examples(
        "facechain cluster --images faces/ --out clusters/",
        "facechain cluster --images faces.zip --clusters 25 --out clusters/ --json",
        "facechain cluster --images faces.npy --clusters 0 --umap --out clusters/",
    )
)
@path_option(
    "--images",
    required=True,
    help="Folder or zip of synthetic faces, or a NumPy file of uint8 (N, H, W, 3), which need not fit into "
    "memory.",
)
@path_option("--out", required=True, help="Folder for the result.")
@clustering_options
@click.option(
    "--components", type=click.IntRange(1), default=64, help="Number of principal components to cluster in."
)
@click.option("--umap", is_flag=True, help="Draw a UMAP scatter, too (extra 'umap').")
@click.option("--seed", default="0", help="Seed: 64 hex digits, or any text.")
@json_option
def cluster(
    *,
    images: Path,
    out: Path,
    clustering: "ClusteringOptions",
    components: int,
    umap: bool,
    seed: str,
    as_json: bool,
) -> None:
    """Sort faces into clusters by mini-batch k-means.

    It clusters the leading principal components of the pixels (docs/producer.md says why). It writes the
    model, a table of labels, charts, and the face nearest to each centroid, and prints how well the clusters
    are separated.
    """
    from ...gan.batch.provenance import clustering_record
    from ...gan.clusters.clustering import cluster_images
    from ...gan.clusters.files import write_clustering, write_umap
    from ...gan.clusters.quality import measure_quality
    from ...gan.data.datasets import ARRAY_SUFFIX, open_array
    from ...gan.model.latents import parse_seed
    from ...gan.provenance_records import STAGE_FILE, extend, read_stages, write_stages

    options = replace(clustering, components=components)
    faces = open_array(images) if images.suffix == ARRAY_SUFFIX else load_faces(images, None)
    result = cluster_images(faces.images, options=options, seed=parse_seed(seed))
    digest = write_clustering(result, faces.names, faces.images, out)
    if umap:
        write_umap(result, out, seed=parse_seed(seed))
    before = read_stages(images / STAGE_FILE) if images.is_dir() else ()
    write_stages(
        out, extend(before, clustering_record(result, options, before[-1].label if before else None))
    )
    show(
        {
            "out": str(out),
            "images": len(faces),
            "withheld": len(faces) - int(result.sizes.sum()),
            "clusters": len(result.centroids),
            "smallest": int(result.sizes.min()),
            "largest": int(result.sizes.max()),
            "variance_kept": round(result.explained, 4),
            **measure_quality(result, seed=parse_seed(seed)).to_json(),
            "model_sha256": digest.hex(),
        },
        as_json=as_json,
    )
