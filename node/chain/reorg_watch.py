"""Counts reorganisations, and alerts the operator to deep reorganisations and refused forks.

A deep reorganisation undoes statements that had many confirmations. It means that the network was split, or
that a miner has more hash rate than assumed.

A refused fork is a better branch: it has more work, or a quorum of administrators has voted for it. The node
does not follow it because it branches off below a checkpoint (a final block) or more than `max_reorg` blocks
back. The rest of the network may be following it.

The operator decides what to do (docs/troubleshooting.md).
"""

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Final

from facechain.consensus.chain import HeaderNode
from facechain.node.mempool import Drop

from .active_chain import ActiveChain
from .tip_changes import ChainUpdate

DEEP: Final = "deep-reorganisation"
REFUSED: Final = "refused-fork"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReorgAlarm:
    """An alert that many blocks were replaced at once, or that the node refused to switch to a better branch."""

    reason: str
    """The kind of alarm: `deep-reorganisation` or `refused-fork`.

    A refused fork is a branch that this node does not follow, although it has more work or a quorum of votes.
    """
    at_ms: int
    """Unix time of the alarm, in milliseconds."""
    depth: int
    """Number of blocks that were disconnected, or that switching to the refused branch would disconnect."""
    fork_height: int
    """Height of the last block that both chains have."""
    left: bytes
    """Hash of this node's tip before it switched to the other branch, or when it refused to switch."""
    right: bytes
    """Hash of the tip of the other branch, which this node either switched to or refused to switch to."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReorgCounts:
    """Statistics on reorganisations since the node started."""

    reorganisations: int = 0
    blocks: int = 0
    """Total number of blocks disconnected."""
    deepest: int = 0
    """Maximum number of blocks disconnected by one reorganisation."""
    deep: int = 0
    """Number of reorganisations that were deep enough to raise an alarm."""
    refused_forks: int = 0
    """Number of branches that would have won, but that this node refused because they forked off too far back."""


class ReorgWatch:
    """Counts a chain's reorganisations and raises alarms. Use it only on the event loop's thread."""

    def __init__(
        self,
        chain: ActiveChain,
        *,
        deep_blocks: int,
        now_ms: Callable[[], int],
        notify: Callable[[ReorgAlarm], None],
    ) -> None:
        """Watch `chain`, and call `notify` with each alarm.

        A reorganisation raises an alarm if it disconnects `deep_blocks` or more blocks.
        """
        self._chain = chain
        self._deep_blocks = deep_blocks
        self._now_ms = now_ms
        self._on_alarm = notify
        self._forks: set[bytes] = set()
        """The branches that this node has refused to switch to, remembered so that none is reported twice.

        Each is identified by the hash of its first block.
        """
        self.counts = ReorgCounts()
        self.alarm: ReorgAlarm | None = None
        """The most recent alarm."""

    def on_update(self, update: ChainUpdate, _drops: Sequence[Drop]) -> None:
        """Count the update if it is a reorganisation, and raise an alarm if it is deep."""
        if not update.disconnected:
            return
        depth, old = len(update.disconnected), self.counts
        is_deep = depth >= self._deep_blocks
        self.counts = replace(
            old,
            reorganisations=old.reorganisations + 1,
            blocks=old.blocks + depth,
            deepest=max(old.deepest, depth),
            deep=old.deep + is_deep,
        )
        if is_deep:
            self._raise_alarm(
                DEEP,
                depth=depth,
                fork_height=update.disconnected[0].header.height - 1,
                left=update.disconnected[-1].hash,
                right=self._chain.tree.tip.hash,
            )

    def check_refused_branches(self) -> None:
        """Raise an alarm for each new, better branch that this node refuses to follow."""
        present = {self._first_above_fork(node): node for node in self._chain.refused_candidates()}
        fresh = [(first, node) for first, node in present.items() if first.hash not in self._forks]
        self._forks = {first.hash for first in present}
        for first, node in fresh:
            tip = self._chain.tree.tip
            self.counts = replace(self.counts, refused_forks=self.counts.refused_forks + 1)
            fork_height = first.height - 1
            self._raise_alarm(
                REFUSED,
                depth=tip.height - fork_height,
                fork_height=fork_height,
                left=tip.hash,
                right=node.hash,
            )

    def _first_above_fork(self, node: HeaderNode) -> HeaderNode:
        tree = self._chain.tree
        *_, first = takewhile(lambda item: not tree.is_active(item), node.ancestors())
        return first

    def _raise_alarm(self, reason: str, *, depth: int, fork_height: int, left: bytes, right: bytes) -> None:
        self.alarm = ReorgAlarm(
            reason=reason, at_ms=self._now_ms(), depth=depth, fork_height=fork_height, left=left, right=right
        )
        if reason == DEEP:
            _log.critical(
                "deep reorganisation: %d blocks above height %d were replaced; the tip was %s and is now %s; "
                "until you know the cause, "
                "such as a partition or a stolen mining key, wait for at least that many confirmations",
                depth,
                fork_height,
                left.hex(),
                right.hex(),
            )
        else:
            _log.critical(
                "refused a fork that other nodes may follow: it branches off at height %d, %d blocks below "
                "the tip; this node's tip is %s and the fork's is %s; unless this node has just left that "
                "chain for a "
                "checkpoint, ask other operators which chain is right; if the fork is right, stop the node "
                "and run: facechain db rollback --to %d --refuse",
                fork_height,
                depth,
                left.hex(),
                right.hex(),
                fork_height,
            )
        self._on_alarm(self.alarm)
