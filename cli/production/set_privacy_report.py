"""The part of `facechain privacy-report` that checks a finished set of faces with the user's recogniser."""

import hashlib
import os
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.cli.common.generator_options import PRINTED
from facechain.cli.common.output import columns, emit, facts, say, say_warning
from facechain.consensus.base.steps import Step

from .next_steps import say_next
from .produce_progress import moving_bars

if TYPE_CHECKING:
    from facechain.gan.measuring.privacy.set_people import Separation
    from facechain.gan.measuring.privacy.set_report import PeopleReport, SetReport
    from facechain.gan.models.recognition.real_people import Share
    from facechain.system.data_dir import DataDir


def default_sheet(data_dir: DataDir, images: Path) -> Path:
    """Return a place in the data directory for the sheet of the set `images`. Each set has its own."""
    from facechain.gan.measuring.privacy.pair_sheet import FOLDER

    place = hashlib.sha256(os.fsencode(images.resolve())).hexdigest()[:12]
    return data_dir.root / FOLDER / f"closest-pairs-{place}.png"


def check_set(
    images: Path,
    *,
    data: Path,
    recognizer: Path,
    detector: Path | None,
    false_match_rate: float,
    sheet: Path,
    folders_are_people: bool | None,
    as_json: bool,
    verbose: bool = False,
) -> None:
    """Compare the set `images` with the real faces `data`, and print the report."""
    from facechain.gan.measuring.privacy.set_report import open_comparison, open_set, report_on_set
    from facechain.gan.measuring.run_commands import command

    folder = open_set(images, data, sheet, folders_are_people=folders_are_people)
    for remark in folder.statistics.remarks:
        say(f"{images.name}: {remark}")
    with moving_bars() as progress:
        real = open_comparison(
            folder,
            data,
            recognizer=recognizer,
            detector=detector,
            false_match_rate=false_match_rate,
            on_progress=progress,
        )
        PRINTED.census(data.name, real.census)
        report = report_on_set(folder, real, sheet, progress)
    emit(report.to_json(), as_json=as_json, lines=_lines(report, verbose=verbose))
    for warning in report.warnings:
        say_warning(warning)
    if report.matches or not report.is_reliable:
        say_next(
            f"look at the closest pairs in {report.sheet}, and remove the images that show a real person"
        )
    else:
        say_next(
            Step(
                "to see what registering the set would publish, run ",
                command("submit", "--batch", images, "--dry-run"),
            )
        )


def _lines(report: SetReport, *, verbose: bool) -> list[str]:
    rows = [
        (
            pair.image,
            pair.real,
            pair.by or "",
            "no face" if pair.similarity is None else f"{pair.similarity:.3f}",
        )
        for pair in report.matches
    ]
    shares = (
        ("images that match a real person", report.matched, report.interval),
        ("other real people who match by chance", report.strangers, report.strangers_interval),
    )
    method = report.method
    details = (
        ("real images", f"{method['references']:,}"),
        ("threshold", f"{method['threshold']:.3f}"),
        ("recogniser's SHA-256", method["recognizer_sha256"]),
        ("recogniser's input", method["recognizer_input"]),
    )
    return [
        f"VERDICT: {_verdict(report)}",
        "",
        *([*columns(("image", "real image", "matched by", "similarity"), rows), ""] if rows else []),
        *(f"not checked: {reason}" for reason in report.unreadable.values()),
        *facts(
            (name, f"{_share(share)}; 95% interval {low:.1%} to {high:.1%}")
            for name, share, (low, high) in shares
        ),
        *(_people_lines(report.people) if report.people else []),
        "",
        *facts((*(details if verbose else ()), ("sheet for the operator only", report.sheet))),
    ]


def _verdict(report: SetReport) -> str:
    copies = sum(pair.by == "pixels" for pair in report.matches)
    if report.is_above_chance:
        return "The set matches real people more often than chance explains."
    if not report.is_reliable:
        found = f"The set has copies of real images ({copies:,}). " if copies else ""
        return f"{found}The comparison was unreliable, so the set may show more real people than were found."
    if copies:
        return f"The set has copies of real images ({copies:,}). Its share of matches is not clearly above chance."
    return "The set's share of matches is not clearly above chance. A single match may still be real, so look at the sheet."


def _people_lines(people: PeopleReport) -> list[str]:
    from facechain.gan.models.recognition.real_people import VERIFICATION_RATE

    def row(name: str, group: Separation) -> tuple[str, ...]:
        return name, f"{group.people:,}", _share(group.same_person), _share(group.different_people)

    tone = "skin tone" if people.is_tone_labelled else "measured skin tone"
    rows = [row("all", people.everybody), *(row(*item) for item in people.by_skin_tone.items())]
    return [
        "",
        (
            f"matching pairs within the set, at a threshold where {VERIFICATION_RATE:.1%} of pairs of different "
            "real people match"
        ),
        *columns((tone, "people", "one person", "different people"), rows),
        f"pairs of the same real person: {_share(people.real_same_person)}",
    ]


def _share(share: Share) -> str:
    return (
        "not measured" if share.rate is None else f"{share.rate:.2%} ({share.matches:,} of {share.total:,})"
    )
