"""Formats the result of `facechain train` as text, in the layout of a receipt."""

from typing import TYPE_CHECKING

from facechain.cli.common.output import facts
from facechain.consensus.audit.privacy_claims import NOT_COVERED
from facechain.consensus.base.display import counted

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from facechain.gan.training.train_generator import RunResult, TrainingRun


def training_lines(run: TrainingRun, result: RunResult, distances: Mapping[str, object]) -> list[str]:
    """Return how a training run ended, where its generator is, and what it guarantees.

    `distances` has the figures of `--evaluate`, if it was given.
    """
    headline = f"TRAINED: {run.config.preset}, on {counted(result.images_seen, 'image')}"
    if not result.finished:
        planned = counted(run.trainer.last_step * run.config.batch, "image")
        headline = f"STOPPED: {run.config.preset}, after {result.images_seen:,} of {planned}"
    elif run.is_cut_short_by_budget:
        headline += f" of the planned {run.config.total_images:,}, because the privacy budget is spent"
    processes = f", {run.group.size} processes" if run.group.size > 1 else ""
    rows = [
        ("generator", result.generator),
        ("speed", f"{result.images_per_second:,.1f} images/s on {run.trainer.device.label}{processes}"),
        *_privacy_rows(run.privacy_facts()),
        *_distance_rows(distances),
    ]
    return [headline, *facts(rows)]


def _privacy_rows(guarantee: Mapping[str, object]) -> Iterator[tuple[str, object]]:
    if "dp_epsilon" not in guarantee:
        yield "privacy", "no differential privacy"
        return
    yield "privacy", f"ε = {guarantee['dp_epsilon']}, δ = {guarantee['dp_delta']} ({guarantee['privacy']})"
    yield "not covered", guarantee[NOT_COVERED]


def _distance_rows(distances: Mapping[str, object]) -> Iterator[tuple[str, object]]:
    if distances:
        from facechain.gan.measuring.metrics.frechet import METRIC

        compared = f"{METRIC}, {distances['evaluated_images']} faces each"
        baseline = distances[f"{METRIC}_training_faces"]
        yield (
            "distance",
            f"{distances[METRIC]} from held-out faces, and {baseline} for training faces ({compared})",
        )
