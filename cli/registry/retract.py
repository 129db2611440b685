"""`facechain retract`: an author or an administrator withdraws a batch, one image of it, or a stage."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from ..common.hexadecimal import read_hash
from ..common.keyring import Passphrases
from ..common.options import LongNameOption, examples, signing_options
from ..common.statements import say_and_report

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir


@click.command(
    short_help="Withdraw a batch, one image of it, or a stage.",
    epilog=examples(
        "facechain retract 9d3e…01 --reason 'shows a person' --record 17 --key alice --wait 1",
        "facechain retract 9d3e…01 --reason 'the model leaked its training data' --key alice",
    ),
)
@click.argument("target")
@click.option(
    "--record",
    cls=LongNameOption,
    type=click.IntRange(min=0, max=2**32 - 1),
    metavar="N",
    help="Only image number N of the batch, from 0.  [default: all of it]",
)
@click.option("--reason", required=True, help="Why; kept on the chain.")
@signing_options
def retract(
    *,
    target: str,
    record: int | None,
    reason: str,
    key: str,
    passphrase_file: Path | None,
    data_dir: DataDir,
    api: str,
    **sending: Any,
) -> None:
    """Withdraw TARGET, the id of a batch or stage on the chain.

    Nothing disappears: whoever audits an image of it is told that it was withdrawn, and why. Its author or an
    administrator can do it. `facechain audit` prints batch and number of an image.
    """
    from ...consensus.kinds import Kind
    from ...node.client.base.access import ask_node
    from ...node.client.submitting.outbox import Outbox
    from ...node.client.submitting.retraction import draft_retraction

    wanted, outbox = read_hash("TARGET", target), Outbox.of(data_dir)
    payload = ask_node(
        api, data_dir, lambda client: draft_retraction(client, outbox, wanted, record=record, reason=reason)
    )
    say_and_report(
        "retraction",
        Kind.RETRACT,
        payload,
        key=key,
        passphrases=Passphrases(file=passphrase_file),
        data_dir=data_dir,
        api=api,
        **sending,
    )
