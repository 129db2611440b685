"""`facechain network upgrade` lets administrators schedule a new protocol version, or cancel the upgrade."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from ..common.keyring import Passphrases
from ..common.options import api_option, data_dir_option, examples, json_option, signing_options
from ..common.output import columns, emit, facts
from ..common.submit_statement import submit_statement_and_report
from ..errors import RefusedError

if TYPE_CHECKING:
    from ...node.client.base.low_level_client import NodeApi
    from ...node.client.base.responses import Upgrades
    from ...node.settings.data_dir import DataDir

VERSIONS = click.IntRange(min=1, max=2**32 - 1)
HEIGHTS = click.IntRange(min=1, max=2**63 - 1)


@click.group()
def upgrade() -> None:
    """Schedule a new protocol version.

    It is scheduled once a quorum of administrators has proposed the same version and height. Nodes that do
    not support the version warn from then on, and stop before that height.
    """


@upgrade.command(
    epilog=examples("facechain network upgrade propose --version 2 --height 120000 --key alice --wait 1")
)
@click.option("--version", type=VERSIONS, required=True, help="The new protocol version.")
@click.option("--height", type=HEIGHTS, required=True, help="Height of the first block with that version.")
@signing_options
def propose(*, version: int, height: int, **sending: Any) -> None:
    """Propose to switch to VERSION at HEIGHT.

    Each administrator runs this with the same numbers. Once a quorum has done so, it replaces any upgrade
    that was scheduled before.
    """
    _submit_request("upgrade request", (version, height), **sending)


@upgrade.command(epilog=examples("facechain network upgrade cancel --key alice --wait 1"))
@signing_options
def cancel(*, api: str, data_dir: DataDir, **sending: Any) -> None:
    """Propose to cancel the scheduled upgrade.

    It stays scheduled until a quorum of administrators has run this command.
    """
    from ...node.client.base.api_tokens import ask_node

    upgrades = ask_node(api, data_dir, lambda client: client.upgrades())
    if upgrades.scheduled is None:
        raise RefusedError("there is nothing to cancel: no protocol upgrade is scheduled")
    # A cancellation names the current version and the activation height of the scheduled upgrade.
    cancellation = upgrades.block_version, upgrades.scheduled[1]
    _submit_request("request to cancel", cancellation, api=api, data_dir=data_dir, **sending)


@upgrade.command(epilog=examples("facechain network upgrade show", "facechain network upgrade show --json"))
@api_option
@data_dir_option
@json_option
def show(*, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Print the current version, the scheduled upgrade, and proposals that need more approvals."""
    from ...node.client.base.api_tokens import ask_node

    async def ask(client: NodeApi) -> Upgrades:
        return await client.upgrades()

    upgrades = ask_node(api, data_dir, ask)
    scheduled = "nothing"
    if upgrades.scheduled is not None:
        version, height = upgrades.scheduled
        scheduled = f"version {version} from block {height} on"
        if version not in upgrades.supported:
            scheduled += " (not supported: this node will stop before that block)"
    lines = facts(
        [
            ("version of the next block", upgrades.block_version),
            ("supported versions", ", ".join(map(str, upgrades.supported))),
            ("scheduled", scheduled),
        ]
    )
    if upgrades.requests:
        rows = [
            (str(item.version), str(item.height), f"{len(item.approvals)} of {upgrades.quorum}")
            for item in upgrades.requests
        ]
        lines += ["", *columns(("VERSION", "FROM BLOCK", "ADMINISTRATORS"), rows)]
    emit(dict(upgrades.content), as_json=as_json, lines=lines)


def _submit_request(
    what: str, payload: tuple[int, int], *, passphrase_file: Path | None, **sending: Any
) -> None:
    """Sign and submit an upgrade statement for `payload`, a (version, activation height) pair, and print its receipt."""
    from ...consensus.enums_and_permissions import Kind
    from ...consensus.payloads import ProtocolUpgrade

    version, height = payload
    submit_statement_and_report(
        what,
        Kind.PROTOCOL_UPGRADE,
        ProtocolUpgrade(version=version, activation_height=height),
        passphrases=Passphrases(file=passphrase_file),
        **sending,
    )
