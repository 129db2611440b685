"""`facechain headers` downloads and verifies block headers, so that proof files can be checked against them offline."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    json_option,
)
from facechain.cli.common.output import emit, facts, say, say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.trusted_network import trusted_network
from facechain.client.auditing.trust.header_chain import HeaderChain
from facechain.client.auditing.trust.headers_file_sync import sync_headers

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


@click.group()
def headers() -> None:
    """Download block headers to verify proofs offline.

    `facechain verify --headers` can use the headers as a trust anchor for a proof that no checkpoint covers. Each header
    is checked, starting from the network's genesis, so you do not have to trust the node that sends them.
    """


@headers.command(
    epilog=examples(
        "facechain headers sync --out chain.fcheaders --network genesis.json",
        "facechain headers sync --out chain.fcheaders --api https://node.example:7441 --json",
    )
)
@file_option(
    "--out",
    cls=LongNameOption,
    required=True,
    metavar="FILE",
    help="File to save the headers in. An existing file is checked and extended.",
)
@click.option(
    "--network",
    metavar="ID|FILE",
    type=PATH_OR_TEXT,
    help="Network to trust: its genesis file or its id.  [default: the network in the headers file, or "
    "genesis.json in the data directory]",
)
@api_option
@data_dir_option
@json_option
def sync(*, out: Path, network: str | None, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Download block headers from a node into a new or existing file.

    Each header must be signed by a miner, or the command exits with code 2. If two chains compete, the command keeps
    the one with the newest checkpoint and, beyond that checkpoint, the one with more work. It exits with code 8 if the
    node's chain conflicts with the checkpoint in your data directory.
    """
    from facechain.client.base.api_tokens import ask_node

    trusted = trusted_network(network, data_dir)
    chain = ask_node(
        api,
        data_dir,
        lambda node: sync_headers(
            node,
            out,
            trusted=trusted,
            progress=lambda height: say(f"height {height}"),
            data_dir=data_dir,
            on_warning=say_warning,
        ),
    )
    content = chain_json(chain)
    emit(content, as_json=as_json, lines=facts(content.items()))
    if trusted is None:
        say(f"network {content['network']}, as reported by the node; confirm it with --network")


def chain_json(chain: HeaderChain) -> dict[str, Any]:
    """Return a header chain's network and tip as the object that --json prints."""
    tip, genesis = chain.client.tip, chain.client.genesis
    return {
        "network": genesis.network_id.hex(),
        "name": genesis.name,
        "height": tip.height,
        "tip": tip.hash.hex(),
        "tip_time_ms": tip.time_ms,
        "chainwork": f"{tip.chainwork:x}",
    }
