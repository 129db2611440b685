"""Each rule of "An auditor's chain", on a true chain and a fork that leaves it after block 2."""

from dataclasses import replace
from functools import cache
from types import SimpleNamespace

import pytest

from facechain.consensus.audit.chain_choice import (
    NodeChain,
    TrustAnchors,
    behind,
    choose_checkpoint,
    other_branch,
    place_evidence,
)
from facechain.consensus.audit.checkpoint_chain import SeenLink
from facechain.consensus.audit.judgement import not_found
from facechain.consensus.audit.light_client import LightClient
from facechain.consensus.audit.not_found_reliability import Search
from facechain.consensus.audit.revocation import Cause, Reason, Severity
from facechain.consensus.audit.saved_headers import SavedHeaders
from facechain.consensus.base.errors import RuleViolation
from support.chain import ADMIN, STRANGER, ChainBuilder, make_genesis
from support.light import proven
from support.links import make_link, vouch

GENESIS = make_genesis()
FINAL = 6
NODE = NodeChain(height=0, tip=b"")


@cache
def chains():
    builder = ChainBuilder(GENESIS)
    true = builder.mine_many(9)
    first = builder.mine(parent=true[1], time_ms=true[2].header.time_ms + 1)
    return builder, {"true": true, "fork": [*true[:2], first, *builder.mine_many(22, parent=first)]}


def link(name, height, key=ADMIN):
    builder, blocks = chains()
    return make_link(builder, blocks[name][height - 1], vouch(builder, blocks[name][height - 1], [key]))


def headers(name, count=None, client=None):
    client = client or LightClient.from_genesis(GENESIS)
    for item in proven(chains()[0], chains()[1][name][:count]):
        client.accept(item, now_ms=10**14)
    return client


def auditor(saved=None, **fields):
    seen = SeenLink.of(GENESIS, link("true", FINAL))
    return TrustAnchors(
        network_id=GENESIS.network_id, seen=seen, headers=saved, saved_headers=saved, **fields
    )


def evidence(name, height, signer):
    made = link(name, height, signer or ADMIN)
    return SimpleNamespace(genesis=GENESIS.encode(), anchor=made.sealed, links=(made,) if signer else ())


@pytest.mark.parametrize(
    "shown, saved, offline, online",
    [
        (("true", 8, None), "true", [], []),
        (("true", 6, None), None, [], []),
        (("true", 4, None), "true", [], ["node-behind"]),
        (("true", 4, ADMIN), None, [], ["node-behind"]),
        (("true", 4, STRANGER), "true", [], ["node-behind"]),
        (("true", 4, None), None, ["unvouched"], ["unvouched", "node-behind"]),
        (("fork", 4, STRANGER), None, ["descent-unproven"], ["unvouched", "node-behind"]),
        (("fork", 4, ADMIN), "true", ["unvouched"], ["unvouched"]),
        (("fork", 4, STRANGER), "true", ["unvouched"], ["unvouched"]),
        (("fork", 20, None), "fork", ["unvouched"], ["unvouched"]),
        (("fork", 20, ADMIN), "fork", ["unvouched"], ["unvouched"]),
        (("fork", 20, STRANGER), None, ["unvouched"], ["unvouched"]),
        (("true", 6, ADMIN), "fork", [], []),
    ],
)
def test_evidence_is_placed_by_the_checkpoint(shown, saved, offline, online):
    for node, expected in ((None, offline), (NODE, online)):
        own = auditor(saved and headers(saved), node=node)
        placed = place_evidence(evidence(*shown), own)
        assert [reason.cause for reason in placed.reasons] == expected
        assert (placed.voucher is None, placed.seen) == ("unvouched" in expected, own.seen)


def test_nothing_counts_from_a_node_on_a_conflicting_chain():
    conflict = other_branch(auditor().seen)
    assert (
        place_evidence(evidence("true", 2, ADMIN), auditor(node=replace(NODE, conflict=conflict))).voucher
        is None
    )
    search = Search(asked="a", network_name="n", network_id=b"", height=1, time_ms=0, now_ms=0, peers=1)
    lagging, forked = replace(search, behind=behind(1, auditor().seen)), replace(search, conflict=conflict)
    assert [not_found(item, item.gaps(None)).result for item in (lagging, forked)] == [
        "not-found",
        "cannot-tell",
    ]


def test_false_link_before_a_true_one_gets_no_advice_to_accept():
    seen, conflict = choose_checkpoint(auditor(), GENESIS, [link("fork", FINAL, STRANGER), link("true", 9)])
    assert (seen.height, conflict.remedy) == (FINAL, "ask another node")


def test_old_headers_that_begin_above_the_checkpoint_give_a_caution():
    late = LightClient.from_kept(GENESIS, headers("fork").keep(2))
    assert not late.obey_checkpoint(FINAL, auditor().seen.block_hash)
    (reason,) = place_evidence(evidence("fork", 25, None), auditor(late)).reasons
    assert reason.cause == "descent-unproven"


def test_higher_checkpoint_with_an_earlier_time_is_not_taken_on_its_quorum_alone():
    own = replace(auditor(), seen=replace(auditor().seen, time_ms=10**14))
    placed = place_evidence(evidence("fork", 20, ADMIN), own)
    assert (placed.seen, placed.reasons[0].cause) == (own.seen, "descent-unproven")


def test_light_client_moves_to_the_checkpoint_and_no_work_moves_it_back():
    client = headers("fork")
    assert client.obey_checkpoint(FINAL, auditor().seen.block_hash)
    with pytest.raises(RuleViolation, match="height 6"):
        headers("fork", client=client)
    resumed = LightClient.from_kept(
        GENESIS, SavedHeaders.decode(headers("true", client=client).keep(99).encode())
    )
    with pytest.raises(RuleViolation, match="height 3"):
        headers("fork", client=resumed)
    assert (resumed.tip.height, resumed.hash_at(FINAL)) == (9, auditor().seen.block_hash)


def test_postponed_header_explains_why_evidence_is_unconfirmed():
    postponed = Reason(
        cause=Cause.UNVOUCHED, severity=Severity.CAUTION, text="block 8 is in the future", remedy="wait"
    )
    own = auditor(headers("true", 7), node=replace(NODE, postponed=postponed))
    placed = place_evidence(evidence("true", 9, None), own)
    assert placed.voucher is None
    assert placed.reasons == (postponed,)
