"""`facechain headers`: a chain of headers of one's own, whose seals are proven authorised."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from ...node.client.auditing.header_chain import HeaderChain, sync_headers
from ..common.options import LongNameOption, api_option, data_dir_option, examples, json_option
from ..common.output import emit, facts, say
from ..common.trusted_network import trusted_network

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir


@click.group()
def headers() -> None:
    """Keep a chain of headers without a node.

    The headers of a network, from its genesis on, with the proof that every one was sealed by a producer. `facechain
    verify --headers` holds proofs against it. What that is worth is in docs/trust.md.
    """


@headers.command(
    epilog=examples(
        "facechain headers sync --out chain.fcheaders --network genesis.json",
        "facechain headers sync --out chain.fcheaders --api https://node.example:7441 --json",
    )
)
@click.option(
    "--out",
    cls=LongNameOption,
    required=True,
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Headers file; one that is there is checked and continued.",
)
@click.option(
    "--network",
    metavar="ID|FILE",
    help="Network that counts: its id or its genesis file.  [default: the file's, or that of the data directory]",
)
@api_option
@data_dir_option
@json_option
def sync(*, out: Path, network: str | None, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Bring a headers file up to the chain that a node shows.

    The node is not believed: a header that does not hold is refused (exit code 2), and of two chains the one with more
    work stays.
    """
    from ...node.client.base.access import ask_node

    trusted = trusted_network(network, data_dir)
    chain = ask_node(
        api,
        data_dir,
        lambda node: sync_headers(
            node, out, trusted=trusted, progress=lambda height: say(f"height {height}")
        ),
    )
    content = chain_json(chain)
    emit(content, as_json=as_json, lines=facts(content.items()))
    if trusted is None:
        say(f"network {content['network']} by the node's own word: name it with --network")


def chain_json(chain: HeaderChain) -> dict[str, Any]:
    """Return what a chain of headers comes to, for --json."""
    tip, genesis = chain.client.tip, chain.client.genesis
    return {
        "network": genesis.network_id.hex(),
        "name": genesis.name,
        "height": tip.height,
        "tip": tip.hash.hex(),
        "tip_time_ms": tip.time_ms,
        "chainwork": f"{tip.chainwork:x}",
    }
