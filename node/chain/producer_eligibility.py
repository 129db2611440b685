"""Checks that the key which signed a block header is allowed to mine, before the body is downloaded.

The check is possible only if the header's parent is on the active chain. The tip's state then suffices, even
for a fork far below the tip: it records the heights at which each key had each role, and a block changes
roles only from the next height on. Later headers of a fork must wait for the bodies before them, which may
change roles.

A fork signed by unauthorised keys is thus rejected at its first header, and withholding its bodies gains an
attacker nothing. These rejections are not stored: after a restart, such a header is checked again when it
arrives or is loaded.
"""

from collections.abc import Iterable

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.chain import BlockTree, HeaderNode
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.state import StateView
from facechain.consensus.validation import check_producer
from facechain.node.index.chain_index import ChainReader
from facechain.node.store.interface import Store


def check_producer_eligible(tree: BlockTree, store: Store, parent: HeaderNode, producer: bytes) -> None:
    """Check that the key `producer` is allowed to mine a block on top of `parent`.

    The check is skipped if `parent` is not on the active chain, because the roles there are unknown.

    Raises:
        RuleViolation: the key is not allowed to (error code `unauthorized-producer`).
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
    """Find the known child headers of the blocks in `connected` whose signers are not allowed to mine.

    `connected` has the blocks that just joined the active chain. Their children could not be checked before
    that. Returns each unauthorised header with its error.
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
