"""Formats the manifests, labels and watermarks of one image as text, for `facechain read`."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from facechain.cli.common.output import facts
from facechain.cli.terminal_text import escaped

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


def marks_lines(marks: Mapping[str, Any]) -> list[str]:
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
