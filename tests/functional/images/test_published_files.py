"""A published file that any connected node holds can be had from every node, and one that none holds is reported."""

import asyncio
import random
import shutil
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.portraits.options import PortraitOptions
from facechain.media.portraits.recipe import PORTRAITS_SHA256
from facechain.node.image_store.due import find_missing_images
from facechain.node.image_store.exchange import on_demand, upkeep
from facechain.node.image_store.storage.fetched_cache import FetchedImages
from facechain.node.maintenance.doctor_status_checks import examine_status
from facechain.node.maintenance.verify import Level, verify_data_dir
from facechain.node.maintenance.verify_images import ImageDamage
from facechain.node.service import clock_ms
from facechain.node.wire.messages import GetFiles
from facechain.node.wire.reply_packing import cut_files
from support.chain import SUBMITTER, ChainBuilder, make_genesis
from support.live import TOKEN, live_node
from support.live_folders import contents_in, paths_in
from support.peer import peer_of, receive
from support.pictures import make_picture, picture_batch

IMAGES = [make_picture(number) for number in range(8)]
FIRST = IMAGES[0]


@pytest.fixture
def builder(monkeypatch):
    monkeypatch.setattr(upkeep, "POLL_SECONDS", 0.05)
    monkeypatch.setattr(upkeep, "REST_FACTOR", 0)
    return ChainBuilder(make_genesis(time_ms=clock_ms() - 3_600_000))


@pytest.fixture
def full_caches(monkeypatch):
    monkeypatch.setattr(FetchedImages, "_allowed", lambda _self: 0)


async def ask(node, path, method="GET", data=None):
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/octet-stream"}
    async with aiohttp.request(
        method, f"http://{node.addresses.api}{path}", data=data, headers=headers
    ) as answer:
        return answer.status, await (answer.json() if "json" in answer.content_type else answer.read())


def route(image):
    return f"/v1/objects/{image.file_hash.hex()}"


async def register(node, builder, images=IMAGES, *, upload=True, public=True):
    payload, header = picture_batch(images, public=public)
    statement = builder.statement(SUBMITTER, payload, batch=header)
    await node.node.submit_block(builder.mine([statement]))
    for image in images if upload else ():
        assert (await ask(node, route(image), "PUT", image.data))[0] == 201
    return statement.id


async def erase(node, builder, batch, record):
    request = builder.statement(SUBMITTER, Erasure(batch=batch, record=record).payload())
    await node.node.submit_block(builder.mine([request]))


def copies(folder: Path, image):
    return paths_in(folder, f"**/{image.file_hash.hex()}*")


def damage(folder, image):
    for path in copies(folder, image):
        path.write_bytes(image.data[:-1] + b"?")


async def count(node):
    return await node.node.hub.images.upkeep.count()


@pytest.mark.usefixtures("full_caches")
async def test_files_pass_through_nodes_whose_caches_are_full(tmp_path, builder, monkeypatch):
    monkeypatch.setattr(on_demand, "ROUND_PAUSES_SECONDS", (0.05,) * 200)
    async with (
        live_node(tmp_path / "a", builder.genesis, max_outbound=0) as holder,
        live_node(tmp_path / "b", builder.genesis, peers=[holder], max_outbound=0) as middle,
        live_node(tmp_path / "c", builder.genesis, peers=[middle], max_outbound=0) as far,
    ):
        batch = await register(holder, builder)
        await far.until(lambda: far.height == 1)
        assert await ask(far, route(FIRST)) == (200, FIRST.data)
        thumbnail = f"/thumbnail/{IMAGES[1].file_hash.hex()}"
        assert thumbnail[1:].encode() in (await ask(far, "/"))[1]
        assert (await ask(far, thumbnail))[0] == 200
        await count(far)
        assert b"facechain_objects_missing 8.0" in (await ask(far, "/metrics"))[1]
        *_, finding = examine_status((await ask(far, "/v1/status"))[1])
        assert (finding.name, "missing 8 " in finding.found) == ("published files", True)
        assert "cache is full" in finding.found
        await erase(holder, builder, batch, None)
        await far.until(lambda: not far.node.peering.images.recent.digests())
        assert [(await ask(far, path))[0] for path in (route(FIRST), thumbnail)] == [404, 404]
        assert (await count(far)).count == 0


async def test_only_published_files_count_as_missing_and_each_once(tmp_path, builder):
    async with live_node(tmp_path, builder.genesis) as node:
        await register(node, builder, IMAGES[:2], upload=False, public=False)
        await register(node, builder, IMAGES[2:5], upload=False)
        await register(node, builder, IMAGES[3:], upload=False)
        assert (await count(node)).count == 0
        for image in (IMAGES[2], IMAGES[7]):
            assert (await ask(node, route(image), "PUT", image.data))[0] == 201
        await node.until(lambda: getattr(node.node.status().missing_files, "count", None) == 4)


@pytest.mark.usefixtures("full_caches")
async def test_visitors_beyond_the_limit_are_told_to_try_again(tmp_path, builder, monkeypatch):
    monkeypatch.setattr(on_demand, "SINGLE_MAX", 1)
    async with live_node(tmp_path, builder.genesis) as node:
        await register(node, builder, upload=False)
        async with peer_of(node, builder.genesis, "silent") as peer:
            await node.until(node.node.peers)
            assert (await ask(node, route(make_picture(99))))[0] == 404
            waiting = asyncio.create_task(ask(node, route(FIRST)))
            assert (await receive(peer, GetFiles)).files == (FIRST.file_hash,)
            status, answer = await ask(node, route(IMAGES[1]))
            assert (status, answer["error"]["code"]) == (503, "busy")
        assert (await waiting)[0] == 404


@pytest.mark.usefixtures("full_caches")
async def test_peers_are_not_asked_beyond_the_rate(tmp_path, builder, monkeypatch):
    monkeypatch.setattr(on_demand, "ROUNDS_PER_MINUTE", 0.01)
    async with (
        live_node(tmp_path / "a", builder.genesis) as holder,
        live_node(tmp_path / "b", builder.genesis, peers=[holder]) as node,
    ):
        await register(holder, builder)
        await node.until(lambda: node.height == 1)
        answers = await asyncio.gather(*(ask(node, route(FIRST)) for _ in range(5)))
        assert answers == [(200, FIRST.data)] * 5
        monkeypatch.setattr(on_demand, "SEARCH_SECONDS", 0.3)
        assert (await ask(node, route(IMAGES[1])))[0] == 503


@pytest.mark.usefixtures("full_caches")
async def test_a_file_that_arrives_too_slowly_for_one_visitor_serves_the_next(tmp_path, builder, monkeypatch):
    monkeypatch.setattr(on_demand, "SEARCH_SECONDS", 2.0)
    async with live_node(tmp_path, builder.genesis) as node:
        await register(node, builder, upload=False)
        async with peer_of(node, builder.genesis, "slow") as peer:
            await node.until(node.node.peers)
            (clock,) = node.node.hub.sync.clocks.values()
            clock.is_transferring = lambda: True
            assert (await ask(node, route(FIRST)))[0] == 503
            await peer.send(cut_files(await receive(peer, GetFiles), lambda _: FIRST.data))
            await node.until(node.node.peering.images.recent.digests)
            assert await ask(node, route(FIRST)) == (200, FIRST.data)


async def test_verify_sets_a_damaged_upload_aside_and_the_node_replaces_it(tmp_path, builder, caplog):
    folder, name = tmp_path / "a", FIRST.file_hash.hex()
    async with live_node(tmp_path / "b", builder.genesis) as peer:
        async with live_node(folder, builder.genesis, peers=[peer]) as node:
            await register(node, builder)
            await peer.until(lambda: copies(tmp_path / "b", FIRST))
        upload, layout = copies(folder, FIRST), node.node.config.layout
        damage(folder, FIRST)
        with pytest.raises(ImageDamage, match=name):
            verify_data_dir(layout, Level.INDEXES)
        assert copies(folder, FIRST) == [layout.objects / f"damaged/{name}.damaged"]
        assert name in verify_data_dir(layout, Level.INDEXES).not_checked[-1]
        async with live_node(folder, builder.genesis, peers=[peer], fetched_images_mib=0) as node:
            await node.until(lambda: f"{name} was replaced" in caplog.text)
            assert copies(folder, FIRST) == upload
            assert upload[0].read_bytes() == FIRST.data
            assert node.node.peering.images.uploaded.count == len(IMAGES)


async def test_a_damaged_only_copy_is_kept_until_it_is_erased(tmp_path, builder, caplog):
    async with live_node(tmp_path, builder.genesis) as node:
        batch = await register(node, builder)
        damage(tmp_path, FIRST)
        assert (await ask(node, route(FIRST)))[0] == 404
        assert f"{FIRST.file_hash.hex()} is damaged" in caplog.text
        assert (await count(node)).damaged == len(copies(tmp_path, FIRST)) == 1
        await erase(node, builder, batch, 0)
        await node.until(lambda: not copies(tmp_path, FIRST))


@pytest.mark.parametrize("cache_mib", [0, 1])
async def test_lost_uploads_are_reported_and_come_back_as_uploads(tmp_path, builder, cache_mib):
    folder = tmp_path / "a"
    async with live_node(tmp_path / "b", builder.genesis, max_outbound=0) as peer:
        async with live_node(folder, builder.genesis, peers=[peer]) as node:
            batch = await register(node, builder)
            await peer.until(lambda: peer.node.peering.images.fetched.count == len(IMAGES))
        shutil.rmtree(folder / "objects")
        async with live_node(folder, builder.genesis, max_outbound=0) as node:
            assert (await count(node)).lost == len(IMAGES)
            assert (
                "lost 8 of its uploads" in list(examine_status((await ask(node, "/v1/status"))[1]))[-1].found
            )
        await erase(peer, builder, batch, 0)
        async with live_node(folder, builder.genesis, peers=[peer], fetched_images_mib=cache_mib) as node:
            images = node.node.peering.images
            await node.until(lambda: (images.uploaded.count, images.uploaded.listed.lost_count) == (7, 0))
            assert ((await count(node)).lost, images.fetched.count, copies(folder, FIRST)) == (0, 0, [])


async def register_portraits(node, builder):
    """Register `IMAGES` as portraits, without files."""
    details = tuple(sorted((name, str(value)) for name, value in PortraitOptions().details().items()))
    ids = []
    for kind in (StageType.TRAINING, StageType.GENERATION, StageType.CLUSTERING):
        stage = Stage(
            stage_type=kind, artifact=PORTRAITS_SHA256, inputs=tuple(ids[-1:]), name="p", details=details
        )
        statement = builder.statement(SUBMITTER, stage)
        await node.node.submit_block(builder.mine([statement]))
        ids.append(statement.id)
    payload, header = picture_batch(IMAGES)
    header = replace(header, model=ids[0], clustering=ids[2])
    await node.node.submit_block(builder.mine([builder.statement(SUBMITTER, payload, batch=header)]))


async def test_portraits_are_missed_only_where_they_were_uploaded(tmp_path, builder, monkeypatch):
    async with (
        live_node(tmp_path / "a", builder.genesis) as node,
        live_node(tmp_path / "b", builder.genesis, peers=[node]) as peer,
    ):
        await register_portraits(node, builder)
        assert (await ask(node, route(FIRST), "PUT", FIRST.data))[0] == 201
        await peer.until(lambda: peer.node.peering.images.fetched.count)
        assert [(await count(each)).count for each in (node, peer)] == [0, 0]
        monkeypatch.setattr(find_missing_images, "PATIENCE_SECONDS", 0)
        for each in (node, peer):
            await each.until(lambda each=each: not each.node.hub.images.fetcher._missing.at(each.height))
        for path in copies(tmp_path, FIRST):
            path.unlink()
        await node.node.hub.images.upkeep.survey()
        assert [(await count(each)).count for each in (node, peer)] == [1, 0]


class Network:
    """Three nodes that are all connected, and suffer faults."""

    def __init__(self, root, builder):
        self.root, self.builder, self.nodes, self.erased = root, builder, {}, set()
        self.stacks = {name: AsyncExitStack() for name in "abc"}

    async def restart(self, name, meanwhile=lambda: None):
        await self.stacks[name].aclose()
        self.nodes.pop(name, None)
        await self.settle()
        meanwhile()
        started = live_node(
            self.root / name, self.builder.genesis, peers=list(self.nodes.values()), max_outbound=0
        )
        self.nodes[name] = await self.stacks[name].enter_async_context(started)

    async def settle(self):
        nodes = list(self.nodes.values())
        for node in nodes:
            await node.until(
                lambda: all((len(n.node.peers()), n.tip) == (len(nodes) - 1, nodes[0].tip) for n in nodes)
            )

    async def inflict(self, fault, name, record, batch):
        folder, image = self.root / name, IMAGES[record]
        if fault == "loss":
            for path in copies(folder, image):
                path.unlink(missing_ok=True)
        elif fault == "damage":
            damage(folder, image)
        elif fault == "eviction":
            self.nodes[name].node.peering.images.fetched.remove(item.file_hash for item in IMAGES)
        elif fault == "erasure":
            await erase(self.nodes[name], self.builder, batch, record)
            self.erased.add(record)
        elif fault == "restart":
            await self.restart(name)
        else:
            await self.restart(name, lambda: shutil.rmtree(folder))
        await self.settle()

    def holds(self, image):
        """Return whether any disk has a good copy."""
        return image.data in contents_in(self.root, f"**/{image.file_hash.hex()}*").values()

    async def check(self, node):
        lost = 0
        for record, image in enumerate(IMAGES):
            was_held = self.holds(image)
            status, content = await ask(node, route(image))
            if record in self.erased:
                assert status == 404
                await node.until(lambda image=image: not copies(self.root, image))
            elif was_held or status == 200:  # a copy may have been in transit
                assert content == image.data
            else:
                assert status == 404
                lost += 1
        found = await count(node)
        assert (found.count, found.unavailable) == (lost, lost)
        return lost


@pytest.mark.parametrize("seed", range(2))
async def test_the_rule_holds_through_random_faults(tmp_path, builder, monkeypatch, seed):
    monkeypatch.setattr(on_demand, "ROUND_PAUSES_SECONDS", (0.0,))
    draw, network = random.Random(seed), Network(tmp_path, builder)
    async with AsyncExitStack() as stack:
        for name in "abc":
            stack.push_async_exit(network.stacks[name])
            await network.restart(name)
        batch = await register(network.nodes["a"], builder)
        await network.settle()
        faults = ["loss", "damage"] * 4 + ["eviction", "erasure", "restart"] * 2 + ["new disk"]
        for fault in draw.sample(faults, len(faults)):
            record = draw.choice(sorted(set(range(len(IMAGES))) - network.erased))
            for name in draw.sample("abc", draw.randint(1, 3) if fault in {"loss", "damage"} else 1):
                await network.inflict(fault, name, record, batch)
            await network.check(network.nodes[draw.choice("abc")])
        for name in "abc":
            await network.check(network.nodes[name])
        record = min(set(range(len(IMAGES))) - network.erased)
        damage(tmp_path, IMAGES[record])
        assert await network.check(network.nodes["b"]) > 0
