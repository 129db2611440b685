"""`facechain read` shows the manifests, labels and watermarks in image files, without contacting a node."""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.common.certificate_options import trust_lists_option
from facechain.cli.common.options import data_dir_option, examples, json_option
from facechain.cli.common.output import emit_report, facts, notes_at_end, say, say_left_out, show, show_fitted
from facechain.cli.common.path_types import PathType
from facechain.cli.common.watermark_options import trustmark_models_option
from facechain.cli.errors import ExitCode, UsageError
from facechain.cli.terminal_text import escaped
from facechain.consensus.base.steps import Command, Plan, Step
from facechain.media.watermark.trustmark_reader import TrustMarkReader
from facechain.system.command_lines import join_words
from facechain.system.errors import ExplainedError

if TYPE_CHECKING:
    from facechain.media.marks.facts.trust_lists import TrustLists
    from facechain.system.data_dir import DataDir

RESULTS: Final = {
    ExitCode.OK: "marked",
    ExitCode.NOT_FOUND: "no-mark",
    ExitCode.FAILED: "invalid",
}
UNREADABLE: Final = "unreadable"
STATES: Final = {
    "trusted": "valid, and the signer is on your trust list",
    "valid": "valid, but the signer is not on your trust list",
    "invalid": "NOT VALID",
    "elsewhere": "not in the file, and not fetched",
}
UNKNOWN_SIGNER: Final = "signingCredential.untrusted"

_IMAGE: Final = {
    True: "unchanged since it was signed",
    False: "CHANGED since it was signed",
    None: "cannot be checked: the signature does not cover the file as C2PA requires",
}
_SIGNATURE: Final = {True: "valid", False: "INVALID", None: "not checked"}
_CERTIFICATE: Final = {
    "expired": "expired or not yet valid, and no trusted timestamp shows that it was valid when the image was signed",
    "unsuitable": "not intended for signing manifests",
    "revoked": "REVOKED",
    "unchecked": "not checked",
}
_TIME_STAMP: Final = {
    "trusted": "by an authority that you trust",
    "untrusted": "by an authority that is not on your trust list",
    "invalid": "invalid",
    "unchecked": "its authority was not checked",
}
_ORIGIN: Final = {
    "generated": "generated",
    "composite": "has generated parts",
    "camera": "taken by a camera",
    "other": "neither generated nor taken by a camera",
}
_RELATIONSHIP: Final = {"parentOf": "parent", "componentOf": "component", "inputTo": "input"}

_Row = tuple[str, object]


@click.command(
    context_settings={"allow_extra_args": True},  # they are refused below, with better advice than click's
    epilog=examples(
        "facechain read face.png",
        "facechain read downloads/",
        "facechain read face.png --trust root.pem --json",
    ),
)
@click.argument("image", type=PathType(exists=True))
@trust_lists_option
@trustmark_models_option
@data_dir_option
@json_option
def read(
    *,
    image: Path,
    trust_lists: TrustLists,
    trustmark_models: Path | None,
    data_dir: DataDir,  # noqa: ARG001 - its settings name the trust lists
    as_json: bool,
) -> int:
    """Show the marks in an image file, without contacting a node.

    The output includes C2PA manifests, the unsigned labels that generators write, and facechain's watermark. IMAGE
    may also be a folder or zip archive. Links in the image are never followed.

    Exit codes: 0 the marks are valid, 1 the file has none, 2 they are invalid or the image was changed.
    """
    from facechain.media.files.image_finder import is_folder_or_archive
    from facechain.system.files.file_sources import read_path

    if others := click.get_current_context().args:
        paths = [str(image), *others]
        raise UsageError(
            f"read takes one file or folder, but {len(paths)} were given",
            advice=Plan(
                Step("read them one at a time, beginning with ", _command("read", str(image))),
                Step(
                    "or check them all at once, including against the registry, with ",
                    _command("detect", *paths),
                ),
            ),
        )
    answer = partial(_answer, trust=trust_lists, trustmarks=TrustMarkReader(trustmark_models, notes_at_end()))
    if is_folder_or_archive(image):
        return _read_many(image, answer, as_json=as_json)
    result = answer(read_path(str(image)))
    if result.lines:
        emit_report(result.content, as_json=as_json, lines=result.lines)
    else:
        lines = [
            f"NOT FOUND: no mark was found in {image}",
            "This proves nothing, because marks are easy to remove.",
        ]
        step = Step("to search the registry, run ", _command("detect", str(image)))
        emit_report(result.content, as_json=as_json, lines=lines, step=step)
    return result.exit_code


def _command(*words: str) -> Command:
    return Command(join_words(["facechain", *words]))


def _answer(data: bytes, *, trust: TrustLists, trustmarks: TrustMarkReader) -> ReadResult:
    from facechain.media.marks.mark_summary import read_marks, read_watermarks

    metadata = read_marks(data, trust=trust)
    marks = metadata or {"manifest": None, "source_field": None, "labels": [], "manifests": {}}
    marks |= read_watermarks(data, trustmarks)
    state = marks["manifest"] and marks["manifest"]["state"]
    exit_code = ExitCode.FAILED if state == "invalid" else ExitCode.OK
    if (metadata is None or state == "elsewhere") and not (marks["watermark"] or marks["trustmark"]):
        exit_code = ExitCode.NOT_FOUND
    lines = _marks_lines(marks)
    return ReadResult(exit_code=exit_code, content=marks, lines=lines)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadResult:
    """The result of `facechain read` for one image: its exit code, and the marks that were found, as JSON and as text."""

    exit_code: ExitCode
    content: dict[str, Any]
    lines: list[str]


def _read_many(path: Path, answer: Callable[[bytes], ReadResult], *, as_json: bool) -> int:
    """Run `facechain read` on each image in a folder or archive, and return the most severe exit code.

    `answer` computes the result for one image file's bytes. This function prints the results.
    """
    from facechain.cli.output_formatting.answer import first_word
    from facechain.cli.output_formatting.bulk_audit_lines import ResultRow, counts_text, summary
    from facechain.media.files.image_finder import each_image

    rows = []
    for image in each_image([path], on_left_out=say_left_out):
        try:
            result = answer(image.read())
        except ExplainedError as error:
            reason = error.diagnostics()
            result = ReadResult(
                exit_code=ExitCode(error.exit_code), content={"error": reason}, lines=[reason]
            )
        row = ResultRow(
            subject=image.name, result=RESULTS.get(result.exit_code, UNREADABLE), exit_code=result.exit_code
        )
        rows.append(row)
        if as_json:
            show(
                json.dumps(
                    {"subject": row.subject, "result": row.result, "exit_code": row.exit_code}
                    | (result.content if result.lines else {})
                )
            )
            continue
        show_fitted(f"{first_word(row.result)}  {row.subject}")
        for line in result.lines:
            show_fitted(f"  {line}")
    total = summary(rows)
    say(f"{len(rows)} read: {counts_text(total['results'])}")
    return int(total["exit_code"])


def _marks_lines(marks: Mapping[str, Any]) -> list[str]:
    """Format what was found in an image file as text lines: its C2PA manifest, metadata labels and watermarks."""
    rows = [
        *(() if marks["manifest"] is None else _manifest_rows(marks["manifest"])),
        ("source (IPTC field)", marks["source_field"]),
        *(("unsigned label", f"{label['tool']}, in {label['field']}") for label in marks["labels"]),
        ("watermark", marks["watermark"]),
        ("watermark", marks["watermark_not_checked"] and f"not checked: {marks['watermark_not_checked']}"),
        ("TrustMark", marks["trustmark"]),
    ]
    return facts((escaped(name), escaped(str(text))) for name, text in rows if text)


def _manifest_rows(manifest: Mapping[str, Any]) -> Iterator[_Row]:
    yield "manifest", STATES[manifest["state"]]
    yield "address", manifest["elsewhere"]
    steps = manifest["steps"]
    if not steps:
        return
    active = steps[0]
    yield "image", _IMAGE[manifest["image_unchanged"]]
    yield "signature", _SIGNATURE[active["signature_valid"]]
    yield "signer", _signer(active)
    yield "certificate", _CERTIFICATE.get(active["certificate"], active["certificate"])
    yield "timestamp", ", ".join(filter(None, (active["time"], _TIME_STAMP.get(active["time_stamp"]))))
    yield "problems", ", ".join(code for code in manifest["problems"] if code != UNKNOWN_SIGNER)
    if manifest["origin_step"] is not None:
        by = f", according to step {manifest['origin_step'] + 1}" if len(steps) > 1 else ""
        yield "origin", _ORIGIN[manifest["origin"]] + by
    yield "camera", active["camera"]
    yield "model", active["model"]
    yield "made with", ", ".join(active["software"])
    yield "source", ", ".join(manifest["sources"])
    yield "actions", ", ".join(manifest["actions"])
    yield "earlier files", len(manifest["earlier"]) or None
    if len(steps) > 1:
        yield from ((f"step {number}", _step(step)) for number, step in enumerate(steps, 1))
    for name, text in (manifest["registration"] or {}).items():
        yield f"registration: {'perceptual hash' if name == 'look' else name.replace('_', ' ')}", text


def _signer(step: Mapping[str, Any]) -> str:
    name = ", ".join(dict.fromkeys(filter(None, (step["signer"], step["organisation"])))) or "no name"
    return f"{name} ({'trusted' if step['signer_trusted'] else 'not trusted'})"


def _step(step: Mapping[str, Any]) -> str:
    role = "this file"
    if step["used_by"] is not None:
        role = f"{_RELATIONSHIP[step['relationship']]} of step {step['used_by'] + 1}"
    parts = [f"{role}, {'signed' if step['id'] else 'described'} by {_signer(step)}"]
    if not step["signature_valid"]:
        parts.append(f"signature {_SIGNATURE[step['signature_valid']]}")
    if step["certificate"] not in {"valid", "unchecked"}:
        parts.append(f"certificate {step['certificate']}")
    return "; ".join(filter(None, (*parts, ", ".join(step["actions"]), ", ".join(step["sources"]))))
