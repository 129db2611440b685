"""Draw the charts of training, clustering and evaluation as PNG files, without a display or global Matplotlib state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

DPI = 100
LOSS_NAMES = ("d_loss", "g_loss")
SCORE_NAMES = ("d_real", "d_fake", "penalty")


def loss_curves(stats: Sequence[Mapping[str, float]], path: Path) -> None:
    """Plot the losses, and the discriminator's scores and penalty, against the number of training images seen.

    `stats` are the rows of a run's `stats.jsonl`.
    """
    figure, (upper, lower) = _figure(2)
    seen = [row["images_seen"] for row in stats]
    for axes, names in ((upper, LOSS_NAMES), (lower, SCORE_NAMES)):
        for name in (name for name in names if all(name in row for row in stats)):
            axes.plot(seen, [row[name] for row in stats], label=name, linewidth=1)
        axes.set_xlabel("images seen")
        axes.legend(loc="upper right")
    figure.savefig(path, format="png")


def cluster_scatter(
    points: NDArray[np.float32],
    labels: NDArray[np.int64],
    path: Path,
    *,
    axes_names: tuple[str, str] = ("principal component 1", "principal component 2"),
) -> None:
    """Write a scatter plot of the 2-D `points` to `path`, with one colour for each cluster in `labels`."""
    figure, (axes,) = _figure(1)
    axes.scatter(points[:, 0], points[:, 1], c=labels, cmap="nipy_spectral", s=4, linewidths=0)
    axes.set_xlabel(axes_names[0])
    axes.set_ylabel(axes_names[1])
    axes.set_title(f"{len(points)} faces, {len(np.unique(labels))} clusters")
    figure.savefig(path, format="png")


def size_histogram(sizes: NDArray[np.int64], path: Path) -> None:
    """Write a histogram to `path` that shows how many faces the clusters of similar faces contain."""
    figure, (axes,) = _figure(1)
    axes.hist(sizes, bins=min(40, max(1, int(sizes.max() - sizes.min()) + 1)))
    axes.set_xlabel("faces in the cluster")
    axes.set_ylabel("clusters")
    axes.set_title(f"sizes {sizes.min()} to {sizes.max()}, median {np.median(sizes):.0f}")
    figure.savefig(path, format="png")


def cluster_composition(
    counts: Mapping[str, NDArray[np.int64]], categories: Mapping[str, Sequence[str]], path: Path
) -> None:
    """Write a chart to `path` with a stacked bar for each cluster, and a panel for each property such as age.

    `counts` maps each property to the number of faces (clusters, values), and `categories` names its values.
    """
    from matplotlib import colormaps
    from matplotlib.ticker import MaxNLocator

    figure, panels = _figure(len(counts), row_inches=2.5)
    figure.subplots_adjust(right=0.8, bottom=0.08, top=0.95, hspace=0.3)
    for axes, (name, table) in zip(panels, counts.items(), strict=True):
        # One outline per value, with a gap after each bar. A rectangle per bar is slow for many clusters.
        edges = (np.arange(len(table))[:, None] + (-0.4, 0.4)).ravel()
        tops = np.zeros((len(edges) - 1, table.shape[1]))
        tops[::2] = table.cumsum(axis=1)
        colours = colormaps["viridis"](np.linspace(0.05, 0.95, table.shape[1]))
        for column, value in reversed(list(enumerate(categories[name]))):
            axes.stairs(tops[:, column], edges, fill=True, color=colours[column], linewidth=0, label=value)
        axes.set_title(f"estimated {name}", loc="left")
        axes.set_ylabel("faces")
        axes.xaxis.set_major_locator(MaxNLocator(integer=True))
        axes.legend(loc="upper left", bbox_to_anchor=(1, 1), frameon=False)
    panels[-1].set_xlabel("cluster")
    figure.savefig(path, format="png")


def _figure(rows: int, *, row_inches: float = 4) -> tuple[Figure, list[Axes]]:
    from matplotlib.backends.backend_agg import FigureCanvasAgg
    from matplotlib.figure import Figure

    # Matplotlib's own layouts draw everything twice to measure it, which takes as long as a short training.
    figure = Figure(figsize=(8, row_inches * rows), dpi=DPI)
    figure.subplots_adjust(left=0.1, right=0.97, bottom=0.14 / rows, top=1 - 0.08 / rows, hspace=0.22)
    FigureCanvasAgg(figure)
    return figure, [figure.add_subplot(rows, 1, row + 1) for row in range(rows)]


def roc_curve(points: Sequence[tuple[float, float]], area: float, path: Path) -> None:
    """Write a ROC curve to `path`. `points` are pairs of false and true positive rates."""
    figure, (axes,) = _figure(1)
    axes.plot([x for x, _ in points], [y for _, y in points], linewidth=1.5)
    axes.plot([0, 1], [0, 1], linewidth=0.8, linestyle="--", color="grey")
    axes.set_xlabel("fakes taken for real faces")
    axes.set_ylabel("held-out real faces recognised")
    axes.set_title(f"area under the curve {area:.3f}")
    figure.savefig(path, format="png")


def histogram_comparison(generated: NDArray[np.uint8], real: NDArray[np.uint8], path: Path) -> None:
    """Plot the histograms of each colour channel for generated and real images (N, H, W, 3)."""
    figure, rows = _figure(3)
    for channel, axes in enumerate(rows):
        for name, images in (("generated", generated), ("held-out people", real)):
            counts = np.bincount(images[..., channel].ravel(), minlength=256)
            axes.plot(counts / counts.sum(), label=f"{name} ({len(images)})", linewidth=1)
        axes.set_xlabel(("red", "green", "blue")[channel])
        axes.legend(loc="upper right")
    figure.savefig(path, format="png")
