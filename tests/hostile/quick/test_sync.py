"""With the default limits, the synchroniser and the relay take honest data and bound what a peer can make them do."""

from dataclasses import replace

import pytest

from facechain.consensus.payloads import Cancel
from facechain.node.sync.actions import DropPeer, Punish, Send, StatementReceived
from facechain.node.sync.limits_and_peer_state import DEFAULT_LIMITS
from facechain.node.sync.low_work_header_check import HeaderRules
from facechain.node.sync.statement_relay import Relay, read_statements
from facechain.node.sync.synchronizer import Synchronizer
from facechain.node.wire import messages as wire
from support.chain import PRODUCER, STRANGER, SUBMITTER, ChainBuilder, make_genesis
from support.gossip import FAR_FUTURE_MS, chain_with
from support.strangers import strangers_line
from support.whole_steps import take_headers


@pytest.fixture
def builder():
    return ChainBuilder(make_genesis())


@pytest.fixture
def chain(builder):
    return chain_with(builder.genesis, [])


@pytest.fixture
def rules(builder):
    return HeaderRules(params=builder.params, salt=bytes(32))


@pytest.fixture
def sync(chain, rules):
    return Synchronizer(chain, lambda _leaf: None, DEFAULT_LIMITS, rules)


def show(sync, blocks, peer=1):
    """Connect a peer that sends the headers of `blocks`, and return the node's actions."""
    sync.on_connected(peer, 0.0)
    return take_headers(sync, peer, [block.sealed for block in blocks], now=0.0, now_ms=FAR_FUTURE_MS)


def count_sent(actions, kind):
    return sum(isinstance(action, Send) and isinstance(action.message, kind) for action in actions)


def reasons(actions):
    return [action.reason for action in actions if isinstance(action, Punish | DropPeer)]


HEADERS = {
    "target": (lambda header: replace(header, bits=header.bits - 1), ["bad-diffbits"]),
    "median-time": (lambda header: replace(header, time_ms=1), ["time-too-old"]),
    "parents": (lambda header: replace(header, previous=b"\x01" * 32, height=1_000), []),
    "authority": (lambda header: replace(header, producer=STRANGER.public), ["unauthorized-producer"]),
}


@pytest.mark.parametrize("name", HEADERS)
def test_header_with_one_wrong_field_is_not_stored(builder, chain, sync, name):
    change, expected = HEADERS[name]
    good = builder.forge()
    bad = builder.seal(change(good.header), good.body, key=STRANGER if name == "authority" else PRODUCER)
    assert reasons(show(sync, [bad])) == expected
    assert chain.tree.get(bad.hash) is None
    assert reasons(show(sync, [good], peer=2)) == []
    assert chain.tree.get(good.hash) is not None


def test_peer_is_asked_for_six_bodies_at_a_time(builder, sync):
    assert count_sent(show(sync, builder.mine_notes(8)), wire.GetBody) == 6


def test_all_peers_together_are_asked_for_64_mib(builder, sync):
    """A body of unknown size counts as one chunk, which has 1.25 MiB."""
    blocks = builder.mine_notes(54)
    assert sum(count_sent(show(sync, blocks, peer), wire.GetBody) for peer in range(9)) == 51


def test_three_peers_are_asked_to_announce_with_leaves(sync):
    assert sum(count_sent(sync.on_connected(peer, 0.0), wire.SendAnnouncements) for peer in range(10)) == 3


def test_peer_that_withholds_a_body_is_dropped_at_its_third_timeout(builder, sync):
    show(sync, builder.mine_notes(1))
    assert [reasons(sync.on_tick(now)) for now in (20.0, 60.0, 140.0)] == [[], [], ["stalled"]]


@pytest.mark.parametrize(
    "key, is_missing", [(PRODUCER, True), (STRANGER, False)], ids=["producer", "stranger"]
)
def test_only_a_known_producers_header_counts_as_a_missing_block(builder, rules, key, is_missing):
    first, *own = builder.mine_notes(3)
    sync = Synchronizer(chain_with(builder.genesis, [first, *own]), lambda _leaf: None, DEFAULT_LIMITS, rules)
    stale = builder.mine(parent=first)
    show(sync, [stale, *strangers_line(builder, stale, 5, key=key, body=own[-1].body)])
    assert sync.is_behind()
    assert (sync.missing_block() is not None) == is_missing


def test_peer_that_withholds_a_statement_is_dropped_but_not_at_once():
    relay = Relay(lambda _leaf: None)
    relay.on_connected(1, ())
    relay.on_inventory(1, wire.Inventory(leaves=(bytes(32),)), 0.0)
    first, *later = (reasons(relay.on_tick(now)) for now in range(60, 660, 60))
    assert first == []
    assert ["stalled"] in later


def test_only_requested_statements_are_taken_from_a_reply(builder):
    asked, extra = (builder.statement(SUBMITTER, Cancel(note=note)) for note in ("asked", "extra"))
    relay = Relay(lambda _leaf: None)
    relay.on_connected(1, ())
    relay.on_inventory(1, wire.Inventory(leaves=(asked.leaf,)), 0.0)
    actions = relay.on_read(1, read_statements([asked.encode(), extra.encode()]), 0.0)
    assert actions == [StatementReceived(asked, 1)]


def test_limits_on_headers_that_are_too_large_to_reach_keep_their_values(chain, rules):
    """`test_state_faults.py` and `test_low_work_header_check.py` show their effect with smaller values."""
    assert chain.headers_limit == 200_000
    assert DEFAULT_LIMITS.headers_ahead == 200_000
    assert rules.limits.bits == 1 << 20
