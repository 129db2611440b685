"""`facechain detect`: is this picture marked or registered as synthetic? All layers are asked."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from ...media.marks.marker_files import read_pem
from ...media.marks.trustmark_reader import TrustMarkReader
from ..common.options import api_option, data_dir_option, examples, json_option, trust_options
from ..common.output import emit, say
from ..common.watermarking import trustmark_models_option

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir


@click.command(
    short_help="Tell whether pictures are marked or registered as synthetic.",
    epilog=examples(
        "facechain detect photo.jpg",
        "facechain detect downloads/ --json",
        "facechain detect photo.jpg --api https://node.example --trust root.pem --trust-network genesis.json",
    ),
)
@click.argument(
    "pictures",
    metavar="FILE|FOLDER...",
    nargs=-1,
    required=True,
    type=click.Path(path_type=Path, exists=True),
)
@trust_options
@trustmark_models_option
@api_option
@data_dir_option
@json_option
def detect(
    *,
    pictures: tuple[Path, ...],
    trust: Path | None,
    trust_network: str | None,
    trustmark_models: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> int:
    """Tell whether a picture is marked or registered as synthetic, which layer says so, and how sure it is.

    Asked are its signed manifest, its metadata, its watermark, and a node's registry, by exact pixels and by its look. A
    folder or zip archive stands for all pictures in it. Nothing that a picture names is fetched.

    Exit codes: 0 claimed synthetic, 1 no mark found, which does not say that a camera took it, 2 a changed copy, 3 usage, 4
    the file says nothing and no node answers, 7 withdrawn or disputed, 8 nothing settled.
    """
    from ...media.files.finder import holds_many
    from ...media.marks.certificates import read_roots
    from ...node.client.detecting import Detected
    from ..common.auditing import detect_each
    from ..printed.detection import detection_json, detection_lines, detection_row, detection_summary

    roots = b"" if trust is None else read_roots(read_pem(trust), str(trust))
    is_one = len(pictures) == 1 and not holds_many(pictures[0])
    found: list[Detected] = []

    def tell(item: Detected) -> None:
        found.append(item)
        if not is_one:
            click.echo(detection_row(item, as_json=as_json))

    detect_each(
        pictures,
        tell,
        roots=roots,
        trustmarks=TrustMarkReader(trustmark_models, say),
        trust_network=trust_network,
        api=api,
        data_dir=data_dir,
    )
    if is_one:
        emit(detection_json(found[0]), as_json=as_json, lines=detection_lines(found[0]))
        return found[0].exit_code
    line, exit_code = detection_summary(found)
    say(line)
    return exit_code
