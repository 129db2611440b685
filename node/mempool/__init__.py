"""The mempool: valid statements that wait for a block.

Statements are this chain's transactions. They carry no fees and spend no coins. Instead, each author numbers
its statements consecutively, like account nonces in Ethereum, and the pool keeps one queue per author with no
gaps. A statement is admitted only if it is valid on top of the tip and everything already pooled (`pending_state`).

Without fees, space is shared by fairness. Blocks take one statement from each author in turn (`selection`),
and a full pool evicts from the author who uses the most bytes. Clients of this node are also throttled to
about what the chain confirms in a few seconds (`throttle`), and get a time after which to retry.

Unlike Bitcoin's mempool, this one makes a promise. A statement that a client submitted is written to the
store before it is *acknowledged*. From then on it is never evicted, and it survives crashes and
reorganisations until it is confirmed or becomes invalid. Statements relayed by peers normally stay in memory
only.

`pool.Mempool` is the in-memory pool and does no I/O. `persistence.DurableMempool` adds the stored copies.
`limits` defines the size limits, the errors and the record of why a statement was dropped. All changes go
through `chain.chain_writer.ChainWriter`, so the tip cannot move during a call.
"""

from .limits import (
    Admitted,
    Drop,
    MempoolFull,
    MempoolLimits,
    MempoolRefusal,
    SequenceGap,
    SequenceTaken,
)
from .pending_state import TipState
from .persistence import DurableMempool, OpenTip, Submission
from .pool import Mempool

__all__ = [
    "Admitted",
    "Drop",
    "DurableMempool",
    "Mempool",
    "MempoolFull",
    "MempoolLimits",
    "MempoolRefusal",
    "OpenTip",
    "SequenceGap",
    "SequenceTaken",
    "Submission",
    "TipState",
]
