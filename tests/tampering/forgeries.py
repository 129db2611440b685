"""Proof files of chains that strangers made up: every byte of them is in order but for whom the chain belongs to."""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from facechain.consensus.audit.checkpoint_chain import CheckpointLink, SeenLink
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import Genesis
from facechain.consensus.state import State
from facechain.media.pixels.pixel_hashing import decode_image, file_hash, pixel_hash
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.block_store import apply_delta
from facechain.node.proofs.evidence_collector import build_evidence
from support.chain import STRANGER, ChainBuilder, make_genesis
from support.links import GOVERNORS, make_link, vouch
from support.registry import Registered, follow, make_image_batch, make_png, open_chain
from tampering.honest import GENESIS

PHOTO = make_png(99, name="photo")
SUBJECT = Subject(pixel_hash=pixel_hash(decode_image(PHOTO)), file_hash=file_hash(PHOTO))
"""An image that nobody registered."""

BLOCKS = 14


@dataclass(frozen=True, slots=True, kw_only=True)
class Forgery:
    """A proof for an image that is not registered."""

    what: str
    evidence: Evidence
    own: TrustAnchors
    """What the auditor has who is to be deceived."""


def crown(builder: ChainBuilder, chain: ActiveChain, key: LedgerKey, *roles: Role) -> None:
    """Give a key roles that nobody granted, in the state of a chain that has only block 0."""
    forged = State(builder.state().copy())
    for role in roles:
        forged.open_role(role, key.public, 1, None)
    forged.root()
    delta = forged.overlay.delta()
    builder.state().apply(delta)
    chain.store.transact(lambda writer: apply_delta(writer, delta))


def strangers_chain(genesis: Genesis, key: LedgerKey, *roles: Role) -> Registered:
    """Mine a chain on somebody else's genesis whose state says that a stranger may register and seal."""
    builder, chain = ChainBuilder(genesis), open_chain(genesis)
    crown(builder, chain, key, Role.PRODUCER, *roles)
    payload, header = make_image_batch([PHOTO])
    batch = builder.statement(key, payload, batch=header)
    for number in range(BLOCKS):
        follow(chain, builder.mine([batch] if number == 1 else [], key=key))
    return Registered(chain=chain, builder=builder, files=(PHOTO,), batch=batch, stages={})


def proof_of(registered: Registered) -> Evidence:
    """Return the evidence for the photograph under the tip."""
    assert SUBJECT.pixel_hash is not None
    with registered.chain.snapshot() as reader:
        (place,) = reader.claims_of_pixels(SUBJECT.pixel_hash, limit=2)
        return Evidence.decode(build_evidence(reader, place))


def forgeries(true: Evidence) -> Iterator[Forgery]:
    """Yield forged proofs for the network of `honest`, of which `true` is honest evidence with links."""
    own, a = TrustAnchors(network_id=GENESIS.network_id), GOVERNORS
    forged = strangers_chain(GENESIS, STRANGER, Role.ADMIN)
    evidence, tip = proof_of(forged), forged.builder.tip

    def linked(*signers: LedgerKey) -> tuple[CheckpointLink, ...]:
        return (make_link(forged.builder, tip, vouch(forged.builder, tip, signers)),)

    def forgery(what: str, links: tuple[CheckpointLink, ...] = (), own: TrustAnchors = own) -> Forgery:
        return Forgery(what=what, evidence=replace(evidence, links=links), own=own)

    yield forgery("a stranger's chain")
    yield forgery("a stranger's chain on a network that nobody named", linked(*a[:3]), TrustAnchors())
    yield forgery("a link that the stranger signed", linked(STRANGER))
    yield forgery("a link that nobody signed", linked())
    yield forgery("two administrators of three that it takes", linked(*a[:2]))
    yield forgery("two administrators and the stranger", linked(*a[:2], STRANGER))
    yield forgery("one administrator three times", linked(a[0], a[0], a[0]))
    yield forgery("administrators that came later", linked(*a[3:6]))
    yield forgery("true links to another tip", true.links)
    yield forgery("true links, then the stranger's", (*true.links, *linked(STRANGER)))
    yield forgery("true links, then retired administrators'", (*true.links, *linked(*a[:3])))
    seen = SeenLink.of(GENESIS, true.links[-1])
    remembers = replace(own, seen=seen)
    yield forgery("retired administrators, to somebody who saw their successors", linked(*a[:3]), remembers)
    yield Forgery(what="a stranger's network", evidence=strangers_network(), own=own)


def strangers_network() -> Evidence:
    """Return sound evidence of a network that the stranger founded, links included."""
    genesis = make_genesis(administrators=(STRANGER,), producers=(STRANGER,), name=GENESIS.name)
    registered = strangers_chain(genesis, STRANGER)
    tip = registered.builder.tip
    links = (make_link(registered.builder, tip, vouch(registered.builder, tip, (STRANGER,))),)
    return replace(proof_of(registered), links=links)
