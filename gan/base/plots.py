"""Draw the charts of training, clustering and evaluation as PNG files, without a display or global Matplotlib state.

Every chart is as wide as the text of a printed page, and has the resolution that journals ask for.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFont, ImageOps

from facechain.consensus.base.display import counted
from facechain.system.signals import uninterrupted

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

DPI = 300
WIDTH_INCHES: Final = 6.0
LOSS_NAMES = ("d_loss", "g_loss")
SCORE_NAMES = ("d_real", "d_fake", "penalty")
CURVE_NAMES: Final = {
    "d_loss": "discriminator",
    "g_loss": "generator",
    "d_real": "score of real faces",
    "d_fake": "score of generated faces",
    "penalty": "gradient penalty",
}
COLOURS: Final = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#332288", "#882255")
"""Colours that stand out on white, and that colour-blind readers can tell apart (after Okabe and Ito, and Tol)."""
CLUSTERS_SHOWN: Final = 128
"""The most clusters that a chart shows one by one. Beyond that it becomes unreadable, and too large for a report."""
MARKED_ROWS_MAX: Final = 30
"""A curve with at most this many points marks them, since a line alone would not show a single one."""
MAP_FACE_PIXELS: Final = 200
MAP_COVER: Final = 0.36
"""The faces on a map are at most `MAP_FACE_PIXELS` wide, and together cover at most this share of it."""
FEW_POINTS: Final = 100
"""On a map with at most this many dots, each of them matters, so the faces avoid covering them."""
PRINCIPAL_AXES: Final = ("first principal component", "second principal component")


@dataclass(frozen=True, slots=True, kw_only=True)
class MapFace:
    """A cluster's representative face, and its point on the map."""

    cluster: int
    point: tuple[float, float]
    pixels: NDArray[np.uint8]


def largest_clusters(sizes: NDArray[np.int64]) -> list[int]:
    """Return the numbers of the clusters that a chart shows, in ascending order: all but empty ones, or the largest."""
    return sorted(np.argsort(-sizes, kind="stable")[: min(CLUSTERS_SHOWN, np.count_nonzero(sizes))].tolist())


def loss_curves(stats: Sequence[Mapping[str, float]], path: Path) -> None:
    """Plot the losses, and the discriminator's scores and penalty, against the number of training images seen.

    `stats` are the rows of a run's `stats.jsonl`.
    """
    from matplotlib.ticker import EngFormatter

    panels = {
        what: drawn
        for what, names in (("loss", LOSS_NAMES), ("discriminator's output", SCORE_NAMES))
        if (drawn := [name for name in names if all(name in row for row in stats)])
    }
    figure, rows = _figure(max(1, len(panels)), row_inches=2.5)
    seen, marker = [row["images_seen"] for row in stats], "." if len(stats) <= MARKED_ROWS_MAX else ""
    for axes, (what, names) in zip(rows, panels.items(), strict=False):
        for name in names:
            axes.plot(seen, [row[name] for row in stats], label=CURVE_NAMES[name], linewidth=1, marker=marker)
        axes.set(xlabel="training images seen", ylabel=what)
        axes.xaxis.set_major_formatter(EngFormatter(sep=""))
        _legend_above(axes)
    save_for_print(_render(figure), path)


def cluster_scatter(
    points: NDArray[np.float32],
    labels: NDArray[np.int64],
    path: Path,
    faces: Sequence[MapFace] = (),
    sizes: NDArray[np.int64] | None = None,
    *,
    axes_names: tuple[str, str] = PRINCIPAL_AXES,
) -> None:
    """Write a map to `path`, with a dot for each of the 2-D `points`, and the `faces` near their own points.

    The dots have the colours of their clusters, `labels`, if these are few enough to be told apart. If the points are
    only a sample, `sizes` has the clusters' full sizes. Withheld images, whose label is negative, are left out.
    """
    points, labels = points[labels >= 0], labels[labels >= 0]
    sizes = np.unique(labels, return_counts=True)[1] if sizes is None else sizes
    figure, (axes,) = _figure(1, row_inches=5)
    is_coloured = labels.max(initial=0) < len(COLOURS)
    colours = dict(enumerate(COLOURS)) if is_coloured else {}
    style = {"linestyle": "", "marker": "o", "markeredgewidth": 0}
    diameter = float(np.clip(60 / math.sqrt(max(1, len(points))), 1.3, 6))
    for cluster in np.unique(labels).tolist() if is_coloured else [None]:
        x, y = (points if cluster is None else points[labels == cluster]).T
        name = "one face" if cluster is None else f"cluster {cluster}"
        colour = "#7fa8c9" if cluster is None else colours[cluster]
        axes.plot(x, y, markersize=diameter, color=colour, label=name, **style)  # type: ignore[arg-type]
    title = f"{counted(int(sizes.sum()), 'face')} in {counted(len(sizes), 'cluster')}"
    if faces:
        title += (
            ", each with its representative"
            if len(faces) == len(sizes)
            else f"; the {len(faces)} largest are shown"
        )
    figure.subplots_adjust(top=0.87)
    figure.text(0.13, 0.96, title, fontsize=9)
    axes.set(xlabel=axes_names[0], ylabel=axes_names[1])
    _legend_above(axes, marker_scale=6 / diameter)
    places, side = _place_faces(axes, faces, points if len(points) <= FEW_POINTS else points[:0])
    image = _render(figure)
    draw, font = ImageDraw.Draw(image), ImageFont.load_default(size=max(22, side // 6))
    for face, (x, y) in zip(faces, places.tolist(), strict=True):
        left, top = round(x - side / 2), round(image.height - y - side / 2)
        colour = colours.get(face.cluster, "#333333")
        image.paste(ImageOps.pad(Image.fromarray(face.pixels), (side, side), color="white"), (left, top))
        draw.rectangle((left, top, left + side - 1, top + side - 1), outline=colour, width=1 + side // 40)
        right = left + font.getlength(str(face.cluster)) + 6
        draw.rectangle((left, top, right, top + max(22, side // 6)), fill=colour)
        draw.text((left + 3, top - 2), str(face.cluster), fill="white", font=font)
    save_for_print(image, path)


def _place_faces(
    axes: Axes, faces: Sequence[MapFace], dots: NDArray[np.float32]
) -> tuple[NDArray[np.float64], int]:
    """Give each face its own cell of a grid over `axes`, as near to its point as the other faces allow.

    A line joins the two. Cells that hide none of the `dots` are preferred. Returns the middle of each face and their common side, in pixels.
    """
    from scipy.optimize import linear_sum_assignment

    if not faces:
        return np.empty((0, 2)), 0
    axes.set(xlim=axes.get_xlim(), ylim=axes.get_ylim())  # the lines must not change the scale
    box, points = axes.bbox, np.array([face.point for face in faces])
    side = min(MAP_FACE_PIXELS, int(math.sqrt(MAP_COVER * box.width * box.height / len(faces))))
    across, down = (
        start + (np.arange(count := int(length / (1.08 * side))) + 0.5) * length / count
        for start, length in ((box.x0, box.width), (box.y0, box.height))
    )
    cells = np.stack(np.meshgrid(across, down), axis=-1).reshape(-1, 2)
    distances = np.square(axes.transData.transform(points)[:, None] - cells).sum(axis=2)
    hidden = (np.abs(axes.transData.transform(dots)[:, None] - cells).max(axis=2) < 0.6 * side).sum(axis=0)
    places = cells[linear_sum_assignment(distances + hidden * (2 * side) ** 2)[1]]
    lines = np.stack([points, axes.transData.inverted().transform(places), np.full_like(points, np.nan)], 1)
    axes.plot(*lines.reshape(-1, 2).T, color="#333333", linewidth=0.4)
    return places, side


def size_histogram(sizes: NDArray[np.int64], path: Path) -> None:
    """Write a histogram to `path` that shows how many faces the clusters of similar faces contain."""
    from matplotlib.ticker import MaxNLocator

    figure, (axes,) = _figure(1, row_inches=3)
    smallest, largest = int(sizes.min()), int(sizes.max())
    width = -(-(largest - smallest + 1) // 40)  # whole sizes, so that no bar covers more of them than another
    counts, edges = np.histogram(sizes, np.arange(smallest, largest + width + 1, width) - 0.5)
    _bars(axes, counts, edges, COLOURS[0])
    axes.set(xlabel="faces in the cluster", ylabel="number of clusters")
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_locator(MaxNLocator(6, integer=True, min_n_ticks=1))
    span = f"{smallest:,} to {largest:,} faces, with a median of {np.median(sizes):,.10g}"
    axes.set_title(f"{counted(len(sizes), 'cluster')} of {span}", loc="left", fontsize=9, y=1)
    save_for_print(_render(figure), path)


def share_comparison(earlier: NDArray[np.int64], sizes: NDArray[np.int64], path: Path) -> None:
    """Write a chart to `path` of the shares of two sets of images in the same clusters, given their sizes (K,)."""
    figure, (axes,) = _figure(1, row_inches=3.5)
    before, now = 100 * earlier / earlier.sum(), 100 * sizes / sizes.sum()
    shown = _cluster_axis(axes, earlier + sizes)
    edges = np.arange(len(shown) + 1) - 0.5
    _bars(axes, before[shown], edges, "#9dc3df", label=f"earlier images ({earlier.sum():,})")
    diameter = float(np.clip(250 / len(shown), 2.5, 6))
    axes.plot(now[shown], "o", markersize=diameter, color=COLOURS[1], label=f"new images ({sizes.sum():,})")
    axes.set_ylabel("share of the images (%)")
    _legend_above(axes)
    save_for_print(_render(figure), path)


def cluster_composition(
    counts: Mapping[str, NDArray[np.int64]], categories: Mapping[str, Sequence[str]], path: Path
) -> None:
    """Write a chart to `path` with a stacked bar for each cluster, and a panel for each property such as age.

    `counts` maps each property to the number of faces (clusters, values), and `categories` names its values.
    """
    from matplotlib import colormaps
    from matplotlib.ticker import MaxNLocator

    figure, panels = _figure(len(counts), row_inches=1.7)
    figure.subplots_adjust(right=0.79, top=0.97, hspace=0.18)
    for axes, (name, table) in zip(panels, counts.items(), strict=True):
        shown = _cluster_axis(axes, table.sum(axis=1))
        edges, tops = np.arange(len(shown) + 1) - 0.5, table[shown].cumsum(axis=1)
        colours = colormaps["viridis"](np.linspace(0.05, 0.95, table.shape[1]))
        for column, value in reversed(list(enumerate(categories[name]))):
            _bars(axes, tops[:, column], edges, tuple(colours[column]), label=value)
        axes.set_ylabel("number of faces")
        axes.yaxis.set_major_locator(MaxNLocator(4, integer=True))
        axes.legend(
            title=f"estimated {name}",
            loc="upper left",
            bbox_to_anchor=(1, 1.05),
            frameon=False,
            alignment="left",
            fontsize=8,
            title_fontsize=8,
            labelspacing=0.15,
        )
        if axes is not panels[-1]:
            axes.xaxis.set_visible(False)
    save_for_print(_render(figure), path)


def roc_curve(points: Sequence[tuple[float, float]], area: float, path: Path) -> None:
    """Write a ROC curve to `path`. `points` are pairs of false and true positive rates."""
    figure, (axes,) = _figure(1, row_inches=4.5)
    name = f"discriminator (area under the curve {area:.3f})"
    axes.plot([x for x, _ in points], [y for _, y in points], linewidth=1.5, label=name)
    axes.plot([0, 1], [0, 1], linewidth=0.8, linestyle="--", color="grey", label="guessing")
    axes.set_xlabel("share of generated faces taken for real (false positive rate)")
    axes.set_ylabel("share of real faces recognised (true positive rate)")
    _legend_above(axes)
    save_for_print(_render(figure), path)


def histogram_comparison(generated: NDArray[np.uint8], real: NDArray[np.uint8], path: Path) -> None:
    """Plot the histograms of each colour channel for generated and real images (N, H, W, 3)."""
    figure, rows = _figure(3, row_inches=1.9)
    for channel, axes in enumerate(rows):
        for name, images in (("generated faces", generated), ("held-out real faces", real)):
            counts = np.bincount(images[..., channel].ravel(), minlength=256)
            axes.plot(100 * counts / counts.sum(), label=f"{name} ({len(images):,})", linewidth=1)
        axes.set(xlabel=f"level of {('red', 'green', 'blue')[channel]}", ylabel="share of pixels (%)")
    _legend_above(rows[0])
    save_for_print(_render(figure), path)


def save_for_print(image: Image.Image, path: Path) -> None:
    """Write a PNG file that states its resolution. It is compressed lightly, because `produce` waits for it."""
    image.save(path, format="PNG", dpi=(DPI, DPI), compress_level=1)


def _figure(rows: int, *, row_inches: float) -> tuple[Figure, list[Axes]]:
    from matplotlib.figure import Figure

    # Matplotlib's own layouts draw everything twice to measure it, which takes as long as a short training.
    height = row_inches * rows
    figure = Figure(figsize=(WIDTH_INCHES, height), dpi=DPI)
    figure.subplots_adjust(left=0.13, right=0.97, bottom=0.52 / height, top=1 - 0.35 / height, hspace=0.5)
    panels = [figure.add_subplot(rows, 1, row + 1) for row in range(rows)]
    for axes in panels:
        axes.set_prop_cycle(color=COLOURS)
        axes.tick_params(labelsize=8)
        axes.spines[["top", "right"]].set_visible(False)
        for axis in (axes.xaxis, axes.yaxis):
            axis.label.set_fontsize(9)
    return figure, panels


def _render(figure: Figure) -> Image.Image:
    from matplotlib.backends.backend_agg import FigureCanvasAgg

    with uninterrupted():  # Matplotlib's native code would turn a KeyboardInterrupt into a ValueError
        pixels, size = FigureCanvasAgg(figure).print_to_buffer()  # type: ignore[no-untyped-call]
    return Image.frombytes("RGB", size, pixels, "raw", "RGBX")


def _legend_above(axes: Axes, *, marker_scale: float = 1) -> None:
    """Put the legend where it cannot cover any data."""
    axes.legend(
        loc="lower left",
        bbox_to_anchor=(0, 1),
        ncols=4,
        frameon=False,
        fontsize=8,
        borderaxespad=0,
        markerscale=marker_scale,
    )


def _bars(
    axes: Axes,
    heights: NDArray[np.int64] | NDArray[np.float64],
    edges: NDArray[np.floating],
    colour: str | tuple[float, ...],
    *,
    label: str = "",
) -> None:
    """Draw a bar between each two of the evenly spaced `edges`. One outline is much faster than a rectangle for each."""
    gap = (edges[1] - edges[0]) / 10
    left, right, ground = edges[:-1] + gap, edges[1:] - gap, np.zeros(len(heights))
    x, y = np.stack([left, left, right, right], 1), np.stack([ground, heights, heights, ground], 1)
    axes.fill_between(x.ravel(), y.ravel(), color=colour, linewidth=0, label=label).sticky_edges.y.append(0)


def _cluster_axis(axes: Axes, sizes: NDArray[np.int64]) -> list[int]:
    """Label the horizontal axis for one bar per cluster, and return the numbers of the clusters to draw."""
    shown = largest_clusters(sizes)
    ticks = range(0, len(shown), 1 if len(shown) <= 16 else 5 if len(shown) <= 60 else 10)
    axes.set_xticks(ticks, [str(shown[tick]) for tick in ticks])
    clusters = np.count_nonzero(sizes)
    which = "" if len(shown) == clusters else f" (the {len(shown)} largest of {clusters:,})"
    axes.set_xlabel(f"cluster{which}")
    return shown
