"""Formats the privacy report of a training run: its verdict, what limits that verdict, and then the details."""

from typing import TYPE_CHECKING

from facechain.cli.common.output import columns, facts
from facechain.consensus.audit.privacy_claims import NOT_COVERED, UNNAMED

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.gan.measuring.privacy.attack_metrics import Attack, OperatingPoint
    from facechain.gan.measuring.privacy.report import PrivacyReport


def privacy_lines(report: PrivacyReport, *, verbose: bool) -> list[str]:
    """Return the report as text. Caveats and what was not measured are shown with or without `verbose`."""
    when = "only with --disclose measurements" if report.guarantee else "with the next batch"
    rows = [
        *_findings(report),
        *(("caveat", text) for text in _caveats(report)),
        *(("not measured", line) for line in report.missing),
        ("sheet", f"{report.sheet}, for the operator only"),
        ("record", f"{report.stage}, which is registered {when}"),
    ]
    lines = [f"VERDICT: {report.outcome}", f"guarantee: {report.statement}", "", *facts(rows)]
    if not verbose:
        return [*lines, "--verbose adds every attack and measurement"]
    return [
        *lines,
        "",
        "membership inference (0.5 is guessing; 95% confidence intervals)",
        *columns(
            ("attack", "unit", "members", "others", "AUC", "interval", "TPR at 0.1% FPR", "TPR at 1% FPR"),
            [*(_row(attack) for attack in report.attacks), *_guarantee_row(report)],
        ),
        "",
        *facts(
            (key.replace("_", " "), f"{value:.3g}" if isinstance(value, float) else value)
            for key, value in (*report.guarantee.items(), *report.measured.items())
        ),
    ]


def _findings(report: PrivacyReport) -> Iterator[tuple[str, str]]:
    measured = report.measured
    nearer = measured["nearer_to_training_than_to_held_out"]
    if report.framing_warning is not None:
        yield (
            "copying",
            "not tested, because the generated faces are framed differently from the training data",
        )
    elif not report.tests_copying:
        yield (
            "copying",
            "not tested, because the generated faces are too much alike. Look for copies on the sheet",
        )
    else:
        yield "copying", f'"nearer to training" is {nearer:.2f}, where 0.5 is chance and 1 is pure copying'
    if "verifier" in measured:
        generated, strangers = (measured[f"verifier_accepts_{who}"] for who in ("generated", "strangers"))
        accepts = f"takes {generated:.1%} of the generated faces for someone in the training data"
        yield "face verifier", f"{accepts}, and {strangers:.1%} of the real faces of people who are not in it"
    if "filter" in measured:
        rejected = (
            f"{measured['filter_generated_rejected']:,} of {measured['generated_images']:,} generated faces"
        )
        planted = f"{measured['filter_planted_rejected']:,} of {measured['filter_planted']:,} planted training faces"
        yield "release filter", f"rejects {rejected}, and {planted}"


def _caveats(report: PrivacyReport) -> Iterator[str]:
    from facechain.gan.producing.filtering.release_filter import NOT_MEASURED

    yield (
        "with this many generated images, a generator that only copies its training images may get an AUC as low as "
        f"{report.copier_auc:.2f}"
    )
    if NOT_COVERED in report.guarantee:
        yield f"ε does not cover: {report.guarantee[NOT_COVERED]}"
    if UNNAMED in report.measured:
        yield str(report.measured[UNNAMED])
    if unmeasured := [
        key.replace("_", " ") for key, value in report.measured.items() if value == NOT_MEASURED
    ]:
        yield f"{', '.join(unmeasured)}: {NOT_MEASURED}"


def _row(attack: Attack) -> tuple[str, ...]:
    return (
        attack.name,
        attack.unit,
        f"{attack.members:,}",
        f"{attack.non_members:,}",
        f"{attack.auc:.3f}",
        f"{attack.low:.3f} to {attack.high:.3f}",
        *(_operating(point) for point in attack.points),
    )


def _guarantee_row(report: PrivacyReport) -> list[tuple[str, ...]]:
    """Return a table row with the highest success rates that differential privacy allows any attack on the generator.

    The row is returned in a list, which is empty if the generator was trained without differential privacy.
    """
    cells = [f"at most {share:.2%}" for share in report.bounds.values()]
    name = f"any attack, by the guarantee per {report.guarantee.get('dp_unit')}"
    return [(name, "", "", "", "", "", *cells)] if cells else []


def _operating(point: OperatingPoint) -> str:
    if point.true_positive_rate is None:
        return point.note
    return f"{point.true_positive_rate:.2%}" + (f" ({point.note})" if point.note else "")
