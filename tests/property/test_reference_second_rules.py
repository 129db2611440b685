"""Decisions that could end a chain, drawn at random under version 2: code and page give the same verdicts."""

import random
from dataclasses import replace

import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import SEALING_ROLE, Role
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import AnyPayload, Cancel, ProtocolUpgrade, RoleApproval, ViewGrant
from facechain.consensus.statement import Statement
from support.agreement import A0, A1, A2, FRESH, P0, P1, S0, S1, Pair, quorum_genesis
from support.reference import Reference
from support.reference_rules import Malformed
from support.statements import grant, revoke, rotation, wanted_quorum

DAY_MS = 86_400_000
FOUR_BLOCKS_A_DAY = {"spacing_ms": DAY_MS // 4, "half_life_ms": 30 * DAY_MS, "heartbeat_ms": 0}


def decided(pair: Pair, draw: random.Random, payload: AnyPayload) -> list[Statement]:
    """Return a proposal and, mostly, the approval that it needs."""
    proposal = pair.say(A0, payload)
    if draw.random() < 0.3:
        return [proposal]
    return [proposal, pair.say(A1, RoleApproval(proposal=proposal.id))]


def drawn(pair: Pair, draw: random.Random, people: list[LedgerKey]) -> list[Statement]:
    """Return what somebody says: something that may be refused."""
    subject, kind = draw.choice(people), draw.randrange(5)
    if kind <= 1:
        return decided(pair, draw, revoke(SEALING_ROLE, subject))
    if kind == 2:
        return decided(pair, draw, grant(SEALING_ROLE, subject))
    if kind == 3:
        return [pair.say(subject, rotation(subject, draw.choice(FRESH), pair.chain.network_id))]
    asked = ProtocolUpgrade(version=3, activation_height=pair.chain.height + draw.randrange(2, 9))
    return [pair.say(A2, asked)]


@pytest.mark.parametrize("seed, share", [(1, 0), (2, 0), (3, 2)])
def test_verdicts_agree(seed: int, share: int) -> None:
    genesis = quorum_genesis(
        version=2, producer_share=share, producer_window=share and share + 1, **FOUR_BLOCKS_A_DAY
    )
    pair, draw, people = Pair.of(genesis, frozenset({1, 2, 3})), random.Random(seed), [P0, P1, S0, *FRESH[:4]]
    chain, spacing = pair.chain, genesis.params.spacing_ms
    while chain.height < 40:
        with_role = [key for key in people if chain.view().role(Role.PRODUCER, key.public).is_open]
        sealer, after = draw.choice(with_role), draw.choice((spacing, 3 * spacing, 5 * spacing))
        said = [item for _ in range(draw.randrange(1, 4)) for item in drawn(pair, draw, people)]
        block = chain.forge(said, key=sealer, time_ms=chain.tip.header.time_ms + after)
        if pair.judge_block(block, f"block {chain.height + 1}") is None:
            pair.mine(*said, key=sealer, after=after)
        else:
            chain._waiting.clear()
            pair.mine(key=sealer, after=9 * spacing)
    codes = {code for found in pair.verdicts for code in found}
    assert codes >= {None, "own-sealer", "state-conflict"} | ({"producer-share"} if share else set())


def test_a_network_that_begins_with_version_2_is_read_alike() -> None:
    genesis = quorum_genesis(version=2)
    pair = Pair.of(genesis)
    pair.mine()
    assert pair.reference.headers[0].version == 2
    for version, code in ((1, "bad-version"), (4, "unknown-version")):
        assert pair.judge_block(pair.chain.forge(key=P0, version=version), f"version {version}") == code
    nobody = replace(genesis, grants=()).signed_by(A0, A1, A2).encode()
    with pytest.raises(DecodeError, match="at least one producer"):
        Genesis.decode(nobody)
    with pytest.raises(Malformed):
        Reference(nobody)


@pytest.mark.parametrize("version", [1, 2])
def test_fields_that_version_2_added(version: int) -> None:
    pair = Pair.of(quorum_genesis(version=version, quorum=1))
    batch = pair.chain.batch(S0)
    pair.mine(batch, pair.say(A0, grant(Role.VIEWER, FRESH[0])))
    good, late = (None, "state-conflict") if version == 2 else ("bad-payload", "bad-payload")
    for until, verdict in ((2, good), (1, late), (2**64 - 1, good), (None, None)):
        ending = ViewGrant(batch=batch.id, viewer=FRESH[0].public, wrapped_key=b"", until_height=until)
        assert pair.judge_statements(f"until {until}", pair.say(S0, ending)) == verdict
    for quorum, verdict in ((1, late), (2, good), (3, good), (4, late), (0, late)):
        assert pair.judge_statements(f"quorum {quorum}", pair.say(A0, wanted_quorum(quorum))) == verdict


def test_a_changed_quorum_decides_alike() -> None:
    pair = Pair.of(quorum_genesis(version=2))

    def said(payload: AnyPayload) -> list[Statement]:
        pair.chain._waiting.clear()
        proposal = pair.say(A0, payload)
        return [proposal, pair.say(A1, RoleApproval(proposal=proposal.id))]

    pair.mine(*said(wanted_quorum(3)))
    pair.mine(*said(revoke(Role.ADMIN, A2)))
    third = pair.say(A2, RoleApproval(proposal=pair.chain.tip.body.statements[0].id))
    assert pair.judge_statements("one too few would be left", third) == "last-admin"
    lower = said(wanted_quorum(2))
    pair.mine(*lower, pair.say(A2, RoleApproval(proposal=lower[0].id)))
    pair.mine(*said(revoke(Role.ADMIN, A2)))
    assert (pair.reference.state.quorum, len(pair.reference.state.administrators())) == (2, 2)


def test_days_are_counted_alike() -> None:
    """Two authors say more and less, and one of them with new keys; four blocks are a day."""
    quota = {"max_statement_bytes": 4_096, "max_author_day_bytes": 9_000}
    pair, draw = Pair.of(quorum_genesis(version=2, **FOUR_BLOCKS_A_DAY, **quota)), random.Random(4)
    speaker, fresh = S0, list(FRESH)
    while pair.chain.height < 24:
        pair.chain._waiting.clear()
        sizes = [draw.randrange(1, 35) for _ in range(2)]
        said = [pair.chain.batch(draw.choice((speaker, P0)), size, name=str(size)) for size in sizes]
        if draw.random() < 0.2:
            said.append(pair.say(speaker, rotation(speaker, fresh[-1], pair.chain.network_id)))
        block = pair.chain.forge([*said, pair.say(S1, Cancel(note=""))], key=P0)
        refused = pair.judge_block(block, f"block {pair.chain.height + 1}")
        pair.chain._waiting.clear()
        pair.mine(*(() if refused else block.body.statements))
        if len(said) > 2 and not refused:
            speaker = fresh.pop()
    assert len(fresh) < len(FRESH) - 2
    assert {code for found in pair.verdicts for code in found} == {None, "author-quota"}
