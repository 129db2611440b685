"""Connections that fall silent just after announcing a block do not keep a node from a peer that is further ahead."""

import pytest

from facechain.consensus.payloads import Cancel
from facechain.node.sync.actions import Send
from facechain.node.sync.synchronizer import DEFAULT_LIMITS, Synchronizer
from facechain.node.wire.messages import GetBody
from facechain.node.wire.slow_transfer import SlowTransfer
from facechain.system.tcp_progress import TcpProgress
from support.catch_up import TICK_SECONDS, US, CatchUp
from support.chain import SUBMITTER, ChainBuilder, make_genesis
from support.gossip import chain_with
from support.peer import announcement

WAIT_SECONDS = DEFAULT_LIMITS.window_timeout + TICK_SECONDS


def cut_off(*, silent, height=3, leaves=False, statements=1):
    """Return a node to which `silent` peers have announced block 1. One more peer answers, and has `height` blocks."""
    builder = ChainBuilder(make_genesis())
    blocks = [
        builder.mine([builder.statement(SUBMITTER, Cancel(note="note")) for _ in range(statements)])
        for _ in range(height)
    ]
    node = CatchUp(builder.genesis, [], [(0.0, 0.0)] * (silent + 1))
    node.height = height
    node.run(1.0)
    for peer, theirs in node.peers.items():
        theirs.sync = Synchronizer(chain_with(builder.genesis, blocks), lambda _leaf: None)
        theirs.sync.on_connected(US, node.now)
        if peer <= silent:
            theirs.is_answered = lambda _question: False
            node.deliver(peer, [Send(US, announcement(blocks[0], leaves=leaves))])
    node.deliver(silent + 1, [Send(US, node.peers[silent + 1].sync.status())])
    return node


@pytest.mark.parametrize("leaves", [True, False])
@pytest.mark.parametrize("silent", [1, 2, 6])
def test_any_number_of_silent_peers_delays_a_block_only_once(silent, leaves):
    node = cut_off(silent=silent, leaves=leaves)
    node.run(300.0)
    assert node.is_done
    assert node.now <= 2.0 + WAIT_SECONDS
    assert not node.ended


def test_block_arrives_over_a_connection_that_is_down_whenever_a_request_times_out():
    node = cut_off(silent=2)
    for _ in range(3):
        node.run(4.5)
        theirs = node.peers.pop(3)
        theirs.questions.clear()
        node.take(node.sync.on_disconnected(3, node.now))
        node.run(0.5)
        node.peers[3] = theirs
        node.take(node.sync.on_connected(3, node.now))
        node.deliver(3, [Send(US, theirs.sync.status())])
    assert node.is_done


@pytest.mark.parametrize("height, is_transferring", [(1, False), (3, True)])
def test_peer_gets_the_whole_timeout_if_no_other_is_ahead_or_its_bytes_arrive(height, is_transferring):
    node = cut_off(silent=1, height=height)
    node.sync.clocks[1].is_transferring = lambda: is_transferring
    node.run(DEFAULT_LIMITS.body_timeout - 1.0)
    assert node.chain.tree.tip.height == 0
    node.run(3.0)
    assert node.is_done


def test_transfer_that_has_only_begun_is_kept_until_its_bytes_stop():
    def counters(received):
        return TcpProgress(received_bytes=received, sent_bytes=0, unsent_bytes=0)

    node, transfer = cut_off(silent=1), SlowTransfer(2_048, 0.0)
    node.sync.clocks[1].may_be_alive = lambda: transfer.has_received_lately(counters(9_000))
    transfer.count(counters(100), 0.0)
    transfer.on_frame()
    transfer.count(counters(9_000), 2.0)
    node.run(2 * WAIT_SECONDS)
    assert (transfer.is_moving, node.chain.tree.tip.height) == (False, 0)
    transfer.count(counters(9_000), 4.0)
    node.run(WAIT_SECONDS)
    assert node.is_done


def test_peer_that_keeps_answering_keeps_its_download(monkeypatch):
    monkeypatch.setattr("facechain.node.wire.reply_packing.CHUNK_BYTES", 600)
    node, asked = cut_off(silent=1, height=2, statements=12), set()
    node.peers[1].is_answered, node.peers[1].seconds = lambda _question: True, (1.0, 1.0)

    def note(question):
        if isinstance(question, GetBody):
            asked.add(question.block_hash)
        return True

    node.peers[2].is_answered = note
    node.run(300.0)
    assert node.is_done
    assert node.now > 2 * WAIT_SECONDS
    assert asked == {node.chain.tree.tip.hash}
