"""`facechain audit` finds out whether an image is registered and by whom, and verifies the node's evidence."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.audit_one_image import run_audit as run_audit  # noqa: PLC0414 - a released name
from facechain.cli.common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    json_option,
    network_option,
    verbose_option,
)
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.regeneration import (
    regenerate_choice,
    regenerate_flags,
    regeneration_options,
    regeneration_policy,
)
from facechain.cli.help_pages import USUAL, SectionedCommand

from .audit_many import AuditRun
from .data_set_options import exact_choice, exact_option, subset_option

if TYPE_CHECKING:
    from facechain.cli.common.regeneration import RegenerationOptions
    from facechain.node.settings.data_dir import DataDir


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: [
            "--regenerate",
            "--api",
            "--trust-network",
            "--subset",
            "--exact",
            "--proof",
            "--out",
            "--verbose",
        ],
        "Regenerating": [
            "--no-regenerate",
            "--generator",
            "--checkpoint",
            "--seed",
            "--device",
            "--trustmark-models",
        ],
    },
    epilog=examples(
        "facechain audit 3f7a…c2",
        "facechain audit batch/ --regenerate --proof batch.fcproof --trust-network genesis.json",
        "facechain audit faces/ more.zip --out answers.csv",
    ),
)
@click.argument("subject", type=PATH_OR_TEXT)
@click.argument("more", nargs=-1, type=PATH_OR_TEXT)
@file_option(
    "--proof",
    metavar="FILE",
    help="Save a proof of the result for `facechain verify`. This also works for a batch, and for an image that is not "
    "registered.",
)
@file_option(
    "--out",
    metavar="FILE",
    help="Write a line for each image to a .csv or .jsonl file. An image is skipped if its bytes already have a line.",
)
@subset_option
@exact_option
@regenerate_flags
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
    no_regenerate: bool = False,
    means: RegenerationOptions,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
    subset: bool = False,
    exact: bool = False,
) -> int:
    """Find out who registered an image, when, and from which model.

    SUBJECT is an image file, its hash (12 digits of a pixel hash will do),
    the link or id of a batch, or a data set: a folder, a zip or tar archive, or a Parquet
    or Arrow file. With `-`, hashes and paths, or the lines of `sha256sum`, are read from standard input. Each
    folder from `produce` or `fetch` is audited as a whole batch. Other images are audited one by one, with the
    labels that their tables give them.

    The command asks a node for evidence and verifies it here, so you need not trust the node. Your trust
    anchor is the network's genesis file. A link or a fetched batch needs no options. If the link's node is
    gone, its mirrors and your own node are asked.
    A registration proves which key registered these pixels, and when. The author only claims that the image
    is synthetic. For a public image of the built-in `portraits`, the command checks this by regenerating it.
    A generator that is not an ONNX file needs the extra 'producer'. Only a folder that has exactly what
    `fetch` writes is proven as a whole.

    Exit codes: 0 verified, 1 not found or missing, 2 altered copy or failed check, 3 wrong usage, 4 no node answers, 7
    withdrawn or disputed, 8 inconclusive (you have no trust anchor, the node may not know all
    registrations, or --regenerate could not check an image). With --regenerate, a private image needs --seed, and
    gives 3 without it.
    """
    choice = regenerate_choice(regenerate=regenerate, no_regenerate=no_regenerate)
    policy = regeneration_policy(means, regenerate=exact_choice(choice, exact=exact))
    subjects = (subject, *more)
    run = AuditRun(
        policy=policy,
        trust_network=trust_network,
        api=api,
        data_dir=data_dir,
        as_json=as_json,
        subset=subset,
        exact=exact,
        verbose=verbose,
    )
    return run.with_advice(subjects, partial(run.audit, subjects, out=out, proof=proof))
