"""A block that only the operator refused costs no peer its connection, and one that broke a rule still does."""

import pytest

from facechain.cli.main import run
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.maintenance.reindex import reindex
from facechain.node.maintenance.rollback import roll_back, roll_back_store
from facechain.node.maintenance.verify import Level, verify_store
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.wire import messages as wire
from support.chain import ChainBuilder, make_genesis
from support.gossip import FAR_FUTURE_MS, Gossip, chain_with
from support.stored_chain import busy_block, fill_store
from support.whole_steps import accept_block, take_headers


class Restarted(Gossip):
    """Node 0 restarts on `store`, and node 1 has `blocks`."""

    def __init__(self, genesis, store, blocks):
        self._store = store
        super().__init__(genesis, 2, chains=[(), blocks])
        self.connect(0, 1)
        self.run()

    def _chain(self, number, genesis):
        return super()._chain(number, genesis) if number else ActiveChain.open(self._store.reopen(), genesis)


def after_refusal(builder, blocks, height):
    store = chain_with(builder.genesis, blocks).store
    assert roll_back_store(store, height, refuse=True).refused == blocks[height].hash
    return Restarted(builder.genesis, store, blocks)


@pytest.mark.parametrize("removed", [1, 2, 3])
def test_a_peer_with_the_refused_block_stays_and_follows_the_longer_chain(removed):
    builder = ChainBuilder(make_genesis())
    blocks = builder.mine_notes(4)
    net = after_refusal(builder, blocks, 4 - removed)
    miner, peer = net.nodes
    tip = blocks[3 - removed]
    for number in range(removed + 1):
        assert (miner.tip, peer.tip) == (tip.hash, blocks[-1].hash)
        tip = busy_block(builder, f"new {number}", parent=tip)
        net.give(0, tip)
        net.tick(5)
    assert peer.tip == tip.hash
    assert not any(node.punished or node.dropped for node in net.nodes)


def test_no_message_about_the_refused_block_or_a_descendant_is_punished():
    builder = ChainBuilder(make_genesis())
    blocks = builder.mine_notes(4)
    net = after_refusal(builder, blocks, 1)
    node, times = net.nodes[0], {"now": net.now, "now_ms": net.now_ms}
    for first, block in enumerate(blocks):
        net.perform(node, take_headers(node.sync, 1, [item.sealed for item in blocks[first:]], **times))
        for leaves in ((), block.body.leaves()):
            size, header = block.body.byte_count(), block.sealed.encode()
            message = wire.AnnounceBlock(sealed_header=header, byte_count=size, leaves=leaves)
            net.perform(node, node.sync.on_announce_block(1, message, **times))
            net.run()
    net.give(1, *builder.mine_notes(2))
    net.tick(5)
    assert (node.tip, node.punished, node.dropped) == (blocks[0].hash, [], [])
    assert not node.sync.is_behind()


def test_a_block_that_broke_a_rule_is_still_punished_after_a_restart():
    builder = ChainBuilder(make_genesis())
    chain, forged = chain_with(builder.genesis, ()), builder.forge(state_root=bytes(32))
    assert accept_block(chain, forged, now_ms=FAR_FUTURE_MS).refused
    net = Restarted(builder.genesis, chain.store, ())
    node = net.nodes[0]
    net.perform(node, take_headers(node.sync, 1, [forged.sealed], now=net.now, now_ms=net.now_ms))
    assert node.punished == [(1, "bad-prevblk")]


def test_a_refusal_outlasts_a_reindex_and_ends_with_a_lower_rollback(tmp_path):
    stored = fill_store(tmp_path)

    def refused():
        verify_store(tmp_path, Level.FILE)
        with LmdbStore.open(tmp_path) as store:
            return ActiveChain.open(store, stored.builder.genesis).refused_by_operator

    roll_back(tmp_path, 6, refuse=True)
    assert roll_back(tmp_path, 6, refuse=True).refused is None
    reindex(tmp_path)
    assert refused() == {stored.active[6].hash}
    roll_back(tmp_path, 5)
    assert not refused()


def test_the_command_says_what_will_follow(tmp_path, capsys):
    stored = fill_store(tmp_path / "store")
    command = ["db", "rollback", "--to", "6", "--refuse", "--data-dir", str(tmp_path)]
    assert run(command) == 0
    out, notes = capsys.readouterr()
    assert f"refused: {stored.active[6].hash.hex()}" in out
    assert all(words in notes for words in ("stays at height 6", "not banned", "max_reorg"))
    assert run(command) == 0
    assert "no block was refused" in capsys.readouterr().err
