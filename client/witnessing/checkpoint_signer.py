"""Signs an administrator's votes to make blocks final (checkpoints), and never votes for two conflicting chains.

For each vote, the key's earlier votes are read and compared with the node's chain. The new vote is then
written to disk, and only after that signed and sent. `CheckpointSigner` signs no other kind of statement.

Two rules keep conflicting blocks from both getting a majority. A key votes for another branch than its highest
vote only after so many administrators have voted for that branch, at that height or above, that the old block
cannot reach a quorum. And it never votes at or below the height of one of its own votes for another branch, unless
the block is final already. The first voter to leave a block with a quorum would thus need a conflicting vote by
another of its voters, who can have cast it neither before nor after.

That argument needs all of a key's votes, and its file may have been emptied, lost or restored from an older copy.
So the file is first completed with the key's votes that the node knows: those on its chain, in its stale blocks and
from its peers. A vote that neither the file nor the node has cannot be respected, which is why a witness does not vote
while a restored miner waits for its peers. Only the operator can release a key from its votes (see `lost_votes`),
and the blocks that those made final are then given up.
"""

import asyncio
import logging
import time
from contextlib import suppress
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Final, Self

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.checkpoint_status import MARGIN_BLOCKS, Checkpoints
from facechain.client.base.errors import CheckFailedError, RefusedError, UsageError
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.base.node_requests import NodeRefused
from facechain.client.base.signed_statements import signed_pages
from facechain.client.submitting.outbox.sequence_numbers import (
    SEQUENCE_REFUSALS,
    SIGNINGS_MAX,
    is_superseded,
    next_sequence,
    signing_lock,
    status_if_held,
)
from facechain.client.submitting.outbox.store import Outbox
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.statement import Statement, sign_statement

from .lost_votes import describe_lost_vote
from .vote_file import UNKNOWN_SEQUENCE, Vote, VoteFile, VoteLog

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from pathlib import Path

    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import StatementStatus
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.consensus.base.signing import LedgerKey
    from facechain.system.data_dir import DataDir


VOTES_COMPARED_MAX: Final = 150
"""Maximum number of a key's earlier votes, newest first, that are checked for conflicts before it votes again.

If it has more votes than that above the block, and the block is not final yet, a conflict is assumed.
"""
MINED_POLL_SECONDS: Final = 0.5
"""Pause between searches for a vote that waits for a block, and whose id is unknown."""

_log = logging.getLogger(__name__)


class Contradiction(RefusedError):
    """The key has already voted for a block that conflicts with the node's chain."""


class CheckpointSigner:
    """Signs one administrator's votes to make blocks final (checkpoints), and records each on disk before sending it."""

    def __init__(self, key: LedgerKey, network_id: bytes, file: VoteFile) -> None:
        """Prepare to sign votes with the administrator's `key`. `file` has that key's earlier votes on this network."""
        self._key = key
        self._network_id = network_id
        self._file = file
        self._outbox: Path | None = None

    @classmethod
    def of(cls, data_dir: DataDir, key: LedgerKey, network_id: bytes) -> Self:
        """Return a checkpoint signer that records its votes in the data directory."""
        signer = cls(key, network_id, VoteFile.of(data_dir, key.public, network_id))
        signer._outbox = Outbox.of(data_dir).root
        return signer

    async def vouch(self, client: NodeApi, height: int, *, anew: bool = False) -> StatementStatus:
        """Sign and submit an administrator's vote to make the node's block at `height` a checkpoint.

        If the key has already voted for that block, the same statement is sent again. With `anew`, a new
        statement is signed instead, with a new sequence number and time.

        Raises:
            Contradiction: the key voted for another block at that height, or for another branch that may
                still become final.
            RefusedError: the node refused the statement.
        """
        with self._file.held() as votes:
            checkpoint_status = await self._compare(client, votes, height)
            block_hash = _uncontradicted_hash(checkpoint_status, height, votes, self._file.data_dir)
            # Only now, so that a higher vote on this chain cannot hide a conflicting one in the file.
            self._learn(votes, self._votes_on_chain(checkpoint_status))
            vote = votes.at(height)
            async with signing_lock(self._outbox, self._key.public):
                if vote is None or anew or not await self._can_repeat(client, vote):
                    vote = await self._draft(client, height, block_hash)
                    votes.keep(vote)
                return await self._submit(client, votes, vote)

    async def sent_vote(self, client: NodeApi, height: int) -> StatementStatus | None:
        """Return the status of the recorded vote for the block at `height`, if the node has that statement."""
        with self._file.held() as votes:
            vote = votes.at(height)
        if vote is None or vote.sequence == UNKNOWN_SEQUENCE:
            return None
        if (await client.checkpoints(at=(height,))).chain.get(height) != vote.hash:
            return None
        return await status_if_held(client, (await in_thread(self._sign, vote)).id)

    async def _can_repeat(self, client: NodeApi, vote: Vote) -> bool:
        if vote.sequence == UNKNOWN_SEQUENCE:
            return False
        return not await is_superseded(client, await in_thread(self._sign, vote))

    async def _compare(self, client: NodeApi, votes: VoteLog, height: int) -> Checkpoints:
        """Return the node's checkpoints and its blocks at the heights in question. Record votes for other branches."""
        while True:
            compared = islice(_votes_in_question(votes, height), VOTES_COMPARED_MAX)
            checkpoint_status = await client.checkpoints(at=(height, *(vote.height for vote in compared)))
            if not self._learn(votes, self._votes_elsewhere(checkpoint_status, votes)):
                return checkpoint_status

    def _votes_on_chain(self, checkpoint_status: Checkpoints) -> Iterator[Vote]:
        for block in checkpoint_status.blocks.values():
            if self._key.public in block.approvals:
                yield Vote(height=block.height, hash=block.hash, sequence=UNKNOWN_SEQUENCE, time_ms=0)

    def _votes_elsewhere(self, checkpoint_status: Checkpoints, votes: VoteLog) -> Iterator[Vote]:
        """Yield the key's validly signed votes for other branches that are neither recorded nor abandoned."""
        from facechain.consensus.validation import check_payload_hash

        for text in checkpoint_status.other_votes:
            with suppress(ConsensusError, ValueError):
                statement = Statement.decode(bytes.fromhex(text))
                block = statement.decode_payload()
                if statement.author != self._key.public or not isinstance(block, Checkpoint):
                    continue
                if votes.at(block.height) is not None or not statement.has_valid_signature(self._network_id):
                    continue
                check_payload_hash(statement)
                if all(vote.hash != block.block_hash for vote in self._file.abandoned()):
                    yield Vote(
                        height=block.height,
                        hash=block.block_hash,
                        sequence=statement.header.sequence,
                        time_ms=statement.header.claimed_time_ms,
                    )

    def _learn(self, votes: VoteLog, found: Iterable[Vote]) -> bool:
        """Record those of the key's votes that its file lacks, and return whether there were any."""
        missing = {vote.height: vote for vote in found if votes.at(vote.height) is None}
        for height in sorted(missing):
            votes.keep(missing[height])
        if missing:
            _log.warning(
                "%s was missing this key's vote for block %d, which has now been recorded from the node. "
                "Unless that file was lost or restored, make sure that no other witness is using the key",
                self._file.path,
                max(missing),
            )
        return bool(missing)

    async def _draft(self, client: NodeApi, height: int, block_hash: bytes) -> Vote:
        return Vote(
            height=height,
            hash=block_hash,
            sequence=await next_sequence(client, self._key.public),
            time_ms=time.time_ns() // 1_000_000,
        )

    async def _submit(self, client: NodeApi, votes: VoteLog, vote: Vote) -> StatementStatus:
        """Sign a vote and send it to the node.

        If the node refuses its sequence number, save the vote again with the key's next free number, and
        retry.
        """
        for _ in range(SIGNINGS_MAX):
            try:
                return await client.submit(await in_thread(self._sign, vote))
            except NodeRefused as error:
                if error.code not in SEQUENCE_REFUSALS:
                    raise
            vote = await self._draft(client, vote.height, vote.hash)
            votes.keep(vote)
        raise RefusedError(
            f"the checkpoint of block {vote.height} could not get a sequence number, because another "
            "program keeps signing with the same key"
        )

    def _sign(self, vote: Vote) -> Statement:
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
    on_known: Callable[[int], object] = lambda _height: None,
) -> tuple[int, StatementStatus | None]:
    """Sign and submit an administrator's vote to make a block final. Return its height and the vote's status.

    If `height` is None, vote for a block that is far enough below the tip to make a reorganisation unlikely.

    If the node already has the key's vote for that block, `on_known` is called with the height, and the status is that
    of the earlier vote. It is None if that vote is in no block yet, and the data directory has no record of it.
    """
    node = await author.greet(client)
    check_final_blocks(node)
    tip = node.height
    wanted = tip - MARGIN_BLOCKS if height is None else height
    if not 0 <= wanted <= tip:
        block = f"block {MARGIN_BLOCKS} blocks below the tip" if height is None else f"block {height}"
        raise UsageError(f"there is no {block}: the node's tip is at height {tip}")
    signer = CheckpointSigner.of(data_dir, author.key, node.network_id)
    if (status := await signer.sent_vote(client, wanted)) is not None:
        on_known(wanted)
    else:
        try:
            status = await signer.vouch(client, wanted, anew=True)
        except NodeRefused as error:
            if error.code != "duplicate-approval":
                raise
            on_known(wanted)
            status = await _mined_vote(client, author.key.public, wanted, timeout_seconds if wait else 0)
            if status is None and wait:
                raise CheckFailedError(
                    f"this key's vote for block {wanted} is still not in a block after {timeout_seconds:g} seconds",
                    advice="check that a node is mining",
                ) from error
    if wait and status is not None:
        status = await client.wait(status.id, confirmations=wait, timeout_seconds=timeout_seconds)
    return wanted, status


async def _mined_vote(client: NodeApi, key: bytes, height: int, seconds: float) -> StatementStatus | None:
    """Search the chain for a key's vote for the block at `height`, until it is found or `seconds` have passed."""
    deadline = time.monotonic() + seconds
    client = client.until(asyncio.get_running_loop().time() + seconds)
    while True:
        async for page in signed_pages(client, key, height + 1):
            for item in page.objects("statements"):
                if item.text("kind") == Kind.CHECKPOINT.label and item.content["payload"]["height"] == height:
                    return await client.statement(item.hash("id"))
        if time.monotonic() >= deadline:
            return None
        await asyncio.sleep(MINED_POLL_SECONDS)


def _votes_in_question(votes: VoteLog, height: int) -> Iterator[Vote]:
    """Yield the highest vote, and the others at `height` or above. The lower ones were settled before those."""
    newest = votes.newest_first()
    yield from islice(newest, 1)
    yield from takewhile(lambda vote: vote.height >= height, newest)


def _conflicting_vote(status: Checkpoints, height: int, votes: VoteLog) -> Vote | None:
    """Return the earlier vote that forbids a vote for the node's block at `height`, if there is one."""
    same = votes.at(height)
    if same is not None and same.hash != status.chain[height]:
        return same
    highest = status.find_contradiction(islice(votes.newest_first(), 1))
    if highest is not None and not status.is_overtaken(highest.height):
        return highest
    if same is not None or height <= status.final_height:
        return None
    above = takewhile(lambda vote: vote.height > height, votes.newest_first())
    return next((vote for vote in above if status.chain.get(vote.height) != vote.hash), None)


def _uncontradicted_hash(
    checkpoint_status: Checkpoints, height: int, votes: VoteLog, data_dir: DataDir
) -> bytes:
    """Return the hash of the node's block at `height`, for an administrator to vote for.

    Raise Contradiction if the node's chain conflicts with one of that administrator's earlier `votes`.
    """
    found = checkpoint_status.chain.get(height)
    if found is None:
        raise RefusedError(f"the node has no block {height}: its tip is at height {checkpoint_status.height}")
    vote = _conflicting_vote(checkpoint_status, height, votes)
    if vote is None:
        return found
    here = checkpoint_status.chain.get(vote.height)
    found_text, advice = describe_lost_vote(
        vote,
        here,
        tip=checkpoint_status.height,
        is_alone=len(checkpoint_status.administrators) == 1,
        data_dir=data_dir,
    )
    raise Contradiction(
        f"this key {found_text}",
        advice=advice,
    )
