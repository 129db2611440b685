"""Defines the `facechain node` command group and `node start`.

`node start` turns its options into settings, loads the genesis file and the keys, and calls `run_node`.
"""

import os
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.key_files_and_passphrases import Passphrases, ledger_key_info, open_key
from facechain.cli.common.options import examples, list_option, node_settings_options, passphrase_file_option
from facechain.cli.common.output import say
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.questions import can_ask, confirm
from facechain.cli.errors import RefusedError, UsageError, changed_command, describe
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.consensus.base.steps import Command, Step
from facechain.node.base.interpreter_tuning import tuned_interpreter
from facechain.system.command_lines import join_words

from .api_token_commands import token
from .hidden_images import picture
from .node_blocks import blocks
from .node_status_and_stop import status, stop

if TYPE_CHECKING:
    from collections.abc import Container

    from facechain.client.witnessing.node_witness import NodeWitness
    from facechain.consensus.params import Genesis
    from facechain.node.service import NodeKeys
    from facechain.node.settings.config import NodeConfig


@click.group()
def node() -> None:
    """Start, inspect and stop a node."""


node.add_command(status)
node.add_command(blocks)
node.add_command(stop)
node.add_command(token)
node.add_command(picture)


@node.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--genesis", "--network-id", "--peers", "--mirror", "--data-dir"],
        "Addresses": ["--listen", "--advertise", "--api"],
        "Mining": ["--mine", "--mining-key", "--passphrase-file", "--mining-workers"],
        "Settings and log": ["--config", "--print-config", "--log-level", "--log-json"],
    },
    epilog=examples(
        "facechain node start --peers faces.example.org --mirror",
        "facechain node start --peers 192.0.2.1:7440,node.example.org:7440 --network-id ID",
        "facechain node start --mine --mining-key alice --passphrase-file /run/secrets/alice",
    ),
)
@node_settings_options
@click.option(
    "--genesis",
    type=PATH_OR_TEXT,
    metavar="FILE|URL",
    help="The network's genesis file, or the URL of one of its nodes. The file is copied into the data directory "
    "on the first start.  [default: fetched from --peers]",
)
@click.option(
    "--network-id",
    metavar="ID",
    help="Expected network id. Required if --genesis is a URL, or to join a network non-interactively.",
)
@list_option(
    "--peers",
    separator=",",
    metavar="HOST[:PORT],…",
    help="Peers to stay connected to. The default port is 7440. Repeatable.",
)
@click.option(
    "--mirror/--no-mirror",
    default=None,
    help="Whether to keep every published file, so that data sets outlive their authors' servers.  "
    "[default: the previous setting, initially off]",
)
@click.option(
    "--listen", metavar="HOST:PORT", help="Address on which to accept peers.  [default: 0.0.0.0:7440]"
)
@click.option(
    "--advertise",
    metavar="HOST:PORT",
    help="Address to advertise to peers, if they cannot reach this node at --listen.",
)
@click.option(
    "--api", metavar="HOST:PORT", help="Address of the HTTP API and the explorer.  [default: 127.0.0.1:7441]"
)
@click.option("--mine/--no-mine", default=None, help="Whether to mine blocks.  [default: no]")
@click.option(
    "--mining-key",
    metavar="NAME",
    type=PATH_OR_TEXT,
    help="Key that signs the mined blocks: its name, or the absolute path of a key file.",
)
@click.option(
    "--mining-workers",
    type=int,
    metavar="N",
    help="Number of processes that search for nonces.  [default: 1]",
)
@click.option("--log-level", metavar="LEVEL", help="debug, info, warning or error.  [default: info]")
@click.option("--log-json/--no-log-json", default=None, help="Write log lines as JSON objects.")
@click.option("--print-config", is_flag=True, help="Print the settings as TOML and exit.")
@passphrase_file_option
def start(*, config: Path | None, passphrase_file: Path | None, print_config: bool, **options: Any) -> None:
    """Start a node, and run it until Ctrl-C or SIGTERM.

    To join a network, pass one of its nodes to --peers. On its first start, the node fetches the genesis file from
    that peer and asks you to confirm the network, unless you pass --network-id. If the peer is on localhost
    and uses the default ports, your node picks different ports.

    After `facechain network init --single-server`, no options are needed. To try things out, `facechain
    testnet up` is quicker.

    Options override FACECHAIN_NODE_* variables, which override config.toml in the data directory.
    """
    from facechain.node.settings.config import NodeConfig, given_settings, render_config
    from facechain.node.settings.run_as_data_dir_owner import acting_for_owner

    given = given_settings(
        overrides=options, environment=os.environ, config_file=config, runs_commands=not print_config
    )
    settings = NodeConfig(**given)
    if print_config:
        click.echo(render_config(settings), nl=False)
        return
    with acting_for_owner(settings.data_dir, everywhere=True):
        try:
            _run(settings, Passphrases(file=passphrase_file, typed=[]), named=given.keys())
        except Exception as error:
            _log_failure(settings, error)
            raise


def _log_failure(config: NodeConfig, error: Exception) -> None:
    """Write the cause of a failure to node.log, unless another process has the store, and with it that log."""
    from facechain.node.maintenance.find_and_stop_node import process_using_store
    from facechain.node.node_logs import log_failure
    from facechain.node.store.errors import StoreLocked

    if isinstance(error, click.Abort | StoreLocked):
        return
    with suppress(OSError):  # standard error has the cause in any case
        if process_using_store(config.layout.store) is None:
            log_failure(config.layout.log_file, describe(error), as_json=config.log_json)


@tuned_interpreter()  # already for the imports, which take a tenth less time
def _run(config: NodeConfig, passphrases: Passphrases, *, named: Container[str]) -> None:
    """Run the node. `named` lists the settings that the user set explicitly."""
    from facechain.client.joining import obtain_genesis
    from facechain.node.node_logs import flush_log, start_logging
    from facechain.node.run import run_node
    from facechain.node.settings.network_filesystem_warning import warn_of_share
    from facechain.node.settings.signing_certificates import is_certificate_named
    from facechain.system.data_dir import DataDir

    from .upload_registration import MarkingClients, register

    config.layout.create()
    genesis = obtain_genesis(config, approves=_approves)
    config = _on_free_ports(config, named)
    check_can_start(config)
    keys = _keys(config, passphrases)
    witness = _witness(config, genesis, keys, passphrases)
    marking = MarkingClients(config, genesis.network_id)
    if is_certificate_named(config):
        marking.check_certificate()
    start_logging(config.layout.log_file, level=config.log_level, as_json=config.log_json)
    warn_of_share(config.layout.store)
    try:
        registrar = partial(register, data_dir=DataDir(root=config.data_dir))
        run_node(config, genesis, keys, register=registrar, marking=marking, witness=witness)
    finally:
        flush_log()


def _approves(genesis: Genesis) -> bool:
    """Return whether the user agrees to join the peers' network.

    Raises UsageError if the user must be asked and there is no terminal.
    """
    from facechain.client.joining import is_users_network

    if is_users_network(genesis.network_id, os.environ):
        return True
    network_id = genesis.network_id.hex()
    if not can_ask():
        raise UsageError(
            f"the peers are on the network {genesis.name!r} with the id {network_id}; joining requires "
            "confirmation because your audits would trust that network, but there is no terminal",
            advice=Step(
                "if a member you trust confirms that id, ", changed_command({"--network-id": network_id})
            ),
        )
    say(f"The peers are on the network {genesis.name!r}, with this id:")
    say(f"  {network_id}")
    say(
        "Audits that use this data directory will trust this network. Anyone can choose any name, so check the id."
    )
    return confirm("Join this network?")


def _on_free_ports(config: NodeConfig, named: Container[str]) -> NodeConfig:
    """Return `config` with free ports in place of default ports that are taken, and print the new ones.

    This lets a second node run on the same machine.
    """
    from facechain.node.settings.free_ports import avoid_taken_ports

    chosen = avoid_taken_ports(config, named)
    for what, before, after in (("peers", config.listen, chosen.listen), ("its API", config.api, chosen.api)):
        if after != before:
            say(
                f"port {before.port} is taken, so this node uses {after} for {what}; it will keep using "
                f"this address (saved in {config.layout.ports_file})"
            )
    if chosen.api != config.api:
        say(f"to send a command to this node, add `{join_words(['--data-dir', str(config.data_dir)])}`")
    return chosen


def _witness(
    config: NodeConfig, genesis: Genesis, keys: NodeKeys, passphrases: Passphrases
) -> NodeWitness | None:
    """Return the witness that the setting `witness_key` asks for, if any."""
    if config.witness_key is None:
        return None
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.witnessing.node_witness import NodeWitness

    key = open_key(config.layout, config.witness_key, passphrases)
    return NodeWitness(
        Author(key=key, network_id=genesis.network_id),
        config.layout,
        depth=config.witness_depth,
        publisher=None if keys.mining is None else keys.mining.public,
        publisher_name=config.author_name,
    )


def check_can_start(config: NodeConfig) -> None:
    """Raise an error if the miner or the witness cannot work with these settings."""
    from facechain.node.mining.backends import MiningBackend, has_graphics_card

    if config.mine and config.mining_key is None:
        raise UsageError(
            "--mine needs a key to sign the blocks with",
            advice=Step(
                "specify it with --mining-key NAME; to create one, run ", Command("facechain key new miner")
            ),
        )
    if config.mine and config.mining_backend == MiningBackend.CUDA and not has_graphics_card():
        raise RefusedError(
            "mining_backend is cuda, but no NVIDIA graphics card with a driver was found",
            advice="set it to auto",
        )
    if (
        config.mine
        and config.mining_key is not None
        and ledger_key_info(config.layout, config.mining_key).external
    ):
        raise RefusedError(
            f"key {config.mining_key} signs through a command, so it cannot be a mining key",
            advice=Step("use a key created by ", Command("facechain key new")),
        )
    if config.witness_key is not None and config.api_detect_only:
        raise UsageError(
            "witness_key needs the full API, which api_detect_only turns off",
            advice="remove one of the two settings",
        )


def _keys(config: NodeConfig, passphrases: Passphrases) -> NodeKeys:
    from facechain.node.api.auth.token_file import load_or_create_token
    from facechain.node.keys.node_key import open_node_key
    from facechain.node.service import NodeKeys

    mining = None
    if config.mine and config.mining_key is not None:
        mining = open_key(config.layout, config.mining_key, passphrases)
    return NodeKeys(
        identity=open_node_key(config.data_dir),
        mining=mining,
        api_token=load_or_create_token(config.token_file),
        admin_token=load_or_create_token(config.admin_token_file),
    )
