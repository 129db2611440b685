"""Defines `facechain privacy-report`, and the differential privacy options of `facechain train`."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..common.generator_options import device_option, load_faces
from ..common.options import Command, add_options, examples, json_option, path_option
from ..common.output import columns, emit, facts, say
from ..errors import UsageError

if TYPE_CHECKING:
    from ...gan.model.config import TrainingConfig
    from ...gan.privacy.attack_metrics import Attack, OperatingPoint
    from ...gan.privacy.report import PrivacyReport

UNITS = ("image", "identity")


def dp_options(command: Command) -> Command:
    """Add the options for training with differential privacy: `--dp-epsilon`, `--dp-delta` and `--dp-unit`.

    The command receives them as three keyword arguments.
    """
    return add_options(
        command,
        click.option(
            "--dp-epsilon",
            type=click.FloatRange(0, min_open=True),
            default=None,
            help="Train with differential privacy and stop before this ε is exceeded. [default: not private]",
        ),
        click.option(
            "--dp-delta",
            type=float,
            default=None,
            help="δ of the guarantee; below 1 / number of records. [default: 1e-05]",
        ),
        click.option(
            "--dp-unit",
            type=click.Choice(UNITS),
            default=None,
            help="What the guarantee protects: one image, or all images of one person. With 'image', the ε of a person with several images is much larger. [default: image]",
        ),
    )


def with_privacy(
    config: "TrainingConfig", *, epsilon: float | None, delta: float | None, unit: str | None
) -> "TrainingConfig":
    """Return `config` set up for differential privacy with `epsilon` and `delta`, or unchanged without `epsilon`.

    `unit` says what is protected: one image, or all images of one person. Raises UsageError if `delta` or
    `unit` is given without `epsilon`.
    """
    import dataclasses

    from ...gan.model.config import PrivacyConfig, PrivacyUnit

    if epsilon is None:
        if delta is not None or unit is not None:
            raise UsageError("--dp-delta and --dp-unit need --dp-epsilon")
        return config
    privacy = PrivacyConfig(unit=PrivacyUnit(unit or UNITS[0]), epsilon=epsilon)
    if delta is not None:
        privacy = dataclasses.replace(privacy, delta=delta)
    return dataclasses.replace(config, privacy=privacy)


def made_private(config: "TrainingConfig") -> "TrainingConfig":
    """Return `config` without the features that training with differential privacy cannot use.

    Each change is reported on stderr. If `config` does not ask for differential privacy, it is returned
    unchanged.
    """
    from ...gan.training.dp.adjust_config import changes, private_recipe

    if not config.privacy.active:
        return config
    for line in changes(config):
        say(f"private training: {line}")
    return private_recipe(config)


@click.command(
    epilog=examples(
        "facechain privacy-report run --data faces.zip",
        "facechain privacy-report run --data faces.zip --generated 10000 --probes 20000 --json",
    )
)
@click.argument("run", type=click.Path(path_type=Path, exists=True, file_okay=False))
@path_option(
    "--data",
    exists=True,
    required=True,
    help="The data set the run was trained on; its held-out people are the non-members.",
)
@click.option(
    "--generated", type=click.IntRange(1), default=2_000, help="Images to generate and compare with."
)
@click.option(
    "--probes",
    type=click.IntRange(1),
    default=3_000,
    help="Training images to attack, and as many of held-out people; whole people are drawn.",
)
@click.option(
    "--false-match-rate",
    type=float,
    default=1e-5,
    help="Share of pairs of different people that the release filter and the face verifier may take for a match.",
)
@click.option(
    "--verifier/--no-verifier",
    default=True,
    help="Measure how often a face verifier accepts a generated face as a training person (extra 'face'). "
    "It takes about 10 ms for each face in the data set.",
)
@device_option
@json_option
def privacy_report(
    *,
    run: Path,
    data: Path,
    generated: int,
    probes: int,
    false_match_rate: float,
    verifier: bool,
    device: str,
    as_json: bool,
) -> None:
    """Test what a generator reveals about its training faces.

    The command runs privacy attacks, and adds their summary figures to RUN/stage.json. It also writes a sheet
    of the nearest training faces to RUN/operator-only. That sheet shows real people, so do not share it.
    """
    from ...gan.device import open_device
    from ...gan.model.checkpoints import GENERATOR_FILE, load_generator
    from ...gan.privacy.report import ReportOptions, data_of_run, report_on

    about = data_of_run(run)
    people = load_generator(run / GENERATOR_FILE).config.people
    faces = load_faces(data, int(about["resolution"]), people=people)
    options = ReportOptions(
        generated=generated, probes=probes, false_match_rate=false_match_rate, verifier=verifier
    )
    report = report_on(
        run,
        faces,
        device=open_device(device, bf16=False),
        options=options,
        on_step=lambda step: say(f"{step} …"),
    )
    emit(report.to_json(), as_json=as_json, lines=_lines(report))
    for warning in report.person.warnings:
        say(f"warning: {warning}")


def _lines(report: "PrivacyReport") -> list[str]:
    leaks = sorted({attack.name for attack in report.attacks if attack.succeeds})
    return [
        f"guarantee: {report.statement}",
        *(f"  {line}" for line in facts(report.guarantee.items())),
        "",
        "membership inference (0.5 is guessing; intervals hold 95%)",
        *columns(
            ("attack", "unit", "members", "others", "AUC", "interval", "TPR at 0.1% FPR", "TPR at 1% FPR"),
            [*(_row(attack) for attack in report.attacks), *_guarantee_row(report)],
        ),
        f"succeeds: {', '.join(leaks) or 'none'}",
        *_verifier_lines(report),
        "",
        *facts((key.replace("_", " "), value) for key, value in report.measured.items()),
        *(f"not measured: {line}" for line in report.missing),
        "",
        f"sheet for the operator only: {report.sheet}",
        f"record: {report.stage}",
    ]


def _verifier_lines(report: "PrivacyReport") -> list[str]:
    measured = report.measured
    if "verifier" not in measured:
        return []
    return [
        "",
        f"A face verifier accepts {measured['verifier_accepts_generated']:.1%} of the generated faces as a training person,",
        f"and {measured['verifier_accepts_strangers']:.1%} of the real faces of strangers.",
    ]


def _row(attack: "Attack") -> tuple[str, ...]:
    return (
        attack.name,
        attack.unit,
        f"{attack.members:,}",
        f"{attack.non_members:,}",
        f"{attack.auc:.3f}",
        f"{attack.low:.3f} to {attack.high:.3f}",
        *(_operating(point) for point in attack.points),
    )


def _guarantee_row(report: "PrivacyReport") -> list[tuple[str, ...]]:
    """Return a table row with the highest success rates that differential privacy allows any attack on the generator.

    The row is returned in a list, which is empty if the generator was trained without differential privacy.
    """
    cells = [f"at most {share:.2%}" for share in report.bounds.values()]
    name = f"any attack, by ε and δ per {report.guarantee.get('dp_unit')}"
    return [(name, "", "", "", "", "", *cells)] if cells else []


def _operating(point: "OperatingPoint") -> str:
    if point.true_positive_rate is None:
        return point.note
    return f"{point.true_positive_rate:.2%}" + (f" ({point.note})" if point.note else "")
