"""The actions that the protocol state machines return instead of doing I/O.

A state machine is given messages, events and the time, and returns a list of actions. The running node, or a
simulator, carries them out.
"""

from dataclasses import dataclass

from facechain.consensus.block import Block
from facechain.consensus.statement import Statement
from facechain.node.wire.messages import Message

PeerId = int
"""Identifies one peer connection. Ids are never reused while the process runs."""


@dataclass(frozen=True, slots=True)
class Send:
    peer: PeerId
    message: Message


@dataclass(frozen=True, slots=True)
class Punish:
    """Penalise a peer for breaking a rule that an honest peer never breaks."""

    peer: PeerId
    reason: str
    """A short code for the peer's offence: a consensus rule's code, or one from :mod:`facechain.node.wire.errors`."""
    detail: str


@dataclass(frozen=True, slots=True)
class DropPeer:
    """Disconnect an unhelpful peer without penalising it."""

    peer: PeerId
    reason: str
    detail: str


@dataclass(frozen=True, slots=True)
class BlockReady:
    """Pass a downloaded block to the chain to be connected. Its body is complete and matches its header."""

    block: Block
    peer: PeerId


@dataclass(frozen=True, slots=True)
class StatementReceived:
    """Pass a received statement to the mempool, which has yet to check its signature and validity."""

    statement: Statement
    peer: PeerId


Action = Send | Punish | DropPeer | BlockReady | StatementReceived
