"""`facechain attest` regenerates a registered image, and records on the chain that the pixels matched."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from ..common.auditing import run_audit
from ..common.keyring import Passphrases
from ..common.options import LongNameOption, examples, signing_options
from ..common.regeneration import regenerates_identically, regeneration_options
from ..common.submit_statement import submit_statement_and_report
from ..errors import CheckFailedError

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir
    from ..common.regeneration import RegenerationOptions


@click.command(
    epilog=examples(
        "facechain attest face.png --key alice --wait 1",
        "facechain attest face.png --checkpoint run/ --note 'torch 2.5, cpu' --key alice",
    ),
)
@click.argument("image", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option(
    "--claim",
    cls=LongNameOption,
    type=click.IntRange(min=0),
    default=0,
    metavar="N",
    help="Which registration to attest, if there are several. The oldest is 0.",
)
@click.option("--note", default="", help="A note on how you reproduced it. It is public on the chain.")
@regeneration_options
@signing_options
def attest(
    *,
    image: Path,
    claim: int,
    note: str,
    means: RegenerationOptions,
    key: str,
    passphrase_file: Path | None,
    data_dir: DataDir,
    api: str,
    **sending: Any,
) -> None:
    """Generate an image again, and confirm the match on the chain.

    The command audits IMAGE to learn its model, seed and index, and generates it from those. You need the
    model for that. An attestation with the key that registered the batch proves nothing new, and audits say
    so.
    """
    from ...consensus.enums_and_permissions import Kind
    from ...node.client.auditing.attestation import draft_attestation

    audit = run_audit(str(image), trust_network=None, api=api, data_dir=data_dir)
    provenance, payload = draft_attestation(audit, claim=claim, note=note)
    if not regenerates_identically(provenance, means, api=api, data_dir=data_dir):
        raise CheckFailedError(
            "generating the image again did not give the registered pixels",
            advice=(
                "rounding differs between devices and versions of torch, so try those that its "
                "generation stage names"
            ),
        )
    submit_statement_and_report(
        "attestation",
        Kind.ATTESTATION,
        payload,
        key=key,
        passphrases=Passphrases(file=passphrase_file),
        data_dir=data_dir,
        api=api,
        **sending,
    )
