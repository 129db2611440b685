"""`facechain audit` finds out whether an image is registered and by whom, and verifies the node's evidence."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from ..common.audit_one_image import images_of_batch, run_audit
from ..common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    json_option,
    network_option,
    verbose_option,
)
from ..common.output import emit_report
from ..common.regeneration import (
    describe_regeneration,
    explain_difference,
    regenerate_registered,
    regeneration_options,
)
from ..common.saved_proof import write_proof
from ..common.trusted_network import trusted_network
from ..errors import ExitCode, UsageError
from ..help_pages import USUAL, SectionedCommand
from ..output_formatting.audit import audit_json, audit_lines
from .audit_many import audit_many, is_many
from .verify import verify

if TYPE_CHECKING:
    from ...consensus.audit.extract_provenance import Provenance
    from ...gan.faces.regenerate_image import Regeneration
    from ...node.settings.data_dir import DataDir
    from ..common.regeneration import RegenerationOptions

__all__ = ("audit", "run_audit", "trusted_network", "verify")
"""This module's exported names. All but `audit` are defined elsewhere, and stay importable here for old programs."""


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--api", "--trust-network", "--proof", "--out", "--verbose"],
        "Generating the image again": [
            "--regenerate",
            "--generator",
            "--checkpoint",
            "--seed",
            "--device",
            "--trustmark-models",
        ],
    },
    epilog=examples(
        "facechain audit 3f7a…c2",
        "facechain audit face.png --proof face.fcproof --trust-network genesis.json",
        "facechain audit faces/ more.zip --out answers.csv",
    ),
)
@click.argument("subject")
@click.argument("more", nargs=-1)
@file_option(
    "--proof",
    metavar="FILE",
    help="Save a proof of the result for `facechain verify`. This also works for an image that is not "
    "registered.",
)
@file_option(
    "--out",
    metavar="FILE",
    help="Write a line for each image to a .csv or .jsonl file. Images that already have a line are skipped.",
)
@click.option(
    "--regenerate",
    is_flag=True,
    help="Generate the image again and compare the pixels. A generator that is not an ONNX file needs the "
    "extra 'producer'.",
)
@regeneration_options
@network_option("--trust-network", "--network", "trust_network", cls=LongNameOption)
@verbose_option
@api_option
@data_dir_option
@json_option
def audit(
    *,
    subject: str,
    more: tuple[str, ...],
    proof: Path | None,
    out: Path | None,
    regenerate: bool,
    means: RegenerationOptions,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
) -> int:
    """Find out who registered an image, when, and from which model.

    SUBJECT is an image file, its hash, a folder, a zip archive or the id of a batch. With `-`, hashes and
    paths are read from standard input. If there are several images, each gets one line.

    The command asks a node for evidence and verifies it here, so you need not trust the node. Your trust
    anchor is the network's genesis file. A registration proves which key registered these pixels, and when.
    That the image is synthetic is its author's claim.

    Exit codes: 0 verified, 1 not found, 2 altered copy or failed check, 3 wrong usage, 4 no node answers, 7
    withdrawn or disputed, 8 inconclusive (you have no trust anchor, or the node may not know all
    registrations).
    """
    subjects = (subject, *more)
    audit_all = partial(audit_many, trust_network=trust_network, api=api, data_dir=data_dir, as_json=as_json)
    if out is not None or is_many(subjects):
        if proof is not None or regenerate:
            option = "--regenerate" if regenerate else "--proof"
            raise UsageError(f"{option} works with only one image, and several were given")
        return audit_all(subjects, out=out)
    result = run_audit(subject, trust_network=trust_network, api=api, data_dir=data_dir)
    if not result.claims and (images := images_of_batch(result, api=api, data_dir=data_dir)):
        if proof is not None or regenerate:
            raise UsageError(
                f"--proof and --regenerate work with only one image, and this is a batch of {len(images)}"
            )
        return audit_all(images, out=None)
    if proof is not None:
        write_proof(result, proof, trust_network=trust_network, api=api, data_dir=data_dir)
    content, lines = audit_json(result), audit_lines(result, is_brief=not verbose)
    found = None
    if regenerate:
        provenance = None if result.primary is None else result.primary.story
        if provenance is not None:
            found = regenerate_registered(provenance, result.image, means, api=api, data_dir=data_dir)
        content |= _regeneration_json(found)
        lines[1:1] = _regeneration_lines(found, provenance)
    emit_report(content, as_json=as_json, lines=lines)
    return result.result.exit_code or (
        ExitCode.OK if found is None or found.is_within_rounding else ExitCode.FAILED
    )


def _regeneration_json(found: Regeneration | None) -> dict[str, object]:
    return {
        "regenerated": None if found is None else found.is_within_rounding,
        "exact": None if found is None else found.is_exact,
        "difference_levels": None if found is None else found.difference_levels,
    }


def _regeneration_lines(found: Regeneration | None, provenance: Provenance | None) -> list[str]:
    if found is None or provenance is None:
        return ["Generated again: nothing, because there is no valid registration"]
    explanation = [] if found.is_exact else [explain_difference(found, provenance)]
    return [f"Generated again: {describe_regeneration(found)}", *explanation]
