"""What version 2 of the protocol adds, each rule with the block before it breaks and the one after."""

from dataclasses import replace

import pytest
from nacl.bindings import crypto_core_ed25519_add

from facechain.consensus.base import ed25519
from facechain.consensus.base.errors import DecodeError, RuleViolation
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import Genesis, Grant, check_genesis
from facechain.consensus.payloads import AnyPayload, Cancel, ProtocolUpgrade, RoleApproval, ViewGrant
from facechain.consensus.pixel_hash_index import MERGE_FAN_IN
from facechain.consensus.quota import SPARE_BYTES, AuthorDay, count_statement
from facechain.consensus.role_changes import REVOCATION_DAYS
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import Schedule, UpgradeNeeded, blocks_of_days, has_v2_rules
from facechain.consensus.validation import earliest_time
from support.chain import ADMIN, PRODUCER, SUBMITTER, ChainBuilder, keys, make_genesis
from support.statements import grant, revoke, rotation, wanted_quorum
from support.whole_steps import add_header

SECOND, THIRD, OTHER, NEW, NEWER = keys(5, start=700)
DAY_MS = 86_400_000
MIXED_KEY = crypto_core_ed25519_add(
    NEW.public, bytes.fromhex("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05")
)
"""NEW's key and a point of order 8."""


def network(version: int = 2, *, quorum: int = 1, **params: int) -> ChainBuilder:
    """A chain of three administrators and two producers, whose day has four blocks."""
    genesis = make_genesis(
        administrators=(ADMIN, SECOND, THIRD),
        producers=(PRODUCER, OTHER),
        version=version,
        quorum=quorum,
        **{"spacing_ms": DAY_MS // 4, "half_life_ms": 30 * DAY_MS, "heartbeat_ms": 0, **params},
    )
    return ChainBuilder(genesis, versions=range(1, 5))


def refusal(chain: ChainBuilder, *statements: Statement, key: LedgerKey = PRODUCER) -> tuple[str, object]:
    """Return the rule that a block with these statements breaks, and what it got."""
    with pytest.raises(RuleViolation) as caught:
        chain.check(chain.forge(statements, key=key))
    chain._waiting.clear()
    return caught.value.code, caught.value.got


def say(chain: ChainBuilder, key: LedgerKey, payload: AnyPayload) -> Statement:
    return chain.statement(key, payload)


# The genesis


def test_a_network_can_begin_with_version_2() -> None:
    genesis = make_genesis(version=2)
    assert Genesis.decode(genesis.encode()) == genesis
    assert (genesis.draft, make_genesis().draft) == (3, 2)
    chain = ChainBuilder(genesis)
    assert chain.view().schedule() == Schedule(version=2, following=2)
    assert [chain.genesis_block.header.version, chain.mine().header.version] == [2, 2]
    assert genesis.network_id != make_genesis().network_id


def test_such_a_network_has_a_producer_and_keys_of_prime_order() -> None:
    check_genesis(make_genesis(producers=()))
    with pytest.raises(DecodeError, match="grants: expected at least one producer"):
        check_genesis(make_genesis(producers=(), version=2))
    grants = tuple(sorted((Role.PRODUCER, key) for key in (PRODUCER.public, MIXED_KEY)))
    mixed = replace(
        make_genesis(), grants=tuple(Grant(role=role, subject=key) for role, key in grants)
    ).signed_by(ADMIN)
    check_genesis(mixed)
    with pytest.raises(DecodeError, match="expected a point of prime order"):
        check_genesis(replace(mixed, version=2).signed_by(ADMIN))


def test_the_predicate() -> None:
    assert [has_v2_rules(version) for version in (1, 2, 3)] == [False, True, True]
    assert [blocks_of_days(1, spacing) for spacing in (DAY_MS, DAY_MS - 1, 10_000)] == [1, 2, 8_640]


# The chain keeps a producer


def test_no_block_takes_the_producer_role_from_its_own_sealer() -> None:
    chain = network()
    gone = say(chain, ADMIN, revoke(Role.PRODUCER, PRODUCER))
    assert refusal(chain, gone) == ("own-sealer", f"a revocation of {PRODUCER.public.hex()}")
    chain.mine([gone], key=OTHER)
    assert refusal(chain) == ("unauthorized-producer", PRODUCER.public.hex())
    assert refusal(chain, say(chain, ADMIN, revoke(Role.PRODUCER, OTHER)), key=OTHER)[0] == "own-sealer"
    chain.mine([say(chain, ADMIN, revoke(Role.SUBMITTER, OTHER))], key=OTHER)


def test_version_1_lets_the_last_producer_go() -> None:
    chain = network(1)
    both = [say(chain, ADMIN, revoke(Role.PRODUCER, key)) for key in (PRODUCER, OTHER)]
    chain.mine(both)
    assert refusal(chain)[0] == refusal(chain, key=OTHER)[0] == "unauthorized-producer"


def test_the_rule_holds_for_the_key_to_which_the_sealer_rotates() -> None:
    chain = network()
    moved = say(chain, PRODUCER, rotation(PRODUCER, NEW, chain.network_id))
    old, new = (say(chain, ADMIN, revoke(Role.PRODUCER, key)) for key in (PRODUCER, NEW))
    assert refusal(chain, moved, old, new)[0] == "own-sealer"
    other = say(chain, OTHER, rotation(OTHER, NEWER, chain.network_id))
    old = say(chain, ADMIN, revoke(Role.PRODUCER, PRODUCER))
    chain.mine([moved, other, old])
    chain.mine(key=NEW)


def test_what_is_tried_in_vain_changes_no_sealer() -> None:
    chain = network()
    transition = chain.transition(sealer=PRODUCER.public)
    moved = say(chain, PRODUCER, rotation(PRODUCER, SUBMITTER, chain.network_id))
    with pytest.raises(RuleViolation, match="state-conflict"):
        transition.attempt(chain.checked(moved))
    with pytest.raises(RuleViolation, match="own-sealer"):
        transition.attempt(chain.checked(say(chain, ADMIN, revoke(Role.PRODUCER, PRODUCER))))
    chain._waiting.clear()
    transition.attempt(chain.checked(say(chain, PRODUCER, rotation(PRODUCER, NEW, chain.network_id))))
    transition.attempt(chain.checked(say(chain, ADMIN, revoke(Role.PRODUCER, PRODUCER))))


# Revocations


def test_a_key_under_revocation_cannot_rotate_whatever_its_role() -> None:
    chain = network(quorum=2)
    asked = say(chain, ADMIN, revoke(Role.ADMIN, THIRD))
    chain.mine([asked])
    assert chain.view().revocation(THIRD.public) == 1
    free = 1 + REVOCATION_DAYS * 4
    code, got = refusal(chain, say(chain, THIRD, rotation(THIRD, NEW, chain.network_id)))
    assert (code, str(got).endswith(f"block {free} on")) == ("state-conflict", True)
    chain.mine([say(chain, SECOND, rotation(SECOND, NEWER, chain.network_id))])
    chain.mine([say(chain, NEWER, RoleApproval(proposal=asked.id))])
    assert chain.view().administrators() == tuple(sorted((ADMIN.public, NEWER.public)))


def test_it_can_again_when_nobody_approved_for_a_week() -> None:
    chain = network(quorum=3)
    asked = say(chain, ADMIN, revoke(Role.VIEWER, THIRD))
    chain.mine([asked])
    chain.mine([say(chain, SECOND, RoleApproval(proposal=asked.id))])
    chain.mine_many(REVOCATION_DAYS * 4 - 2)
    assert refusal(chain, say(chain, THIRD, rotation(THIRD, NEW, chain.network_id)))[0] == "state-conflict"
    chain.mine()
    chain.mine([say(chain, THIRD, rotation(THIRD, NEW, chain.network_id))])
    assert NEW.public in chain.view().administrators()


def test_version_1_lets_a_key_run() -> None:
    chain = network(1, quorum=2)
    chain.mine([say(chain, ADMIN, revoke(Role.ADMIN, THIRD))])
    chain.mine([say(chain, THIRD, rotation(THIRD, NEW, chain.network_id))])
    assert chain.view().revocation(THIRD.public) == 0


# Versions


def test_a_version_is_scheduled_a_day_ahead_and_taken_back_at_once() -> None:
    chain = network()
    assert refusal(chain, say(chain, ADMIN, ProtocolUpgrade(version=3, activation_height=4))) == (
        "state-conflict",
        4,
    )
    chain.mine([say(chain, ADMIN, ProtocolUpgrade(version=3, activation_height=5))])
    chain.mine([say(chain, ADMIN, ProtocolUpgrade(version=2, activation_height=3))])
    assert chain.view().schedule().pending_at(3) is None


def test_version_1_schedules_the_next_block() -> None:
    chain = network(1)
    chain.mine([say(chain, ADMIN, ProtocolUpgrade(version=9, activation_height=2))])
    with pytest.raises((RuleViolation, UpgradeNeeded)):
        chain.mine()


# Keys of mixed order


def test_a_key_of_mixed_order_gets_no_role() -> None:
    assert not ed25519.has_prime_order(MIXED_KEY)
    assert not ed25519.has_prime_order(bytes(32))
    wanted = replace(grant(Role.SUBMITTER, NEW), subject=MIXED_KEY)
    assert refusal(network(), say(network(), ADMIN, wanted)) == ("state-conflict", MIXED_KEY.hex())
    network(1).mine([say(network(1), ADMIN, wanted)])


def test_one_that_has_a_role_since_version_1_loses_its_authority() -> None:
    """Nobody has the private part of such a key here, so that the rule is asked before the signature counts."""
    chain = network()
    statement = say(chain, ADMIN, Cancel(note=""))
    forged = Statement(
        replace(statement.header, author=MIXED_KEY).encode(), statement.signature, statement.payload
    )
    with pytest.raises(RuleViolation, match=r"unauthorized-author: .*expected a key of prime order"):
        chain.transition().check_standing(forged)
    with pytest.raises(RuleViolation) as caught:
        add_header(chain.tree, chain.forge(producer=MIXED_KEY).sealed)
    assert caught.value.code == "unauthorized-producer"
    assert (caught.value.expected, caught.value.got) == ("a key of prime order", MIXED_KEY.hex())


def test_the_library_gives_the_known_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    ed25519.check_library()
    for careless, what in (
        (
            lambda signed, _key: signed,
            "wrongly accepts a signature with a key of mixed order, whose small part is left over",
        ),
        (_refuse, "wrongly rejects a signature with a key of mixed order, whose small part cancels out"),
    ):
        monkeypatch.setattr(ed25519, "crypto_sign_open", careless)
        with pytest.raises(ed25519.LibraryMismatch, match=what):
            ed25519.check_library()


def _refuse(_signed: bytes, _key: bytes) -> bytes:
    raise ed25519.BadSignatureError


# The producer share


def test_beyond_its_share_a_key_seals_after_a_delay() -> None:
    chain = network(producer_share=1, producer_window=2, spacing_ms=10_000, half_life_ms=3_600_000)
    first = chain.mine()
    wait = 2 * 10_000 + chain.params.future_limit_ms
    at = first.header.time_ms + wait
    with pytest.raises(RuleViolation, match=f"producer-share: .*of 2 blocks by one key before {at}, got 2"):
        chain.check(chain.forge(time_ms=at - 1))
    chain.mine(time_ms=at)
    chain.mine(key=OTHER)


def test_headers_from_the_past_do_not_shorten_the_delay() -> None:
    chain = network(producer_share=2, producer_window=3, spacing_ms=10_000, half_life_ms=3_600_000)
    start, alternating = chain.genesis.time_ms, (PRODUCER, OTHER, PRODUCER, OTHER)
    for number, key in enumerate(alternating):
        chain.mine(key=key, time_ms=start + 10_000 * (number + 1))
    newest = chain.mine(key=OTHER, time_ms=start + 200_000)
    for time_ms in (start + 50_000, start + 51_000):
        chain.mine([say(chain, SUBMITTER, Cancel(note="not empty"))], time_ms=time_ms)
    context, wait = chain.tree.context(chain.tree.tip), 3 * 10_000 + chain.params.future_limit_ms
    assert context.newest_time_ms == newest.header.time_ms
    found = {
        version: earliest_time(context, chain.params, producer=PRODUCER.public, version=version)
        for version in (1, 2)
    }
    assert found == {1: None, 2: newest.header.time_ms + wait}
    assert earliest_time(context, chain.params, producer=OTHER.public, version=2) == 0


# Grants that end


def test_a_view_grant_ends_with_a_block_that_is_still_to_come() -> None:
    for version, verdicts in ((2, (None, "state-conflict")), (1, ("bad-payload", "bad-payload"))):
        chain = network(version)
        batch = chain.batch(PRODUCER)
        chain.mine([batch, say(chain, ADMIN, grant(Role.VIEWER, NEW))])
        for until, verdict in zip((2, 1), verdicts, strict=True):
            ending = ViewGrant(batch=batch.id, viewer=NEW.public, wrapped_key=b"", until_height=until)
            said = say(chain, PRODUCER, ending)
            if verdict is None:
                chain.check(chain.forge([said]))
                chain._waiting.clear()
            else:
                assert refusal(chain, said)[0] == verdict


# The index of pixel hashes


def test_block_that_merges_the_index_is_checked_with_earlier_records() -> None:
    chain = network()
    for number in range(MERGE_FAN_IN + 1):
        chain.mine([chain.batch(name=str(number))])
    assert chain.height == MERGE_FAN_IN + 1


# The daily quota


def test_an_author_waits_for_its_next_day_when_the_quota_is_used_up() -> None:
    chain = network(max_statement_bytes=4_096, max_author_day_bytes=8_000)
    batches = [chain.batch(PRODUCER, 30, name=str(number)) for number in range(3)]
    size = batches[0].size_bytes
    chain.mine()
    chain.mine(batches[:2])
    code, got = refusal(chain, batches[2])
    assert code == "author-quota"
    assert (
        got == f"{2 * size} bytes since block 2 and {size} more; the quota resets at block 6, in about 18.0 h"
    )
    chain.mine([chain.batch(OTHER, 30), say(chain, PRODUCER, Cancel(note="other kinds have some more"))])
    chain.mine()
    assert refusal(chain, chain.batch(PRODUCER, 30))[0] == "author-quota"
    chain.mine()
    before = len(chain.state().entries)
    chain.mine([chain.batch(PRODUCER, 30)])
    day = chain.view().author_day(PRODUCER.public)
    assert day is not None
    assert (day.first_height, day.size_bytes, chain.view().next_sequence(PRODUCER.public)) == (6, size, 4)
    assert chain.view().author_day(ADMIN.public) is None
    assert len(chain.state().entries) - before < 20, "the newest day takes the place of the one before"


def test_a_new_key_has_no_new_quota() -> None:
    chain = network(max_statement_bytes=4_096, max_author_day_bytes=8_000)
    chain.mine([chain.batch(PRODUCER, 30, name="1"), chain.batch(PRODUCER, 30, name="2")])
    chain.mine([say(chain, PRODUCER, rotation(PRODUCER, NEW, chain.network_id))])
    assert refusal(chain, chain.batch(NEW, 30), key=NEW)[0] == "author-quota"
    chain.mine([say(chain, NEW, Cancel(note=""))], key=NEW)
    assert chain.view().next_sequence(NEW.public) == 1


def test_what_is_spare_beyond_the_quota_ends_too() -> None:
    chain = network(max_author_day_bytes=2**20)
    cancel = say(chain, PRODUCER, Cancel(note=""))
    full = AuthorDay(1, 2**20 + SPARE_BYTES - cancel.size_bytes)
    assert count_statement(full, cancel, 2, chain.params) == AuthorDay(1, 2**20 + SPARE_BYTES)
    with pytest.raises(RuleViolation, match="author-quota"):
        count_statement(replace(full, size_bytes=full.size_bytes + 1), cancel, 2, chain.params)


# The quorum


def approved(chain: ChainBuilder, payload: AnyPayload, *others: LedgerKey) -> list[Statement]:
    """Return a proposal by ADMIN and what approves it."""
    proposal = say(chain, ADMIN, payload)
    return [proposal, *(say(chain, key, RoleApproval(proposal=proposal.id)) for key in others)]


def test_a_quorum_changes_the_quorum_from_the_next_block_on() -> None:
    chain = network(quorum=3)
    assert refusal(chain, *approved(chain, wanted_quorum(1), SECOND, THIRD)) == ("state-conflict", 1)
    assert refusal(chain, *approved(chain, wanted_quorum(4), SECOND, THIRD)) == ("state-conflict", 4)
    assert refusal(chain, *approved(chain, wanted_quorum(3), SECOND, THIRD)) == ("state-conflict", 3)
    changed = approved(chain, wanted_quorum(2), SECOND, THIRD)
    chain.mine([*changed, *approved(chain, grant(Role.SUBMITTER, NEW), SECOND)])
    view = chain.view()
    assert (view.quorum(), len(view.administrators())) == (2, 3)
    assert not view.role(Role.SUBMITTER, NEW.public).is_open, "three still decided in that block"
    chain.mine(approved(chain, grant(Role.SUBMITTER, NEW), SECOND))
    assert chain.view().role(Role.SUBMITTER, NEW.public).is_open
    fewer = approved(chain, revoke(Role.ADMIN, THIRD), SECOND)
    chain.mine(fewer)
    assert chain.view().quorum() == 2, "who the administrators are changes nothing of it"
    code, got = refusal(chain, *approved(chain, revoke(Role.ADMIN, SECOND), SECOND))
    assert (code, got) == ("last-admin", "1")


def test_one_block_changes_the_quorum_once() -> None:
    chain = network(quorum=2)
    back = approved(chain, wanted_quorum(3), SECOND)
    chain.mine(back)
    down, again = (
        approved(chain, wanted_quorum(2), SECOND, THIRD),
        approved(chain, wanted_quorum(3), SECOND, THIRD),
    )
    assert refusal(chain, *down, *again) == ("state-conflict", 3)


def test_version_1_knows_no_other_quorum() -> None:
    chain = network(1)
    assert refusal(chain, say(chain, ADMIN, wanted_quorum(2)))[0] == "bad-payload"
