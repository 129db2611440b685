"""Compares the recorded checkpoint votes with a chain that may be older, as after `db restore`.

A key that has voted for a block which the chain lacks does not vote again. The block comes back if any other
node has it. Otherwise the operator must abandon it, and with it the promise that it was final.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from .vote_file import VoteFile

if TYPE_CHECKING:
    from collections.abc import Callable

    from ...settings.data_dir import DataDir
    from ..base.low_level_client import NodeApi
    from .vote_file import Vote

ABANDON_COMMAND: Final = "facechain db restore BACKUP --abandon-final-blocks"


def describe_lost_vote(vote: Vote, here: bytes | None, *, tip: int, is_alone: bool) -> tuple[str, str]:
    """Return what a key did, as a clause without its subject, and the advice. `here` is the chain's block instead.

    `is_alone` says that the network has no other administrator, so that no partition can be the cause.
    """
    instead = f"ends at height {tip}" if here is None else f"has {here.hex()} there"
    found = f"signed block {vote.height} {vote.hash.hex()} as a checkpoint, but the node's chain {instead}"
    advice = (
        "if another node has that block, add it with `facechain peers add HOST:PORT`; "
        f"if none has, stop the node and run `{ABANDON_COMMAND}`"
    )
    if is_alone:
        return f"{found}: votes/ is newer than the store, as after restoring an older backup", advice
    return found, (
        f"after a partition, ask the other administrators to run `facechain checkpoint create {vote.height}`; "
        f"after restoring an older backup, votes/ is newer than the store: {advice}"
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class LostVotes:
    """One key's votes for blocks that a stored chain lacks."""

    file: VoteFile
    votes: frozenset[Vote]

    @property
    def highest(self) -> Vote:
        return max(self.votes, key=lambda vote: vote.height)

    def abandon(self) -> str:
        """Release the key from these votes, and return a sentence that says so."""
        self.file.abandon(self.votes.__contains__)
        return (
            f"abandoned the lost blocks up to {self.highest.height}, for which key {self.file.key_prefix} had voted; "
            f"{self.file.abandoned_path} keeps those votes as a record"
        )

    def warning(self) -> str:
        """Return a sentence that says what these votes mean for a restored node, and how to go on."""
        return (
            f"votes/ is newer than the backup: key {self.file.key_prefix} has voted for block {self.highest.height}, "
            "which the restored chain lacks, so it will not vote again until that block is back. If another node "
            "has it, start this one with --peers HOST:PORT. If none has, run this command again with "
            "--abandon-final-blocks"
        )


def find_lost_votes(
    data_dir: DataDir, network_id: bytes, *, final_height: int, block_hash: Callable[[int], bytes | None]
) -> list[LostVotes]:
    """Return, for each key, its votes above the checkpoint for blocks that `block_hash` does not give."""
    found = []
    for file in VoteFile.all_of(data_dir, network_id):
        above = (vote for vote in file.read() if vote.height > final_height)
        if lost := frozenset(vote for vote in above if block_hash(vote.height) != vote.hash):
            found.append(LostVotes(file=file, votes=lost))
    return found


async def find_refusals(client: NodeApi, data_dir: DataDir, network_id: bytes) -> list[tuple[str, str]]:
    """Return what keeps each administrator's key of a data directory from voting on the node's chain, with advice."""
    found = []
    for file in VoteFile.all_of(data_dir, network_id):
        highest = max(reversed(file.read()), key=lambda vote: vote.height, default=None)
        if highest is None:
            continue
        status = await client.checkpoints(at=(highest.height,))
        if not any(key.hex().startswith(file.key_prefix) for key in status.administrators):
            continue
        if status.find_contradiction([highest]) is not None and not status.is_overtaken(highest.height):
            text, advice = describe_lost_vote(
                highest,
                status.chain.get(highest.height),
                tip=status.height,
                is_alone=len(status.administrators) == 1,
            )
            found.append((f"the witness of key {file.key_prefix} refuses to vote: it {text}", advice))
    return found
