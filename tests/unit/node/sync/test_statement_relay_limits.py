"""What the relay accepts from a peer, how much it remembers, and how long it waits."""

import pytest

from facechain.consensus.payloads import Cancel
from facechain.consensus.statement import Statement
from facechain.node.sync import statement_relay
from facechain.node.sync.actions import DropPeer, Send, StatementReceived
from facechain.node.sync.request_timeouts import SHARED_LINE_SECONDS, ReplyClock
from facechain.node.sync.statement_relay import OVERDUE_GROUPS_MAX, Relay, RelayLimits
from facechain.node.wire.messages import GetStatements, Inventory, Missing, NotFound, Statements
from support.chain import SUBMITTER, ChainBuilder
from support.dispatch import take_statements

BUILDER = ChainBuilder()
A, B, C, D = (BUILDER.statement(SUBMITTER, Cancel(note=note)) for note in "abcd")
TIMEOUT = 10.0


def leaves(*statements):
    return tuple(statement.leaf for statement in statements)


def request(peer, *statements):
    return Send(peer, GetStatements(leaves=leaves(*statements)))


def inventory(peer, *statements):
    return Send(peer, Inventory(leaves=leaves(*statements)))


def dropped(actions):
    return [(item.peer, item.reason) for item in actions if isinstance(item, DropPeer) and item.detail]


class TwoPeers(Relay):
    """A relay with a mempool and the peers 1 and 2. The connections to those in `slow` are busy with a transfer."""

    def __init__(self, *, slow=(), **limits):
        self.pool, self.clocks = {}, {1: ReplyClock(), 2: ReplyClock()}
        limits = RelayLimits(request_timeout=TIMEOUT, **limits)
        super().__init__(self.pool.get, limits, waits=self.pool.__contains__, clocks=self.clocks)
        for peer in self.clocks:
            self.on_connected(peer, ())
        for peer in slow:
            self.clocks[peer].is_transferring = lambda: True

    def accept(self, *statements):
        for statement in statements:
            self.pool[statement.leaf] = statement
            self.on_accepted(statement)

    def offer(self, peer, *statements, now=0.0):
        return self.on_inventory(peer, Inventory(leaves=leaves(*statements)), now)

    def deliver(self, peer, *statements, now=0.0):
        return take_statements(self, peer, [statement.encode() for statement in statements], now)[0]

    def deny(self, peer, *statements, now=0.0):
        return self.on_not_found(peer, NotFound(missing=Missing.STATEMENT, hashes=leaves(*statements)), now)

    def serve(self, peer, *statements):
        return self.on_get_statements(peer, GetStatements(leaves=leaves(*statements)))


def test_a_connection_for_blocks_only_carries_no_statements():
    relay = TwoPeers()
    relay.accept(A)
    assert relay.on_connected(3, relay.pool, blocks_only=True) == []
    relay.accept(B)
    relay.offer_again(relay.pool)
    assert relay.offer(3, C) == []
    assert relay.flush() == [inventory(1, A, B), inventory(2, A, B)]


def test_a_peer_that_never_connected_can_disconnect():
    assert TwoPeers().on_disconnected(3, 0.0) == []


def test_no_statement_is_announced_that_the_peer_has_or_the_mempool_lost():
    relay = TwoPeers()
    relay.accept(A, B, C, D)
    relay.offer(1, A, B, C, D)
    assert not relay.has_news(1)
    relay.serve(2, A)
    relay.deliver(2, B)
    del relay.pool[C.leaf]
    assert relay.flush() == [inventory(2, D)]


def test_the_newest_announcements_are_kept_and_split_into_messages(monkeypatch):
    monkeypatch.setattr(statement_relay, "MAX_INVENTORY", 2)
    relay = TwoPeers(announce_per_peer=3)
    relay.accept(A, B, C, D)
    assert relay.flush([1]) == [inventory(1, B, C), inventory(1, D)]


def test_only_the_newest_statements_of_a_peer_are_remembered():
    relay = TwoPeers(known_per_peer=2)
    relay.accept(A, B, C)
    relay.serve(1, A, B, C)
    assert [relay.holders(leaf) for leaf in relay.pool] == [0, 1, 1]
    relay.serve(1, A)
    assert relay.counts.statements_sent_again == 0


def test_the_limit_on_offers_counts_those_requested_elsewhere_but_not_those_in_the_mempool():
    relay = TwoPeers(offers_per_peer=2)
    relay.accept(A)
    relay.offer(2, B)
    assert relay.offer(1, A, B, C, D) == [request(1, C)]


def test_an_offer_that_arrives_in_the_mempool_meanwhile_is_not_requested():
    relay = TwoPeers(groups_per_peer=1, request_size=1)
    relay.offer(1, A, B, C)
    relay.accept(B)
    assert relay.deliver(1, A) == [StatementReceived(A, 1), request(1, C)]


def test_a_refused_statement_is_not_fetched_from_each_peer_that_offered_it():
    relay = TwoPeers()
    relay.offer(1, A)
    relay.offer(2, A)
    relay.deliver(1, A)
    relay.on_checked([A])
    assert relay.on_tick(0.0) == []


def test_a_request_gets_the_known_statements_or_not_found():
    relay = TwoPeers()
    relay.accept(B)
    assert relay.serve(1, A, B) == [Send(1, Statements(statements=(B.encode(),)))]
    assert relay.serve(1, A, C) == [Send(1, NotFound(missing=Missing.STATEMENT, hashes=leaves(A, C)))]


def test_a_statement_that_did_not_fit_into_the_reply_does_not_count_as_sent(monkeypatch):
    monkeypatch.setattr("facechain.node.wire.reply_packing.MAX_INVENTORY", 1)
    relay = TwoPeers()
    relay.accept(A, B)
    relay.serve(1, A, B)
    assert (relay.counts.statements_sent, relay.flush([1])) == (1, [inventory(1, B)])


def test_traffic_and_repetitions_are_counted():
    relay = TwoPeers()
    relay.accept(A, B, C)
    relay.serve(1, A, B)
    relay.serve(1, A, B, C)
    relay.deliver(2, A, B, D)
    assert (relay.counts.statements_sent, relay.counts.statements_sent_again) == (5, 2)
    assert (relay.counts.statements_received, relay.counts.statements_repeated) == (3, 2)


def test_only_statements_requested_from_the_sender_reach_the_mempool():
    relay = TwoPeers()
    relay.offer(1, A)
    relay.offer(2, B)
    assert relay.deliver(1, C, A, B, D) == [StatementReceived(A, 1)]


@pytest.mark.parametrize("position", range(3))
def test_a_changed_payload_at_any_position_is_punished_and_ends_the_message(position):
    relay, statements = TwoPeers(), [A, B, C]
    relay.offer(1, *statements)
    statements[position] = Statement(
        statements[position].header_bytes, statements[position].signature, D.payload
    )
    *received, punishment = relay.deliver(1, *statements)
    assert received == [StatementReceived(statement, 1) for statement in statements[:position]]
    assert (punishment.peer, punishment.reason) == (1, "payload-mismatch")
    assert punishment.detail


def test_a_late_reply_is_accepted_for_the_statements_that_are_still_missing():
    relay = TwoPeers(request_size=2)
    relay.offer(1, A, B, C)
    relay.offer(2, A, B, C)
    assert relay.on_tick(TIMEOUT) == [request(2, A, B), request(2, C)]
    relay.accept(B)
    assert relay.deliver(1, A, B, D, now=TIMEOUT) == [StatementReceived(A, 1)]


def test_only_the_latest_timed_out_requests_are_remembered():
    relay = TwoPeers(request_size=1, groups_per_peer=OVERDUE_GROUPS_MAX + 1)
    others = tuple(bytes([number]) * 32 for number in range(OVERDUE_GROUPS_MAX - 1))
    for peer in (1, 2):
        relay.on_inventory(peer, Inventory(leaves=leaves(A, B) + others), 0.0)
    relay.on_tick(TIMEOUT)
    assert relay.deliver(1, A, B, now=TIMEOUT) == [StatementReceived(B, 1)]


def test_a_late_partial_reply_leaves_the_repeated_request_pending():
    relay = TwoPeers()
    relay.offer(1, A, B)
    assert relay.on_tick(TIMEOUT) == [request(1, A, B)]
    relay.offer(1, C, D, now=TIMEOUT)
    assert relay.deliver(1, C, now=TIMEOUT) == [StatementReceived(C, 1), request(1, D)]
    assert relay.deliver(1, A, now=TIMEOUT) == [StatementReceived(A, 1)]


def test_not_found_closes_only_a_request_that_it_covers():
    relay = TwoPeers(request_size=2)
    relay.offer(1, A, B, C)
    relay.offer(2, A, B, C)
    assert relay.deny(1, A) == []
    assert relay.deny(1, A, B, now=3.0) == [request(2, A, B)]
    assert relay.on_tick(TIMEOUT + 2) == []


def test_a_request_taken_over_from_a_leaving_peer_gets_the_full_timeout():
    relay = TwoPeers()
    relay.offer(1, A)
    relay.offer(2, A)
    relay.on_disconnected(1, 3.0)
    assert relay.on_tick(TIMEOUT + 2) == []
    assert relay.on_tick(TIMEOUT + 3) == [request(2, A)]


def test_the_wait_behind_an_earlier_request_does_not_count():
    relay = TwoPeers(request_size=1)
    relay.offer(1, A, B)
    relay.deliver(1, A, now=8.0)
    assert relay.on_tick(TIMEOUT + 7) == []
    assert relay.on_tick(TIMEOUT + 8) == [request(1, B)]


@pytest.mark.parametrize("reply, last_round", [(A, 3), (D, 2)], ids=["requested", "unrequested"])
def test_only_a_requested_reply_resets_the_count_of_timeouts(reply, last_round):
    relay = TwoPeers(stalls_until_drop=2, request_size=1)
    relay.offer(1, A, B)
    assert not dropped(relay.on_tick(TIMEOUT))
    relay.deliver(1, reply, now=TIMEOUT)
    for number in range(2, last_round):
        assert not dropped(relay.on_tick(number * TIMEOUT))
    assert dropped(relay.on_tick(last_round * TIMEOUT)) == [(1, "stalled")]


def test_a_slow_transfer_extends_the_timeout_of_the_only_source_by_a_limited_time():
    relay = TwoPeers(slow=[1], stalls_until_drop=1)
    relay.offer(1, A)
    end = TIMEOUT + relay.clocks[1].extra_seconds()
    assert relay.on_tick(end - 1) == []
    assert dropped(relay.on_tick(end)) == [(1, "stalled")]


@pytest.mark.parametrize("slow, end", [([1], TIMEOUT), ([1, 2], TIMEOUT + SHARED_LINE_SECONDS)])
def test_a_second_source_relieves_a_slow_peer_but_later_if_it_is_slow_too(slow, end):
    relay = TwoPeers(slow=slow, stalls_until_drop=1)
    relay.offer(1, A, B)
    relay.offer(2, A)
    assert relay.on_tick(end - 1) == []
    assert relay.on_tick(end) == [request(2, A), request(1, B)]


def test_an_offer_that_was_requested_elsewhere_waits_behind_the_peers_other_offers():
    relay = TwoPeers(groups_per_peer=1, request_size=1)
    relay.offer(1, A)
    relay.offer(2, B, A, C)
    relay.on_disconnected(1, 0.0)
    assert relay.deliver(2, B) == [StatementReceived(B, 2), request(2, C)]


def test_a_newer_request_does_not_excuse_a_slow_peer_whose_time_is_up():
    relay = TwoPeers(slow=[1], stalls_until_drop=1)
    extra = relay.clocks[1].extra_seconds()
    relay.offer(1, A)
    relay.offer(1, B, now=extra)
    relay.offer(2, B, now=extra)
    assert dropped(relay.on_tick(extra + TIMEOUT)) == [(1, "stalled")]
