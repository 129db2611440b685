"""`facechain network upgrade` lets administrators schedule a new protocol version, or cancel the upgrade."""

from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import api_option, data_dir_option, examples, json_option
from facechain.cli.common.output import columns, emit, facts, say_note, warn_of
from facechain.cli.common.submit_statement import Signing, report_decision, statement_options
from facechain.cli.errors import RefusedError
from facechain.consensus.enums_and_permissions import Kind

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir

VERSIONS = click.IntRange(min=1, max=2**32 - 1)
HEIGHTS = click.IntRange(min=1, max=2**63 - 1)


@click.group()
def upgrade() -> None:
    """Schedule a new protocol version.

    An upgrade is scheduled once a quorum of administrators has proposed the same version and height. Nodes
    that do not support the version will show a warning from then on, and stop before that height.
    """


@upgrade.command(
    epilog=examples("facechain network upgrade propose --version 3 --height 120000 --key alice --wait 1")
)
@click.option("--version", type=VERSIONS, required=True, help="The new protocol version.")
@click.option(
    "--height", type=HEIGHTS, required=True, help="Height of the first block that uses the new version."
)
@statement_options
def propose(*, version: int, height: int, signing: Signing) -> None:
    """Propose to switch to VERSION at HEIGHT.

    Each administrator runs this command with the same version and height. Once a quorum has done so, the new
    upgrade replaces any previously scheduled one. If VERSION is already in force, the command does nothing and succeeds.
    """
    from facechain.client.administering.role_checks import check_scheduled_upgrade, check_version
    from facechain.client.base.admin_approval_counts import approvals_of_current_version

    if approvals := signing.ask(lambda client: approvals_of_current_version(client, version)):
        say_note(f"nothing to do, because version {version} is already in force")
        warn_of(signing.ask(check_scheduled_upgrade))
        report_decision(approvals, as_json=signing.as_json)
        return
    warn_of(check_version(version, height))
    _submit_request(signing, "upgrade request", version=version, height=height)


@upgrade.command(epilog=examples("facechain network upgrade cancel --key alice --wait 1"))
@statement_options
def cancel(*, signing: Signing) -> None:
    """Propose to cancel the scheduled upgrade.

    The upgrade stays scheduled until a quorum of administrators has run this command.
    """
    upgrades = signing.ask(lambda client: client.upgrades())
    if upgrades.scheduled is None:
        raise RefusedError("there is nothing to cancel: no protocol upgrade is scheduled")
    # A cancellation names the current version and the activation height of the scheduled upgrade.
    _submit_request(
        signing, "request to cancel", version=upgrades.block_version, height=upgrades.scheduled[1]
    )


@upgrade.command(epilog=examples("facechain network upgrade show", "facechain network upgrade show --json"))
@api_option
@data_dir_option
@json_option
def show(*, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Print the current version, the scheduled upgrade, and proposals that need more approvals."""
    from facechain.client.base.api_tokens import ask_node

    upgrades = ask_node(api, data_dir, lambda client: client.upgrades())
    scheduled = "nothing"
    if upgrades.scheduled is not None:
        version, height = upgrades.scheduled
        scheduled = f"version {version} from block {height} onwards"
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


def _submit_request(signing: Signing, what: str, *, version: int, height: int) -> None:
    """Submit an administrator's vote for protocol `version` from block `height` on, and print its id as `what`."""
    from facechain.consensus.payloads import ProtocolUpgrade

    signing.submit(what, Kind.PROTOCOL_UPGRADE, ProtocolUpgrade(version=version, activation_height=height))
