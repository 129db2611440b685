"""Compares the recorded checkpoint votes with a chain that may be older, as after `db restore`.

A key that has voted for a block which the chain lacks does not vote again. The block comes back if any other
node has it. Otherwise the operator must give it up (`cli.operate.recovery`), and with it the promise that it was final.
"""

from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import CheckFailedError
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Plan, Step
from facechain.node.repair_advice import lost_vote
from facechain.node.settings.last_start import belongs_to_node
from facechain.node.settings.quorum_advice import vote_command

from .vote_file import Vote, VoteFile

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator

    from facechain.client.base.low_level_client import NodeApi
    from facechain.system.data_dir import DataDir


HEIGHTS_PER_REQUEST: Final = 150
"""How many block hashes are asked for at once. A node limits that number."""

KeyVotes = tuple[VoteFile, list["Vote"]]
"""A key's file, with some or all of its votes."""


def describe_lost_vote(
    vote: Vote, here: bytes | None, *, tip: int, is_alone: bool, data_dir: DataDir
) -> tuple[str, Plan]:
    """Return what a key did, as a clause without its subject, and the advice. `here` is the chain's block instead.

    `is_alone` says that the network has no other administrator, so that no partition can be the cause. `data_dir`
    has the key's votes.
    """
    instead = f"ends at height {tip}" if here is None else f"has {here.hex()} there"
    found = f"signed block {vote.height} {vote.hash.hex()} as a checkpoint, but the node's chain {instead}"
    plan = lost_vote(data_dir.root, has_node=belongs_to_node(data_dir))
    if is_alone:
        return (
            f"{found}: votes/ is newer than the store, which happens when an older backup is restored",
            plan,
        )
    ask = Step(
        "if the network was partitioned, ask the other administrators to run ", vote_command(vote.height)
    )
    return found, Plan(ask, plan)


def read_votes(data_dir: DataDir, network_id: bytes) -> list[KeyVotes]:
    """Return the votes of each key in a data directory. Raises CheckFailedError if a file is damaged."""
    return [(file, file.read()) for file in VoteFile.all_of(data_dir, network_id)]


def lost_votes(
    recorded: Iterable[KeyVotes], final_height: int, block_hash: Callable[[int], bytes | None]
) -> Iterator[KeyVotes]:
    """Yield each key's votes above a chain's checkpoint for blocks that the chain lacks, lowest first.

    A key whose highest vote is for this chain has left the others behind by the usual rules, and is skipped.
    """
    for file, votes in recorded:
        above = sorted((vote for vote in votes if vote.height > final_height), key=lambda vote: vote.height)
        lost = [vote for vote in above if block_hash(vote.height) != vote.hash]
        if lost and lost[-1] == above[-1]:
            yield file, lost


async def ask_for_lost_votes(client: NodeApi, data_dir: DataDir, network_id: bytes) -> list[KeyVotes]:
    """Return the `lost_votes` of a data directory on a running node's chain.

    The votes are read before the node is asked, because a running witness may meanwhile vote for a newer block.
    """
    recorded = read_votes(data_dir, network_id)
    final_height = (await client.checkpoints()).final_height
    heights = sorted({vote.height for _, votes in recorded for vote in votes if vote.height > final_height})
    hashes: dict[int, bytes] = {}
    for start in range(0, len(heights), HEIGHTS_PER_REQUEST):
        hashes |= (await client.checkpoints(at=heights[start : start + HEIGHTS_PER_REQUEST])).chain
    return list(lost_votes(recorded, final_height, hashes.get))


def describe_refusal(
    file: VoteFile, vote: Vote, here: bytes | None, *, tip: int, administrators: Collection[bytes]
) -> Iterator[tuple[str, str]]:
    """Yield why the key of `file` does not vote, with the advice, unless it is no longer an administrator's."""
    if any(key.hex().startswith(file.key_prefix) for key in administrators):
        text, advice = describe_lost_vote(
            vote, here, tip=tip, is_alone=len(administrators) == 1, data_dir=file.data_dir
        )
        yield f"the witness of key {file.key_prefix} refuses to vote: it {text}", advice


async def find_refusals(client: NodeApi, data_dir: DataDir, network_id: bytes) -> list[tuple[str, str]]:
    """Return what keeps each administrator's key of a data directory from voting on the node's chain, with advice."""
    found: list[tuple[str, str]] = []
    for file in VoteFile.all_of(data_dir, network_id):
        try:
            highest = max(file.read(), key=lambda vote: vote.height, default=None)
        except CheckFailedError as error:
            found.append((error.message, advice_of(error) or ""))
            continue
        except OSError:  # the witness may run as another user
            continue
        if highest is None:
            continue
        status = await client.checkpoints(at=(highest.height,))
        if status.find_contradiction([highest]) is not None and not status.is_overtaken(highest.height):
            here = status.chain.get(highest.height)
            found += describe_refusal(
                file, highest, here, tip=status.height, administrators=status.administrators
            )
    return found
