"""`facechain attest`: an auditor says on the chain that it rendered a registered image again."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from ..common.auditing import run_audit
from ..common.keyring import Passphrases
from ..common.options import LongNameOption, examples, signing_options
from ..common.rendering import render_again, rendering_options
from ..common.statements import say_and_report
from ..errors import CheckFailedError

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir
    from ..common.rendering import Means


@click.command(
    short_help="Say on the chain that an image was reproduced.",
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
    help="Which of several registrations of these pixels, from 0, the oldest first.",
)
@click.option("--note", default="", help="How it was reproduced; kept on the chain.")
@rendering_options
@signing_options
def attest(
    *,
    image: Path,
    claim: int,
    note: str,
    means: Means,
    key: str,
    passphrase_file: Path | None,
    data_dir: DataDir,
    api: str,
    **sending: Any,
) -> None:
    """Render IMAGE again from its model, and say on the chain that it has exactly the registered pixels.

    The registration is audited first; what the node says is not believed. It names the model, the seed and the index.
    Without the model there is nothing to attest. With the key that registered the batch it proves nothing, and audits say
    so.
    """
    from ...consensus.kinds import Kind
    from ...node.client.auditing.attestation import draft_attestation

    found = run_audit(str(image), trust_network=None, api=api, data_dir=data_dir)
    story, payload = draft_attestation(found, claim=claim, note=note)
    if not render_again(story, means, api=api, data_dir=data_dir):
        raise CheckFailedError(
            "image rendered again",
            expected="the registered pixels",
            got="others",
            advice="rounding differs between devices and versions of torch: try those of the generation stage",
        )
    say_and_report(
        "attestation",
        Kind.ATTESTATION,
        payload,
        key=key,
        passphrases=Passphrases(file=passphrase_file),
        data_dir=data_dir,
        api=api,
        **sending,
    )
