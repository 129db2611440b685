"""Formats a list of blocks, and one checked block, as text and as JSON."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.output import columns, facts
from facechain.consensus.base.display import counted, time_text

if TYPE_CHECKING:
    from facechain.client.auditing.trust.block_check import CheckedBlock, ReportedBlock

_CELLS: Final[Mapping[str, Callable[[Mapping[str, Any]], object]]] = {
    "HEIGHT": lambda block: block["height"],
    "TIME": lambda block: time_text(block["time_ms"]),
    "NONCE": lambda block: block["nonce"],
    "IMAGES": lambda block: "pruned" if block["pruned"] else block["images"],
    "FINAL": lambda block: "yes" if block["final"] else "no",
    "HASH": lambda block: block["hash"],
    "MINER": lambda block: block["producer"] if block["height"] else "genesis",
}
ALL_COLUMNS: Final = tuple(_CELLS)
STATUS_COLUMNS: Final = ("HEIGHT", "NONCE", "IMAGES", "HASH", "MINER")

_UNVERIFIED: Final = (
    "the network's id",
    "the miner's role",
    "the block's place on the chain",
    "its finality",
    "the details of its statements",
)


def block_table(blocks: Sequence[Mapping[str, Any]], headings: Sequence[str]) -> list[str]:
    """Return a heading, and a line for each of the summaries that `newest_blocks` returns."""
    return columns(headings, ([str(_CELLS[heading](block)) for heading in headings] for block in blocks))


def block_json(checked: CheckedBlock) -> dict[str, Any]:
    """Return the node's description of a block, with its finality and the outcome of each check."""
    return {
        **checked.block.content,
        "network_id": checked.block.genesis.network_id.hex(),
        "final": checked.is_final,
        "checks": [
            {"name": check.name, "status": check.status.value, "detail": check.detail}
            for check in checked.verdict.layers
        ],
        "unverified": list(_UNVERIFIED),
    }


def block_lines(checked: CheckedBlock) -> Iterator[str]:
    """Yield a block's header, its batches, and what was and was not checked."""
    yield from facts(_header_rows(checked))
    batches = [item for item in checked.block.statements or () if item.images]
    if batches:
        yield ""
        rows = ((item.id.hex(), str(item.images), item.author.hex()) for item in batches)
        yield from columns(("BATCH", "IMAGES", "AUTHOR"), rows)
    yield ""
    checks = ((check.name, check.status.value, check.detail) for check in checked.verdict.layers)
    yield from columns(("CHECKED HERE", "RESULT", ""), checks)
    yield ""
    yield f"The rest comes from the node and is unverified: {', '.join(_UNVERIFIED[:-1])} and {_UNVERIFIED[-1]}."


def _header_rows(checked: CheckedBlock) -> Iterator[tuple[str, object]]:
    from facechain.consensus.proof_of_work import bits_to_target

    block, header = checked.block, checked.block.sealed.header
    yield "block", f"{header.height}, {_place_text(checked)}"
    yield "network", f"{block.genesis.name} {block.genesis.network_id.hex()}"
    yield "time", time_text(header.time_ms)
    yield "hash", block.stated_hash.hex()
    if header.height:
        yield "previous", header.previous.hex()
        yield "miner", header.producer.hex()
        yield "nonce", header.nonce
        if checked.verdict.has_passed("proof of work"):  # otherwise the bits may not encode a target
            yield "target", f"{bits_to_target(header.bits):064x}"
        yield "signature", block.sealed.seal.hex()
    yield "root", header.body_root.hex()
    yield "contains", _contents_text(block)


def _place_text(checked: CheckedBlock) -> str:
    block = checked.block
    if not checked.verdict.is_verified:
        return "INVALID as the node sent it"
    if not block.is_active:
        return "stale: it is not on the node's active chain"
    if not block.sealed.height:
        return "the genesis block"
    depth = counted(block.confirmations, "confirmation")
    return f"{'final' if checked.is_final else 'not final yet'}, {depth}"


def _contents_text(block: ReportedBlock) -> str:
    if block.statements is None:
        return "unknown, because the node does not have the block's contents"
    images = sum(item.images for item in block.statements)
    return f"{counted(len(block.statements), 'statement')}, registering {counted(images, 'image')}"
