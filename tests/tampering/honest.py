"""True proof files, of which the tamperings start: with and without links, and of a withdrawn image."""

from dataclasses import dataclass

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Result
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Retract
from facechain.media.pixels.pixel_hashing import decode_image, file_hash, pixel_hash
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.proofs.evidence_collector import build_evidence
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_genesis
from support.light import active_blocks
from support.linked_proofs import linked_proof
from support.links import GOVERNORS, decide, vouch
from support.registry import Registered, make_png, register
from support.reinstated import History
from support.statements import grant, reinstate, revoke, wanted_quorum, withdraw
from support.whole_steps import accept_block

FILES = [make_png(number) for number in range(5)]
RECORD = 2
SUBJECT = Subject(pixel_hash=pixel_hash(decode_image(FILES[RECORD])), file_hash=file_hash(FILES[RECORD]))
GENESIS = make_genesis(administrators=GOVERNORS[:5], quorum=3)


@dataclass(frozen=True, slots=True, kw_only=True)
class Honest:
    """A proof file and what is to be said of it with nothing but the network's id."""

    name: str
    proof: bytes
    result: Result
    network: bytes = GENESIS.network_id


def governed() -> Registered:
    """Register images, replace most administrators, and have the old and the new ones vouch."""
    a, registered = GOVERNORS, register(FILES, genesis=GENESIS, blocks_after=0)
    builder = registered.builder
    known = builder.height
    builder.mine(vouch(builder, decide(builder, revoke(Role.ADMIN, a[0]), a[1:4]), a[1:4]))
    builder.mine(vouch(builder, decide(builder, grant(Role.ADMIN, a[5]), a[1:4]), a[1:4]))
    builder.mine(vouch(builder, decide(builder, revoke(Role.ADMIN, a[1]), a[2:5]), (a[2], a[3], a[5])))
    builder.mine(vouch(builder, builder.mine(), (a[3], a[4], a[5])))
    for block in active_blocks(builder)[known:]:
        accept_block(registered.chain, block, now_ms=block.header.time_ms)
    assert registered.chain.tree.tip.hash == builder.tip.hash
    return registered


def counted() -> Honest:
    """Return what only version 2 has: the proof of a withdrawn image, which is counted, under a changed quorum."""
    a = GOVERNORS[:3]
    genesis = make_genesis(administrators=a, quorum=3, version=2)
    registered = register(FILES, genesis=genesis, blocks_after=0)
    builder, known = registered.builder, registered.builder.height
    builder.mine(vouch(builder, decide(builder, wanted_quorum(2), a), a))
    said = Retract(target=registered.batch.id, record=RECORD, reason="a reason")
    builder.mine(vouch(builder, builder.mine([builder.statement(SUBMITTER, said)]), a[1:]))
    for block in active_blocks(builder)[known:]:
        accept_block(registered.chain, block, now_ms=block.header.time_ms)
    proof, _ = prove(registered)
    return Honest(name="counted", proof=proof, result=Result.WITHDRAWN, network=genesis.network_id)


def reinstated() -> Honest:
    """Return what only version 3 has: an attested image that was reinstated, as were its batch and stages."""
    history = History(files=FILES)
    history.attest(PRODUCER)
    history.mine(SUBMITTER, *map(withdraw, history.targets.values()))
    history.mine(ADMIN, reinstate(*history.targets.values()))
    history.mine(ADMIN, grant(Role.ADMIN, GOVERNORS[0]))
    history.checkpoint()
    # Two links, because a file without its only link is a true proof too.
    history.registered.mine(vouch(history.builder, history.builder.tip, GOVERNORS[:1]))
    proof, _ = prove(history.registered)
    return Honest(name="reinstated", proof=proof, result=Result.VERIFIED, network=history.genesis.network_id)


def honest_files() -> tuple[Honest, ...]:
    """Return one proof file of each sort."""
    registered = governed()
    linked, plain = prove(registered)
    said = Retract(target=registered.batch.id, record=RECORD, reason="a reason")
    registered.mine([registered.builder.statement(SUBMITTER, said)])
    withdrawn, _ = prove(registered)
    return (
        Honest(name="with links", proof=linked, result=Result.VERIFIED),
        Honest(name="without links", proof=plain, result=Result.UNVOUCHED),
        Honest(name="withdrawn since", proof=withdrawn, result=Result.WITHDRAWN),
        counted(),
        reinstated(),
    )


def prove(registered: Registered) -> tuple[bytes, bytes]:
    """Return the proof files under the newest link and under the tip."""
    assert SUBJECT.pixel_hash is not None
    with registered.chain.snapshot() as reader:
        (place,) = reader.claims_of_pixels(SUBJECT.pixel_hash, limit=2)
        linked, plain = linked_proof(LinkProver(), reader, place), build_evidence(reader, place)
    assert Evidence.decode(linked).links
    return linked, plain
