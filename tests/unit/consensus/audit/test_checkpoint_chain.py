"""The walk from the genesis' administrators to today's, and what an auditor remembers of it."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache

import pytest

from facechain.consensus.audit.checkpoint_chain import (
    MAX_LINK_BYTES,
    MAX_SEEN_BYTES,
    CheckpointLink,
    MissingLinks,
    SeenLink,
    check_links,
)
from facechain.consensus.audit.evidence_verification import Status, Subject, verify_evidence
from facechain.consensus.audit.extract_provenance import read_provenance
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.base.errors import ConsensusError, DecodeError, ProofError
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import SealedHeader
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.statement import Statement
from support.chain import STRANGER, ChainBuilder, make_genesis, seed
from support.links import (
    GOVERNORS,
    Governed,
    chain_with_fewer_administrators,
    chain_with_raised_quorum,
    governed_chain,
    make_link,
    vouch,
)
from support.vectors import load


@cache
def scenario() -> Governed:
    return governed_chain()


def links() -> tuple[CheckpointLink, ...]:
    return tuple(CheckpointLink.decode(link.encode()) for link in scenario().links)


def publics(*keys: LedgerKey) -> frozenset[bytes]:
    return frozenset(key.public for key in keys)


def refusal(*changed: CheckpointLink) -> str:
    """Return why a walk over links is refused."""
    with pytest.raises(ConsensusError) as caught:
        check_links(scenario().builder.genesis, changed)
    return caught.value.message


# -- the walk


def test_links_lead_from_the_first_administrators_to_todays() -> None:
    genesis = scenario().builder.genesis
    assert check_links(genesis, ()) == frozenset(genesis.administrators)
    assert check_links(genesis, links()) == publics(*GOVERNORS[3:7])
    assert links() == tuple(scenario().links)


def test_a_link_may_be_left_out_while_a_quorum_known_so_far_signs_the_next() -> None:
    first, second, third, fourth, last = links()
    assert check_links(scenario().builder.genesis, (second, fourth, last)) == publics(*GOVERNORS[3:7])
    assert refusal(third).startswith("vote for block 11: expected one by an administrator known so far, got")
    assert refusal(first, last).startswith("vote for block")


def test_links_ascend() -> None:
    first, second, *_ = links()
    height = first.sealed.height
    assert refusal(first, first) == f"link: expected a block above {height}, got {height}"
    assert refusal(second, first).startswith("link: expected a block above")
    genesis_block = scenario().builder.genesis_block
    votes = vouch(scenario().builder, genesis_block, GOVERNORS[:3])
    assert (
        refusal(make_link(scenario().builder, genesis_block, votes))
        == "link: expected a block above 0, got 0"
    )


def with_votes(votes: Sequence[Statement]) -> CheckpointLink:
    return replace(links()[0], votes=tuple(votes))


def test_every_vote_must_count() -> None:
    first, second, *_ = links()
    one, two, three = first.votes
    height, builder = first.sealed.height, scenario().builder
    assert refusal(with_votes((one, two))) == (
        f"votes for block {height}: expected 3 of the administrators known so far, got 2"
    )
    wrong = f"vote for block {height}: expected"
    assert (
        refusal(with_votes((one, two, two)))
        == f"{wrong} one of each administrator, ascending, got another order"
    )
    assert (
        refusal(with_votes((one, three, two)))
        == f"{wrong} one of each administrator, ascending, got another order"
    )
    assert (
        refusal(with_votes((one, two, second.votes[0])))
        == f"{wrong} a checkpoint of it, got another statement"
    )
    forged = Statement(three.header_bytes, two.signature, three.payload)
    assert (
        refusal(with_votes((one, two, forged))) == f"{wrong} a signature by {three.author.hex()}, got another"
    )
    block = builder.blocks[first.sealed.hash]
    (stranger,) = vouch(builder, block, (STRANGER,))
    assert refusal(with_votes((one, two, three, stranger))) == (
        f"{wrong} one by an administrator known so far, got {STRANGER.public.hex()}"
    )


def test_a_vote_is_a_checkpoint_and_nothing_else() -> None:
    """A statement of another kind may have a payload of the same bytes."""
    first = links()[0]
    payload = Checkpoint(height=first.sealed.height, block_hash=first.sealed.hash)
    other = scenario().builder.statement(GOVERNORS[1], payload, kind=Kind.CANCEL, sequence=0)
    votes = [other if vote.author == other.author else vote for vote in first.votes]
    assert refusal(with_votes(votes)).endswith("expected a checkpoint of it, got another statement")


def test_seal_and_state_of_a_link_are_checked() -> None:
    first, second, *_ = links()
    unsealed = replace(first, sealed=SealedHeader(first.sealed.header, bytes(64)))
    assert "the producer's signature over the header is not valid" in refusal(unsealed)
    assert refusal(replace(first, sub_roots=second.sub_roots)).startswith("state root of block 5: expected")
    assert refusal(replace(first, administrators=second.administrators)).startswith("sparse")
    foreign = replace(first.administrators, value=STRANGER.public * 3)
    assert refusal(replace(first, administrators=foreign)).startswith("sparse")


def test_links_of_another_network_do_not_count() -> None:
    other = make_genesis(administrators=GOVERNORS[:5], quorum=3, name="another")
    with pytest.raises(ConsensusError, match="bad-seal"):
        check_links(other, links())


def test_checkpoint_link_of_a_wrong_length_is_refused() -> None:
    data = links()[0].encode()
    for wrong in (b"", data[:-1], data + b"\x00", bytes(MAX_LINK_BYTES + 1)):
        with pytest.raises(DecodeError):
            CheckpointLink.decode(wrong)


def test_a_changed_quorum_counts_after_the_link_that_shows_it() -> None:
    changed = chain_with_fewer_administrators()
    genesis, (first, last) = changed.builder.genesis, changed.links
    assert check_links(genesis, (first, last)) == publics(*GOVERNORS[:3])
    with pytest.raises(ProofError, match="expected 3 of the administrators known so far, got 2"):
        check_links(genesis, (last,))
    remembered = SeenLink.of(genesis, first)
    assert remembered.quorum == 2
    assert SeenLink.decode(remembered.encode()) == remembered
    assert remembered.accept(genesis, (first, last)) == SeenLink.of(genesis, last)


# -- what an auditor remembers


def seen(number: int) -> SeenLink:
    return SeenLink.of(scenario().builder.genesis, links()[number])


def test_the_newest_link_is_remembered() -> None:
    genesis = scenario().builder.genesis
    assert seen(1).accept(genesis, links()) == seen(4)
    assert seen(4).accept(genesis, links()[:2]) == seen(4)
    assert seen(4).accept(genesis, ()) == seen(4)
    assert SeenLink.decode(seen(3).encode()) == seen(3)


def test_another_block_at_the_height_of_the_remembered_link_is_a_contradiction() -> None:
    """A quorum that vouches for two chains cannot show the second one to whoever saw the first."""
    builder = ChainBuilder(scenario().builder.genesis)
    for number in range(seen(0).height):
        builder.mine([builder.batch(name=f"forged {number}")])
    lie = make_link(builder, builder.tip, vouch(builder, builder.tip, GOVERNORS[:3]))
    assert check_links(builder.genesis, (lie,)) == publics(*GOVERNORS[:5])
    with pytest.raises(ProofError, match="block 5, seen before: expected"):
        seen(0).accept(builder.genesis, (lie,))


def test_retired_administrators_convince_nobody_who_saw_their_successors() -> None:
    builder = ChainBuilder(scenario().builder.genesis)
    while builder.height <= seen(4).height:
        builder.mine([builder.batch(name=f"forged {builder.height}")])
    lie = make_link(builder, builder.tip, vouch(builder, builder.tip, GOVERNORS[:3]))
    assert check_links(builder.genesis, (lie,)) == publics(*GOVERNORS[:5])
    with pytest.raises(MissingLinks, match="expected 3 of the administrators known so far, got 0"):
        seen(4).accept(builder.genesis, (lie,))


def test_a_link_without_the_remembered_quorum_is_passed_over() -> None:
    raised = chain_with_raised_quorum()
    genesis, (first, second, last) = raised.builder.genesis, raised.links
    remembered = replace(SeenLink.of(genesis, first), quorum=3)
    with pytest.raises(MissingLinks):
        remembered.accept(genesis, (first, second))
    assert remembered.accept(genesis, (first, second, last)) == SeenLink.of(genesis, last)


def test_what_is_remembered_is_of_one_network() -> None:
    with pytest.raises(ProofError, match="bad-proof: network: expected"):
        seen(0).accept(make_genesis(name="another"), ())


def test_other_files_hold_no_link() -> None:
    data = seen(0).encode()
    for wrong, message in (
        (b"", "got other content"),
        (data[:9], "got other content"),
        (seed("x") + data[8:], "got other content"),
        (data[:8] + b"\x00\x02" + data[10:], "version: expected 1, got 2"),
        (data + bytes(MAX_SEEN_BYTES), "at most"),
        (data + b"\x00", "decode-error"),
        (data[:-1], "decode-error"),
        (data[:-32] + bytes(32), "strictly ascending"),
    ):
        with pytest.raises(DecodeError, match=message):
            SeenLink.decode(wrong)


def test_golden_links() -> None:
    vector = load("links")
    genesis = Genesis.decode(bytes.fromhex(vector["genesis"]))
    read = [CheckpointLink.decode(bytes.fromhex(row["link"])) for row in vector["links"]]
    assert [link.sealed.hash.hex() for link in read] == [row["hash"] for row in vector["links"]]
    for number, row in enumerate(vector["links"], start=1):
        assert check_links(genesis, read[:number]) == {bytes.fromhex(key) for key in row["administrators"]}
    assert SeenLink.decode(bytes.fromhex(vector["seen"])) == SeenLink.of(genesis, read[-1])


def test_golden_proof_file_with_links() -> None:
    vector = load("links")
    evidence = Evidence.decode(bytes.fromhex(vector["proof"]))
    assert evidence.encode().hex() == vector["proof"]
    subject = Subject(
        pixel_hash=bytes.fromhex(vector["pixel_hash"]), file_hash=bytes.fromhex(vector["file_hash"])
    )
    verdict = verify_evidence(evidence, network_id=bytes.fromhex(vector["network_id"]), subject=subject)
    assert {layer.status for layer in verdict.layers} == {Status.PASSED}
    assert [reason for _, reason in read_provenance(evidence).record_retractions] == ["test"]
