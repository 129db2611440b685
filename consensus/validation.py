"""The validity rules for headers, bodies and statements. Their effects on the state are in :mod:`.state_transition`.

Each function is pure, checks its rules cheapest first, and raises an error that names the first broken rule.
A failure that may resolve itself, such as an unknown version or a timestamp in the future, raises
:class:`~facechain.consensus.base.errors.Temporary` and does not make the object invalid.

Source: ``docs/protocol.md``, section "Validity".
"""

from collections import Counter
from dataclasses import dataclass
from types import MappingProxyType
from typing import TYPE_CHECKING, Protocol

from facechain.consensus.base.ed25519 import check_public_key, has_prime_order
from facechain.consensus.base.errors import DecodeError, RuleViolation, Temporary
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.signing import Purpose, verify_signature

from .block import Body, Header, SealedHeader
from .enums_and_permissions import SEALING_ROLE, RoleAction
from .params import MEDIAN_TIME_SPAN, Params, Retarget
from .payloads import AnyPayload, ImageBatch, KeyRotate, RoleProposal
from .proof_of_work import meets_target
from .retarget import asert_bits, fixed_bits
from .state_transition import CheckedStatement, Transition
from .statement import ABSENT, BatchHeader, Statement, seed_commitment
from .upgrade import SUPPORTED_VERSIONS, has_v2_rules

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from facechain.consensus.base.kv import Delta, StateReader

    from .pixel_hash_index import RunSource
    from .state import RoleEntry


@dataclass(frozen=True, slots=True, kw_only=True)
class HeaderContext:
    """The facts about a header's ancestors that are needed to validate it."""

    parent_hash: bytes
    parent_time_ms: int
    height: int
    """Height that the header must have."""
    median_time_ms: int
    """Median of the last 11 ancestors' times."""
    bits: int
    """Compact proof-of-work target that the header must have."""
    recent_producers: tuple[bytes, ...]
    """Public keys of the producers that mined the most recent blocks, for limiting one key's share of them.

    Together with the new block, these make up the ``producer_window`` blocks over which the share is
    measured.
    """
    newest_time_ms: int = 0
    """The highest timestamp among the 11 preceding blocks, whose timestamps need not be in order."""


def median_time_past(times_ms: Sequence[int]) -> int:
    """Return the median of the last 11 ancestor times, as in Bitcoin. For an even count, take the upper one."""
    recent = sorted(times_ms[-MEDIAN_TIME_SPAN:])
    return recent[len(recent) // 2]


def next_bits(params: Params, *, parent_height: int, parent_time_ms: int, anchor_time_ms: int | None) -> int:
    """Return the proof-of-work target, in compact form, that the next block must have.

    The difficulty adjustment (ASERT) measures the chain's progress from block 1. ``anchor_time_ms`` is the
    time of that block, or None if the next block is block 1 itself. Measuring from block 0 would lower the
    difficulty whenever a network is started long after its genesis was created.
    """
    if params.retarget is Retarget.FIXED:
        return fixed_bits(params.fixed_digits)
    if anchor_time_ms is None:
        return params.pow_limit_bits
    return asert_bits(
        anchor_bits=params.pow_limit_bits,
        spacing_ms=params.spacing_ms,
        half_life_ms=params.half_life_ms,
        time_delta_ms=parent_time_ms - (anchor_time_ms - params.spacing_ms),
        height_delta=parent_height - 1,
        pow_limit_bits=params.pow_limit_bits,
    )


def check_header(
    header: Header, context: HeaderContext, params: Params, versions: Container[int] = SUPPORTED_VERSIONS
) -> None:
    """Check a header against its ancestors. Its signature, its producer's role and the clock are checked elsewhere.

    A header whose version is not in ``versions`` cannot be judged, so it fails only temporarily. Since
    version 2, the producer's key must be an Ed25519 point of prime order, as every normally generated key is.
    Any other key fails with unauthorized-producer.

    Raises:
        Temporary: unknown-version.
        RuleViolation: bad-prevblk, bad-height, bad-diffbits, high-hash, time-too-old, unauthorized-producer
            or producer-share.
    """
    if header.version not in versions:
        raise Temporary("unknown-version", expected="a version that this node knows", got=header.version)
    if header.previous != context.parent_hash:
        raise RuleViolation("bad-prevblk", expected=context.parent_hash.hex(), got=header.previous.hex())
    if header.height != context.height:
        raise RuleViolation("bad-height", expected=context.height, got=header.height)
    if header.bits != context.bits:
        raise RuleViolation("bad-diffbits", expected=f"{context.bits:#010x}", got=f"{header.bits:#010x}")
    if not meets_target(header.hash, header.bits):
        raise RuleViolation(
            "high-hash", expected=f"below the target of {header.bits:#010x}", got=header.hash.hex()
        )
    if header.time_ms <= context.median_time_ms:
        raise RuleViolation("time-too-old", expected=f"after {context.median_time_ms}", got=header.time_ms)
    if has_v2_rules(header.version) and not has_prime_order(header.producer):
        raise RuleViolation(
            "unauthorized-producer", expected="a key of prime order", got=header.producer.hex()
        )
    earliest = earliest_time(context, params, producer=header.producer, version=header.version)
    if earliest is None or header.time_ms < earliest:
        late = "" if earliest is None else f" before {earliest}"
        raise RuleViolation(
            "producer-share",
            expected=f"at most {params.producer_share} of {params.producer_window} blocks by one key{late}",
            got=f"{context.recent_producers.count(header.producer) + 1}",
        )


def earliest_time(context: HeaderContext, params: Params, *, producer: bytes, version: int) -> int | None:
    """Return the earliest timestamp at which ``producer`` may mine the next block.

    A network can limit how many of the recent blocks one key may mine. Return 0 if this producer has not
    reached that limit.

    If it has, return None under protocol version 1: it must wait for other producers' blocks. Since version
    2, it may mine once the chain has stalled for as long as ``producer_window`` blocks normally take. The
    allowed clock skew is added to that time, so that a post-dated header cannot skip the wait.
    """
    if not params.producer_share or context.recent_producers.count(producer) < params.producer_share:
        return 0
    if not has_v2_rules(version):
        return None
    return context.newest_time_ms + params.producer_window * params.spacing_ms + params.future_limit_ms


def check_time(header: Header, params: Params, *, now_ms: int) -> None:
    """Check a header against the node's clock.

    Raises:
        Temporary: time-too-new; the header may become acceptable later.
    """
    latest = now_ms + params.future_limit_ms
    if header.time_ms > latest:
        raise Temporary("time-too-new", expected=f"at most {latest}", got=header.time_ms)


def check_seal(sealed: SealedHeader, network_id: bytes) -> None:
    """Check the producer's signature of a header.

    The block hash does not cover this signature. After a failure, the same header may therefore still be
    accepted with a correct signature.
    """
    if not sealed.has_valid_seal(network_id):
        raise RuleViolation(
            "bad-seal",
            expected=f"a seal by {sealed.header.producer.hex()}",
            got="a signature that does not verify",
        )


def check_body(header: Header, body: Body, params: Params, *, parent_time_ms: int) -> None:
    """Check that a block body belongs to a header and is within the network's limits.

    The Merkle root and the statements' payload hashes are checked first. If either is wrong, someone has
    attached the wrong body, and the block itself may still be valid. Both checks are needed, because the
    Merkle root covers only the hash and length of each payload.

    Once both pass, the header is known to commit to every byte of the body, including signatures. Any later
    failure, here or in :func:`connect_block`, therefore makes the block hash invalid.

    Raises:
        RuleViolation: bad-merkle-root, payload-mismatch, too-many-statements, oversized, author-quota or
            early-heartbeat.
    """
    sizes = [(statement.author, statement.size_bytes) for statement in body.statements]
    if body.root() != header.body_root:
        raise RuleViolation("bad-merkle-root", expected=header.body_root.hex(), got=body.root().hex())
    for statement in body.statements:
        check_payload_hash(statement)
    if len(sizes) > params.max_statements:
        raise RuleViolation(
            "too-many-statements", expected=f"at most {params.max_statements}", got=len(sizes)
        )
    total = sum(size for _, size in sizes)
    if total > params.max_body_bytes:
        raise RuleViolation(
            "oversized", expected=f"a body of at most {params.max_body_bytes} bytes", got=total
        )
    by_author: Counter[bytes] = Counter()
    for author, size in sizes:
        by_author[author] += size
    for author, size in by_author.items():
        if size > params.max_author_bytes:
            raise RuleViolation(
                "author-quota",
                expected=f"at most {params.max_author_bytes} bytes",
                got=f"{size} bytes by {author.hex()}",
            )
    if not body.statements and header.time_ms < parent_time_ms + params.heartbeat_ms:
        raise RuleViolation(
            "early-heartbeat",
            expected=f"an empty block no earlier than {parent_time_ms + params.heartbeat_ms}",
            got=header.time_ms,
        )


def check_payload_hash(statement: Statement) -> None:
    """Check that a statement's payload matches the hash in its header.

    Raises:
        RuleViolation: payload-mismatch. Anyone can attach a wrong payload to a signed header, so another copy
            of the same statement may still be valid.
    """
    digest = sha256(statement.payload)
    if digest != statement.header.payload_hash:
        raise RuleViolation(
            "payload-mismatch", expected=statement.header.payload_hash.hex(), got=digest.hex()
        )


class VerifiedCache(Protocol):
    """A cache of statements that were already verified, so that they need not be checked again in a block.

    It is keyed by the hash of a statement's header and signature. A plain dict satisfies this interface.
    """

    def __contains__(self, leaf: object, /) -> bool:
        """Return whether a statement's signature was already verified. `leaf` is the hash of its header and signature."""
        ...

    def get(self, leaf: bytes, /) -> CheckedStatement | None:
        """Return the cached result of :func:`check_statement` for the statement with the hash `leaf`, or None."""
        ...


NOTHING_VERIFIED: VerifiedCache = MappingProxyType({})


def check_statement(
    statement: Statement, params: Params, network_id: bytes, *, verified: VerifiedCache = NOTHING_VERIFIED
) -> CheckedStatement:
    """Check a statement's size, signature and payload, and return the statement with its decoded payload.

    These checks need no chain state. They are skipped if the cache ``verified`` shows that the statement has
    already passed them.

    Raises:
        RuleViolation: payload-mismatch, oversized, bad-signature or bad-payload.
    """
    before = verified.get(statement.leaf)
    # A leaf does not cover the payload bytes, so compare the whole statement.
    if before is not None and before.statement == statement:
        return before
    check_payload_hash(statement)
    size = statement.size_bytes
    if size > params.max_statement_bytes:
        raise RuleViolation(
            "oversized", expected=f"a statement of at most {params.max_statement_bytes} bytes", got=size
        )
    if statement.leaf not in verified and not statement.has_valid_signature(network_id):
        raise RuleViolation(
            "bad-signature",
            expected=f"a signature by {statement.author.hex()}",
            got="one that does not verify",
        )
    try:
        payload = statement.decode_payload()
    except DecodeError as error:
        raise RuleViolation(
            "bad-payload", expected=f"{error.what}: {error.expected}", got=error.got
        ) from error
    _check_payload(statement, payload, network_id)
    return CheckedStatement(statement, payload)


def _check_payload(statement: Statement, payload: AnyPayload, network_id: bytes) -> None:
    batch = statement.header.batch
    if isinstance(payload, ImageBatch) and batch is not None:
        _check_batch(batch, payload)
    if isinstance(payload, RoleProposal) and payload.action is RoleAction.GRANT:
        # An unusable key that became an administrator would count as one for ever.
        try:
            check_public_key(payload.subject)
        except DecodeError as error:
            raise RuleViolation(
                "bad-payload", expected=f"subject: {error.expected}", got=error.got
            ) from error
    if isinstance(payload, KeyRotate) and not verify_signature(
        payload.new_key, payload.consent, Purpose.KEY_ROTATE, network_id, statement.author
    ):
        raise RuleViolation(
            "bad-payload", expected="the new key's consent", got="a signature that does not verify"
        )


def _check_batch(batch: BatchHeader, payload: ImageBatch) -> None:
    """Check that the signed summary of an image batch, ``batch``, agrees with the batch's content, ``payload``.

    The content consists of the images' records, their perceptual hashes and the seed.
    """
    facts: tuple[tuple[str, object, object], ...] = (
        ("record count", batch.record_count, len(payload.records)),
        ("records root", batch.records_root, payload.records.root()),
        ("perceptual root", batch.perceptual_root, payload.perceptual_root() or ABSENT),
    )
    for what, expected, got in facts:
        if expected != got:
            raise RuleViolation("bad-payload", expected=f"{what} {_text(expected)}", got=_text(got))
    if min(batch.width, batch.height) < 1:
        raise RuleViolation(
            "bad-payload", expected="images of at least 1 x 1", got=f"{batch.width} x {batch.height}"
        )
    if not batch.public and (payload.seed is not None or payload.perceptual is not None):
        raise RuleViolation(
            "bad-payload", expected="no seed and no perceptual column: the batch is not public", got="one"
        )
    opened = ABSENT if payload.seed is None else seed_commitment(payload.seed)
    must_open = batch.public or payload.seed is not None
    if must_open and opened != batch.seed_commitment:
        raise RuleViolation(
            "bad-payload", expected=f"the seed of {batch.seed_commitment.hex()}", got=opened.hex()
        )


def _text(value: object) -> str:
    return value.hex() if isinstance(value, bytes) else str(value)


def check_producer(entry: RoleEntry, producer: bytes, *, height: int) -> None:
    """Check that the key ``producer``, which signed block ``height``, was allowed to mine at that height.

    ``entry`` lists the heights at which the key had the producer role. It can come from the parent block's
    state or from any later state of the same chain, because past heights in that list never change.

    Raises:
        RuleViolation: unauthorized-producer.
    """
    if not entry.holds_at(height):
        raise RuleViolation(
            "unauthorized-producer",
            expected=f"a key with role {SEALING_ROLE.label} at height {height}",
            got=producer.hex(),
        )


def check_version(
    transition: Transition, version: int, versions: Container[int] = SUPPORTED_VERSIONS
) -> None:
    """Check that a block header has the protocol version that the earlier blocks have scheduled for its height.

    Raises:
        RuleViolation: bad-version.
        UpgradeNeeded: the version is correct, but is not among the supported ``versions``.
    """
    schedule = transition.parent.schedule()
    in_force = schedule.version_at(transition.height)
    if version != in_force:
        raise RuleViolation("bad-version", expected=in_force, got=version)
    schedule.check_known(transition.height, versions)


def connect_block(
    reader: StateReader,
    header: Header,
    body: Body,
    params: Params,
    network_id: bytes,
    *,
    verified: VerifiedCache = NOTHING_VERIFIED,
    versions: Container[int] = SUPPORTED_VERSIONS,
    records: RunSource | None = None,
) -> tuple[Delta, tuple[CheckedStatement, ...]]:
    """Validate a block against its parent's state, and return the state changes and the checked statements.

    The caller must already have run :func:`check_header`, :func:`check_seal`, :func:`check_time` and
    :func:`check_body`. ``records`` provides the pixel hashes that earlier blocks registered. They are needed
    to update the state's index of all registered images.

    Raises:
        RuleViolation: any rule about the version, roles, statements or the state root.
        UpgradeNeeded: the block's version is not in ``versions``.
    """
    transition = Transition(
        reader,
        params,
        height=header.height,
        parent_hash=header.previous,
        sealer=header.producer,
        records=records,
    )
    check_version(transition, header.version, versions)
    check_producer(
        transition.parent.role(SEALING_ROLE, header.producer), header.producer, height=header.height
    )
    checked = []
    for statement in body.statements:
        item = check_statement(statement, params, network_id, verified=verified)
        transition.add(item)
        checked.append(item)
    delta, root = transition.finish()
    if root != header.state_root:
        raise RuleViolation("bad-state-root", expected=header.state_root.hex(), got=root.hex())
    return delta, tuple(checked)
