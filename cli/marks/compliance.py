"""`facechain compliance` checks a registered batch against the EU's Code of Practice on marking AI content."""

import textwrap
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.certificate_options import trust_lists_option
from facechain.cli.common.hexadecimal import batch_id_of, read_hash
from facechain.cli.common.options import (
    api_option,
    data_dir_option,
    examples,
    json_option,
    path_option,
    trust_network_option,
)
from facechain.cli.common.output import emit, notes_at_end
from facechain.cli.common.trusted_network import node_client
from facechain.cli.common.watermark_options import trustmark_models_option
from facechain.cli.errors import ExitCode
from facechain.client.compliance import SAMPLE_IMAGES
from facechain.media.watermark.trustmark_reader import TrustMarkReader

if TYPE_CHECKING:
    from facechain.client.compliance.report import Compliance
    from facechain.media.marks.facts.trust_lists import TrustLists
    from facechain.system.data_dir import DataDir

COLUMNS: Final = 100
INDENT: Final = " " * 7


@click.command(
    epilog=examples(
        "facechain compliance 3f7a…c2",
        "facechain compliance 3f7a…c2 --images batch/ --trust root.pem --json",
    ),
)
@click.argument("batch")
@path_option(
    "--images",
    exists=True,
    metavar="FOLDER",
    help="Folder or zip archive with the images.  [default: the images stored on the node]",
)
@path_option(
    "--originals",
    exists=True,
    metavar="FOLDER",
    help="The same images as they were before marking, used to check that their manifests were kept. Needs --images.",
)
@click.option(
    "--look-at",
    type=click.IntRange(min=1),
    default=SAMPLE_IMAGES,
    metavar="N",
    help="How many images to examine, spread evenly over the batch.",
)
@trust_lists_option
@trust_network_option
@trustmark_models_option
@api_option
@data_dir_option
@json_option
def compliance(
    *,
    batch: str,
    images: Path | None,
    originals: Path | None,
    look_at: int,
    trust_lists: TrustLists,
    trust_network: str | None,
    trustmark_models: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> int:
    """Check a batch against the EU's Code of Practice on marking.

    BATCH is a batch's link or id. The command verifies its registration, examines a sample of its images, and
    reports on each measure of the Code. If the batch's files are not published, pass them with --images. A measure
    that is met only with a self-issued certificate or at a private address is shown as "trial only", which does not
    change the exit code.

    Exit codes: 0 all required measures are met, 1 there is no such batch, 2 something is missing, 4 no node
    responds.

    A measure that facechain cannot check is shown as "yours", for you to check. The report is not legal advice.
    """
    import c2pa  # noqa: F401 - report a missing extra before contacting the node

    digest = read_hash("BATCH", batch_id_of(batch, api, data_dir))
    with node_client(api, data_dir, trust_network) as node:
        report = node.compliance(
            digest,
            images=images,
            originals=originals,
            sample=look_at,
            roots=trust_lists.signers,
            tsa_roots=trust_lists.time_stamps,
            trustmarks=TrustMarkReader(trustmark_models, notes_at_end()),
        )
    emit(report.to_json(), as_json=as_json, lines=_compliance_lines(report))
    return ExitCode.FAILED if report.missing else ExitCode.OK


def _compliance_lines(report: Compliance) -> list[str]:
    """Return a report on compliance with the EU's Code of Practice on AI-generated content, as text lines.

    The overall verdict comes first. Each measure (requirement) of the Code follows, with whether it is met,
    the evidence, and a command that demonstrates it.
    """
    names = [f"{row.name}{' (optional)' * row.is_optional}" for row in report.measures]
    width = max(map(len, names))
    lines = [*_wrapped(report.verdict, ""), ""]
    for row, name in zip(report.measures, names, strict=True):
        lines.append(
            f"{row.number:{len(INDENT)}}{name:{width}}  {row.state}{', trial only' * bool(row.trial)}"
        )
        lines += [
            line for text in (row.by, row.trial, _command(row.command)) for line in _wrapped(text, INDENT)
        ]
    return lines


def _command(command: str) -> str:
    return f"In a checkout of facechain's source: {command}" if command.startswith("make ") else command


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(
        text, COLUMNS, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False
    )
