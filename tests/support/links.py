"""Blocks that administrators vouched for, made from the states that the tests' chain keeps."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from facechain.consensus.audit.checkpoint_chain import CheckpointLink
from facechain.consensus.audit.state_proof import EntryProof
from facechain.consensus.base.kv import Bucket
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Checkpoint, RoleApproval, RoleProposal
from facechain.consensus.state import ADMINISTRATORS_KEY, prove_entry, sub_roots
from facechain.consensus.statement import Statement

from .chain import ChainBuilder, keys, make_genesis
from .statements import grant, revoke, rotation, wanted_quorum

GOVERNORS = keys(8, start=700)
"""The first five are the administrators of :func:`governed_chain`'s genesis, three of them a quorum."""


def make_link(builder: ChainBuilder, block: Block, votes: Iterable[Statement]) -> CheckpointLink:
    """Return the link of a block with the statements that vouch for it."""
    state = builder.state(block)
    return CheckpointLink(
        sealed=block.sealed,
        sub_roots=sub_roots(state),
        administrators=EntryProof(
            value=state.get(Bucket.ROLES, ADMINISTRATORS_KEY),
            proof=prove_entry(state, Bucket.ROLES, ADMINISTRATORS_KEY),
        ),
        votes=tuple(sorted(votes, key=lambda vote: vote.author)),
    )


def vouch(builder: ChainBuilder, block: Block, signers: Iterable[LedgerKey]) -> list[Statement]:
    """Sign checkpoints of a block."""
    payload = Checkpoint(height=block.header.height, block_hash=block.hash)
    return [builder.statement(key, payload) for key in signers]


def decide(builder: ChainBuilder, payload: RoleProposal, signers: Sequence[LedgerKey]) -> Block:
    """Mine the blocks in which a quorum changes a role; return the one from which the change counts."""
    proposal = builder.statement(signers[0], payload)
    builder.mine([proposal])
    return builder.mine([builder.statement(key, RoleApproval(proposal=proposal.id)) for key in signers[1:]])


@dataclass(slots=True)
class Governed:
    """A chain whose administrators change, and what vouches for some of its blocks."""

    builder: ChainBuilder
    links: list[CheckpointLink] = field(default_factory=list)

    def seal(self, block: Block, signers: Iterable[LedgerKey]) -> None:
        """Have administrators vouch for a block on the chain, and keep the link."""
        votes = vouch(self.builder, block, signers)
        self.builder.mine(votes)
        self.links.append(make_link(self.builder, block, votes))


def chain_with_fewer_administrators() -> Governed:
    """Mine a chain of version 2 on which three administrators decide that two of them are enough, and two vouch."""
    a = GOVERNORS[:3]
    governed = Governed(ChainBuilder(make_genesis(administrators=a, quorum=3, version=2)))
    governed.seal(decide(governed.builder, wanted_quorum(2), a), a)
    for _ in range(3):
        governed.builder.mine()
    governed.seal(governed.builder.tip, a[1:])
    return governed


def chain_with_raised_quorum() -> Governed:
    """Mine a chain on which two administrators add a third, then raise the quorum to three, and vouch after each change.

    The votes for the last block come in one by one.
    """
    a = GOVERNORS[:3]
    governed = Governed(ChainBuilder(make_genesis(administrators=a[:2], quorum=2, version=2)))
    builder = governed.builder
    governed.seal(decide(builder, grant(Role.ADMIN, a[2]), a[:2]), a[:2])
    governed.seal(decide(builder, wanted_quorum(3), a[:2]), a[:2])
    last, votes = builder.mine(), []
    for key in a:
        votes += vouch(builder, last, (key,))
        builder.mine(votes[-1:])
    governed.links.append(make_link(builder, last, votes))
    return governed


def governed_chain() -> Governed:
    """Mine a chain on which all first administrators but two are replaced, and vouched for after each change."""
    a = GOVERNORS
    governed = Governed(ChainBuilder(make_genesis(administrators=a[:5], quorum=3)))
    builder = governed.builder
    for _ in range(3):
        builder.mine()
    governed.seal(decide(builder, revoke(Role.ADMIN, a[0]), a[1:4]), a[1:4])
    governed.seal(decide(builder, grant(Role.ADMIN, a[5]), a[1:4]), a[1:4])
    governed.seal(decide(builder, revoke(Role.ADMIN, a[1]), a[2:5]), (a[2], a[3], a[5]))
    handover = rotation(a[2], a[6], builder.network_id)
    governed.seal(builder.mine([builder.statement(a[2], handover)]), (a[3], a[4], a[5]))
    for _ in range(3):
        builder.mine()
    governed.seal(builder.tip, (a[4], a[5], a[6]))
    return governed
