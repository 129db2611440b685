"""`facechain mark`: copies of pictures that say, signed, that they are synthetic."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from ..common.hexadecimal import hash_unless_file
from ..common.keyring import public_key
from ..common.marking import mark_signer_options, open_marker
from ..common.options import data_dir_option, examples, json_option
from ..common.output import emit, say
from ..common.submitting import bars
from ..common.trusted_network import trusted_network
from ..common.watermarking import WatermarkCommand, watermark_options
from ..errors import RefusedError, UsageError

if TYPE_CHECKING:
    from ...media.marks.marker import Marker
    from ...media.watermark_code import Numbering
    from ...node.settings.data_dir import DataDir
    from ..common.marking import MarkSigner
    from ..common.watermarking import WatermarkChoice

MARKED_GROWTH_MAX: Final = 2
"""A copy has a manifest more than its picture, and is coded anew if it has a watermark."""
MARKED: Final = "marked"
FOUND: Final = "found"


@click.command(
    cls=WatermarkCommand,
    short_help="Write copies of pictures with a signed mark that they are synthetic.",
    epilog=examples(
        "facechain mark face.png --out marked/",
        "facechain mark faces/ --out marked/ --author alice",
        "facechain mark faces/ --out marked/ --watermark",
        "facechain mark faces/ --out marked/ --certificate chain.pem --certificate-key key.pem "
        "--time-stamp http://tsa.example",
    ),
)
@click.argument(
    "pictures",
    metavar="IMAGE|FOLDER...",
    nargs=-1,
    required=True,
    type=click.Path(path_type=Path, exists=True),
)
@click.option(
    "--out", type=click.Path(path_type=Path, file_okay=False), required=True, help="Folder for the copies."
)
@click.option("--author", metavar="KEY", help="Ledger key that registers them: a name or 64 hex digits.")
@click.option(
    "--network",
    metavar="ID|FILE",
    help="Network of the registration: its id or genesis file.  [default: that of the data directory]",
)
@click.option(
    "--generator", metavar="FILE|HASH", help="Model that made them: its file, or the SHA-256 of it."
)
@watermark_options(
    "Hide a number in the pixels, too, that leads to the registration when the manifest is gone: in facechain's own way, or "
    "as a TrustMark by Adobe."
)
@mark_signer_options
@data_dir_option
@json_option
def mark(
    *,
    pictures: tuple[Path, ...],
    out: Path,
    author: str | None,
    network: str | None,
    generator: str | None,
    watermark: WatermarkChoice,
    mark_signer: MarkSigner,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Write copies of pictures with a C2PA manifest that says that they are synthetic.

    The pixels stay as they are, unless you ask for a watermark. Manifests that a picture has already are kept in the new
    one. The same command again goes on where it stopped, and signs nothing twice.
    """
    from ...media.marks.manifest import Origin

    origin = Origin(
        network=trusted_network(network, data_dir),
        author=None if author is None else public_key(data_dir, author),
        generator=None if generator is None else _digest(generator),
    )
    rows: list[dict[str, str]] = []
    problems: list[Exception] = []
    wanted = list(_each(pictures, out))
    watermarks = watermark.open()
    numbering = _number(out, [name.as_posix() for _, name in wanted]) if watermarks and wanted else None
    with open_marker(mark_signer, origin, data_dir, watermarks) as marker, bars() as progress:
        for number, (source, name) in enumerate(wanted, 1):
            progress("mark", number, len(wanted))
            try:
                code = None if numbering is None else numbering.code_of(name.as_posix())
                result = _mark_file(marker, source, out / name, code)
            except Exception as error:
                if not callable(getattr(error, "diagnostics", None)):
                    raise
                problems.append(_named(source, error))
                continue
            rows.append({"picture": str(source), "copy": str(out / name), "result": result})
    if not wanted:
        raise UsageError("pictures", expected="at least one", got="folders without any")
    emit(rows, as_json=as_json, lines=[f"{row['result']}  {row['copy']}" for row in rows])
    for problem in problems[1:]:
        say(f"error: {problem}")
    if problems:
        raise problems[0]


def _number(out: Path, names: Sequence[str]) -> Numbering:
    """Give pictures the numbers that their watermarks say, and leave them where `submit` finds them."""
    from ...gan.documents import write_atomically
    from ...media.watermark_code import NUMBERING_FILE, Numbering
    from ...node.client.batch.numbering import NUMBERING_BYTES_MAX

    file = out / NUMBERING_FILE
    known = (
        Numbering.decode(_read(file, NUMBERING_BYTES_MAX))
        if file.exists()
        else Numbering(seed=secrets.token_bytes(32), numbers={})
    )
    numbering = known.including(names)
    write_atomically(file, lambda path: path.write_bytes(numbering.encode()))
    return numbering


def _read(path: Path, max_bytes: int) -> bytes:
    size = path.stat().st_size
    if size > max_bytes:
        raise UsageError(f"size of {path.name}", expected=f"at most {max_bytes} bytes", got=str(size))
    return path.read_bytes()


def _mark_file(marker: Marker, source: Path, target: Path, watermark: bytes | None) -> str:
    from ...gan.documents import write_atomically
    from ...media.pixels.image import MAX_FILE_BYTES

    data = _read(source, MAX_FILE_BYTES)
    if target.exists():
        if marker.has_made(_read(target, MARKED_GROWTH_MAX * MAX_FILE_BYTES), data, watermark):
            return FOUND
        raise RefusedError(
            str(target),
            expected="no file, or this mark of the same picture",
            got="another file",
            advice="choose another --out",
        )
    marked = marker(data, watermark)
    write_atomically(target, lambda path: path.write_bytes(marked))
    return MARKED


def _each(pictures: Sequence[Path], out: Path) -> Iterator[tuple[Path, Path]]:
    """Yield each picture, and its name below `out`: folders keep their order, other files are named."""
    from ...media.pixels.picture import SUFFIXES
    from ...node.client.batch.plain import listed

    others = []
    made = out.resolve()
    for given in pictures:
        if not given.is_dir():
            yield given, Path(given.name)
            continue
        for folder, below, names in os.walk(given):
            below[:] = sorted(
                name for name in below if name[0] != "." and (Path(folder) / name).resolve() != made
            )
            for path in (Path(folder) / name for name in sorted(names) if name[0] != "."):
                if path.suffix.lower() in SUFFIXES:
                    yield path, path.relative_to(given)
                else:
                    others.append(str(path))
    if others:
        say(f"left out, no pictures: {listed(others)}")


def _digest(generator: str) -> bytes:
    import hashlib

    found = hash_unless_file(generator)
    if found is not None:
        return found
    with Path(generator).open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _named(source: Path, error: Any) -> Exception:
    """Return an error that says which picture it is about, with the exit code that it had."""
    named = UsageError(f"{source}: {error.diagnostics()}")
    named.exit_code = getattr(error, "exit_code", named.exit_code)
    return named
