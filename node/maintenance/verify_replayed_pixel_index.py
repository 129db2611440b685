"""Rebuilds the index of registered pixel hashes while `db verify` replays the chain from block 0.

The replay needs it because blocks commit to its Merkle roots. The index consists of *runs*, sorted lists that
each cover a range of blocks. To limit memory, large runs are dropped, and are read from the store being
checked if they are needed again.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from facechain.consensus import pixel_hash_index as rules
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.pixel_hash_index import Run, run_root, sorted_hashes
from facechain.node.store.interface import Reader
from facechain.node.store.record_runs.absence_proof_trees import rows_of

KEPT_ROWS_MAX: Final = rules.MAX_RUN_ROWS // rules.MERGE_FAN_IN
"""While `db verify` replays the chain, it keeps a sorted list of pixel hashes in memory only up to this length.

A list is needed again when it is merged with newer ones, which is unlikely for longer lists.
"""


class ReplayedRuns:
    """The index of registered pixel hashes as it was at the block that `db verify` is replaying.

    It implements `consensus.pixel_hash_index.RunSource`.
    """

    def __init__(self, reader: Reader) -> None:
        """Start with an empty index of pixel hashes. `reader` reads the store that is being verified."""
        self._reader = reader
        self._live: list[Run] = []
        self._hashes: dict[int, bytes] = {}
        """The pixel hashes of each sorted list (run) that is in memory, concatenated.

        The key is the height of the first block that the run covers.
        """

    def add(self, height: int, pixel_hashes: Iterable[bytes]) -> None:
        """Add a newly connected block's pixel hashes to the index, as a new sorted list (run).

        The newest runs are then merged if the consensus rules require it.
        """
        hashes = sorted_hashes(pixel_hashes)
        if not hashes:
            return
        self._evict_large_run()
        self._live.append(Run.of_block(height, len(hashes) // HASH_BYTES))
        self._hashes[height] = hashes
        while rules.is_merge_due(group := self._live[-rules.MERGE_FAN_IN :]):
            parts = [self._take(run) for run in group]
            self._live[-rules.MERGE_FAN_IN :] = [Run.over(group)]
            self._hashes[group[0].first] = sorted_hashes(
                part[at : at + HASH_BYTES] for part in parts for at in range(0, len(part), HASH_BYTES)
            )

    def runs(self) -> Sequence[Run]:
        """Return the sorted lists of pixel hashes (runs) for the blocks replayed so far, oldest first."""
        return tuple(self._live)

    def root(self, run: Run) -> bytes:
        """Return the Merkle root of `run`, one of the sorted lists of pixel hashes that make up the index."""
        return run_root(self._hashes.get(run.first) or self._read(run))

    def _evict_large_run(self) -> None:
        if self._live and self._live[-1].rows > KEPT_ROWS_MAX:
            self._hashes.pop(self._live[-1].first, None)

    def _take(self, run: Run) -> bytes:
        return self._hashes.pop(run.first, b"") or self._read(run)

    def _read(self, run: Run) -> bytes:
        hashes: bytes = rows_of(self._reader, run)[:, :HASH_BYTES].tobytes()
        return hashes
