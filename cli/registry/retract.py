"""`facechain retract` lets an author or an administrator withdraw a registration.

It can withdraw a batch, one of its images, or a provenance stage (a recorded step, such as training).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from ..common.key_files_and_passphrases import ledger_key_info
from ..common.options import LongNameOption, examples
from ..common.submit_statement import Signing, read_target, statement_options

if TYPE_CHECKING:
    from ...consensus.payloads import Retract
    from ...node.client.base.low_level_client import NodeApi


@click.command(
    epilog=examples(
        "facechain retract image.png --reason 'shows a person' --key alice --wait 1",
        "facechain retract 9d3e…01 --reason 'the model leaked its training data' --key alice",
    ),
)
@click.argument("target")
@click.option(
    "--record",
    cls=LongNameOption,
    type=click.IntRange(min=0, max=2**32 - 1),
    metavar="N",
    help="Only record N of the batch, from 0: an audit's 'image 8' is record 7.  [default: all of it]",
)
@click.option("--reason", required=True, help="Reason for the withdrawal. It is public on the chain.")
@statement_options
def retract(*, target: str, record: int | None, reason: str, signing: Signing) -> None:
    """Withdraw the registration of an image, a batch or a stage.

    TARGET is an image file, its hash, or the id of a batch or stage. A stage is a recorded step in making
    images, such as training. Only the target's author or an administrator can withdraw it. The registration
    stays on the chain, and audits report that it was withdrawn, and why. Nodes stop serving the file. To
    delete a file and keep its registration valid, use `facechain erase`.
    """
    from ...consensus.enums_and_permissions import Kind
    from ...node.client.submitting.lost_batches import note_withdrawal
    from ...node.client.submitting.outbox import Outbox
    from ...node.client.submitting.retraction import draft_retraction, find_retracted

    wanted, public = read_target(target), ledger_key_info(signing.data_dir, signing.key).public

    async def draft(client: NodeApi) -> Retract:
        named, number = await find_retracted(client, wanted, key=public, record=record)
        return await draft_retraction(
            client, Outbox.of(signing.data_dir), named, record=number, reason=reason
        )

    payload, key = signing.ask(draft), signing.open_key()
    note_withdrawal(Outbox.of(signing.data_dir), payload.target)
    signing.submit("withdrawal", Kind.RETRACT, payload, author=key)
