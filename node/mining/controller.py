"""The loop that turns templates into sealed blocks.

Owns when to mine and when to wait: an idle network burns nothing until its heartbeat is due, a new tip ends
the search at once, a key that may not seal waits, and producers start one after the other (`turn`). One that
seals alone hands easy blocks over a few at a time. Chain, clock and search are handed in, so that it knows
neither store nor network.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Collection, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol, cast

from ...consensus.base.errors import ConsensusError
from ...consensus.base.signing import LedgerKey
from ...consensus.block import Block, Body, Header, SealedHeader, seal_header
from ...consensus.chain import BlockTree
from ...consensus.kinds import SEALING_ROLE
from ...consensus.params import Params
from ...consensus.state import StateView
from ...consensus.validation import earliest_time
from ...consensus.work import bits_to_target, block_work
from .turn import producers_at_work, seals_alone, turn_ms

log = logging.getLogger(__name__)

CLOCK_SECONDS: Final = 2.0
"""Between two looks at a clock that is wrong."""
TEMPLATE_SECONDS_MAX: Final = 5.0
"""A template that was searched for this long is built anew: with the present time, and what arrived since."""
TOGETHER_SECONDS: Final = 0.1
"""Blocks that are found within this time are submitted together, if they are full and nobody else seals any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MiningSituation:
    """What the miner needs to know of the chain before it builds a template."""

    tip_hash: bytes
    height: int
    """Of the next block."""
    parent_time_ms: int
    median_time_ms: int
    """The next block's time must be above this."""
    may_seal: bool
    """The key is a producer at this height, and its share of the last blocks does not keep it from sealing."""
    share_until_ms: int = 0
    """Least time of a block by the key, which used up its share of the last blocks; 0 when it did not."""
    turn_ms: int = 0
    """How much later than the first producer this one starts."""
    is_alone: bool = False
    """Nobody else seals blocks at present, and the chain takes several at a time (`submit_blocks`)."""
    has_statements: bool
    """Something waits for a block."""
    is_clock_wrong: bool = False
    """Others would refuse a block with the time that it is here."""
    now_ms: int | None = None
    """When this was looked up; None leaves it to the miner's clock."""


def mining_situation(
    tree: BlockTree,
    view: StateView,
    params: Params,
    *,
    producer: bytes,
    has_statements: bool,
    is_clock_wrong: bool = False,
    now_ms: int | None = None,
    first_producers: Collection[bytes] = (),
    hashes_per_second: float = 0.0,
    takes_several: bool = False,
) -> MiningSituation:
    """Read the situation from the tip of a chain; `view` is the state after that tip.

    `first_producers` are those of the genesis; `hashes_per_second` is the speed of the search here, 0 if unknown.
    `takes_several`: the chain has `build_next` and `submit_blocks`.
    """
    context = tree.context(tree.tip)
    version = view.schedule().version_at(context.height)
    earliest = earliest_time(context, params, producer=producer, version=version)
    turn = turn_ms(
        context.parent_hash,
        producer,
        producers_at_work(tree.tip, first_producers),
        spacing_ms=params.spacing_ms,
    )
    if has_statements and 2 * block_work(context.bits) > hashes_per_second * params.spacing_ms / 1_000 > 0:
        turn = 0  # hard blocks hardly collide, and a busy network wants all its work
    return MiningSituation(
        tip_hash=context.parent_hash,
        height=context.height,
        parent_time_ms=context.parent_time_ms,
        median_time_ms=context.median_time_ms,
        may_seal=view.role(SEALING_ROLE, producer).holds_at(context.height) and earliest is not None,
        share_until_ms=earliest or 0,
        turn_ms=turn,
        is_alone=takes_several and seals_alone(tree.tip, producer, first_producers),
        has_statements=has_statements,
        is_clock_wrong=is_clock_wrong,
        now_ms=now_ms,
    )


class MiningTemplate(Protocol):
    """A block that lacks only its nonce and seal."""

    @property
    def header(self) -> Header:
        """The header with nonce 0."""
        ...

    @property
    def body(self) -> Body:
        """The statements."""
        ...


class MiningChain(Protocol):
    """The node as the miner sees it."""

    async def mining_situation(self, producer: bytes) -> MiningSituation:
        """Return what the tip says about the next block by `producer`."""
        ...

    async def build_template(self, *, producer: bytes, now_ms: int) -> MiningTemplate:
        """Build the next block on the tip at the time `now_ms`; ConsensusError when that cannot be."""
        ...

    async def submit_block(self, block: Block) -> object:
        """Accept and announce a block; ConsensusError when it is refused."""
        ...


class MiningLine(MiningChain, Protocol):
    """A chain that takes several blocks at a time; its `mining_situation` says so (`is_alone`)."""

    async def build_next(self, before: Any, sealed: SealedHeader, *, now_ms: int) -> MiningTemplate | None:
        """Build the block after the template `before`, which was sealed; None when that has to be submitted first."""
        ...

    async def submit_blocks(self, blocks: Sequence[Block]) -> object:
        """Accept and announce blocks, each on the one before; ConsensusError when one is refused."""
        ...


class MiningClock(Protocol):
    """Wall clock and waiting."""

    def now_ms(self) -> int:
        """Return Unix time in milliseconds."""
        ...

    async def sleep(self, seconds: float) -> None:
        """Wait."""
        ...


class NonceSearch(Protocol):
    """A backend that finds nonces, as `workers.HashlibWorkers`."""

    async def mine(self, prefix: bytes, target: int) -> int:
        """Return a nonce for the 152-byte prefix; stops searching when cancelled."""
        ...


class MinerController:
    """Mines with one key until cancelled."""

    def __init__(
        self,
        *,
        key: LedgerKey,
        network_id: bytes,
        params: Params,
        chain: MiningChain,
        search: NonceSearch,
        clock: MiningClock,
    ) -> None:
        self._key = key
        self._network_id = network_id
        self._params = params
        self._chain = chain
        self._search = search
        self._clock = clock
        self._news = asyncio.Event()
        self._tip_hash: bytes | None = None
        self._statements_came = False
        self._said_it_waits = False
        self._work_since = (b"", 0)
        """A tip, and when there was first something to put on it."""
        self.blocks_sealed = 0

    def on_new_tip(self, tip_hash: bytes) -> None:
        """The chain's tip is now this block: whatever is mined on another one is given up."""
        self._tip_hash = tip_hash
        self._news.set()

    def on_statements(self) -> None:
        """Statements arrived: an empty block in the making is given up for one that holds them."""
        self._statements_came = True
        self._news.set()

    async def run(self) -> None:
        """Mine block after block until cancelled."""
        while True:
            await self.mine_one()

    async def mine_one(self) -> None:
        """Mine at most one block; returns also when there is a reason to look at the chain again."""
        self._news.clear()
        self._tip_hash = None
        self._statements_came = False
        situation = await self._chain.mining_situation(self._key.public)
        if situation.is_clock_wrong:
            await self._wait_for_news(CLOCK_SECONDS)
            return
        if not situation.may_seal:
            await self._wait_for_authority(situation)
            return
        self._said_it_waits = False
        if (seconds := self._seconds_to_start(situation)) > 0:
            await self._wait_for_news(seconds)
            return
        try:
            template = await self._chain.build_template(
                producer=self._key.public, now_ms=self._block_time_ms(situation)
            )
        except ConsensusError as error:
            log.warning("no template for block %d: %s", situation.height, error.diagnostics())
            await self._wait_for_news(TEMPLATE_SECONDS_MAX)
            return
        if template.header.previous != situation.tip_hash:
            return
        # What waits may turn out not to fit the state: then this is an empty block like any other.
        if not template.body.statements and self._seconds_to_heartbeat(situation) > 0:
            await self._wait_for_news(self._seconds_to_heartbeat(situation))
            return
        begun_ms = self._clock.now_ms()
        nonce = await self._search_nonce(template, TEMPLATE_SECONDS_MAX)
        if nonce is None:
            return
        blocks = [self._seal(template, nonce)]
        if situation.is_alone:
            blocks += await self._mine_on(template, blocks[0].sealed, begun_ms)
        await self._submit(blocks)

    async def _mine_on(self, template: MiningTemplate, sealed: SealedHeader, begun_ms: int) -> list[Block]:
        """Mine the blocks after one that is not submitted yet, while they are full and found at once."""
        chain, blocks = cast("MiningLine", self._chain), list[Block]()
        while len(template.body.statements) == self._params.max_statements:
            now_ms = self._clock.now_ms()
            seconds = TOGETHER_SECONDS - abs(now_ms - begun_ms) / 1_000
            if seconds <= 0:
                break
            following = await chain.build_next(template, sealed, now_ms=now_ms)
            nonce = None if following is None else await self._search_nonce(following, seconds)
            if following is None or nonce is None:
                break
            blocks.append(self._seal(following, nonce))
            template, sealed = following, blocks[-1].sealed
        return blocks

    def _seal(self, template: MiningTemplate, nonce: int) -> Block:
        header = template.header.with_nonce(nonce)
        return Block(seal_header(self._key, self._network_id, header), template.body)

    def _block_time_ms(self, situation: MiningSituation) -> int:
        now_ms = self._clock.now_ms() if situation.now_ms is None else situation.now_ms
        return max(now_ms, situation.median_time_ms + 1)

    def _seconds_to_start(self, situation: MiningSituation) -> float:
        """Seconds until the key may seal, there is something to seal, and it is its turn."""
        if not situation.has_statements:
            return self._seconds_to_heartbeat(situation)
        now_ms = self._block_time_ms(situation)
        if self._work_since[0] != situation.tip_hash:
            self._work_since = situation.tip_hash, now_ms
        turn_left = min(self._work_since[1] + situation.turn_ms - now_ms, situation.turn_ms)
        return max(0, turn_left, situation.share_until_ms - now_ms) / 1_000

    def _seconds_to_heartbeat(self, situation: MiningSituation) -> float:
        """Seconds until this key starts on an empty block."""
        due = situation.parent_time_ms + self._params.heartbeat_ms + situation.turn_ms
        return max(0, max(due, situation.share_until_ms) - self._block_time_ms(situation)) / 1_000

    async def _wait_for_authority(self, situation: MiningSituation) -> None:
        if not self._said_it_waits:
            self._said_it_waits = True
            log.warning(
                "mining is paused: key %s may not sign block %d (it needs the role %s and must stay within "
                "the producer share)",
                self._key.public.hex(),
                situation.height,
                SEALING_ROLE.label,
            )
        await self._wait_for_news(None)

    async def _wait_for_news(self, seconds: float | None) -> None:
        """Wait for a new tip or statements, at most so many seconds."""
        waits: list[Coroutine[Any, Any, object]] = [self._news.wait()]
        if seconds is not None:
            waits.append(self._clock.sleep(seconds))
        await _first(*waits)

    async def _search_nonce(self, template: MiningTemplate, seconds: float) -> int | None:
        """Return a nonce; None when the tip moved or it was not found in time."""
        header = template.header
        search = asyncio.ensure_future(
            self._search.mine(header.midstate_prefix(), bits_to_target(header.bits))
        )
        try:
            await _first(_outcome(search), self._clock.sleep(seconds), self._outdated(template))
            return search.result() if search.done() else None
        finally:
            search.cancel()
            await asyncio.gather(search, return_exceptions=True)

    async def _outdated(self, template: MiningTemplate) -> None:
        """Return when the template is no longer what should be mined."""
        while True:
            if self._tip_hash is not None and self._tip_hash != template.header.previous:
                return
            if self._statements_came and not template.body.statements:
                return
            self._news.clear()
            await self._news.wait()

    async def _submit(self, blocks: Sequence[Block]) -> None:
        try:
            if len(blocks) == 1:
                await self._chain.submit_block(blocks[0])
            else:
                await cast("MiningLine", self._chain).submit_blocks(blocks)
        except ConsensusError as error:
            first, last = blocks[0].header.height, blocks[-1].header.height
            which = f"our block {first}" if first == last else f"one of our blocks {first} to {last}"
            log.error("%s was refused: %s", which, error.diagnostics())  # noqa: TRY400
            await self._wait_for_news(TEMPLATE_SECONDS_MAX)
            return
        self.blocks_sealed += len(blocks)
        for block in blocks:
            log.info(
                "mined block %d %s with %d statements",
                block.header.height,
                block.hash.hex(),
                len(block.body.statements),
            )


async def _outcome(search: asyncio.Future[int]) -> None:
    """Wait for the search without cancelling it; its failure is raised where its result is read."""
    await asyncio.wait([search])


async def _first(*waits: Awaitable[object]) -> None:
    """Wait until the first of these ends, cancel the others, and raise what any that ended raised."""
    tasks = [asyncio.ensure_future(item) for item in waits]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()
