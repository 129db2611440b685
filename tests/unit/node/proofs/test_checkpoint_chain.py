"""Links from the genesis, as a node finds them on its chain and proves registrations under the last one."""

import random
from collections.abc import Callable
from pathlib import Path

import pytest

from facechain.consensus.audit.checkpoint_chain import SeenLink, check_links
from facechain.consensus.audit.evidence_verification import verify_evidence
from facechain.consensus.audit.extract_provenance import read_provenance
from facechain.consensus.audit.proof_file_format import (
    VERSION_WITHOUT_COUNTS,
    VERSION_WITHOUT_LINKS,
    Evidence,
)
from facechain.consensus.enums_and_permissions import Role, StageType
from facechain.consensus.payloads import Attestation, Checkpoint, Retract
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.chain_index import RecordPlace
from facechain.node.proofs import checkpoint_chain as links_module
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.proofs.checkpoint_proof_file_cache import read_links
from facechain.node.store.memory import MemoryStore
from facechain.node.store.schema import Table
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER, ChainBuilder, make_genesis, make_stage
from support.light import active_blocks
from support.linked_proofs import linked_proof
from support.links import (
    GOVERNORS,
    Governed,
    chain_with_fewer_administrators,
    chain_with_raised_quorum,
    governed_chain,
    vouch,
)
from support.registry import Registered, make_png, register
from support.statements import grant
from support.whole_steps import accept_block

NOW_MS = 10**14
FILES = [make_png(number) for number in range(3)]


def prove(registered: Registered, prover: LinkProver | None = None, record: int = 1) -> Evidence:
    digest = pixel_hash(decode_image(FILES[record]))
    with registered.chain.snapshot() as chain:
        (place,) = chain.claims_of_pixels(digest, limit=2)
        data = linked_proof(prover or LinkProver(), chain, place)
    evidence = Evidence.decode(data)
    assert evidence.encode() == data
    verdict = verify_evidence(evidence, network_id=registered.chain.network_id)
    assert verdict.failure is None
    return evidence


def test_a_registration_is_proven_under_the_block_that_administrators_vouched_for() -> None:
    registered = register(FILES, blocks_after=20)
    evidence = prove(registered)
    (link,) = evidence.links
    assert link.sealed == evidence.anchor == evidence.blocks[0].sealed
    assert [vote.author for vote in link.votes] == [ADMIN.public]
    assert evidence.later == ()
    assert evidence.encode()[9] == VERSION_WITHOUT_COUNTS
    provenance = read_provenance(evidence)
    assert provenance.confirmations == 1
    assert provenance.model is not None


def test_without_a_vote_that_covers_it_a_registration_is_proven_under_the_tip() -> None:
    unvouched = register(FILES, blocks_after=0)
    evidence = prove(unvouched)
    assert evidence.links == ()
    assert evidence.anchor.hash == unvouched.builder.tip.hash
    assert evidence.encode()[9] == VERSION_WITHOUT_LINKS
    first = unvouched.builder.blocks[unvouched.builder.tree.active[1].hash]
    unvouched.mine(vouch(unvouched.builder, first, (ADMIN,)))
    assert prove(unvouched).links == ()


def test_what_was_withdrawn_since_is_told_on_signatures_alone() -> None:
    registered = register(FILES)
    builder, batch, model = registered.builder, registered.batch, registered.stages[StageType.TRAINING]
    registered.mine(
        [
            builder.statement(SUBMITTER, Retract(target=batch.id, record=1, reason="one image")),
            builder.statement(SUBMITTER, Retract(target=batch.id, record=0, reason="another image")),
            builder.statement(ADMIN, Retract(target=batch.id, record=None, reason="the batch")),
            builder.statement(ADMIN, Retract(target=model.id, record=None, reason="the model")),
            builder.statement(PRODUCER, Attestation(batch=batch.id, record=1, pixel_hash=b"x" * 32, note="")),
        ]
    )
    evidence = prove(registered)
    assert len(evidence.later) == 3
    provenance = read_provenance(evidence)
    assert provenance.record_retractions == ((SUBMITTER.public, "one image"),)
    assert provenance.batch_retractions == ((ADMIN.public, "the batch"),)
    assert provenance.retracted_height == provenance.tip_height + 1
    assert provenance.model is not None
    assert provenance.model.retractions == ((ADMIN.public, "the model"),)


def test_an_administrator_that_came_after_the_link_is_not_quoted() -> None:
    """The state under the link does not show that newcomer's right to withdraw anything."""
    registered = register(FILES)
    registered.mine([registered.builder.statement(ADMIN, grant(Role.ADMIN, STRANGER))])
    said = Retract(target=registered.batch.id, record=None, reason="a newcomer")
    registered.mine([registered.builder.statement(STRANGER, said)])
    assert prove(registered).later == ()


def stored_governed_chain() -> tuple[ChainBuilder, ActiveChain]:
    governed = governed_chain()
    return governed.builder, chain_of(governed)


def test_as_few_links_as_lead_to_the_highest_block() -> None:
    builder, chain = stored_governed_chain()
    with chain.snapshot() as reader:
        found = LinkProver()._covering(reader, 1)
        assert found is not None
        state, links = found
        assert LinkProver()._covering(reader, state.block.height + 1) is None
    assert check_links(builder.genesis, links) == {key.public for key in GOVERNORS[3:7]}
    assert [len(link.votes) for link in links] == [3, 3, 3]


def chain_of(governed: Governed) -> ActiveChain:
    chain = ActiveChain.open(MemoryStore.open(), governed.builder.genesis)
    for block in active_blocks(governed.builder):
        accept_block(chain, block, now_ms=NOW_MS)
    return chain


@pytest.mark.parametrize("make", [governed_chain, chain_with_fewer_administrators, chain_with_raised_quorum])
def test_an_auditor_can_follow_the_links_from_any_earlier_checkpoint(make: Callable[[], Governed]) -> None:
    governed = make()
    genesis = governed.builder.genesis
    with chain_of(governed).snapshot() as reader:
        found = LinkProver()._covering(reader, 1)
    assert found is not None
    check_links(genesis, found[1])
    for link in governed.links:
        assert SeenLink.of(genesis, link).accept(genesis, found[1]) == SeenLink.of(
            genesis, governed.links[-1]
        )


def test_the_links_are_completed_when_the_last_vote_comes() -> None:
    governed, prover = chain_with_raised_quorum(), LinkProver()
    genesis, (*blocks, last_vote) = governed.builder.genesis, active_blocks(governed.builder)
    chain, counts = ActiveChain.open(MemoryStore.open(), genesis), []
    for added in (blocks, [last_vote]):
        for block in added:
            accept_block(chain, block, now_ms=NOW_MS)
        with chain.snapshot() as reader:
            found = prover._covering(reader, 1)
        assert found is not None
        counts.append([len(link.votes) for link in found[1]])
    assert counts == [[2], [2, 3]]


def test_without_the_way_back_to_an_old_link_the_fewest_links_are_served() -> None:
    governed = chain_with_raised_quorum()
    chain, above = chain_of(governed), governed.builder.tree.active[governed.links[0].sealed.height + 1]
    chain.store.transact(lambda writer: writer.delete(Table.UNDO, above.hash))
    with chain.snapshot() as reader:
        found = LinkProver()._covering(reader, 1)
    assert found is not None
    assert [link.sealed for link in found[1]] == [governed.links[-1].sealed]


def test_links_lead_past_a_change_of_the_quorum(tmp_path: Path) -> None:
    builder = chain_with_fewer_administrators().builder
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    for block in active_blocks(builder):
        accept_block(chain, block, now_ms=NOW_MS)
    assert chain.votes.final == (chain.tree.tip.height - 1, builder.tip.header.previous), "two were enough"
    with chain.snapshot() as reader:
        found = LinkProver(tmp_path / "links")._covering(reader, 1)
        assert found is not None
        assert LinkProver(tmp_path / "links")._covering(reader, 1) is not None
    assert check_links(builder.genesis, found[1]) == {key.public for key in GOVERNORS[:3]}
    assert [len(link.votes) for link in found[1]] == [3, 2]
    assert len(read_links(tmp_path / "links", builder.genesis)) == 1


def test_votes_are_gathered_from_several_blocks() -> None:
    builder = ChainBuilder(make_genesis(administrators=GOVERNORS[:5], quorum=3))
    block = builder.mine()
    for key in (GOVERNORS[4], GOVERNORS[0], GOVERNORS[2], GOVERNORS[1]):
        builder.mine(vouch(builder, block, (key,)))
        builder.mine([builder.batch(name=f"between {builder.height}")])
        builder.mine(vouch(builder, builder.tip, (key,)))
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    for item in active_blocks(builder):
        accept_block(chain, item, now_ms=NOW_MS)
    with chain.snapshot() as reader:
        found = LinkProver()._covering(reader, 1)
    assert found is not None
    assert {vote.author for vote in found[1][0].votes} == {GOVERNORS[n].public for n in (4, 0, 2)}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_what_is_kept_between_questions_changes_no_answer(seed: int) -> None:
    """The chain grows and is reorganised, and administrators vouch now and then."""
    rng = random.Random(seed)
    registered = register(FILES)
    builder, prover = registered.builder, LinkProver()
    place = RecordPlace(2, 0, 1)
    anchors, floor = set(), 2
    for number in range(15):
        # No node leaves its chain below a checkpoint that it accepted.
        floor = max(floor, (builder.view().checkpoint() or (0, b""))[0])
        height = rng.randint(max(floor, builder.height - 3), builder.height) if number % 3 else builder.height
        parent = builder.blocks[builder.tree.active[height].hash]
        vouched = builder.tree.active[rng.randint(floor + 1, height)] if floor < height else None
        for step in range(builder.height - height + rng.randint(1, 4)):
            said = [builder.statement(SUBMITTER, make_stage(name=f"{number} {step}"), parent=parent)]
            if vouched is not None and step == 1:
                payload = Checkpoint(height=vouched.height, block_hash=vouched.hash)
                said.append(builder.statement(ADMIN, payload, parent=parent))
            parent = builder.mine(said, parent=parent, time_ms=parent.header.time_ms + 10_000 + number)
            accept_block(registered.chain, parent, now_ms=NOW_MS)
        assert registered.chain.tree.tip.hash == builder.tip.hash
        with registered.chain.snapshot() as reader:
            data = linked_proof(prover, reader, place)
            assert data == linked_proof(LinkProver(), reader, place)
        anchors.add(Evidence.decode(data).anchor.height)
    assert len(anchors) > 3


def test_without_what_leads_back_a_registration_is_proven_under_the_tip(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    registered = register(FILES, blocks_after=12)
    assert prove(registered).links
    for limit in ("BLOCKS_BACK_MAX", "CHANGES_MAX"):
        with monkeypatch.context() as patch:
            patch.setattr(links_module, limit, 5)
            assert prove(registered).links == ()
    voted = registered.builder.tree.active[3].hash
    registered.chain.store.transact(lambda writer: writer.delete(Table.UNDO, voted))
    assert prove(registered).links == ()


@pytest.mark.slow
def test_old_links_outlive_a_restart_and_the_way_back_to_them(tmp_path: Path) -> None:
    builder, chain = stored_governed_chain()
    file = tmp_path / "links"
    with chain.snapshot() as reader:
        found = LinkProver(file)._covering(reader, 1)
    assert found is not None
    first = found[1][0].sealed
    chain.store.transact(lambda writer: writer.delete(Table.UNDO, builder.tree.active[first.height + 1].hash))
    with chain.snapshot() as reader:
        again = LinkProver(file)._covering(reader, 1)
        assert again is not None
        assert again[1] == found[1]
        assert LinkProver()._covering(reader, 1) is None
    data = file.read_bytes()
    for damaged in (data[:-1], data.replace(first.seal, bytes(64)), b""):
        file.write_bytes(damaged)
        assert (first.hash in {key[0] for key in read_links(file, builder.genesis)}) is False


def test_links_that_cannot_be_kept_are_made_again(tmp_path: Path) -> None:
    _, chain = stored_governed_chain()
    (tmp_path / "links").mkdir()
    with chain.snapshot() as reader:
        assert LinkProver(tmp_path / "links")._covering(reader, 1) is not None
    assert [path.name for path in tmp_path.iterdir()] == ["links"]


def test_nobody_waits_long_for_links(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links_module, "PATIENCE_SECONDS", 0)
    registered, prover = register(FILES), LinkProver()
    with prover._lock:
        assert prove(registered, prover).links == ()
    assert prove(registered, prover).links
