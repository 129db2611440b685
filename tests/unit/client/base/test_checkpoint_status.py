"""Which blocks an administrator vouches for, and which votes keep it from doing so."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.client.base.checkpoint_status import Checkpoints
from facechain.client.base.errors import CheckFailedError
from facechain.client.witnessing import vote_file
from facechain.client.witnessing.vote_file import Vote, VoteFile

ALICE, BOB, CAROL, DAVE = (bytes([number]) * 32 for number in range(1, 5))


def block_hash(height: int, branch: int = 0) -> bytes:
    return bytes([branch]) * 24 + height.to_bytes(8, "big")


def board(
    height: int,
    votes: Mapping[int, Collection[bytes]] | None = None,
    *,
    administrators: Sequence[bytes] = (ALICE, BOB),
    quorum: int = 2,
    changes: Sequence[int] = (),
) -> Checkpoints:
    """Return what a node says whose blocks got these votes."""
    votes = votes or {}
    final = max((at for at, keys in votes.items() if len(keys) >= quorum), default=None)
    name = None if final is None else {"height": final, "hash": block_hash(final).hex()}
    return Checkpoints.of(
        {
            "height": height,
            "quorum": quorum,
            "checkpoint": name,
            "administrators": [key.hex() for key in administrators],
            "administrators_changed": list(changes),
            "registrations": [],
            "other_votes": [],
            "removals": [],
            "disputes": [],
            "blocks": [
                {"height": at, "hash": block_hash(at).hex(), "approvals": [key.hex() for key in keys]}
                for at, keys in sorted(votes.items(), reverse=True)
                if at >= (final or 0)
            ],
            "chain": [{"height": at, "hash": block_hash(at).hex()} for at in range(height + 1)],
        }
    )


def vote(height: int, branch: int = 0) -> Vote:
    return Vote(height=height, hash=block_hash(height, branch), sequence=0, time_ms=0)


@pytest.mark.parametrize(
    "seen, due",
    [
        (board(21), ()),
        (board(22), (16,)),
        (board(500), (480,)),
        (board(22, {16: [ALICE]}), ()),
        (board(22, {16: [BOB]}), (16,)),
        (board(22, {18: [ALICE, BOB]}), ()),
        (board(25, changes=(3, 17, 20)), (3, 16, 17)),
        (board(25, {16: [ALICE, BOB]}, changes=(3, 17)), (17,)),
    ],
)
def test_due_are_the_newest_multiple_and_changes_of_the_administrators(
    seen: Checkpoints, due: tuple[int, ...]
) -> None:
    assert seen.due(ALICE, every=16, depth=6) == due


def test_nothing_contradicts_votes_for_this_chain() -> None:
    assert board(40).find_contradiction([]) is None
    assert board(40).find_contradiction([vote(32), vote(16)]) is None


def test_another_chain_is_left_only_when_no_quorum_can_be_reached_there() -> None:
    mine = vote(16, branch=1)
    assert board(40).find_contradiction([mine]) is mine
    assert board(40, {32: [BOB]}).find_contradiction([mine]) is mine
    assert board(40, {16: [BOB]}).find_contradiction([mine]) is None
    four = {"administrators": (ALICE, BOB, CAROL, DAVE), "quorum": 3}
    assert board(40, {16: [BOB]}, **four).find_contradiction([mine]) is mine
    assert board(40, {16: [BOB, CAROL]}, **four).find_contradiction([mine]) is None
    # Carol and Dave are a quorum of three, so nobody can be one beside them.
    three = {"administrators": (ALICE, BOB, CAROL)}
    assert board(40, {32: [BOB, CAROL]}, **three).find_contradiction([mine]) is None


def test_half_of_the_administrators_rule_nothing_out_above_their_heights() -> None:
    mine, four = vote(16, branch=1), (ALICE, BOB, CAROL, DAVE)
    assert board(40, {32: [BOB, CAROL]}, administrators=four).find_contradiction([mine]) is mine


def test_every_vote_for_another_chain_must_have_come_to_nothing() -> None:
    votes = [vote(32, branch=1), vote(16, branch=1)]
    assert board(40, {16: [BOB]}).find_contradiction(votes) is votes[0]
    assert board(40, {32: [BOB]}).find_contradiction(votes) is votes[1]
    assert board(40, {16: [BOB], 32: [BOB]}).find_contradiction(votes) is None


def test_a_vote_above_the_tip_keeps_the_key_silent() -> None:
    assert board(15).find_contradiction([vote(16)]) == vote(16)


def test_votes_stay_and_a_line_that_was_cut_short_does_not_count(tmp_path: Path) -> None:
    file = VoteFile(tmp_path / "votes" / "key.jsonl")
    with file.held() as votes:
        votes.keep(vote(16))
        votes.keep(vote(32))
    with file.path.open("ab") as end:
        end.write(vote(48).encode()[:-1])
    with file.held() as votes:
        assert list(votes.newest_first()) == [vote(32), vote(16)]
        votes.keep(vote(48, branch=1))
        with pytest.raises(ValueError, match=r"already voted for .* at height 16"):
            votes.keep(vote(16, branch=1))
    with file.held() as votes:
        assert votes.at(48) == vote(48, branch=1)
        assert votes.at(16) == vote(16)


def test_a_damaged_file_is_not_guessed_at(tmp_path: Path) -> None:
    file = VoteFile(tmp_path / "key.jsonl")
    file.path.write_text('{"height": 1}\n')
    with pytest.raises(CheckFailedError, match="remove only that line"), file.held():
        pass


@pytest.mark.parametrize(
    "tip, registrations, due",
    [
        (10, [5], ()),
        (11, [5], (5,)),
        (14, [5, 6, 7], (7,)),
        (20, range(3, 21), (4, 8, 12)),
        (30, [5, 15], (5, 13, 15, 23)),
        (60, [5], (5, 13, 21, 37)),
        (127, [5], (64,)),
    ],
)
def test_blocks_with_registrations_are_due_at_their_depth(tip, registrations, due):
    assert replace(board(tip), registrations=frozenset(registrations)).due(ALICE, every=64, depth=6) == due


def test_long_vote_file_is_read_in_parts_and_forgets_no_vote(tmp_path, monkeypatch):
    monkeypatch.setattr(vote_file, "VOTES_IN_MEMORY", 2)
    ours, theirs = VoteFile(tmp_path / "key.jsonl"), VoteFile(tmp_path / "key.jsonl")
    for height in range(1, 10):
        with (theirs if height % 3 else ours).held() as votes:
            votes.keep(vote(height))
    with ours.held() as votes:
        assert [item.height for item in votes.newest_first()] == list(range(9, 0, -1))
        with pytest.raises(ValueError, match="already voted"):
            votes.keep(vote(1, branch=1))
    ours.path.write_bytes(vote(20).encode())
    with ours.held() as votes:
        assert list(votes.newest_first()) == [vote(20)]
