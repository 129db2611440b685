"""A miner that has forgotten its newest blocks signs no height twice."""

import asyncio
import shutil

import pytest

from facechain.cli.main import run
from facechain.node.api.views.node_status import live_status
from facechain.node.maintenance.backups.backup import back_up
from facechain.node.maintenance.backups.restore import restore
from facechain.node.maintenance.doctor_status_checks import examine_status
from facechain.node.mining import catch_up
from facechain.node.settings.value_types import Endpoint
from facechain.node.store.catch_up_marker import CATCH_UP_NAME
from facechain.system.data_dir import DataDir
from support.chain import PRODUCER, ChainBuilder, make_genesis
from support.live import live_node

GENESIS = make_genesis(time_ms=1_700_000_000_000)


@pytest.fixture
async def nobody(tmp_path):
    """The address of a peer that has stopped."""
    async with live_node(tmp_path / "gone", GENESIS) as node:
        return node.addresses.peer


async def forget(tmp_path, how):
    """Let the miner's node and its peer have six blocks, and then the miner's node lose some. Return the last."""
    blocks, layout = ChainBuilder(GENESIS).mine_many(6), DataDir(root=tmp_path / "miner")
    for name, part in (("peer", blocks), ("miner", blocks[:2]), ("miner", blocks[2:])):
        if name == "miner" and part[0] is blocks[2]:
            back_up(layout, tmp_path / "backup")
        async with live_node(tmp_path / name, GENESIS) as node:
            await node.node.submit_blocks(part)
    if how == "restored":
        restore(tmp_path / "backup", layout, replace=True)
    else:
        shutil.rmtree(layout.store if how == "store lost" else layout.root)
    return blocks[-1]


@pytest.mark.parametrize("how", ["restored", "store lost", "all lost"])
async def test_miner_waits_for_a_peer_also_after_a_restart(tmp_path, nobody: Endpoint, monkeypatch, how):
    monkeypatch.setattr(catch_up, "FIRST_START_SECONDS", 600)
    last = await forget(tmp_path, how)
    for _ in range(0 if how == "all lost" else 2):
        async with live_node(tmp_path / "miner", GENESIS, mining=PRODUCER, peers=[nobody]) as miner:
            await miner.until(lambda: miner.node.status().mining_waits)
            (finding,) = (item for item in examine_status(live_status(miner.node)) if item.name == "mining")
            assert finding.advice.commands[-1] == "facechain db restore --abandon-final-blocks"
            assert not miner.node.miner.blocks_mined
    async with (
        live_node(tmp_path / "peer", GENESIS) as peer,
        live_node(tmp_path / "miner", GENESIS, mining=PRODUCER, peers=[nobody, peer]) as miner,
    ):
        await peer.until(lambda: peer.height > last.header.height)
        assert miner.node.chain.tree.active[last.header.height].hash == last.hash
        heights = [node.height for node in miner.node.chain.tree.nodes.values()]
        assert len(heights) == len(set(heights)), "no height was signed twice"
    assert not (tmp_path / "miner" / "store" / CATCH_UP_NAME).exists()


async def test_the_advised_command_ends_the_wait_for_a_peer_that_is_gone(tmp_path, nobody):
    await forget(tmp_path, "restored")
    line = "db restore --abandon-final-blocks --yes --data-dir"
    assert await asyncio.to_thread(run, [*line.split(), str(tmp_path / "miner")]) == 0
    async with live_node(tmp_path / "miner", GENESIS, mining=PRODUCER, peers=[nobody]) as miner:
        await miner.until(lambda: miner.node.miner.blocks_mined)


@pytest.mark.parametrize("case", ["alone", "overridden", "new network"])
async def test_miner_starts_without_a_peer(tmp_path, nobody, monkeypatch, case):
    monkeypatch.setattr(catch_up, "FIRST_START_SECONDS", 0.2)
    monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0.2)
    if case != "new network":
        await forget(tmp_path, "restored")
    settings = {"peers": [] if case == "alone" else [nobody], "mining_catch_up": case != "overridden"}
    async with live_node(tmp_path / "miner", GENESIS, mining=PRODUCER, **settings) as miner:
        await miner.until(lambda: miner.node.miner.blocks_mined)
