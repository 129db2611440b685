"""A key that vouches for blocks and says nothing else.

Owns the order of the steps: what the key said before is read, the block is compared with it, the new vote is written
down, and only then signed and offered. Whoever holds a `Voucher` can get no other signature out of it.
"""

from __future__ import annotations

import time
from itertools import islice
from typing import TYPE_CHECKING, Final, Self

from ..base.checkpoints import MARGIN_BLOCKS
from ..base.errors import RefusedError, UsageError
from ..base.http import NodeRefused
from ..submitting.delivery import SIGNINGS_MAX, TAKEN
from .votes import Vote, VoteFile

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ....consensus.statement import Statement
    from ...settings.data_dir import DataDir
    from ..base.answers import StatementStatus
    from ..base.api import NodeApi
    from ..base.checkpoints import Checkpoints
    from ..submitting.authoring import Author
    from .votes import Votes

VOTES_COMPARED_MAX: Final = 150
"""Votes that are compared with the node's chain; any more above its newest checkpoint count as contradicted."""


class Contradiction(RefusedError):
    """The key vouched for another chain than the node's."""


class Voucher:
    """Signs checkpoints with one key, and records each vote before it is sent."""

    def __init__(self, key: LedgerKey, network_id: bytes, file: VoteFile) -> None:
        """Take the key for good; `file` has what it said before."""
        self._key = key
        self._network_id = network_id
        self._file = file

    @classmethod
    def of(cls, data_dir: DataDir, key: LedgerKey, network_id: bytes) -> Self:
        """Let the key speak on one network; a data directory keeps what it says."""
        return cls(key, network_id, VoteFile.of(data_dir, key.public, network_id))

    async def vouch(self, client: NodeApi, height: int, *, anew: bool = False) -> StatementStatus:
        """Vouch for the block at a height of the node's chain.

        A vote that was signed before is offered again as it is, unless `anew`.

        Raises:
            Contradiction: the key vouched for another block there, or for a chain that may still become final.
            RefusedError: the node took no such statement.
        """
        with self._file.held() as votes:
            newest = islice(votes.newest_first(), VOTES_COMPARED_MAX)
            board = await client.checkpoints(at=(height, *(vote.height for vote in newest)))
            block_hash = _checked(board, height, votes)
            vote = votes.at(height)
            if vote is None or anew:
                vote = await self._draft(client, height, block_hash)
                votes.keep(vote)
            return await self._offer(client, votes, vote)

    async def _draft(self, client: NodeApi, height: int, block_hash: bytes) -> Vote:
        account = await client.account(self._key.public)
        return Vote(
            height=height,
            hash=block_hash,
            sequence=account.next_sequence,
            time_ms=time.time_ns() // 1_000_000,
        )

    async def _offer(self, client: NodeApi, votes: Votes, vote: Vote) -> StatementStatus:
        """Hand in a vote; when another statement took its number, write it down with the next one and try again."""
        for _ in range(SIGNINGS_MAX):
            try:
                return await client.submit(self._sign(vote))
            except NodeRefused as error:
                if error.code not in TAKEN:
                    raise
            vote = await self._draft(client, vote.height, vote.hash)
            votes.keep(vote)
        raise RefusedError(
            f"the checkpoint of block {vote.height} could not get a sequence number, because another "
            "program keeps signing with the same key"
        )

    def _sign(self, vote: Vote) -> Statement:
        from ....consensus.kinds import Kind
        from ....consensus.payloads import Checkpoint
        from ....consensus.statement import sign_statement

        return sign_statement(
            self._key,
            self._network_id,
            payload=Checkpoint(height=vote.height, block_hash=vote.hash),
            kind=Kind.CHECKPOINT,
            sequence=vote.sequence,
            claimed_time_ms=vote.time_ms,
        )


async def create_checkpoint(
    client: NodeApi,
    author: Author,
    data_dir: DataDir,
    *,
    height: int | None,
    wait: int,
    timeout_seconds: float,
) -> tuple[int, StatementStatus]:
    """Vote for the block at `height` (None: `MARGIN_BLOCKS` below the tip); return that height and the vote's receipt."""
    node = await author.greet(client)
    tip = node.height
    wanted = tip - MARGIN_BLOCKS if height is None else height
    if not 0 <= wanted <= tip:
        expected = f"a tip above {MARGIN_BLOCKS}" if height is None else f"at most the tip's, {tip}"
        raise UsageError("height", expected=expected, got=str(tip if height is None else height))
    status = await Voucher.of(data_dir, author.key, node.network_id).vouch(client, wanted, anew=True)
    if wait:
        status = await client.wait(status.id, confirmations=wait, timeout_seconds=timeout_seconds)
    return wanted, status


def _checked(board: Checkpoints, height: int, votes: Votes) -> bytes:
    """Return the hash of the node's block at a height; Contradiction when the key may not vouch for it."""
    found = board.chain.get(height)
    if found is None:
        raise RefusedError(
            "checkpoint", expected=f"a chain with block {height}", got=f"a tip at {board.height}"
        )
    same = votes.at(height)
    contradicts = same is not None and same.hash != found
    vote = same if contradicts else board.find_contradiction(votes.newest_first())
    if vote is None:
        return found
    here = board.chain.get(vote.height)
    raise Contradiction(
        f"block {vote.height}",
        expected=f"{vote.hash.hex()}, which this key signed as a checkpoint",
        got=f"a tip at {board.height}" if here is None else here.hex(),
        advice="see docs/checkpoints.md",
    )
