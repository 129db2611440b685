"""Formats the result of `facechain evaluate`: the well-known figures first, then their caveats, then all the rest."""

import math
from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import columns, facts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.gan.measuring.metrics.evaluate import Evaluation
    from facechain.gan.measuring.metrics.results_and_intervals import MetricResult

_FULL_NAMES: Final = {
    "fid": "FID",
    "kid": "KID",
    "inception_score": "Inception score",
    "fd_inception_torchvision": "FID",
    "kd_inception_torchvision": "KID",
}
_KINDS: Final = {
    "fd": "Fréchet distance",
    "kd": "kernel distance",
    "precision": "precision",
    "recall": "recall",
    "is": "Inception score",
}
"""The names of the figures that are always shown: by a metric's full name, or else by its first word."""
_TORCHVISION: Final = (
    "the FID and the Inception score of inception_torchvision use torchvision's weights. Published figures usually "
    "use TensorFlow's weights, so they will differ from these"
)


def evaluation_lines(result: Evaluation, subject: str, *, verbose: bool) -> list[str]:
    """Return the text for an evaluation of `subject`, which names the generator or the images."""
    count, real = len(result.generated), len(result.unseen)
    lines = [
        f"EVALUATED: {subject}",
        f"{count:,} generated faces against {real:,} real faces of held-out people",
    ]
    named = [measure for measure in result.measures if _name(measure)]
    for network in dict.fromkeys(map(_network, named)):
        lines += ["", *_table(network, [measure for measure in named if _network(measure) == network])]
    lines += ["", *facts([*_notes(result, named), *_not_measured(result, named)])]
    if verbose:
        return [*lines, "", *_all_figures(result)]
    return [*lines, "--verbose adds the pixel statistics, the speed and all other figures"]


def _name(measure: MetricResult) -> str | None:
    return _FULL_NAMES.get(measure.name) or _KINDS.get(measure.name.partition("_")[0])


def _network(measure: MetricResult) -> str:
    return measure.space.partition(",")[0]


def _table(network: str, measures: list[MetricResult]) -> list[str]:
    """Return a row for each figure of one network. Each was measured for the generated faces, and then for real ones."""
    rows = []
    for name in dict.fromkeys(measure.name for measure in measures):
        ours, *real = (measure for measure in measures if measure.name == name)
        rows.append((str(_name(ours)), _with_interval(ours), _with_interval(real[0]) if real else ""))
    return columns((f"network: {network}", "generated (95% interval)", "real faces (95% interval)"), rows)


def _with_interval(measure: MetricResult) -> str:
    """Round a figure to three digits, and its interval to the same decimal place. A share has two decimals."""
    largest = max(abs(value or 0) for value in (measure.value, measure.low, measure.high))
    decimals = min(5, max(0, 2 - math.floor(math.log10(largest or 1))))
    if measure.name.startswith(("precision", "recall")):
        decimals = 2
    interval = (
        "" if measure.low is None else f" ({measure.low:z.{decimals}f} to {measure.high:z.{decimals}f})"
    )
    return f"{measure.value:z.{decimals}f}{interval}"


def _notes(result: Evaluation, named: list[MetricResult]) -> Iterator[tuple[str, str]]:
    from facechain.gan.measuring.metrics.evaluate import GENERATED, TRAINING_FACES

    if not named:
        return
    count, baseline = len(result.generated), int(str(result.facts[TRAINING_FACES]))
    yield (
        "real faces",
        "show what a perfect generator would score; lower distances and higher scores are better",
    )
    own = [measure for measure in named if measure.left.startswith(GENERATED)]
    for text in dict.fromkeys(f"the {_name(measure)} is {measure.stamp}" for measure in own if measure.stamp):
        yield "caveat", text
    for network, left in dict.fromkeys((_network(measure), measure.left) for measure in own):
        if left != f"{GENERATED} ({count})":
            yield (
                "caveat",
                f"the figures of {network} come from an earlier evaluation, with the sample {left}",
            )
    if baseline < count:
        unequal = (
            f"the figures for real faces rest on {baseline:,} faces, and the generated ones on {count:,}"
        )
        yield "caveat", f"{unequal}. To compare like with like, use --count {baseline}"
    if any(measure.name.endswith("_inception_torchvision") for measure in named):
        yield "caveat", _TORCHVISION


def _not_measured(result: Evaluation, named: list[MetricResult]) -> Iterator[tuple[str, str]]:
    from facechain.gan.measuring.metrics.evaluate import NO_DISCRIMINATOR

    if not named:
        yield "not measured", "distances, precision and recall, because of --no-distances"
    if not result.speed:
        yield "not measured", "the speed and the discriminator's accuracy, which need the generator"
    elif result.judgement is None:
        yield "not measured", f"the discriminator's accuracy: {NO_DISCRIMINATOR}"


def _all_figures(result: Evaluation) -> list[str]:
    lines = []
    for measure in result.measures:
        interval = f" [{measure.low:.4g}, {measure.high:.4g}]" if measure.low is not None else ""
        against = f" against {measure.right}" if measure.right else ""
        lines.append(f"{measure.name:<34} {measure.value:>10.4g}{interval}  {measure.left}{against}")
    if result.judgement is not None:
        matrix = result.judgement
        lines.append(
            f"discriminator: {matrix.true_real} of {matrix.true_real + matrix.false_fake} held-out faces "
            f"and {matrix.true_fake} of {matrix.true_fake + matrix.false_real} fakes recognised at "
            f"{matrix.threshold_method}, area {matrix.auc:.3f} [{matrix.auc_interval[0]:.3f}, "
            f"{matrix.auc_interval[1]:.3f}]"
        )
    codec = result.codec
    lines.append(
        f"PNG {codec.png_encode_ms:g} ms to encode and {codec.png_decode_ms:g} ms to decode, commitment "
        f"{codec.commit_ms:g} ms, {codec.png_bytes} bytes per image"
    )
    lines += [
        f"speed at batch size {item.batch}: {item.images_per_second:g} images/s, {item.latency_ms:g} ms per call"
        for item in result.speed
    ]
    return lines
