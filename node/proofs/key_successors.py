"""Follows a signing key through its rotations on the node's own chain."""

from typing import Final

from facechain.consensus.audit.counting_statements import disputed_since
from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.consensus.payloads import KeyRotate
from facechain.consensus.state import OPEN_END, StateView
from facechain.node.index.chain_index import ChainReader

ROTATIONS_MAX: Final = 256


def with_successors(chain: ChainReader, key: bytes) -> list[bytes]:
    """Return a key and all its successors through key rotations.

    A rotation signed by a disputed key is ignored, because a thief may have made it.
    """
    state, found = StateView(chain.reader), [key]
    for old in found:
        roles = [state.role(role, old) for role in Role]
        # A rotation ends the old key's roles with its own block.
        for height in sorted({end - 1 for role in roles for _, end in role.intervals if end != OPEN_END}):
            if len(found) > ROTATIONS_MAX or disputed_since(roles, height) is not None:
                break
            found.extend(
                KeyRotate.decode(item.payload).new_key
                for item in chain.statements_at(height)
                if item is not None and item.kind is Kind.KEY_ROTATE and item.author == old
            )
    return found
