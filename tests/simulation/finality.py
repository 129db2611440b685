"""Runs real witnesses and two real, paced miners with the standard block interval, through partitions and load.

A run has up to five parts. In the *storm*, the network is split between its miners again and again while images
are registered, so witnesses vote for blocks that go stale. Then come single registrations on an idle network, and a
lasting load. A run may end with a *separation*, in which each miner is without peers for so long that its witnesses
vote all the same, and with a *theft*, in which a revoked producer mines a longer branch from below its revocation.
No two conflicting blocks may ever have a quorum, and each later registration must be final in time.
"""

import asyncio
import tempfile
from collections import Counter, defaultdict
from dataclasses import dataclass, replace
from functools import partial
from itertools import combinations, pairwise
from pathlib import Path
from typing import Final
from unittest.mock import patch

from facechain.client.base.checkpoint_status import BLOCKS_BETWEEN, MARGIN_BLOCKS
from facechain.consensus.base.hashing import sha256
from facechain.consensus.chain import UNLIMITED_REORG
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Cancel, RoleApproval
from facechain.node.mining.controller import MinerController
from facechain.node.mining.pacing import BURST_BLOCKS
from facechain.node.mining.staggered_start import RECENT_BLOCKS
from facechain.node.peers import dialer
from facechain.node.service import SystemClock
from facechain.node.settings.network_presets import PRESETS, STANDARD
from support.chain import keys, make_batch, make_genesis
from support.statements import grant, revoke

from .ambient import START_MS
from .events import Violation
from .witnesses import run_witness
from .world import AUTHORS, HONEST_KEYS, Shape, World

WITNESS_KEYS: Final = keys(4, start=190)
MINERS: Final = 2
DIAL_SECONDS: Final = 10.0
SEARCH_SECONDS: Final = 1.5
"""Mean time that one core needs for a block of the standard preset."""
IDLE_SECONDS_MAX: Final = {MARGIN_BLOCKS: 480, 1: 120}
LOADED_SECONDS_MAX: Final = 900
RECOVERY_SECONDS_MAX: Final = (BLOCKS_BETWEEN + 2 * MARGIN_BLOCKS) * 105
"""After the storm, or with a needed witness of release 0.6.0, the next 64th block makes everything final."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What happens in a run."""

    administrators: int
    depth: int
    partitions: int = 0
    splits: tuple[int, ...] = (0, 1, 1, 1, 2)
    """How many of the two other nodes stay with the first miner in a partition; one of these is drawn."""
    idle_registrations: int = 0
    loaded_seconds: float = 0
    separations: int = 0
    has_theft: bool = False
    has_one_server: bool = False
    """Whether all witnesses are beside the first miner, so that it makes blocks final without any peer."""

    @property
    def quorum(self):
        return self.administrators // 2 + 1

    @classmethod
    def of_seed(cls, seed):
        """Go through two to four administrators, both depths, and one server or several."""
        return cls(
            administrators=2 + seed % 3,
            depth=(MARGIN_BLOCKS, 1)[seed % 2],
            partitions=3,
            idle_registrations=3,
            loaded_seconds=1_200,
            separations=1,
            has_theft=True,
            has_one_server=seed % 4 in {1, 2} and seed % 5 != 0,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class WitnessedShape(Shape):
    plan: Plan

    @property
    def genesis(self):
        standard = PRESETS[STANDARD]
        return make_genesis(
            producers=HONEST_KEYS[:MINERS],
            submitters=AUTHORS,
            administrators=WITNESS_KEYS[: self.plan.administrators],
            quorum=self.plan.quorum,
            time_ms=START_MS,
            version=3,
            **{name: getattr(standard, name) for name in ("spacing_ms", "heartbeat_ms", "half_life_ms")},
        )


class Search:
    """Finds the nonce of an easy block, and takes as long as a standard block would."""

    def __init__(self, events):
        self._events = events

    async def mine(self, prefix, target):
        await asyncio.sleep(self._events.exponential(SEARCH_SECONDS))
        return next(
            n for n in range(2**32) if int.from_bytes(sha256(prefix + n.to_bytes(8, "big")), "big") < target
        )


class WitnessedWorld(World):
    """Four nodes, of which the first two mine. Each administrator has a witness, usually beside a node of their own."""

    def __init__(self, number, sink=None, plan=None):
        self.plan = plan or Plan.of_seed(number)
        unused = dict.fromkeys(("storm", "fault", "block", "submit", "administered"), 0)
        shape = WitnessedShape(
            plan=self.plan,
            honest=4,
            hostile=0,
            pool_statements=20_000,
            max_reorg=UNLIMITED_REORG,
            finds_peers=True,
            **{f"{name}_seconds": value for name, value in unused.items()},
        )
        super().__init__(number, sink, shape)
        self.votes = defaultdict(set)
        """By height and block hash, the keys that signed a vote."""
        self.slowest = Counter()
        self.without_peers = Counter()
        self.thefts = 0
        self._parents = {}
        self._sequences = Counter()
        self._final_at = {}
        """By height, when the first node's chain had the checkpoint that covers it."""

    def _run(self):
        with tempfile.TemporaryDirectory() as folder, patch.object(dialer, "POLL_SECONDS", DIAL_SECONDS):
            self._start(Path(folder))
            for _ in range(self.plan.partitions):
                self._partition()
            self._idle()
            self._load()
            for _ in range(self.plan.separations):
                self._separate()
            if self.plan.has_theft:
                self._steal()
            for node in self.nodes:
                node.bury()

    def _start(self, folder):
        for number, node in enumerate(self.nodes):
            # Each node names the earlier ones, and looks for neither further peers nor image files.
            peers = tuple(other._config.listen for other in self.nodes[:number])
            node._config = replace(node._config, peers=peers, max_outbound=0, fetched_images_mib=0)
            node.start()
        for node in self.nodes[:MINERS]:
            miner = node.node.miner = MinerController(
                key=node.mining_key,
                network_id=self.genesis.network_id,
                params=self.genesis.params,
                chain=node.node,
                search=Search(self.events),
                clock=SystemClock(),
            )
            node.node.hub.work.on_admitted = miner.on_statements
        for number, key in enumerate(WITNESS_KEYS[: self.plan.administrators]):
            how = {
                "depth": self.plan.depth,
                "on_vote": self._on_vote,
            }
            node = self.nodes[0 if self.plan.has_one_server else number]
            node.spawn(run_witness(node, key, folder, **how), "witness")
        self._pass(200)

    def _pass(self, seconds):
        self.events.run(self.events.now + seconds)

    def on_tip(self, node):
        super().on_tip(node)
        for item in node.chain.tree.tip.ancestors():
            if item.hash in self._parents or item.parent is None:
                break
            self._parents[item.hash] = item.parent.hash
        if node is self.nodes[0]:
            for height in range(len(self._final_at), node.chain.checkpoint_height + 1):
                self._final_at[height] = self.events.now

    def _on_vote(self, key, vote):
        place = vote.height, vote.block_hash
        if any(key in voters and at[0] == vote.height and at != place for at, voters in self.votes.items()):
            raise Violation(f"key {key.hex()[:16]} voted twice at height {vote.height}")
        self.events.note("vote", key.hex()[:8], vote.height, vote.block_hash.hex()[:16])
        self.votes[place].add(key)
        final = sorted(at for at, voters in self.votes.items() if len(voters) >= self.plan.quorum)
        for (low, ancestor), (high, descendant) in pairwise(final):
            block = descendant
            for _ in range(high - low):
                block = self._parents[block]
            if block != ancestor:
                raise Violation(f"conflicting blocks have a quorum, at heights {low} and {high}")

    def _register(self, number=0):
        """Submit a batch to a node, and return it with the time. Each node has an author of its own."""
        sequence = self._sequences[number]
        self._sequences[number] += 1
        payload, header = make_batch(1, name=f"{number}/{sequence}")
        statement = self.register.sign(AUTHORS[number], sequence, payload, batch=header)
        self.nodes[number].submit(statement, lambda _: None)
        return statement, self.events.now

    def _place(self, statement):
        with self.nodes[0].aside(), self.nodes[0].chain.snapshot() as chain:
            return chain.place_of(statement.id)

    def _seconds_to_final(self, statement, since):
        place = self._place(statement)
        at = None if place is None else self._final_at.get(place.height)
        return None if at is None else at - since

    def _wait_until_final(self, registered, limit):
        while (seconds := self._seconds_to_final(*registered)) is None and self.events.now <= registered[
            1
        ] + limit:
            self._pass(10)
        if seconds is None or seconds > limit:
            raise Violation(f"a registration is not final after {limit} s: {self.heights()}")
        return seconds

    def _partition(self):
        """Split the network between the miners, for longer than the depth, with registrations on both sides."""
        draw = self.events.random
        others = draw.sample(self.nodes[MINERS:], 2)
        cut = draw.choice(self.plan.splits)
        pairs = [(a, b) for a in (self.nodes[0], *others[:cut]) for b in (self.nodes[1], *others[cut:])]
        seconds = 60 * draw.uniform(self.plan.depth + 3, self.plan.depth + 9)
        self.events.note("cut", cut, f"{seconds:.0f}")
        self.faults += 1
        for pair in pairs:
            self.network.cut(*pair, reset=True)
        for number in range(MINERS):
            self.events.after(draw.uniform(0, 60), partial(self._register, number))
        for _ in range(draw.randint(0, 4)):
            self.events.after(draw.uniform(0, seconds / 2), partial(self._register, draw.randrange(MINERS)))
        self._pass(seconds)
        self._mend(pairs)

    def _separate(self):
        """Cut both miners off from everybody, until each has mined all recent blocks of its own branch."""
        pairs = [(a, b) for a, b in combinations(self.nodes, 2) if a in self.nodes[:MINERS]]
        self.events.note("separate")
        self.faults += 1
        for pair in pairs:
            self.network.cut(*pair, reset=True)
        enough = max(node.chain.tree.tip.height for node in self.nodes) + RECENT_BLOCKS
        while min(node.chain.tree.tip.height for node in self.nodes[:MINERS]) < enough:
            self._pass(60)
        before = sum(map(len, self.votes.values()))
        registered, _ = (self._register(number) for number in range(MINERS))
        if self.plan.has_one_server:
            self._wait_until_final(registered, LOADED_SECONDS_MAX)
            self.without_peers["final_without_peers"] += 1
        else:
            self._pass(LOADED_SECONDS_MAX)
        votes = sum(map(len, self.votes.values())) - before
        if not votes:
            raise Violation("no witness voted beside a node that had mined all recent blocks")
        self.without_peers["votes_without_peers"] += votes
        self._mend(pairs)

    def _decide(self, payload):
        """Let a quorum decide at the first node. Return the last approval, once it is in a block."""
        node, signed = self.nodes[0], []
        for key in WITNESS_KEYS[: self.plan.quorum]:
            signed.append(self.register.sign(key, node.next_sequence(key.public), payload))
            node.submit(signed[-1], lambda _: None)
            end = self.events.now + LOADED_SECONDS_MAX
            while self._place(signed[-1]) is None:
                if self.events.now > end:
                    raise Violation("a decision of the administrators is in no block")
                self._pass(5)
            payload = RoleApproval(proposal=signed[0].id)
        return signed[-1]

    def _steal(self):
        """Revoke a producer, who comes back with a longer branch when a registration would be final."""
        *honest, thief = self.nodes
        self._decide(grant(Role.PRODUCER, thief.mining_key))
        self._pass(300)
        for node in honest:
            self.network.cut(node, thief, reset=True)
        revocation = self._decide(revoke(Role.PRODUCER, thief.mining_key, suspect_since=1))
        self._pass(LOADED_SECONDS_MAX)
        while thief.chain.tree.tip.chainwork <= 1.1 * honest[0].chain.tree.tip.chainwork:
            sequence = thief.next_sequence(thief.mining_key.public)  # a block with a statement need not wait
            thief.submit(self.register.sign(thief.mining_key, sequence, Cancel(note="")), lambda _: None)
            thief.mine(thief.mining_key)
            self._pass(1)
        place = self._place(revocation)
        for node in honest:
            self.network.mend(node, thief)
        self._pass(600)
        if place is None or self._place(revocation) != place or place.height not in self._final_at:
            raise Violation(f"a thief has outgrown the revocation: {self.heights()}")
        self.thefts += 1

    def _mend(self, pairs):
        """End a partition, and require that checkpoints go on."""
        for pair in pairs:
            self.network.mend(*pair)
        self.events.note("mend")
        end = self.events.now + RECOVERY_SECONDS_MAX
        while len({node.tip for node in self.nodes}) > 1 and self.events.now < end:
            self._pass(10)
        if len({node.tip for node in self.nodes}) > 1:
            raise Violation(f"the nodes have not agreed on a chain after a partition: {self.heights()}")
        self._wait_until_final(self._register(), RECOVERY_SECONDS_MAX)

    def _note(self, what, seconds):
        self.slowest[what] = max(self.slowest[what], round(seconds))

    def _idle(self):
        if not self.plan.idle_registrations:
            return
        while self._blocks_ahead() > 1.2:  # the empty blocks first pay back what the storm has mined early
            self._pass(60)
        for _ in range(self.plan.idle_registrations):
            self._pass(self.events.random.uniform(120, 180))
            limit = IDLE_SECONDS_MAX[self.plan.depth]
            self._note(f"idle_depth_{self.plan.depth}", self._wait_until_final(self._register(), limit))
        before = self.nodes[0].chain.tree.tip.height
        self._pass(600)
        extra = [at for at, _ in self.votes if at >= before and at % BLOCKS_BETWEEN]
        if extra:
            raise Violation(f"an idle network got votes for the blocks {extra}")

    def _blocks_ahead(self):
        return self.nodes[0].chain.tree.tip.height - self.events.now * 1_000 / self.genesis.params.spacing_ms

    def _load(self):
        """Use up the allowance for a burst, and then register more often than blocks come."""
        if not self.plan.loaded_seconds:
            return
        waiting, end = [], self.events.now + self.plan.loaded_seconds
        while self.events.now < end:
            waiting.append(self._register())
            self._pass(4 if self._blocks_ahead() < BURST_BLOCKS - 2 else 25)
            if self._blocks_ahead() > BURST_BLOCKS + 3:
                raise Violation(f"the chain is {self._blocks_ahead():.0f} blocks ahead of its schedule")
        for registered in waiting:
            self._note("loaded", self._wait_until_final(registered, LOADED_SECONDS_MAX))

    def counts(self):
        active = self.nodes[0].chain.tree.active
        stale = [at for at in self.votes if at[0] >= len(active) or active[at[0]].hash != at[1]]
        return Counter(
            witnessed_runs=1,
            forks_below_revocation=self.thefts,
            witnessed_partitions=self.faults,
            votes=sum(map(len, self.votes.values())),
            stale_votes=sum(len(self.votes[at]) for at in stale),
            **self.without_peers,
        )
