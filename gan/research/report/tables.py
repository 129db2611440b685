"""Formats a model's evaluation results as table rows for the report, next to the PPSA-GAN paper's values."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

Evaluation = Mapping[str, Any]

VERDICTS: Final = (
    ("accuracy", ".947", ".9895"),
    ("precision", ".948", ".9879"),
    ("recall", ".938", ".9914"),
    ("f1", ".943", ".9897"),
    ("auc", ".991", "cannot be computed from a matrix"),
)
"""The discriminator's metrics according to the PPSA-GAN paper, for comparison in the report.

Each row has a metric's name, the value that the paper states, and the value that the paper's confusion matrix
implies.
"""

STATISTICS: Final = (
    ("mean", "close"),
    ("deviation", "62.17 and 61.93"),
    ("skewness", "close"),
    ("kurtosis", "close"),
    ("entropy", "7.28 ± .17 and 7.31 ± .19"),
)
"""The name of each pixel statistic, and what the PPSA-GAN paper reports for it on generated and real images."""
PAIRS: Final = ("real-real", "real-fake", "fake-fake")


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """A cell of the discriminator's confusion matrix, such as the number of real faces that it judged fake."""

    count: int
    share: float
    """The count as a share of its row's total, from 0 to 1."""

    @property
    def shade(self) -> int:
        """The darkness of the cell's background, in percent."""
        return round(self.share * 70)


@dataclass(frozen=True, slots=True, kw_only=True)
class MatrixRow:
    """One row of the discriminator's confusion matrix: how it judged either the real or the generated faces."""

    truth: str
    told_real: Cell
    told_fake: Cell


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    """One table row: its heading and its formatted cells."""

    name: str
    cells: tuple[str, ...]


def measures_of(evaluation: Evaluation | None) -> Sequence[Mapping[str, Any]]:
    """Return an evaluation's list of metrics, which is empty if there is no evaluation."""
    return list_of(evaluation, "measures")


def has_inception_scores(evaluation: Evaluation | None) -> bool:
    """Return whether an evaluation has the FID and the Inception score, and not only those of another network."""
    names = [item["name"] for item in measures_of(evaluation)]
    return all(
        any(name.startswith(starts) for name in names)
        for starts in (("fid", "fd_inception"), ("inception_score", "is_inception"))
    )


def judgement_of(evaluation: Evaluation | None) -> Mapping[str, Any] | None:
    """Return the part of a GAN's evaluation results that is about the discriminator, or None if there is none."""
    results = evaluation.get("discriminator") if evaluation else None
    return results if isinstance(results, dict) else None


def list_of(evaluation: Evaluation | None, name: str) -> Sequence[Mapping[str, Any]]:
    """Return the list that an evaluation stores under `name`, or an empty one."""
    items = evaluation.get(name) if evaluation else None
    return items if isinstance(items, list) else ()


def codec_of(evaluation: Evaluation | None) -> Mapping[str, Any] | None:
    """Return the times for PNG compression and hashing that were measured when a GAN was evaluated.

    Returns None if there are no evaluation results, or if they come from a version that did not measure this.
    """
    times = evaluation.get("codec") if evaluation else None
    return times if isinstance(times, dict) else None


def show_measure(measure: Mapping[str, Any]) -> str:
    """Format a metric on one line: its name, its value, the sets of images that it compares, and any warning."""
    against = f" against {measure['right']}" if measure.get("right") else ""
    stamp = f" — {measure['stamp']}" if measure.get("stamp") else ""
    return f"{measure['name']} {show_value(measure)}: {measure['left']}{against}{stamp}"


def show_value(measure: Mapping[str, Any]) -> str:
    """Format a metric's value with its confidence interval."""
    interval = measure.get("interval")
    between = f" [{interval[0]:.4g}, {interval[1]:.4g}]" if interval else ""
    return f"{measure['value']:.4g}{between}"


def spaces_of(evaluation: Evaluation | None) -> tuple[tuple[str, str], ...]:
    """Return each combination of feature network and image resizing method that an evaluation's metrics used."""
    spaces = ((item["space"], item.get("resizer", "")) for item in measures_of(evaluation) if "space" in item)
    return tuple(dict.fromkeys(spaces))


def matrix_rows(judgement: Mapping[str, Any]) -> tuple[MatrixRow, ...]:
    """Return the discriminator's confusion matrix: one row for real faces, and one for generated faces.

    `judgement` holds the discriminator's evaluation results. Each cell has a count and its share of the row.
    """
    rows = []
    for truth, key, of in (
        ("held-out people", "real", "held_out_real"),
        ("newly generated faces", "fake", "fresh_fakes"),
    ):
        counts = judgement["confusion"][key]
        whole = max(int(judgement[of]), 1)
        real, fake = (
            Cell(count=int(counts[name]), share=int(counts[name]) / whole) for name in ("real", "fake")
        )
        rows.append(MatrixRow(truth=f"{truth} ({judgement[of]:,})", told_real=real, told_fake=fake))
    return tuple(rows)


def verdict_lines(judgement: Mapping[str, Any]) -> tuple[Line, ...]:
    """Return table rows that compare the discriminator's metrics, such as accuracy, with the PPSA-GAN paper's.

    Each row has the value that the paper states, the value that follows from the paper's confusion matrix,
    and the value measured in this run.
    """
    return tuple(
        Line(
            name={"f1": "F1", "auc": "area under the ROC curve"}.get(name, name),
            cells=(printed, follows, _verdict(judgement[name])),
        )
        for name, printed, follows in VERDICTS
    )


def pixel_lines(evaluation: Evaluation | None) -> tuple[Line, ...]:
    """Return a table row for each pixel statistic, such as the mean or the entropy.

    The cells are the PPSA-GAN paper's value, the value for generated faces, the value for real faces, and the
    effect size of the difference between the last two.
    """
    measures = measures_of(evaluation)
    lines = []
    for name, paper in STATISTICS:
        both = [measure for measure in measures if measure["name"] == f"pixel_{name}"]
        effect = [measure for measure in measures if measure["name"] == f"effect_{name}"]
        if len(both) == 2 and effect:
            cells = (paper, *(show_value(measure) for measure in (*both, *effect)))
            lines.append(Line(name=name, cells=cells))
    return tuple(lines)


def uaci_lines(evaluation: Evaluation | None) -> tuple[Line, ...]:
    """Return table rows with the mean pixel difference (UACI) of real-real, real-fake and fake-fake image pairs.

    Where it was measured, a row also shows by how many standard deviations it differs from the real-real
    pairs.
    """
    measures = measures_of(evaluation)
    lines = []
    for kind in PAIRS:
        value, effect = (
            next((item for item in measures if item["name"] == name and item["left"].startswith(kind)), None)
            for name in ("uaci", "effect_uaci")
        )
        if value is not None:
            lines.append(
                Line(name=value["left"], cells=(show_value(value), show_value(effect) if effect else "—"))
            )
    return tuple(lines)


def _verdict(metric: object) -> str:
    if not isinstance(metric, dict):
        return str(metric)
    low, high = metric["interval"]
    return f"{metric['value']} [{low}, {high}]"
