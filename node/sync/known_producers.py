"""Tells an authentic header from one that anyone could have made up, while its parent is not connected.

The roles behind such a header are unknown. But a key that has signed one of the newest blocks was a producer then.
"""

from itertools import islice
from typing import Final

from facechain.consensus.chain import HeaderNode

KNOWN_PRODUCER_BLOCKS: Final = 256


def is_known_producer(key: bytes, tip: HeaderNode) -> bool:
    """Return whether `key` has signed one of the newest blocks. Before the first block, any key may be a producer."""
    return not tip.height or any(
        node.producer == key for node in islice(tip.ancestors(), KNOWN_PRODUCER_BLOCKS)
    )
