"""Formats the results of `facechain cluster`, as JSON and as text."""

from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import columns, facts, plain
from facechain.consensus.base.display import counted
from facechain.media.dataset.layout import CLUSTER_DESCRIPTIONS_FILE, MEDOIDS_FILE

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.gan.producing.clusters.clustering import Clustering
    from facechain.gan.producing.clusters.share_comparison import ShareComparison

SHARES_SHOWN: Final = 12


def clustering_result(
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


def comparison_result(comparison: ShareComparison, out: Path) -> tuple[dict[str, object], list[str]]:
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
