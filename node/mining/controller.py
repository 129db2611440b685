"""The mining loop, which turns block templates into signed blocks and decides when to mine and when to wait.

With an empty mempool, the miner sleeps until an empty *heartbeat* block is due. It also waits while its key
may not sign blocks, while the clock is wrong, while the chain is ahead of its schedule (:mod:`.pacing`), and
for its turn among the producers (:mod:`.staggered_start`).

A new tip cancels the nonce search at once. If a network's only producer mines several full blocks within a
fraction of a second, it submits them together.

The chain, the clock and the nonce search are passed in as interfaces, so this module depends on neither the
store nor the network.
"""

import asyncio
import logging
from collections.abc import Awaitable, Collection, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol, cast

from facechain.consensus.base.display import counted
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block, Body, Header, SealedHeader, seal_header
from facechain.consensus.chain import BlockTree
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.params import Params
from facechain.consensus.proof_of_work import bits_to_target, block_work
from facechain.consensus.state import StateView
from facechain.consensus.validation import earliest_time
from facechain.node.base.role_advice import cautious_grant_advice

from .pacing import UNPACED, Pace, needs_pacing, pace_after
from .staggered_start import mines_alone, recent_producer_keys, turn_ms

log = logging.getLogger(__name__)

CLOCK_SECONDS: Final = 2.0
"""How often to check again while mining is paused because the system clock is wrong."""
TEMPLATE_SECONDS_MAX: Final = 5.0
"""Maximum time spent searching on one block template. It is then rebuilt with the current time and new statements."""
TOGETHER_SECONDS: Final = 0.1
"""For this many seconds, a network's only miner keeps mining full blocks before it submits them all together.

Writing several blocks to the database at once is faster than writing each one.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class MiningSituation:
    """The facts about the chain that the miner needs before it builds a block template."""

    tip_hash: bytes
    height: int
    """Height of the block to be mined."""
    parent_time_ms: int
    median_time_ms: int
    """The median timestamp of the last 11 blocks, which the next block's timestamp must exceed."""
    may_seal: bool
    """Whether this node's key is allowed to produce the next block.

    The key needs the producer role. A network may also bar a key that produced too many of the recent blocks.
    """
    share_until_ms: int = 0
    """The earliest timestamp that this producer's next block may have; 0 if there is no such restriction.

    A network can delay a producer that has mined too many of the recent blocks.
    """
    turn_ms: int = 0
    """How long this producer delays mining the next block, so that producers start one after another."""
    pace: Pace = UNPACED
    """When the producers' turns begin at the earliest, so that the difficulty does not rise."""
    is_alone: bool = False
    """Whether the miner may mine several blocks before submitting them, because no other producer is active."""
    has_statements: bool
    """Whether the mempool has statements waiting for a block."""
    is_clock_wrong: bool = False
    """Whether the system clock is so far off that other nodes would reject a block with its time."""
    now_ms: int | None = None
    """Unix time in milliseconds at which the chain was read, or None to let the miner read its own clock."""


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
    pacing: bool = True,
    is_confirming: bool = False,
) -> MiningSituation:
    """Collect the facts that decide whether and when the key `producer` should mine the next block.

    `view` reads the ledger's state at the tip. `first_producers` are the keys that were allowed to mine when
    the network was created. `hashes_per_second` is this node's hash rate, or 0 if it is unknown.
    `takes_several` says whether the node can accept several mined blocks in one call. `pacing` is the
    setting `mining_pacing`, and `is_confirming` is passed to `pace_after`.
    """
    context = tree.context(tree.tip)
    version = view.schedule().version_at(context.height)
    earliest = earliest_time(context, params, producer=producer, version=version)
    turn = turn_ms(
        context.parent_hash,
        producer,
        recent_producer_keys(tree.tip, first_producers),
        spacing_ms=params.spacing_ms,
    )
    if has_statements and 2 * block_work(context.bits) > hashes_per_second * params.spacing_ms / 1_000 > 0:
        turn = 0  # hard blocks rarely collide, and a busy network needs all its hash power
    is_paced = pacing and needs_pacing(params)
    search_ms = 1_000 * block_work(context.bits) / hashes_per_second if hashes_per_second else 0.0
    return MiningSituation(
        tip_hash=context.parent_hash,
        height=context.height,
        parent_time_ms=context.parent_time_ms,
        median_time_ms=context.median_time_ms,
        may_seal=view.role(SEALING_ROLE, producer).holds_at(context.height) and earliest is not None,
        share_until_ms=earliest or 0,
        turn_ms=turn,
        pace=pace_after(tree.tip, params, search_ms=search_ms, is_confirming=is_confirming)
        if is_paced
        else UNPACED,
        is_alone=takes_several and not is_paced and mines_alone(tree.tip, producer, first_producers),
        has_statements=has_statements,
        is_clock_wrong=is_clock_wrong,
        now_ms=now_ms,
    )


class MiningTemplate(Protocol):
    """A candidate block that lacks only its nonce and its producer's signature."""

    @property
    def header(self) -> Header:
        """The candidate block's header, with its nonce still 0."""

    @property
    def body(self) -> Body:
        """The statements selected for the block."""


class MiningChain(Protocol):
    """The interface through which the miner reads the chain and submits blocks."""

    async def mining_situation(self, producer: bytes) -> MiningSituation:
        """Return the facts that decide whether and when `producer` mines on the current tip."""

    async def build_template(self, *, producer: bytes, now_ms: int) -> MiningTemplate:
        """Build a block template on the tip with timestamp `now_ms`. Raises ConsensusError if that is impossible."""

    async def submit_block(self, block: Block) -> object:
        """Add a mined block to the chain and announce it. Raises ConsensusError if it is rejected."""


class MultiBlockChain(MiningChain, Protocol):
    """An interface through which a network's only producer mines several blocks and submits them together."""

    async def build_next(self, before: Any, sealed: SealedHeader, *, now_ms: int) -> MiningTemplate | None:
        """Build the template for the next block, on top of a block that was mined but is not on the chain yet.

        `before` is the mined block's template, and `sealed` its signed header. Return None if the mined block
        must be submitted before another can be built.
        """

    async def submit_blocks(self, blocks: Sequence[Block]) -> object:
        """Add consecutive mined blocks to the chain and announce them. Raises ConsensusError if one is rejected."""


class MiningClock(Protocol):
    """The miner's source of time, which tests can replace."""

    def now_ms(self) -> int:
        """Return Unix time in milliseconds."""

    async def sleep(self, seconds: float) -> None:
        """Suspend the caller for `seconds`."""


class NonceSearch(Protocol):
    """An asynchronous nonce search, such as `worker_pool.MiningWorkerPool`."""

    async def mine(self, prefix: bytes, target: int) -> int:
        """Return a nonce that makes the 152-byte header `prefix` hash below `target`. Cancelling stops the search."""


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
        self._wakeup = asyncio.Event()
        self._tip_hash: bytes | None = None
        self._statements_came = False
        self._logged_pause = False
        self._work_since = (b"", 0)
        """Since when statements have been waiting to be mined, as (hash of the tip, Unix time in milliseconds).

        The time is taken afresh for each new tip, and after the clock was set back.
        """
        self.blocks_mined = 0

    @property
    def is_barred(self) -> bool:
        """Whether mining is paused because the key may not sign the next block."""
        return self._logged_pause

    def on_new_tip(self, tip_hash: bytes) -> None:
        """Notify the miner of a new tip, so that it abandons any search on top of another block."""
        self._tip_hash = tip_hash
        self._wakeup.set()

    def on_statements(self) -> None:
        """Notify the miner of new statements, so that it abandons an empty block in favour of one with them."""
        self._statements_came = True
        self._wakeup.set()

    async def run(self) -> None:
        """Mine block after block until cancelled."""
        while True:
            await self.mine_one()

    async def mine_one(self) -> None:
        """Try once to mine and submit the next block.

        If it is too early to mine, or the tip changes, return without a block. The caller then simply calls
        again.
        """
        self._wakeup.clear()
        self._tip_hash = None
        self._statements_came = False
        situation = await self._chain.mining_situation(self._key.public)
        if situation.is_clock_wrong:
            await self._wait_for_change(CLOCK_SECONDS)
            return
        if not situation.may_seal:
            await self._wait_for_authority(situation)
            return
        self._logged_pause = False
        if (seconds := self._seconds_to_start(situation)) > 0:
            await self._wait_for_change(seconds)
            return
        try:
            template = await self._chain.build_template(
                producer=self._key.public, now_ms=self._block_time_ms(situation)
            )
        except ConsensusError as error:
            log.warning("cannot build block %d for mining: %s", situation.height, error.diagnostics())
            await self._wait_for_change(TEMPLATE_SECONDS_MAX)
            return
        if template.header.previous != situation.tip_hash:
            return
        # The waiting statements may all be invalid now. An empty block must still wait for the heartbeat.
        if not template.body.statements and self._seconds_to_heartbeat(situation) > 0:
            await self._wait_for_change(self._seconds_to_heartbeat(situation))
            return
        begun_ms = self._clock.now_ms()
        nonce = await self._search_nonce(template, TEMPLATE_SECONDS_MAX)
        if nonce is None:
            return
        blocks = [self._seal(template, nonce)]
        if situation.is_alone:
            blocks += await self._mine_successors(template, blocks[0].sealed, begun_ms)
        await self._submit(blocks)

    async def _mine_successors(
        self, template: MiningTemplate, sealed: SealedHeader, begun_ms: int
    ) -> list[Block]:
        """Mine more blocks on top of a block that was just mined, so that all can be submitted together.

        `template` and `sealed` are that block's template and signed header. Return the additional blocks.
        Mining stops at the first block that is not full, or a fraction of a second (`TOGETHER_SECONDS`) after
        the time `begun_ms`.
        """
        chain, blocks = cast("MultiBlockChain", self._chain), list[Block]()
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
        """Return how many seconds this producer should wait before it starts mining the next block.

        Producers start one after another, so it waits for its turn. It waits longer if it mined too many of
        the recent blocks. If the mempool is empty, it also waits until an empty block is due.
        """
        if not situation.has_statements:
            return self._seconds_to_heartbeat(situation)
        now_ms = self._block_time_ms(situation)
        if self._work_since[0] != situation.tip_hash or self._work_since[1] > now_ms:
            self._work_since = situation.tip_hash, now_ms
        turn_left = self._work_since[1] + situation.turn_ms - now_ms
        pace_left = situation.pace.statements_ms + situation.turn_ms - now_ms
        return max(0, turn_left, pace_left, situation.share_until_ms - now_ms) / 1_000

    def _seconds_to_heartbeat(self, situation: MiningSituation) -> float:
        """Return how long to wait before this producer starts mining an empty block."""
        due = max(situation.parent_time_ms + self._params.heartbeat_ms, situation.pace.empty_ms)
        due += situation.turn_ms
        return max(0, max(due, situation.share_until_ms) - self._block_time_ms(situation)) / 1_000

    async def _wait_for_authority(self, situation: MiningSituation) -> None:
        if not self._logged_pause:
            self._logged_pause = True
            log.warning(
                "mining is paused: key %s may not sign block %d (it needs the %s role and must stay within "
                "the producer share); %s",
                self._key.public.hex(),
                situation.height,
                SEALING_ROLE.label,
                cautious_grant_advice(SEALING_ROLE.label, self._key.public),
            )
        await self._wait_for_change(None)

    async def _wait_for_change(self, seconds: float | None) -> None:
        """Wait for a new tip or new statements, for at most `seconds` (None: indefinitely)."""
        waits: list[Coroutine[Any, Any, object]] = [self._wakeup.wait()]
        if seconds is not None:
            waits.append(self._clock.sleep(seconds))
        await _wait_for_first(*waits)

    async def _search_nonce(self, template: MiningTemplate, seconds: float) -> int | None:
        """Search for a nonce. Return None if the template became outdated or `seconds` passed first."""
        header = template.header
        search = asyncio.ensure_future(
            self._search.mine(header.midstate_prefix(), bits_to_target(header.bits))
        )
        try:
            await _wait_for_first(
                asyncio.wait([search]), self._clock.sleep(seconds), self._wait_until_outdated(template)
            )
            return search.result() if search.done() else None
        finally:
            search.cancel()
            await asyncio.gather(search, return_exceptions=True)

    async def _wait_until_outdated(self, template: MiningTemplate) -> None:
        """Wait until the tip changes, or until statements arrive while the template is empty."""
        while True:
            if self._tip_hash is not None and self._tip_hash != template.header.previous:
                return
            if self._statements_came and not template.body.statements:
                return
            self._wakeup.clear()
            await self._wakeup.wait()

    async def _submit(self, blocks: Sequence[Block]) -> None:
        try:
            if len(blocks) == 1:
                await self._chain.submit_block(blocks[0])
            else:
                await cast("MultiBlockChain", self._chain).submit_blocks(blocks)
        except ConsensusError as error:
            first, last = blocks[0].header.height, blocks[-1].header.height
            which = f"our block {first}" if first == last else f"one of our blocks {first} to {last}"
            log.error("%s was refused: %s", which, error.diagnostics())  # noqa: TRY400
            await self._wait_for_change(TEMPLATE_SECONDS_MAX)
            return
        self.blocks_mined += len(blocks)
        for block in blocks:
            log.info(
                "mined block %d %s with %s",
                block.header.height,
                block.hash.hex(),
                counted(len(block.body.statements), "statement"),
            )


async def _wait_for_first(*waits: Awaitable[object]) -> None:
    """Wait for the first of `waits` to finish, cancel the others, and re-raise its error if it failed."""
    tasks = [asyncio.ensure_future(item) for item in waits]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()
