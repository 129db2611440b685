"""Checks that a header's producer may sign blocks, before the block's body is downloaded.

The check is possible only if the header's parent is on the active chain. Role entries record the height
ranges in which they applied, and a block changes roles only from the next height on, so the tip's state is
valid even for a fork far below the tip. Headers deeper in a branch must wait for the bodies before them,
which may grant or rotate roles.

A branch signed by unauthorised keys is thus rejected at its first header, and withholding its bodies gains an
attacker nothing. These rejections are not stored: after a restart, such a header is checked again when it
arrives or is loaded.
"""

from __future__ import annotations

from collections.abc import Iterable

from ...consensus.base.errors import RuleViolation
from ...consensus.chain import BlockTree, HeaderNode
from ...consensus.enums_and_permissions import SEALING_ROLE
from ...consensus.state import StateView
from ...consensus.validation import check_producer
from ..index.chain_index import ChainReader
from ..store.interface import Store


def check_producer_eligible(tree: BlockTree, store: Store, parent: HeaderNode, producer: bytes) -> None:
    """Check that `producer` may sign a child of `parent`. Does nothing unless `parent` is on the active chain.

    Raises:
        RuleViolation: unauthorized-producer.
    """
    if tree.is_active(parent):
        with store.read() as reader:
            _check(ChainReader(reader), parent, producer)


def _check(chain: ChainReader, parent: HeaderNode, producer: bytes) -> None:
    # The store may already be on another branch than the tree, so check against this snapshot's chain.
    if chain.block_hash(parent.height) == parent.hash:
        entry = StateView(chain.reader).role(SEALING_ROLE, producer)
        check_producer(entry, producer, height=parent.height + 1)


def find_unauthorized_headers(
    tree: BlockTree, store: Store, connected: Iterable[HeaderNode]
) -> list[tuple[HeaderNode, RuleViolation]]:
    """Find the known children of the newly `connected` blocks that were signed by a key without that right.

    Returns each such header with its error. These headers arrived before their parents were connected, so
    their signers could not be checked earlier.
    """
    waiting = [
        (parent, child)
        for parent in connected
        for child in parent.children()
        if not (child.invalid or tree.is_active(child))
    ]
    found: list[tuple[HeaderNode, RuleViolation]] = []
    if not waiting:
        return found
    with store.read() as reader:
        chain = ChainReader(reader)
        for parent, child in waiting:
            try:
                _check(chain, parent, child.producer)
            except RuleViolation as error:
                found.append((child, error))
    return found
