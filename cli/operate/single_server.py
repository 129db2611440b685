"""`facechain network init --single-server` prepares a data directory, and says what to keep safe."""

import json
import shlex
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import is_typed
from facechain.cli.common.output import emit, facts, say
from facechain.system.data_dir import DataDir, default_data_dir

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from facechain.cli.common.key_files_and_passphrases import Passphrases
    from facechain.node.settings.genesis_file import GenesisDocument


def init_single_server(
    data_dir: DataDir,
    name: str,
    public_url: str | None,
    draft: Callable[[Sequence[str], Sequence[str]], GenesisDocument],
    passphrases: Passphrases | None,
    *,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Create the keys, the genesis and the settings. Without `passphrases`, the keys are not encrypted.

    `draft` returns the unsigned genesis for the given administrators and producers.
    """
    from facechain.client.base.node_url import is_local_link
    from facechain.node.settings.single_server import ADMIN_KEY, PUBLISHER_KEY, SingleServer

    server = SingleServer.plan(data_dir, name=name, public_url=public_url or "")
    document = draft([server.admin.public.hex()], [server.publisher.public.hex()])
    if dry_run:
        click.echo(document.encode(), nl=False)
        return
    passphrase = None if passphrases is None else passphrases.new(f"{ADMIN_KEY} and key {PUBLISHER_KEY}")
    document, config = server.write(document, passphrase), server.config
    content = {**json.loads(document.encode()), "complete": True}
    content |= {"data_dir": str(config.data_dir), "public_url": config.public_url or None}
    rows = (
        ("network id", document.genesis.network_id.hex()),
        ("data directory", config.data_dir),
    )
    emit(content, as_json=as_json, lines=[f'CREATED: the network "{document.genesis.name}"', *facts(rows)])
    if passphrase is None:
        say(
            "Copy keys/ and genesis.json from that directory to a safe place offline. The keys have no passphrase."
        )
    else:
        say(
            "Copy keys/ and genesis.json from that directory to a safe place offline, along with the passphrase."
        )
    say(
        "This server holds the only administrator key, so anyone who compromises the server controls the whole network."
    )
    if not config.public_url or is_local_link(config.public_url):
        say(
            "Links will work on this machine only, until you set public_url in config.toml to a public address."
        )
    start = ["facechain", "node", "start"]
    if is_typed("data_dir") and config.data_dir != default_data_dir():
        start += ["--data-dir", str(config.data_dir)]
    if passphrases is not None and is_typed("passphrase_file"):
        start += ["--passphrase-file", str(passphrases.file)]
    say(f"Next, run: {shlex.join(start)}")
