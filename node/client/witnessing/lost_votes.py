"""Compares the recorded checkpoint votes with a chain that may be older, as after `db restore`.

A key that has voted for a block which the chain lacks does not vote again. The block comes back if any other
node has it. Otherwise the operator must abandon it, and with it the promise that it was final.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from facechain.media.files.synced import sync_files
from facechain.node.client.auditing.trust.trust_store import TrustStore
from facechain.node.client.base.errors import CheckFailedError
from facechain.node.client.submitting.outbox.lost_batches import forget_finality
from facechain.node.client.submitting.outbox.store import Outbox
from facechain.node.repair_advice import LOST_VOTES

from .vote_file import VoteFile

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.settings.data_dir import DataDir

    from .vote_file import Vote


def describe_lost_vote(vote: Vote, here: bytes | None, *, tip: int, is_alone: bool) -> tuple[str, str]:
    """Return what a key did, as a clause without its subject, and the advice. `here` is the chain's block instead.

    `is_alone` says that the network has no other administrator, so that no partition can be the cause.
    """
    instead = f"ends at height {tip}" if here is None else f"has {here.hex()} there"
    found = f"signed block {vote.height} {vote.hash.hex()} as a checkpoint, but the node's chain {instead}"
    if is_alone:
        return f"{found}: votes/ is newer than the store, as after restoring an older backup", LOST_VOTES
    return found, (
        f"after a partition, ask the other administrators to run `facechain checkpoint create {vote.height}`; "
        f"after restoring an older backup, votes/ is newer than the store: {LOST_VOTES}"
    )


class Chain(Protocol):
    """The chain of a node that is not running."""

    @property
    def network_id(self) -> bytes: ...

    @property
    def height(self) -> int: ...

    @property
    def final_height(self) -> int: ...

    @property
    def administrators(self) -> tuple[bytes, ...]: ...

    def block_hash(self, height: int) -> bytes | None: ...


def _lost_votes(data_dir: DataDir, chain: Chain) -> Iterator[tuple[VoteFile, list[Vote]]]:
    """Yield each key's file with its votes above the checkpoint for blocks that the chain lacks, lowest first.

    A key whose highest vote is for this chain has left the others behind by the usual rules, and is skipped.
    """
    for file in VoteFile.all_of(data_dir, chain.network_id):
        above = sorted(
            (vote for vote in file.read() if vote.height > chain.final_height), key=lambda vote: vote.height
        )
        lost = [vote for vote in above if chain.block_hash(vote.height) != vote.hash]
        if lost and lost[-1] == above[-1]:
            yield file, lost


def _refusal(
    file: VoteFile, vote: Vote, here: bytes | None, *, tip: int, administrators: Collection[bytes]
) -> Iterator[tuple[str, str]]:
    """Yield why the key of `file` does not vote, with the advice, unless it is no longer an administrator's."""
    if any(key.hex().startswith(file.key_prefix) for key in administrators):
        text, advice = describe_lost_vote(vote, here, tip=tip, is_alone=len(administrators) == 1)
        yield f"the witness of key {file.key_prefix} refuses to vote: it {text}", advice


def stored_refusals(data_dir: DataDir, chain: Chain) -> list[tuple[str, str]]:
    """Return what `find_refusals` does, for a node that is not running."""
    found: list[tuple[str, str]] = []
    try:
        for file, (*_, vote) in _lost_votes(data_dir, chain):
            here = chain.block_hash(vote.height)
            found += _refusal(file, vote, here, tip=chain.height, administrators=chain.administrators)
    except CheckFailedError as error:
        found.append((error.message, error.advice or ""))
    return found


def review_restore(data_dir: DataDir, chain: Chain, *, abandon: bool, has_old_votes: bool) -> list[str]:
    """Bring the client's files into line with a restored chain, and return what the operator must know about votes.

    With `abandon`, the keys are released from their votes for lost blocks. `has_old_votes` says that the votes, or
    the keys without any, came from the backup too, so that later votes are unknown.
    """
    forget_finality(Outbox.of(data_dir))
    try:
        lost = list(_lost_votes(data_dir, chain))
    except CheckFailedError as error:
        if abandon:
            raise
        return [error.diagnostics()]
    if abandon:
        return [*_abandon(data_dir, chain, lost), *_unknown_votes(chain, has_old_votes=has_old_votes)]
    if lost:
        return [
            f"votes/ is newer than the backup: key {file.key_prefix} has voted for block {votes[-1].height}, which the "
            "restored chain lacks, so it will not vote until that block is back. If another node has it, start this "
            "one with --peers HOST:PORT. If none has, run this command again with --abandon-final-blocks"
            for file, votes in lost
        ]
    return _unknown_votes(chain, has_old_votes=has_old_votes)


def _unknown_votes(chain: Chain, *, has_old_votes: bool) -> list[str]:
    if not has_old_votes:
        return []
    warning = (
        f"votes/ is as old as the backup, so this server cannot know whether its keys made blocks above {chain.height} "
        "final. If another node may have such blocks, start this one with --peers HOST:PORT. If it mines without "
        "them, they are abandoned, and other blocks become final in their place. Never start the old server again"
    )
    return [warning]


def _abandon(data_dir: DataDir, chain: Chain, lost: list[tuple[VoteFile, list[Vote]]]) -> list[str]:
    notes = _forget_audits(data_dir, chain)
    for file, votes in lost:
        file.abandon(frozenset(votes).__contains__)
        notes.append(
            f"abandoned the lost blocks up to {votes[-1].height}, for which key {file.key_prefix} had voted; "
            f"{file.abandoned_path} keeps those votes as a record"
        )
    if not lost:
        return [*notes, "votes/ has no vote for a block that the chain lacks, so none was abandoned"]
    notes.append(
        "start the node and run `facechain submit --resume` before you publish anything else, so that lost batches "
        "keep their links; it also names the lost withdrawals, erasures and role changes"
    )
    return notes


def _forget_audits(data_dir: DataDir, chain: Chain) -> list[str]:
    """Set aside what this data directory's own audits remember of the lost blocks."""
    seen = TrustStore(data_dir.audits, chain.network_id).own().seen
    headers = data_dir.audits / f"{chain.network_id.hex()}.headers"
    headers.unlink(missing_ok=True)
    sync_files([headers])
    if seen is None or chain.block_hash(seen.height) == seen.block_hash:
        return []
    link = data_dir.audits / f"{chain.network_id.hex()}.link"
    record = link.replace(link.with_suffix(f".abandoned-{seen.height}"))
    sync_files([record])
    return [f"your own audits remembered the lost checkpoint {seen.height}, which is now in {record}"]


async def find_refusals(client: NodeApi, data_dir: DataDir, network_id: bytes) -> list[tuple[str, str]]:
    """Return what keeps each administrator's key of a data directory from voting on the node's chain, with advice."""
    found: list[tuple[str, str]] = []
    for file in VoteFile.all_of(data_dir, network_id):
        try:
            highest = max(file.read(), key=lambda vote: vote.height, default=None)
        except CheckFailedError as error:
            found.append((error.message, error.advice or ""))
            continue
        except OSError:  # the witness may run as another user
            continue
        if highest is None:
            continue
        status = await client.checkpoints(at=(highest.height,))
        if status.find_contradiction([highest]) is not None and not status.is_overtaken(highest.height):
            here = status.chain.get(highest.height)
            found += _refusal(file, highest, here, tip=status.height, administrators=status.administrators)
    return found
