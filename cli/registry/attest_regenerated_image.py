"""`facechain attest` regenerates a registered image, and records on the chain that the pixels matched."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.hexadecimal import hash_or_file
from facechain.cli.common.options import LongNameOption, examples
from facechain.cli.common.path_types import PathType
from facechain.cli.common.regeneration import (
    RegenerationOptions,
    describe_regeneration,
    explain_difference,
    regenerate_registered,
    regeneration_options,
)
from facechain.cli.common.submit_statement import Signing, statement_options
from facechain.cli.common.trusted_network import network_and_trust_store
from facechain.cli.errors import CheckFailedError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.client.auditing.image.audit import Audit, audit_hash, audit_image
from facechain.consensus.enums_and_permissions import Kind

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--key", "--wait", "--note", "--claim"],
        "Regenerating": [
            "--generator",
            "--seed",
            "--device",
            "--trustmark-models",
        ],
        "Node": ["--api", "--timeout", "--passphrase-file"],
    },
    epilog=examples(
        "facechain attest face.png --key alice --wait 1",
        "facechain attest face.png --generator run/ --note 'torch 2.5, cpu' --key alice",
    ),
)
@click.argument("image", type=PathType(dir_okay=False, exists=True))
@click.option(
    "--claim",
    cls=LongNameOption,
    type=click.IntRange(min=0),
    default=0,
    metavar="N",
    help="Which registration to attest if there are several, counting from 0 for the oldest.",
)
@click.option(
    "--note", default="", help="A note on how you regenerated the image. The note is public on the chain."
)
@regeneration_options
@statement_options
def attest(
    *, image: Path, claim: int, note: str, regeneration: RegenerationOptions, signing: Signing
) -> None:
    """Regenerate an image and confirm the match on the chain.

    The command audits IMAGE to find its model, seed and index, and then regenerates it. You need a copy of the
    model unless it is built in. Only an exact match is attested. Attesting with the key that registered the batch
    proves nothing new, and audits point that out.
    """
    from facechain.client.auditing.image.attest_reproduction import draft_attestation

    audit = _run_audit(str(image), api=signing.api, data_dir=signing.data_dir)
    provenance, payload = draft_attestation(audit, claim=claim, note=note)
    found = regenerate_registered(
        provenance, audit.image, regeneration, api=signing.api, data_dir=signing.data_dir
    )
    if not found.is_exact:
        raise CheckFailedError(
            "cannot attest the image: only an exact match can be attested, and regenerating it produced "
            f"{describe_regeneration(found)}. {explain_difference(found, provenance)}"
        )
    signing.submit("attestation", Kind.ATTESTATION, payload)


def _run_audit(subject: str, *, api: str, data_dir: DataDir) -> Audit:
    """Look up an image on the node at `api`, and verify the node's proof. `subject` is the image's path or hash.

    Raises:
        CommandError: the subject cannot be read, or the node cannot be reached.
    """
    from facechain.client.auditing.image.image_reading import open_image
    from facechain.client.base.api_tokens import ask_node

    (trusted, store), named = network_and_trust_store(None, data_dir), hash_or_file(subject)
    if isinstance(named, bytes):
        return ask_node(api, data_dir, partial(audit_hash, digest=named, trusted=trusted, trust_store=store))
    return ask_node(
        api, data_dir, partial(audit_image, image=open_image(named), trusted=trusted, trust_store=store)
    )
