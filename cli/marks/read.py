"""`facechain read`: what the marks in a picture say, whoever set them."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from ...media.marks.marker_files import read_pem
from ...media.marks.trustmark_reader import TrustMarkReader
from ..common.options import examples, json_option
from ..common.output import emit, facts, say
from ..common.watermarking import trustmark_models_option
from ..errors import ExitCode, NotFoundError
from .read_many import Answer, read_many

STATES: Final = {
    "trusted": "intact, by a signer that you trust",
    "valid": "intact, by a signer that is unknown here",
    "invalid": "DOES NOT HOLD",
    "elsewhere": "not in the file, and not fetched",
}
UNKNOWN_SIGNER: Final = "signingCredential.untrusted"


@click.command(
    short_help="Tell what the marks in a picture say, whoever set them.",
    epilog=examples(
        "facechain read face.png",
        "facechain read downloads/",
        "facechain read face.png --trust root.pem --json",
    ),
)
@click.argument("image", type=click.Path(path_type=Path, exists=True))
@click.option(
    "--trust",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    metavar="FILE",
    help="Certificates, in PEM, of authorities that you trust.",
)
@trustmark_models_option
@json_option
def read(*, image: Path, trust: Path | None, trustmark_models: Path | None, as_json: bool) -> int:
    """Tell what IMAGE says of itself: its C2PA manifest, IPTC's field for how it was made, and facechain's watermark.

    IMAGE may be a folder or zip archive, which stands for all images in it.

    Nothing that the picture names is fetched. Exit codes: 0 the marks hold, 1 there are none, 2 they do not hold.
    """
    from ...media.files.finder import holds_many
    from ...media.files.source import read_path
    from ...media.marks.certificates import read_roots

    roots = b"" if trust is None else read_roots(read_pem(trust), str(trust))
    answer = partial(_answer, roots=roots, trustmarks=TrustMarkReader(trustmark_models, say))
    if holds_many(image):
        return read_many(image, answer, as_json=as_json)
    found = answer(read_path(str(image)))
    if found.exit_code is ExitCode.NOT_FOUND:
        raise NotFoundError(
            str(image),
            expected="a mark",
            got="none",
            advice="that says nothing of its origin, since marks are easily removed; ask the registry: facechain audit",
        )
    emit(found.content, as_json=as_json, lines=found.lines)
    return found.exit_code


def _answer(data: bytes, *, roots: bytes, trustmarks: TrustMarkReader) -> Answer:
    from ...media.marks.reading import read_marks

    watermark, trustmark = _read_watermarks(data, trustmarks)
    told = read_marks(data, roots=roots)
    if told is None and (watermark or trustmark):
        told = {"manifest": None, "source_field": None, "manifests": {}}
    if told is None:
        return Answer(exit_code=ExitCode.NOT_FOUND, content={}, lines=[])
    told |= {"watermark": watermark, "trustmark": trustmark}
    is_invalid = told["manifest"] is not None and told["manifest"]["state"] == "invalid"
    return Answer(exit_code=ExitCode.FAILED if is_invalid else ExitCode.OK, content=told, lines=_lines(told))


def _read_watermarks(data: bytes, trustmarks: TrustMarkReader) -> tuple[str | None, str | None]:
    """Return the 8 bytes of a picture's watermark, else those of its TrustMark, in hex."""
    from ...media.pixels.image import decode_for_look
    from ...media.watermark import read as read_watermark

    pixels = decode_for_look(data)
    if pixels is None:
        return None, None
    found = read_watermark(pixels)
    if found is not None:
        return found.code.hex(), None
    other = trustmarks.read(pixels)
    return None, None if other is None else other.hex()


def _lines(told: dict[str, Any]) -> list[str]:
    manifest = told["manifest"]
    rows: list[tuple[str, object]] = [
        ("source (IPTC field)", told["source_field"]),
        ("watermark", told["watermark"]),
        ("TrustMark", told["trustmark"]),
    ]
    if manifest is not None:
        problems = [code for code in manifest["problems"] if code != UNKNOWN_SIGNER]
        signer = [manifest["signer"], manifest["organisation"]]
        rows = [
            ("manifest", STATES.get(manifest["state"], manifest["state"])),
            ("problems", ", ".join(problems)),
            ("address", manifest["elsewhere"]),
            ("signer", ", ".join(dict.fromkeys(filter(None, signer)))),
            ("time stamp", manifest["time"]),
            ("made with", ", ".join(manifest["made_by"])),
            ("source", ", ".join(manifest["sources"])),
            ("actions", ", ".join(manifest["actions"])),
            ("earlier files", len(manifest["earlier"]) or None),
            *((f"registration: {name}", text) for name, text in (manifest["registration"] or {}).items()),
            *rows,
        ]
    return facts((_shown(name), _shown(text)) for name, text in rows if text)


def _shown(text: object) -> str:
    """Return text that cannot steer a terminal: a picture may hold anything."""
    return "".join(letter if letter.isprintable() else f"\\x{ord(letter):02x}" for letter in str(text))
