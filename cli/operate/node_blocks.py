"""`facechain node blocks` lists a node's newest blocks, or shows and checks one block."""

import re
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import api_option, data_dir_option, examples, is_default, json_option
from facechain.cli.common.output import emit
from facechain.cli.errors import CheckFailedError, UsageError
from facechain.cli.output_formatting.blocks import ALL_COLUMNS, block_json, block_lines, block_table
from facechain.client.base.hash_parsing import HASH_DIGITS, parse_hash
from facechain.client.base.node_url import without_credentials

from .node_status_and_stop import check_running

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


@click.command(
    epilog=examples(
        "facechain node blocks",
        "facechain node blocks 62",
        "facechain node blocks --api http://192.0.2.1:7441 --json",
    )
)
@click.argument("block", required=False)
@api_option
@data_dir_option
@json_option
def blocks(*, block: str | None, api: str, data_dir: DataDir, as_json: bool) -> None:
    """List the newest blocks, or show and check one block.

    BLOCK is a height or a block's hash. The command shows that block and its batches, and checks its proof of work,
    its signature and its root on this machine. Everything else, such as the miner's role and whether the block is
    final, comes from the node and is unverified. So does the list of blocks.

    Exit codes: 0 no check failed, 1 the node has no such block, 2 a check failed, 3 wrong usage, 4 no node responds.
    """
    reference = None if block is None else _read_reference(block)
    if is_default("api"):
        check_running(data_dir)
    if reference is None:
        _list_newest(api, data_dir, as_json=as_json)
    else:
        _show_one(reference, api, data_dir, as_json=as_json)


def _read_reference(text: str) -> int | bytes:
    if (block_hash := parse_hash(text)) is not None:
        return block_hash
    if re.fullmatch(r"[0-9]{1,18}|[0-9]{1,3}(,[0-9]{3}){1,5}", text.strip()):
        return int(text.replace(",", ""))
    raise UsageError(
        f"{text!r} is neither a height nor a hash of {HASH_DIGITS} hex digits",
        advice="leave it out to list the newest blocks with their heights and hashes",
    )


def _list_newest(api: str, data_dir: DataDir, *, as_json: bool) -> None:
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.base.newest_blocks import NEWEST_BLOCKS, newest_blocks_with_finality

    newest = ask_node(api, data_dir, lambda client: newest_blocks_with_finality(client, NEWEST_BLOCKS))
    content = {"api": without_credentials(api), "blocks": newest}
    emit(content, as_json=as_json, lines=block_table(newest, ALL_COLUMNS))


def _show_one(reference: int | bytes, api: str, data_dir: DataDir, *, as_json: bool) -> None:
    from facechain.client.auditing.trust.block_check import check_block
    from facechain.client.base.api_tokens import ask_node

    checked = ask_node(api, data_dir, lambda client: check_block(client, reference))
    content = {**block_json(checked), "api": without_credentials(api)}
    emit(content, as_json=as_json, lines=block_lines(checked))
    if (failure := checked.verdict.failure) is not None:
        raise CheckFailedError(
            f"the block from {without_credentials(api)} failed the {failure.name} check",
            advice="ask another node, and tell this node's operator",
        )
