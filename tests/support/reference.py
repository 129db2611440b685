"""The page docs/protocol.md a second time: genesis, transition, validity of a linear chain.

Written from the page alone, and sharing no code with the project. A refused block changes nothing.
"""

import copy
import math
from collections import Counter
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from support import reference_encoding as page_encoding
from support import reference_rules as page
from support.reference_encoding import Statement
from support.reference_rules import (
    FOREVER,
    ZERO,
    Malformed,
    Rejected,
    require,
    sha,
    u32,
    u64,
    verify,
)
from support.reference_state import Proposal, Role, Run, Stage, State, Versions, merge

__all__ = ["Reference", "Rejected"]


LIMITS = {
    "retarget": (1, 2),
    "spacing": (100, 86_400_000),
    "half_life": (1000, 2_592_000_000),
    "pow_limit": (0, 2**32 - 1),
    "fixed_digits": (1, 16),
    "heartbeat": (0, 86_400_000),
    "future_limit": (100, 7_200_000),
    "max_statement": (4096, 1_048_576),
    "max_body": (4096, 67_108_864),
    "max_statements": (1, 65_536),
    "max_author": (4096, 67_108_864),
    "share": (0, 1024),
    "window": (0, 1024),
    "quorum": (1, 64),
    "author_day": (0, 2**40),
}


NOTICE_DAYS = 1
REVOCATION_DAYS = 7


def split(keys: bytes) -> tuple[bytes, ...]:
    return tuple(keys[at : at + 32] for at in range(0, len(keys), 32))


def _ascending(items: list[Any]) -> bool:
    return all(low < high for low, high in pairwise(items))


class Transition:
    """One block's statements, applied to a copy of the parent's state."""

    def __init__(self, parent: State, parameters: dict[str, int], hashes: list[bytes], sealer: bytes) -> None:
        self.parent, self.parameters, self.hashes, self.sealer = parent, parameters, hashes, sealer
        self.height = len(hashes)
        self.second = parent.version(self.height) >= 2
        self.third = parent.version(self.height) >= 3
        self.state = parent.copy()
        self.pixels: list[bytes] = []
        self.state.history = parent.history.append(hashes[-1])
        self.kinds: dict[int, Callable[[Statement, Any], None]] = {
            page_encoding.BATCH: self.batch,
            page_encoding.STAGE: self.stage,
            page_encoding.PROPOSE: self.propose,
            page_encoding.APPROVE: self.approve,
            page_encoding.ROTATE: self.rotate,
            page_encoding.GRANT: self.view_grant,
            page_encoding.RETRACT: self.retract,
            page_encoding.ATTEST: self.attest,
            page_encoding.CHECKPOINT: self.vouch,
            page_encoding.UPGRADE: self.upgrade,
        }

    def apply(self, one: Statement, payload: Any) -> None:
        require(one.until >= self.height, "expired-statement")
        require(not self.second or page.prime_order(one.author), "unauthorized-author")
        allowed = any(
            self.parent.holds(role, one.author, self.height) for role in page_encoding.ALLOWED[one.kind]
        )
        require(allowed, "unauthorized-author")
        require(one.sequence == self.state.sequences.get(one.author, 0), "bad-sequence")
        if self.second and self.parameters["author_day"]:
            self.count_bytes(one)
        self.state.sequences[one.author] = one.sequence + 1
        if one.kind in self.kinds:
            self.kinds[one.kind](one, payload)

    def count_bytes(self, one: Statement) -> None:
        first, size = self.state.days.get(one.author, (-FOREVER, 0))
        if first + self.days(1) <= self.height:
            first, size = self.height, 0
        spare = 0 if one.kind in {page_encoding.BATCH, page_encoding.STAGE} else 1_048_576
        require(size + one.size <= self.parameters["author_day"] + spare, "author-quota")
        self.state.days[one.author] = first, size + one.size

    def is_admin(self, key: bytes) -> bool:
        return self.parent.holds(page_encoding.ADMIN, key, self.height)

    def enough(self, keys: tuple[bytes, ...]) -> bool:
        return sum(self.is_admin(key) for key in keys) >= self.quorum(self.parent)

    def quorum(self, state: State) -> int:
        return state.quorum or self.parameters["quorum"]

    def stage_entry(self, key: bytes) -> Stage:
        entry = self.state.stages.get(key)
        if entry is None:
            raise Rejected("unknown-reference")
        return entry

    def batch(self, one: Statement, payload: Any) -> None:
        named = {
            "model": page_encoding.TRAINING,
            "clustering": page_encoding.CLUSTERING,
            "filter": page_encoding.FILTER,
        }
        for name, kind in named.items():
            if one.batch and one.batch[name] != ZERO:
                require(self.stage_entry(one.batch[name]).type == kind, "unknown-reference")
        self.state.stages[one.id] = Stage(page_encoding.BATCH, 0, self.height, one.author, 0)
        self.pixels += [payload[0][at : at + 32] for at in range(0, len(payload[0]), page_encoding.RECORD)]

    def stage(self, one: Statement, payload: Any) -> None:
        for key in payload[2]:
            self.stage_entry(key)
        self.state.stages[one.id] = Stage(page_encoding.STAGE, payload[0], self.height, one.author, 0)

    def propose(self, one: Statement, payload: Any) -> None:
        found = (
            self.state.decisions.get((payload[1], payload[2]), 0) if self.third and payload[0] < 3 else None
        )
        self.state.proposals[one.id] = Proposal(one.payload, self.height, (one.author,), 0, found)
        self.decide(one.id)

    def proposed(self, entry: Proposal) -> Any:
        shape = page_encoding.payload_shape(page_encoding.PROPOSE, second=True, third=True)
        return page_encoding.decode(shape, entry.payload)

    def is_void(self, entry: Proposal) -> bool:
        action, role, subject = self.proposed(entry)[:3]
        if not self.third or action > 2:
            return False
        if entry.decisions is not None:
            return entry.decisions != self.state.decisions.get((role, subject), 0)
        bounds = {at for span in self.state.roles.get((role, subject), Role()).intervals for at in span}
        return (role, subject) in self.state.decisions or max(bounds - {FOREVER}, default=0) > entry.height

    def reinstate(self, entry: Proposal, targets: bytes) -> None:
        for target in (targets[at : at + 36] for at in range(0, len(targets), 36)):
            stage, whole = self.stage_entry(target[:32]), target[32:] == b"\xff" * 4
            require(whole or stage.kind == page_encoding.BATCH, "unknown-reference")
            key = target[:32] if whole else b"w" + target
            latest, reinstated = self.state.heights.get(key, (0, 0))
            skipped = latest >= entry.height or latest < reinstated or (whole and not stage.retracted)
            if skipped or not self.enough(entry.approvals):
                continue
            self.state.heights[key] = latest, self.height
            if whole:
                self.state.stages[key] = stage._replace(retracted=0)
            else:
                self.state.said[key] = u32(0)

    def approve(self, one: Statement, payload: Any) -> None:
        entry = self.state.proposals.get(payload[0])
        if entry is None or entry.effective or self.is_void(entry):
            raise Rejected("unknown-proposal")
        require(one.author not in entry.approvals, "duplicate-approval")
        kept = tuple(key for key in entry.approvals if self.is_admin(key))
        self.state.proposals[payload[0]] = entry._replace(approvals=(*kept, one.author))
        self.decide(payload[0])

    def days(self, count: int) -> int:
        return math.ceil(count * 86_400_000 / self.parameters["spacing"])

    def decide(self, proposal: bytes) -> None:
        entry = self.state.proposals[proposal]
        fields = self.proposed(entry)
        action, role, subject, encryption, suspect = fields[:5]
        if action == 2 and self.second:
            self.state.revocations[subject] = self.height
        if action == 4:
            self.reinstate(entry, fields[6])
        if not self.enough(entry.approvals):
            return
        if action == 3:
            count, wanted = len(self.state.administrators()), fields[6]
            require(count / 2 < wanted <= count and wanted != self.quorum(self.parent), "state-conflict")
            require(self.state.quorum == self.parent.quorum, "state-conflict")
            self.state.quorum = wanted
        if action >= 3:
            self.state.proposals[proposal] = entry._replace(effective=self.height)
            return
        held = self.state.roles.get((role, subject), Role())
        if self.second:
            require(action == 2 or page.prime_order(subject), "state-conflict")
            require((action, role, subject) != (2, page_encoding.PRODUCER, self.sealer), "own-sealer")
        if self.third:
            self.state.decisions[role, subject] = self.state.decisions.get((role, subject), 0) + 1
            suspect = held.suspect if suspect is None else suspect
        if action == 1:
            held = held.opened(self.height + 1, encryption)
            require(len(held.intervals) <= 1024, "state-conflict")
        else:
            held = held.ended(self.height + 1)._replace(suspect=suspect)
        self.state.roles[role, subject] = held
        require(len(self.state.administrators()) >= self.quorum(self.state), "last-admin")
        self.state.proposals[proposal] = entry._replace(effective=self.height)

    def rotate(self, one: Statement, payload: Any) -> None:
        new, roles, after = payload[0], self.state.roles, self.height + 1
        require(not any(roles.get((role, new), Role()).intervals for role in range(1, 5)), "state-conflict")
        if self.second:
            week = self.days(REVOCATION_DAYS)
            asked = self.state.revocations.get(one.author, -week)
            require(self.height >= asked + week and page.prime_order(new), "state-conflict")
        since = roles.get((page_encoding.PRODUCER, one.author), Role()).open_since()
        if self.parameters["share"] and since is not None:
            require(after - since >= self.parameters["window"], "state-conflict")
        for role in range(1, 5):
            old = roles.get((role, one.author), Role())
            if old.open_since() is not None:
                roles[role, new] = roles.get((role, new), Role()).opened(after, old.encryption)
                roles[role, one.author] = old.ended(after)
        if one.author == self.sealer:
            self.sealer = new
        if one.author in self.state.days:
            self.state.days[new] = self.state.days[one.author]
            self.state.sequences.setdefault(new, 0)

    def view_grant(self, one: Statement, payload: Any) -> None:
        entry = self.stage_entry(payload[0])
        require(entry.kind == page_encoding.BATCH, "unknown-reference")
        require(entry.author == one.author, "unauthorized-author")
        require(self.parent.holds(page_encoding.VIEWER, payload[1], self.height), "unknown-reference")
        require(len(payload) == 3 or payload[3] >= self.height, "state-conflict")

    def retract(self, one: Statement, payload: Any) -> None:
        target, record, _ = payload
        entry = self.stage_entry(target)
        require(entry.author == one.author or self.is_admin(one.author), "unauthorized-author")
        if record is not None:
            require(entry.kind == page_encoding.BATCH, "unknown-reference")
            self.count(b"w" + target + u32(record), one.author)
        elif not entry.retracted:
            self.state.stages[target] = entry._replace(retracted=self.height)
        if self.third:
            key = target if record is None else b"w" + target + u32(record)
            self.state.heights[key] = self.height, self.state.heights.get(key, (0, 0))[1]

    def attest(self, one: Statement, payload: Any) -> None:
        require(self.stage_entry(payload[0]).kind == page_encoding.BATCH, "unknown-reference")
        self.count(b"t" + payload[0] + u32(payload[1]) + payload[2], one.author)

    def count(self, key: bytes, author: bytes) -> None:
        said, (_, reinstated) = self.state.said, self.state.heights.get(key, (0, 0))
        if self.second and (key + author not in said or said[key + author] < u64(reinstated)):
            said[key] = u32(int.from_bytes(said.get(key, b""), "big") + 1)
            said[key + author] = u64(self.height)

    def end(self) -> State:
        """Bring the record index up to date."""
        begins, state = self.second and self.parent.version(self.height - 1) < 2, self.state
        if self.pixels or begins:
            state.runs = merge(state.runs)
        if self.pixels:
            state.runs += (Run(0, self.height, self.height, tuple(sorted(self.pixels))),)
        if self.second:
            state.index = sha(b"")
            for run in state.runs:
                state.index = page.tagged("facechain/record-index/v1", state.index, run.entry())
        return state

    def added(self, keys: bytes, author: bytes) -> bytes:
        require(author not in split(keys), "duplicate-approval")
        return keys + author

    def vouch(self, one: Statement, payload: Any) -> None:
        height, block = named = tuple(payload)
        require(height < self.height and self.hashes[height] == block, "unknown-reference")
        keys = self.added(self.state.vouched.get(named, b""), one.author)
        self.state.vouched[named] = keys
        above = self.state.checkpoint is None or height > self.state.checkpoint[0]
        if above and self.enough(split(keys)):
            self.state.checkpoint = named

    def upgrade(self, one: Statement, payload: Any) -> None:
        version, activation = payload
        now = self.state.versions or Versions()
        in_force, scheduled = now.at(self.height), now.activation > self.height
        require(activation > self.height and version >= in_force, "state-conflict")
        if scheduled:
            require((version, activation) != (now.following, now.activation), "state-conflict")
        else:
            require(version != in_force, "state-conflict")
        if self.second and version != in_force:
            require(activation >= self.height + self.days(NOTICE_DAYS), "state-conflict")
        named = (now.decisions, version, activation)
        keys = self.added(self.state.upgrades.get(named, b""), one.author)
        self.state.upgrades[named] = keys
        if self.enough(split(keys)):
            at = 0 if version == in_force else activation
            self.state.versions = Versions(now.decisions + 1, in_force, version, at)


class Reference:
    """A linear chain, checked against the page."""

    def __init__(self, genesis_bytes: bytes, known: frozenset[int] = frozenset({1, 2, 3})) -> None:
        self.known = known
        unsigned, signatures = page_encoding.decode(page_encoding.GENESIS, genesis_bytes)
        magic, draft, _, numbers, time, administrators, grants = page_encoding.decode(
            page_encoding.UNSIGNED, unsigned
        )
        if (len(numbers) != 14 and (len(numbers), draft) not in {(15, 3), (15, 4)}) or numbers[14:] == [0]:
            raise Malformed
        self.network, self.parameters = sha(unsigned), dict(zip(LIMITS, [*numbers, 0], strict=False))
        one = self.parameters
        message = page.to_sign("genesis", self.network)
        ok = len(genesis_bytes) <= 65_536 and magic == "facechain/genesis/v1" and draft in {2, 3, 4}
        ok = ok and all(low <= one[name] <= high for name, (low, high) in LIMITS.items())
        ok = ok and (one["retarget"] == 2 or one["future_limit"] <= one["half_life"] // 8)
        ok = ok and one["heartbeat"] < one["spacing"] and one["max_statement"] <= one["max_body"]
        ok = ok and one["share"] <= one["window"] and _ascending(administrators) and _ascending(grants)
        ok = ok and not 0 < one["author_day"] < one["max_statement"]
        ok = ok and len(signatures) == len(administrators) >= one["quorum"]
        ok = ok and all(verify(*pair, message) for pair in zip(administrators, signatures, strict=True))
        if not ok or not all(page.valid_key(key) for _, key in grants):
            raise Malformed
        page.to_target(one["pow_limit"])
        version = draft - 1
        if version >= 2:
            keys = [*administrators, *(key for _, key in grants)]
            if not all(map(page.prime_order, keys)) or page_encoding.PRODUCER not in {
                role for role, _ in grants
            }:
                raise Malformed
        roles = [(page_encoding.ADMIN, key) for key in administrators] + [(role, key) for role, key in grants]
        self.state = State(self.network, roles=dict.fromkeys(roles, Role(((1, FOREVER),))))
        if version >= 2:
            self.state.versions = Versions(0, version, version, 0)
        self.state_root = self.state.root()
        block = (self.state_root, time, self.first_bits(), ZERO, 0)
        self.headers = [page_encoding.Header(version, 0, self.network, page_encoding.body_root([]), *block)]
        self.hashes = [sha(page_encoding.HEADER_LAYOUT.pack(*self.headers[0]))]
        self.chainwork = 0

    @property
    def tip_hash(self) -> bytes:
        return self.hashes[-1]

    @property
    def height(self) -> int:
        return len(self.headers) - 1

    def fork(self) -> Reference:
        """Another chain that begins like this one."""
        other = copy.copy(self)
        other.headers, other.hashes = list(self.headers), list(self.hashes)
        return other

    def first_bits(self) -> int:
        one = self.parameters
        return one["pow_limit"] if one["retarget"] == 1 else page.to_bits(16 ** (64 - one["fixed_digits"]))

    def next_bits(self) -> int:
        one, parent = self.parameters, self.headers[-1]
        if one["retarget"] == 2 or len(self.headers) < 2:
            return self.first_bits()
        elapsed = parent.time - (self.headers[1].time - one["spacing"])
        ideal = {"spacing": one["spacing"], "half_life": one["half_life"], "anchor": one["pow_limit"]}
        return page.asert(**ideal, limit=one["pow_limit"], elapsed=elapsed, blocks=parent.height - 1)

    def accept(self, sealed_header: bytes, body_bytes: bytes, *, now: int | None = None) -> None:
        """Append a block, or raise `Rejected`; without `now` the clock's rule is left out."""
        if len(sealed_header) != 224:
            raise Malformed
        header = page_encoding.Header(*page_encoding.HEADER_LAYOUT.unpack(sealed_header[:160]))
        block = sha(sealed_header[:160])
        self.check_header(header, block)
        require(now is None or header.time <= now + self.parameters["future_limit"], "time-too-new")
        signed = page.to_sign("seal", self.network, block)
        require(verify(header.producer, sealed_header[160:], signed), "bad-seal")
        statements = page_encoding.parse_body(body_bytes)
        self.check_body(header, statements)
        state = self.check_state(header, statements)
        self.state, self.state_root = state, header.state_root
        self.headers.append(header)
        self.hashes.append(block)
        self.chainwork += page.work(header.bits)

    def check_header(self, header: page_encoding.Header, block: bytes) -> None:
        share, window, parent = self.parameters["share"], self.parameters["window"], self.headers[-1]
        require(header.previous in self.hashes, "missing-parent")
        require(header.version in self.known, "unknown-version")
        require(header.previous == self.tip_hash, "bad-prevblk")
        require(header.height == parent.height + 1, "bad-height")
        require(header.bits == self.next_bits(), "bad-diffbits")
        require(int.from_bytes(block, "big") < page.to_target(header.bits), "high-hash")
        times = sorted(earlier.time for earlier in self.headers[-11:])
        require(header.time > times[len(times) // 2], "time-too-old")
        last = self.headers[max(1, header.height - window + 1) :]
        sealed = 1 + sum(earlier.producer == header.producer for earlier in last)
        if header.version >= 2:
            require(page.prime_order(header.producer), "unauthorized-producer")
            wait = window * self.parameters["spacing"] + self.parameters["future_limit"]
            share = share and (sealed if header.time >= times[-1] + wait else share)
        require(not share or sealed <= share, "producer-share")

    def check_body(self, header: page_encoding.Header, statements: list[Statement]) -> None:
        one = self.parameters
        require(page_encoding.body_root(statements) == header.body_root, "bad-merkle-root")
        require(all(sha(s.payload) == s.payload_hash for s in statements), "payload-mismatch")
        require(len(statements) <= one["max_statements"], "too-many-statements")
        require(sum(s.size for s in statements) <= one["max_body"], "oversized")
        shares: Counter[bytes] = Counter()
        for statement in statements:
            shares[statement.author] += statement.size
        require(all(size <= one["max_author"] for size in shares.values()), "author-quota")
        require(statements or header.time >= self.headers[-1].time + one["heartbeat"], "early-heartbeat")

    def check_state(self, header: page_encoding.Header, statements: list[Statement]) -> State:
        require(header.version == self.state.version(header.height), "bad-version")
        held = self.state.holds(page_encoding.PRODUCER, header.producer, header.height)
        require(held, "unauthorized-producer")
        transition = Transition(self.state, self.parameters, self.hashes, header.producer)
        for one in statements:
            require(one.size <= self.parameters["max_statement"], "oversized")
            signed = page.to_sign("statement", self.network, one.id)
            require(verify(one.author, one.signature, signed), "bad-signature")
            transition.apply(
                one, page_encoding.parse_payload(one, self.network, transition.second, transition.third)
            )
        require(transition.end().root() == header.state_root, "bad-state-root")
        return transition.state
