"""Reads which images of a batch are withdrawn or erased, and whether its key is disputed, for `file_serving_status`.

These are the facts of `revocation_status` without their texts. They are also known for a pruned batch.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.audit.counting_statements import disputed_since
from facechain.consensus.audit.revocation import WITHDRAWING_STAGES
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind, Role
from facechain.consensus.payloads import Retract
from facechain.consensus.state import StateView
from facechain.consensus.statement import BatchHeader
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG
from facechain.node.index.chain_index import ChainReader, Place, batch_references

from .related_statements import PlacedStatement, RelatedStatements
from .revocation_status import RevocationReader

type Positions = frozenset[int | None]
"""Positions of images in a batch. The element None means all of them."""

_NONE: Final[Positions] = frozenset()


def covers(positions: Positions, record: int) -> bool:
    """Return whether `positions` include an image, singly or with its whole batch."""
    return record in positions or None in positions


def withdrawing_stages(chain: ChainReader, header: BatchHeader) -> tuple[bytes, ...]:
    """Return the ids of the models and training data whose withdrawal withdraws a mined batch."""

    def read() -> tuple[bytes, ...]:
        sources = RevocationReader(chain, StateView(chain.reader)).sources_of(header)
        return tuple(fact.id for fact in sources if fact.stage.stage_type in WITHDRAWING_STAGES)

    return chain.cached(("stages", batch_references(header)), read, lambda ids: HASH_BYTES * len(ids))


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchRemovals:
    """What has been taken back of one batch, as of one tip."""

    is_disputed: bool = False
    erased: Positions = _NONE
    withdrawn: Positions = _NONE
    """The images that are withdrawn singly, with the batch, or with its model or training data."""
    named: Positions = _NONE
    """Those of `withdrawn` for which a withdrawal names the batch itself."""
    stopped: Positions = _NONE
    """Those of `withdrawn` for which a withdrawal lacks `KEEP_ATTACHED_TAG`."""
    stopped_by_administrators: Positions = _NONE

    @classmethod
    def read(
        cls, chain: ChainReader, batch: bytes, *, place: Place, author: bytes, stages: tuple[bytes, ...]
    ) -> Self:
        """Read the facts about the batch with the id `batch`. `stages` are its `withdrawing_stages`."""
        state = StateView(chain.reader)
        withdrawn, named, stopped, by_administrators = (set[int | None]() for _ in range(4))
        for record, (at, statement) in _withdrawals(chain, (batch, *stages)):
            payload = Retract.decode(statement.payload)
            withdrawn.add(record)
            if payload.target == batch:
                named.add(record)
            if payload.reason.endswith(KEEP_ATTACHED_TAG):
                continue
            stopped.add(record)
            # Any key can name a model that an administrator withdrew earlier.
            if at > place and state.role(Role.ADMIN, statement.author).intervals:
                by_administrators.add(record)
        entry = state.stage(batch)
        if entry is not None and entry.retracted_height > 0 and None not in named:  # its block is pruned
            withdrawn.add(None)
            stopped.add(None)
        roles = (state.role(role, author) for role in PERMISSIONS[Kind.IMAGE_BATCH])
        return cls(
            is_disputed=disputed_since(roles, place.height) is not None,
            erased=frozenset(chain.erasures_of(batch)),
            withdrawn=frozenset(withdrawn),
            named=frozenset(named),
            stopped=frozenset(stopped),
            stopped_by_administrators=frozenset(by_administrators),
        )


def _withdrawals(
    chain: ChainReader, targets: tuple[bytes, ...]
) -> Iterator[tuple[int | None, PlacedStatement]]:
    related = RelatedStatements(chain)
    for target in targets:
        yield from related.counting_withdrawals(target)
