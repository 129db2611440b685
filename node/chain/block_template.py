"""Builds block templates: candidate blocks that lack only the nonce and the producer's signature.

Each offered statement is applied under the consensus rules. Invalid ones are left out, and the others keep
their order.
"""

from collections.abc import Container, Sequence
from dataclasses import dataclass

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.base.kv import Overlay, StateReader
from facechain.consensus.block import Body, Header
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.params import Params
from facechain.consensus.pixel_hash_index import RunSource
from facechain.consensus.state_transition import Transition
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import SUPPORTED_VERSIONS
from facechain.consensus.validation import (
    NOTHING_VERIFIED,
    HeaderContext,
    VerifiedCache,
    check_producer,
    check_statement,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Template:
    """A candidate block that lacks only its nonce and the producer's signature."""

    header: Header
    body: Body
    dropped: tuple[tuple[Statement, RuleViolation], ...]
    """The statements that were left out of the block as invalid, each with the rule that it breaks."""
    changes: Overlay | None = None
    """The changes that this block makes to the ledger state, if they are available.

    They allow the next block to be built before this one is stored.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class TemplateBase:
    """The inputs for building a block: the state after its parent, facts about its ancestors, and network parameters."""

    reader: StateReader
    """Reads the ledger state as it is after the parent block."""
    context: HeaderContext
    params: Params
    network_id: bytes
    versions: Container[int] = SUPPORTED_VERSIONS
    """Protocol versions that this node knows."""
    records: RunSource | None = None
    """The index of all pixel hashes registered up to the parent block, if available.

    The new block's state root commits to this index.
    """

    def transition(self, producer: bytes | None = None) -> Transition:
        """Return a `Transition`, which applies the new block's statements to the ledger state one by one.

        `producer` is the key that will sign the block, if known.
        """
        return Transition(
            self.reader,
            self.params,
            height=self.context.height,
            parent_hash=self.context.parent_hash,
            sealer=producer,
            records=self.records,
        )


def build_template(
    base: TemplateBase,
    statements: Sequence[Statement],
    *,
    producer: bytes,
    now_ms: int,
    verified: VerifiedCache = NOTHING_VERIFIED,
) -> Template:
    """Build the next block from the valid ones among `statements`.

    Raises:
        RuleViolation: the key `producer` is not allowed to mine blocks (unauthorized-producer).
        UpgradeNeeded: this node does not know the version that the block must have.
    """
    transition = base.transition(producer)
    entry = transition.parent.role(SEALING_ROLE, producer)
    check_producer(entry, producer, height=transition.height)
    taken: list[Statement] = []
    dropped: list[tuple[Statement, RuleViolation]] = []
    for statement in statements:
        try:
            transition.attempt(check_statement(statement, base.params, base.network_id, verified=verified))
        except RuleViolation as error:
            dropped.append((statement, error))
        else:
            taken.append(statement)
    body = Body(tuple(taken))
    context = base.context
    header = Header(
        version=transition.parent.schedule().check_known(context.height, base.versions),
        height=context.height,
        previous=context.parent_hash,
        body_root=body.root(),
        state_root=transition.root(),
        time_ms=max(now_ms, context.median_time_ms + 1),
        bits=context.bits,
        producer=producer,
        nonce=0,
    )
    return Template(header=header, body=body, dropped=tuple(dropped), changes=transition.state.overlay)
