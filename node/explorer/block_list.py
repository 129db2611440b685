"""Builds the list of blocks on the explorer's home page.

Consecutive blocks with nothing to show are collapsed into one row. Those are blocks that are empty, or
contain only the votes with which administrators declare an earlier block final.
"""

from collections import Counter
from typing import Any, Final

from facechain.consensus.block import EMPTY_BODY, SealedHeader
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.blocks import block_summary

ROWS: Final = 12
BLOCKS_LOOKED_AT_MAX: Final = 1_000
"""Maximum number of blocks examined for one page of the block list.

The next page continues where this one stopped.
"""
BLOCKS_KEPT: Final = 4_096
"""Maximum number of entries in each of the caches behind the home page's list of blocks."""

Kinds = tuple[tuple[str, int], ...]
_EMPTY_ROOT: Final = EMPTY_BODY.root()


def erasure_in(statement: Statement) -> Erasure | None:
    """Return the erasure that a statement asks for, if it is one. On the chain, its kind is `cancel`."""
    return Erasure.read(statement.decode_payload()) if statement.kind is Kind.CANCEL else None


def kind_label(statement: Statement) -> str:
    """Return what pages call a statement's kind."""
    return "erasure" if erasure_in(statement) else statement.kind.label


class BlockList:
    """Builds the rows of the explorer's block list. It is thread-safe.

    Consecutive blocks that are empty or contain only checkpoint votes are collapsed into one row.
    """

    def __init__(self) -> None:
        self._known: dict[bytes, Kinds] = {}
        self._quiet: dict[bytes, int] = {}
        """Remembers runs of consecutive blocks with nothing to show, so that the block list can skip them quickly.

        These blocks are empty or contain only checkpoint votes. Each key is the hash of a run's newest block,
        and its value is the lowest height that the run is known to reach.
        """

    def rows(self, snapshot: ChainSnapshot, before: int | None) -> dict[str, Any]:
        """Return one page of the block list, newest first, and the value of `before` for the next page.

        Only blocks below the height `before` are listed. Most rows describe one block, and count its
        statements by type in `kinds`. Consecutive blocks that are empty or have only checkpoint votes share
        one row. In that row, `folded` is their number, and `height` and `oldest` are their highest and lowest
        heights.
        """
        height = snapshot.height if before is None else min(before - 1, snapshot.height)
        rows: list[dict[str, Any]] = []
        for _ in range(BLOCKS_LOOKED_AT_MAX):
            if height < 0:
                break
            sealed = snapshot.header_at(height)
            kinds = self._kinds(snapshot, sealed)
            is_quiet = height > 0 and not kinds
            continues = is_quiet and bool(rows) and rows[-1]["folded"] > 0
            if not continues and len(rows) == ROWS:
                break
            if not is_quiet:
                rows.append({**block_summary(snapshot, height), "folded": 0, "kinds": kinds})
            elif not continues:
                row = {"height": height, "hash": sealed.hash.hex(), "time_ms": sealed.header.time_ms}
                rows.append({**row, "folded": 0, "oldest": height})
            if is_quiet:
                oldest = self._quiet.get(sealed.hash, height)
                rows[-1].update(folded=rows[-1]["height"] - oldest + 1, oldest=oldest)
                height = oldest
            height -= 1
        self._remember(rows)
        return {"rows": rows, "next_before": height + 1 or None}

    def _remember(self, rows: list[dict[str, Any]]) -> None:
        for row in rows:
            if row["folded"]:
                self._quiet[bytes.fromhex(row["hash"])] = row["oldest"]
        _trim_cache(self._quiet)

    def _kinds(self, snapshot: ChainSnapshot, sealed: SealedHeader) -> Kinds:
        """Return (kind, count) for the statements of a block, most frequent kind first.

        The result is empty if the block has no statements, or only checkpoint votes.
        """
        if sealed.header.body_root == _EMPTY_ROOT:
            return ()
        known = self._known.get(sealed.hash)
        if known is None:
            statements = snapshot.chain.statements_at(sealed.height)  # None stands for a pruned batch
            counts = Counter(
                Kind.IMAGE_BATCH.label if item is None else kind_label(item) for item in statements
            )
            is_quiet = counts.keys() == {Kind.CHECKPOINT.label}
            known = () if is_quiet else tuple(counts.most_common())
            self._known[sealed.hash] = known
            _trim_cache(self._known)
        return known


def _trim_cache(kept: dict[bytes, Any]) -> None:
    """Evict a cache's oldest entries until it has at most `BLOCKS_KEPT`."""
    while len(kept) > BLOCKS_KEPT:
        kept.pop(next(iter(kept.copy())), None)
