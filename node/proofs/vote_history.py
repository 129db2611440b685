"""Summarises the checkpoint votes of a chain, in a size that does not grow with the chain's age.

A *term* is a range of blocks after which the administrators and their quorum are the same. Within a term,
checkpoints with the same voters prove the same, so a checkpoint chain can use only the first and the last of
them. The summary keeps those, and is brought up to date from the new blocks alone.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.audit.checkpoint_chain import AdministratorSet
from facechain.consensus.block import SealedHeader
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import Genesis
from facechain.consensus.state import OPEN_END, RoleEntry
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.checkpoint_votes import Endorsed, changed_quorums, voted_blocks, voted_in
from facechain.node.index.role_holders import role_entries

from .past_state import sealed_header

NEW_BLOCKS_MAX: Final = 512
"""After more new blocks than this, reading all votes from the state costs less than reading those blocks."""


class Terms:
    """Who the administrators were after each block."""

    def __init__(self, administrators: Mapping[bytes, RoleEntry], quorums: Mapping[int, int]) -> None:
        """`quorums` maps the height of each change of the quorum to the new value."""
        bounds = {bound for entry in administrators.values() for span in entry.intervals for bound in span}
        self.starts = sorted({0, *quorums, *(bound - 1 for bound in bounds if 0 < bound < OPEN_END)})
        """The height of each term's first block, which is the one that made the change."""
        self.boards: list[AdministratorSet] = []
        quorum = None
        for start in self.starts:
            keys = frozenset(key for key, entry in administrators.items() if entry.holds_at(start + 1))
            quorum = quorums.get(start, quorum)
            self.boards.append(AdministratorSet(keys=keys, quorum=quorum))

    def number_at(self, height: int) -> int:
        """Return the position in `starts` and `boards` of the term to which a block belongs."""
        return bisect_right(self.starts, height) - 1

    def board_after(self, height: int) -> AdministratorSet:
        return self.boards[self.number_at(height)]

    def useful(self, endorsed: Iterable[Endorsed]) -> list[Endorsed]:
        """Keep the first and the last block with the same voters in each term. Both lists ascend by height."""
        first: dict[tuple[int, frozenset[bytes]], Endorsed] = {}
        last = {}
        for item in endorsed:
            height, _, voters = item
            if height > 0:  # block 0 cannot be a link
                group = self.number_at(height), voters
                first.setdefault(group, item)
                last[group] = item
        return sorted({*first.values(), *last.values()})


@dataclass(frozen=True, slots=True, kw_only=True)
class VoteHistory:
    """All that the choice of a checkpoint chain depends on, as of the block `tip`."""

    tip: SealedHeader
    administrators: Mapping[bytes, RoleEntry]
    quorums: Mapping[int, int]
    terms: Terms
    endorsed: list[Endorsed]

    @classmethod
    def read(cls, chain: ChainReader, earlier: VoteHistory | None = None) -> Self:
        """Summarise the chain's votes. If `earlier` is of a recent ancestor, only the blocks since are read."""
        tip = sealed_header(chain, chain.tip_hash())
        administrators, quorums = role_entries(chain, Role.ADMIN), changed_quorums(chain)
        terms = Terms(administrators, quorums)
        endorsed: Iterable[Endorsed]
        if (
            earlier is not None
            and chain.block_hash(earlier.tip.height) == earlier.tip.hash
            and tip.height - earlier.tip.height <= NEW_BLOCKS_MAX
        ):
            # Votes are only ever added, so a block that was kept stays as good as those that it stands for.
            new = voted_in(chain, range(earlier.tip.height + 1, tip.height + 1))
            endorsed = sorted({item[0]: item for item in (*earlier.endorsed, *new)}.values())
        else:
            endorsed = voted_blocks(chain)
        return cls(
            tip=tip,
            administrators=administrators,
            quorums=quorums,
            terms=terms,
            endorsed=terms.useful(endorsed),
        )

    def missing_votes(self, genesis: Genesis, reached: int) -> Iterator[tuple[int, frozenset[bytes], int]]:
        """Yield what keeps a checkpoint chain that ends at the height `reached` from following later changes.

        Each term needs one block with the votes of a quorum of the term before. For a term without one, yield
        (the block that is nearest to it, the keys that have not voted for it, how many of them must).
        """
        terms = self.terms
        for number in range(terms.number_at(reached) + 1, len(terms.starts)):
            before = terms.boards[number - 1]
            needed, in_office = before.needed(genesis), before.keys & terms.boards[-1].keys
            votes: dict[int, frozenset[bytes]] = {terms.starts[number]: frozenset()}
            votes |= {
                at: keys & before.keys for at, _, keys in self.endorsed if terms.number_at(at) == number
            }
            rank = {at: (min(len(keys | in_office), needed), len(keys), -at) for at, keys in votes.items()}
            height = max(rank, key=rank.__getitem__)
            if len(votes[height]) < needed:
                yield height, before.keys - votes[height], needed - len(votes[height])
