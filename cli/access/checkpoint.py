"""`facechain checkpoint` lets administrators sign blocks as final, so that no reorganisation can replace them."""

import asyncio
import json
import signal
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.key_files_and_passphrases import Passphrases, open_key
from facechain.cli.common.options import (
    api_option,
    data_dir_option,
    examples,
    json_option,
    key_option,
    passphrase_file_option,
)
from facechain.cli.common.output import columns, emit, facts, say, say_note
from facechain.cli.common.submit_statement import Signing, report_decision, report_receipt, statement_options
from facechain.cli.errors import NotFoundError, UsageError
from facechain.cli.terminal_text import next_lines
from facechain.client.base.checkpoint_status import BLOCKS_BETWEEN, MARGIN_BLOCKS, Checkpoints, EndorsedBlock
from facechain.node.settings.known_network import known_network
from facechain.system.signals import call_on_signals
from facechain.system.systemd import notify_ready

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.witnessing.witness import WitnessReport
    from facechain.system.data_dir import DataDir


@click.group()
def checkpoint() -> None:
    """Sign checkpoints, which make blocks final.

    Once a quorum of administrators has signed a block, nodes never replace it or any block before it.
    """


@checkpoint.command(
    epilog=examples("facechain checkpoint create --key alice", "facechain checkpoint create 1200 --key alice")
)
@click.argument("height", type=click.IntRange(min=0), required=False)
@statement_options
def create(*, height: int | None, signing: Signing) -> None:
    """Sign a checkpoint for the block at HEIGHT.

    Your signature is a vote to make that block final. Without HEIGHT, the command signs the block that is 6
    blocks below the tip. It relies on the node to say which block that is, so use your own node. The command
    records each vote in the data directory, and never signs for two different chains. If the node already has
    this key's vote for that block, the command reports that and exits successfully.
    """
    from facechain.client.base.admin_approval_counts import votes_for_checkpoint
    from facechain.client.witnessing.checkpoint_signer import create_checkpoint

    author, data_dir = signing.author(), signing.data_dir
    signed_height, status = signing.ask(
        lambda client: create_checkpoint(
            client,
            author,
            data_dir,
            height=height,
            wait=signing.wait,
            timeout_seconds=signing.timeout,
            on_known=lambda at: say_note(f"the node already has this key's vote for block {at}"),
        )
    )
    if status is None:
        approvals = signing.ask(lambda client: votes_for_checkpoint(client, author.key.public, signed_height))
        report_decision(approvals, as_json=signing.as_json)
        return
    report_receipt(
        "statement id",
        status,
        lambda client: votes_for_checkpoint(client, author.key.public, signed_height),
        api=signing.api,
        data_dir=data_dir,
        as_json=signing.as_json,
        headline=f"VOTED: for a checkpoint of block {signed_height}",
    )
    signing.await_final(height=signed_height)


@checkpoint.command(
    epilog=examples(
        "facechain checkpoint witness --key alice",
        "facechain checkpoint witness --key alice --passphrase-file /run/secrets/alice --api http://192.0.2.1:7441",
    )
)
@click.option(
    "--every",
    type=click.IntRange(min=1),
    default=BLOCKS_BETWEEN,
    show_default=True,
    metavar="BLOCKS",
    help="Sign every Nth block, in addition to blocks with registrations. N must be a power of two, and "
    "the same for all of a network's witnesses.",
)
@click.option(
    "--depth",
    type=click.IntRange(min=0),
    default=MARGIN_BLOCKS,
    show_default=True,
    metavar="BLOCKS",
    help="Wait until this many blocks follow a block before signing it. Lower this number only if there is "
    "a single miner.",
)
@key_option
@passphrase_file_option
@api_option
@data_dir_option
@json_option
def witness(
    *,
    every: int,
    depth: int,
    key: str,
    passphrase_file: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> None:
    """Sign checkpoints automatically, until Ctrl-C or SIGTERM.

    This command follows a node's chain and signs nothing but checkpoints. The node never sees the key. You
    can stop the command at any moment, and it never signs for two different chains. With --json it prints a
    line for each step.

    It signs blocks with registrations, so that their proofs verify on other machines within minutes.
    """
    from facechain.client.submitting.outbox.statement_signing import Author

    if every & (every - 1):
        raise UsageError(
            f"--every must be a power of two, not {every}, so that all witnesses sign the same blocks"
        )

    def notify(report: WitnessReport) -> None:
        if as_json:
            click.echo(json.dumps(report.to_json()))
        else:
            say(f"{report.state}: {report.text}", is_warning=report.state == "refused")

    opened = open_key(data_dir, key, Passphrases(file=passphrase_file))
    author = Author(key=opened, network_id=known_network(data_dir))
    asyncio.run(_witness(api, author, data_dir, every=every, depth=depth, notify=notify))


async def _witness(api: str, author: Author, data_dir: DataDir, **how: Any) -> None:
    """Follow the chain of the node at `api` and sign checkpoints with `author`'s key, until SIGINT or SIGTERM."""
    from facechain.client.base.api_tokens import client_for
    from facechain.client.witnessing.witness import Witness

    def new_client() -> NodeApi:
        return client_for(api, data_dir)

    work = asyncio.ensure_future(Witness(new_client(), author, data_dir, **how).run(new_client))
    call_on_signals((signal.SIGTERM, signal.SIGINT), work.cancel)
    notify_ready()
    with suppress(asyncio.CancelledError):
        await work


@checkpoint.command(epilog=examples("facechain checkpoint show", "facechain checkpoint show --json"))
@api_option
@data_dir_option
@json_option
def show(*, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Show the newest checkpoint and any missing votes.

    The output also shows the latest block whose proof files can be verified on other machines.
    """
    from facechain.client.administering.proof_reach import check_proof_reach
    from facechain.client.base.api_tokens import ask_node

    checkpoints = ask_node(api, data_dir, lambda client: client.checkpoints())
    reach = ask_node(api, data_dir, lambda client: check_proof_reach(client, checkpoints))
    current, rows = checkpoints.in_force, checkpoints.lacking()
    content = {
        "height": None if current is None else current.height,
        "hash": None if current is None else current.hash.hex(),
        "proof_height": None if reach is None else reach.height,
        "lacking": [
            {"height": block.height, "hash": block.hash.hex(), "administrators": [key.hex() for key in keys]}
            for block, keys in rows
        ],
    }
    lines = [] if current is None else facts((("height", current.height), ("hash", current.hash.hex())))
    if reach is not None:
        lines += [*facts([("proofs", reach.text)]), *next_lines(reach.advice)]
    if rows:
        table = [_row(checkpoints, block, keys) for block, keys in rows]
        lines += ["", *columns(("BLOCK", "VOTES", "MISSING"), table)]
    if current is not None or rows:
        emit(content, as_json=as_json, lines=lines)
    if current is None:
        raise NotFoundError("no checkpoint has enough approvals yet")


def _row(checkpoints: Checkpoints, block: EndorsedBlock, missing: list[bytes]) -> tuple[str, str, str]:
    votes = f"{len(checkpoints.approvals(block.height))} of {checkpoints.quorum}"
    return str(block.height), votes, " ".join(key.hex() for key in missing)
