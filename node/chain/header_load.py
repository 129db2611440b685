"""Rebuilds the header tree from the store at start-up: the recent active chain first, then side branches.

Each header's hash, parent link and height are checked. Work and signatures were checked before the header was
stored, and `facechain db verify` checks them again.

Loading the headers takes most of a node's start-up time, so tree nodes are built directly from the stored
bytes.
"""

from collections.abc import Container
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.consensus.block import HEADER_BYTES, SEALED_HEADER_BYTES, unpack_header
from facechain.consensus.chain import BlockTree, HeaderNode
from facechain.consensus.header_tree_node import StoredHeaders
from facechain.node.index.chain_index import HEADER_FLAG_BODY, HEADER_FLAG_INVALID
from facechain.node.store.errors import NOTHING
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table, height_key

from .evicted_headers import HEADERS_KEPT, ChainworkMark, due_marks, newest_mark
from .startup_check import StoredChainCorrupt, corrupt_on_error

LOADED_AT_ONCE: Final = 16_384
"""While the node loads its block headers at start-up, it drops the old ones from memory after every this many."""
HEIGHT_BYTES: Final = slice(4, 12)
"""The bytes of an encoded block header that hold the block's height."""
ROW_BYTES: Final = SEALED_HEADER_BYTES + 1
FLAGS: Final = frozenset({0, HEADER_FLAG_INVALID, HEADER_FLAG_BODY})
"""The values that the last byte of a stored header may have.

They mean: only the header is stored, the block is invalid, or the body is stored too (perhaps pruned).
"""


def load_headers(
    reader: Reader, tree: BlockTree, past: StoredHeaders | None = None, *, keep: int = HEADERS_KEPT
) -> list[ChainworkMark]:
    """Load the stored block headers into `tree`, which so far contains only block 0, and set its tip.

    To save memory, pass `past`, an object that reads old headers from the store on demand. Then only about
    the newest `keep` blocks of the active chain stay in memory, with the branches that fork from them.

    The store should record the chain's cumulative work at every 256th block (see the module
    `evicted_headers`). Returns those of these records that are missing, for the caller to write.

    Raises:
        StoredChainCorrupt: a row is damaged, or the blocks stored as the active chain do not link up.
    """
    marks = _load_active(reader, tree, past, keep)
    if reader.count(Table.HEADERS) > len(tree.active):
        _load_branches(reader, tree)
    return marks


def _load_active(
    reader: Reader, tree: BlockTree, past: StoredHeaders | None, keep: int
) -> list[ChainworkMark]:
    root = tree.tip
    if reader.get(Table.ACTIVE, height_key(0)) != root.hash:
        raise StoredChainCorrupt(
            _place(0), expected=f"block 0 {root.hash.hex()}", got="another block or none"
        )
    _checked_header(reader.get(Table.HEADERS, root.hash), root.hash, (HEADER_FLAG_BODY,))
    rows = reader.count(Table.ACTIVE)
    start = 0
    if past is not None:
        start, _ = newest_mark(reader, max(rows - 1 - keep, 0))
        tree.begin_at(past, start)
    below, marks = tree.tip, list[ChainworkMark]()
    for height, (key, block_hash) in enumerate(
        reader.scan(Table.ACTIVE, start=height_key(start + 1)), start=start + 1
    ):
        if key != height_key(height) or len(block_hash) != HASH_BYTES:
            got = f"{block_hash.hex() or 'an empty value'} under key {key.hex()}"
            raise StoredChainCorrupt(_place(height), expected="the block's hash", got=got)
        header = _checked_header(reader.get(Table.HEADERS, block_hash), block_hash, (HEADER_FLAG_BODY,))
        try:
            node = tree.restore_encoded(block_hash, header)
        except (ConsensusError, KeyError) as error:
            raise StoredChainCorrupt(_place(height), expected=_child_of(below), got=error) from error
        if node.parent is not below or node.height != height:
            raise StoredChainCorrupt(_place(height), expected=_child_of(below), got=block_hash.hex())
        tree.mark_body(node)
        below = node
        if past is not None and height % LOADED_AT_ONCE == 0:
            tree.set_tip(below)
            marks += due_marks(tree, keep, above=start)
            tree.forget_past(keep)
    tree.set_tip(below)
    if len(tree.active) != rows:
        raise StoredChainCorrupt(
            "active chain", expected=f"{rows} rows up to its tip", got=f"height {below.height}"
        )
    return marks


def _place(height: int) -> str:
    return f"active chain at height {height}"


def _child_of(node: HeaderNode) -> str:
    return f"a child of block {node.hash.hex()}"


def _checked_header(row: bytes | None, block_hash: bytes, flags: Container[int]) -> bytes:
    """Extract the 160-byte header from a row of the store's header table.

    Raises StoredChainCorrupt unless the header hashes to `block_hash` and the row's last byte is one of `flags`.
    """
    header = (row or b"")[:HEADER_BYTES]
    if row is None or len(row) != ROW_BYTES or row[-1] not in flags or sha256(header) != block_hash:
        got = NOTHING if row is None else f"hash {sha256(header).hex()} and flags {row[-1:].hex()}"
        raise StoredChainCorrupt(
            f"the header of block {block_hash.hex()}", expected="a signed header with this hash", got=got
        )
    return header


def _load_branches(reader: Reader, tree: BlockTree) -> None:
    """Load the headers of side branches in order of height, so that parents come first.

    A header whose parent was lost in a crash is skipped, and peers will send both again.
    """
    rows = []
    lowest = height_key(tree.active.first)
    for block_hash, row in reader.scan(Table.HEADERS):
        if row[HEIGHT_BYTES] >= lowest and block_hash not in tree.nodes:
            header = _checked_header(row, block_hash, FLAGS)
            _, height, previous, *_ = unpack_header(header)
            rows.append((height, block_hash, previous, header, row[-1]))
    for _, block_hash, previous, header, flags in sorted(rows):
        if previous not in tree.nodes:
            continue
        with corrupt_on_error(f"header of block {block_hash.hex()}"):
            node = tree.restore_encoded(block_hash, header)
        if flags == HEADER_FLAG_INVALID:
            tree.mark_invalid(node)
        elif flags == HEADER_FLAG_BODY:
            tree.mark_body(node)
