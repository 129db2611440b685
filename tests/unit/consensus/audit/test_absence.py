"""Proofs that a chain has no record with some pixels."""

from dataclasses import replace

import pytest

from facechain.consensus.audit.absence import AbsenceProof, Gap, find_gap
from facechain.consensus.base.encoding import pack, unpack
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.pixel_hash_index import EMPTY_ROOT, RootedRun, Run, index_root, run_root

COUNTS = (1, 2, 16, 17, 33, 100)


def number(value):
    return value.to_bytes(32, "big")


def run_of(height, hashes):
    joined = b"".join(sorted(hashes))
    return RootedRun(Run.of_block(height, len(hashes)), run_root(joined)), joined


def prove(runs, pixel_hash):
    return AbsenceProof(
        runs=tuple(rooted for rooted, _ in runs),
        gaps=tuple(find_gap(joined, pixel_hash) for _, joined in runs),
    )


@pytest.fixture(scope="module")
def runs():
    """Runs that hold the even numbers from 2 on."""
    return [
        run_of(height, [number(2 * at + 2) for at in range(count)]) for height, count in enumerate(COUNTS)
    ]


@pytest.fixture(scope="module")
def root(runs):
    return index_root(rooted for rooted, _ in runs)


def test_a_hash_before_between_and_after_all_others_is_absent(runs, root):
    for value in (0, 1, 3, 31, 33, 35, 65, 67, 199, 201, 2**256 - 1):
        prove(runs, number(value)).check(root, number(value))


def test_a_hash_that_is_there_has_no_gap(runs):
    _, joined = runs[-1]
    assert [find_gap(joined, number(2 * at)) for at in range(1, 101)] == [None] * 100
    assert find_gap(joined, number(202)) is not None


def test_a_chain_without_records_has_nothing():
    proof = AbsenceProof(runs=(), gaps=())
    proof.check(EMPTY_ROOT, number(1))
    assert proof.records == 0


def test_no_gap_of_another_hash_passes_for_one_that_is_there(runs, root):
    """Whatever leaf is shown, a registered hash is either in it or outside its ends."""
    _, joined = runs[-1]
    wanted = number(2 * 40)
    true = prove(runs, number(2 * 40 + 1))
    for value in range(1, 204, 2):
        gaps = (*true.gaps[:-1], find_gap(joined, number(value)))
        with pytest.raises(ProofError, match=r"registered|hashes around"):
            replace(true, gaps=gaps).check(root, wanted)


def test_every_run_counts(runs, root):
    proof = prove(runs, number(3))
    with pytest.raises(ProofError, match="record index"):
        AbsenceProof(runs=proof.runs[1:], gaps=proof.gaps[1:]).check(root, number(3))
    with pytest.raises(ProofError, match="one for each of 6 runs"):
        replace(proof, gaps=proof.gaps[1:]).check(root, number(3))


def test_a_leaf_has_as_many_hashes_as_its_place_says(runs):
    """A run that was rooted by other rules commits to leaves of its own making."""
    hashes = [number(2 * at) for at in range(1, 18)]
    short = b"".join([hashes[0], hashes[-1]])
    gap = find_gap(short, number(4))
    rooted = RootedRun(Run.of_block(1, 16), run_root(short))
    with pytest.raises(ProofError, match="16 hashes"):
        AbsenceProof(runs=(rooted,), gaps=(gap,)).check(index_root([rooted]), number(4))


def test_a_changed_part_is_noticed(runs, root):
    proof = prove(runs, number(3))
    gap = proof.gaps[-1]
    for changed in (
        replace(gap, index=gap.index + 1),
        replace(gap, index=99),
        replace(gap, leaf=gap.leaf[:-1] + b"\x01"),
        replace(gap, path=gap.path[1:]),
    ):
        with pytest.raises(ProofError):
            replace(proof, gaps=(*proof.gaps[:-1], changed)).check(root, number(3))


def test_a_proof_reads_back(runs):
    proof = prove(runs, number(3))
    value = unpack(pack(proof.values()), max_bytes=1 << 20)
    assert AbsenceProof.of(value) == proof
    assert proof.records == sum(COUNTS)
    with pytest.raises(DecodeError, match="leaf path"):
        Gap.of([0, b"", bytes(31)])
