"""Formats what `facechain verify` found out about a signed detection result, as JSON and as text."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from facechain.consensus.base.display import time_text
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Step
from facechain.media.marks.certificates import name_of
from facechain.media.verdict.signed_result import MEANING, SignedResult

from .answer import Answer

if TYPE_CHECKING:
    from facechain.client.auditing.image.detection_result_file import CheckedResult

_RESULTS = {ExitCode.OK: "verified", ExitCode.FAILED: "failed", ExitCode.UNVOUCHED: "unvouched"}


def result_json(checked: CheckedResult) -> dict[str, Any]:
    """Return the outcome of checking a signed detection result as the object that --json prints."""
    signed = checked.signed
    content = {
        "result": _RESULTS[checked.exit_code],
        "headline": _headline(checked),
        "signature_valid": signed is not None,
        "signer_trusted": signed is not None and checked.distrust is None,
        "file_matches": checked.is_of_image,
    }
    if signed is None:
        return content
    detector = signed.detector
    return content | {
        "signer": _signer(signed),
        "sha256": signed.file_hash.hex(),
        "time": signed.time.isoformat(),
        "detector": {
            "url": detector.url,
            "node_key": detector.node_key.hex(),
            "software": detector.software,
            "network_id": detector.network_id.hex(),
            "height": detector.height,
        },
        "detection": signed.detection,
        "meaning": MEANING,
    }


def result_answer(checked: CheckedResult) -> Answer:
    """Return the answer about a signed detection result."""
    result = {ExitCode.OK: "valid", ExitCode.FAILED: "failed", ExitCode.UNVOUCHED: "signer-not-trusted"}
    answer, signed = Answer(result=result[checked.exit_code], headline=_headline(checked)), checked.signed
    if signed is None or checked.problem:
        return replace(
            answer, step=Step("ask the sender for unmodified copies of the signed result and the image")
        )
    detector, detection = signed.detector, signed.detection
    compared = "the given file" if checked.is_of_image else "not compared; pass the image as well"
    option = "its authority with --trust FILE" if signed.certificates else "the key with --signer KEY"
    return replace(
        answer,
        notes=[*(["Anyone can create a file like this."] if checked.distrust else []), MEANING],
        rows=[
            ("result", f"{detection['result']}. {detection['headline']}"),
            *(("note", text) for text in (*detection["notes"], *detection["not_checked"])),
            ("file", f"SHA-256 {signed.file_hash.hex()} ({compared})"),
            ("date", time_text(signed.time)),
            ("detector", f"{detector.url or 'no address stated'}, {detector.software}"),
            ("network", f"{detector.network_id.hex()}, at block {detector.height}"),
        ],
        step=Step(f"if you trust this signer, specify {option}") if checked.distrust else None,
    )


def _headline(checked: CheckedResult) -> str:
    if checked.signed is None or checked.problem:
        return checked.problem
    signer = _signer(checked.signed)
    if checked.distrust is None:
        return f"This detection result was signed by {signer}, whom you trust."
    if checked.signed.certificates:
        signer = f"someone who calls themselves {signer}"
    return f"This detection result was signed by {signer}, but {checked.distrust}."


def _signer(signed: SignedResult) -> str:
    return (
        name_of(signed.certificates[0])
        if signed.certificates
        else f"node key {signed.detector.node_key.hex()}"
    )
