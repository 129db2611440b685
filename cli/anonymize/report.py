"""Prints what `facechain anonymize` has done, and how the output folder compares with its record."""

from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.failed_files import raise_failures
from facechain.cli.common.output import emit, say, say_note, say_warning
from facechain.consensus.base.display import counted

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.media.anonymization.anonymize_folder import AnonymizationReport, AnonymizedFile
    from facechain.system.files.s3_folders import S3Path

OPTIONS: Final = {
    "replace": "--no-replace",
    "cover": "--cover",
    "keep_credit": "--keep-credit",
    "max_size": "--max-size",
    "quality": "--quality",
}


def print_report(report: AnonymizationReport, out: Path | str, *, as_json: bool) -> None:
    """Print the results and warnings of anonymising photographs. If any failed, raise the first one's error."""
    from facechain.system.files.s3_folders import location_of

    content = {
        "images": [_file_json(file) for file in report.files],
        "without_face": [str(file.result) for file in report.without_face],
        "failed": [{"image": item.source, "error": item.error.diagnostics()} for item in report.failed],
        "without_photograph": report.without_photograph,
        "contact_sheet": report.contact_sheet and str(report.contact_sheet),
        "folder": asdict(report.folder),
        "warnings": report.warnings,
    }
    new = [file for file in report.files if not file.is_from_earlier_run]
    undecided = {location_of(out) / item.name: item.undecided for item in report.folder.visible}
    lines = [
        f"{file.result}: {_outcome(file, undecided.get(file.result, 0))}"
        for file in sorted(new, key=lambda file: not file.faces)
    ]
    if earlier := sum(file.is_from_earlier_run and not file.is_changed for file in report.files):
        lines.insert(0, f"{counted(earlier, 'image')} already finished by an earlier run")
    emit(content, as_json=as_json, lines=lines)
    for file in report.files:
        for note in file.notes:
            say_note(f"{file.result}: {note}")
        for warning in () if file.is_checked else file.warnings:
            say_warning(f"{file.result}: {warning}")
    if report.without_face:
        say_warning(
            f"no face was found in {counted(len(report.without_face), 'image')}; only metadata was removed"
        )
    _warn_of_other_options(report)
    if rewritten := sum(file.is_rewritten for file in report.files):
        say_note(
            f"{counted(rewritten, 'earlier result')} changed. Replace any copies that you have published. If "
            "you registered an image whose pixels have now changed, submit it again and retract the earlier "
            "registration."
        )
    _say_folder(report, location_of(out))
    raise_failures((item.source, item.error) for item in report.failed)


def _say_folder(report: AnonymizationReport, out: Path | S3Path) -> None:
    """Say what the whole output folder shows, including the results of other runs."""
    from facechain.media.anonymization.contact_sheet import LIMITS

    folder, failed = report.folder, {item.source for item in report.failed}
    printed = {file.result for file in report.files if not file.is_from_earlier_run}
    for item in folder.visible:
        if out / item.name not in printed:
            say_note(f"{out / item.name}: {', '.join(_visible(item.kept, item.dropped, item.undecided))}")
    if left := report.without_photograph:
        say_note(
            f"the photographs of {counted(len(left), 'earlier result')}, such as {out / left[0]}, were not "
            "given this time. If you deleted a photograph because it must not be published, delete its result too."
        )
    for warning in report.warnings:
        say_warning(warning)
    for name, problem in folder.problems():
        if str(out / name) not in failed:
            say_warning(f"{out / name} {problem}")
    if folder.checked:
        others = len(folder.other_files)
        beside = f" The folder also has {counted(others, 'other file')}." if others else ""
        say(f"A person has checked {folder.checked:,} of {counted(folder.results, 'image')}.{beside}")
    if report.contact_sheet and (folder.checked < folder.results or folder.other_files):
        say(
            f"Look for missed faces before you publish: add --review, or open {report.contact_sheet}. {LIMITS}"
        )


def _warn_of_other_options(report: AnonymizationReport) -> None:
    for name, option in OPTIONS.items():
        if files := [file for file in report.files if name in file.other_options]:
            say_warning(
                f"a different {option} setting still applies to {counted(len(files), 'earlier result')}, such as "
                f"{files[0].result}. To apply the new setting, use a different --out, or delete the results and "
                "run the command again."
            )


def _file_json(file: AnonymizedFile) -> dict[str, Any]:
    return {
        "image": file.source,
        "result": str(file.result),
        "faces": [
            {
                "box": list(face.box),
                "replaced": face.is_replaced,
                "fill_reason": face.fill_reason,
                "stand_in": face.has_stand_in,
            }
            for face in file.faces
        ],
        "boxes": file.boxes,
        "kept": file.kept,
        "dropped": file.dropped,
        "suggestions": file.suggestions,
        "changed": file.is_changed,
        "checked": file.is_checked,
        "rewritten": file.is_rewritten,
        "marked": file.is_marked,
        "from_earlier_run": file.is_from_earlier_run,
        "other_options": list(file.other_options),
        "notes": list(file.notes),
        "warnings": list(file.warnings),
    }


def _outcome(file: AnonymizedFile, undecided: int) -> str:
    from facechain.media.faces.cover_reasons import explain_fills

    replaced = sum(face.is_replaced for face in file.faces)
    phrases = [f"{counted(replaced, 'face')} replaced"] if replaced else []
    if stand_ins := sum(face.has_stand_in for face in file.faces):
        phrases[0] += f" ({stand_ins:,} from stand-ins)"
    phrases += explain_fills(face.fill_reason for face in file.faces if not face.is_replaced)
    if file.boxes:
        phrases.append(f"{counted(len(file.boxes), 'rectangle')} covered")
    outcome = ", ".join(phrases + _visible(len(file.kept), len(file.dropped), undecided)) or "no face found"
    if file.suggestions and not file.is_checked:
        outcome += f"; {counted(file.suggestions, 'uncertain detection')} left visible (see --review)"
    return outcome


def _visible(kept: int, dropped: int, undecided: int) -> list[str]:
    cause = "dropped or missed under an earlier release," if undecided else "dropped"
    phrases = [f"{counted(kept, 'real face')} kept"] if kept else []
    return phrases + ([f"{counted(dropped, 'detection')} {cause} and left visible"] if dropped else [])
