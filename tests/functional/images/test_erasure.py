"""Erased and withdrawn files on real nodes: who may ask, and that the files do not come back."""

import asyncio
import json
from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.client import AsyncNodeClient, NotFoundError, RefusedError, UsageError, verify_proof
from facechain.consensus.payloads import Retract
from facechain.node.image_store.due.erasing import Eraser
from facechain.node.keys.keystore import Keystore
from facechain.node.service import clock_ms
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER, make_genesis
from support.commands import output
from support.file_requests import Authors, ask, offer, on_disk, shows
from support.live import TOKEN, live_node
from support.marking import marker
from support.pictures import describe, make_picture

PICTURES = [make_picture(number) for number in range(3)]
FIRST, SECOND, THIRD = PICTURES


def db(folder, *arguments):
    assert run(["db", *map(str, arguments), "--data-dir", str(folder)]) == 0


async def test_an_erased_file_goes_from_nodes_that_are_online_offline_restored_or_new(tmp_path):
    authors = Authors()
    genesis, batch = authors.genesis, authors.batch(SUBMITTER, PICTURES)
    own, peer, offline, new, backup = (
        tmp_path / name for name in ("own", "peer", "offline", "new", "backup")
    )
    async with live_node(own, genesis, max_outbound=0) as first:
        await authors.mine(first, batch)
        assert [await offer(first, picture) for picture in PICTURES] == [200] * 3
        async with live_node(offline, genesis, peers=[first], max_outbound=0) as node:
            await node.until(lambda: all(on_disk(offline, picture) for picture in PICTURES))
        await asyncio.to_thread(db, offline, "backup", "--out", backup)
        async with live_node(peer, genesis, peers=[first], max_outbound=0) as second:
            await second.until(lambda: all(on_disk(peer, picture) for picture in PICTURES))
            assert await shows(first, FIRST)
            await authors.mine(first, authors.erasure(SUBMITTER, batch, 0))
            await second.until(lambda: not on_disk(own, FIRST) and not on_disk(peer, FIRST))
            await authors.mine(first, authors.batch(STRANGER, [FIRST]), authors.batch(SUBMITTER, [FIRST]))
            await second.until(lambda: second.height == 3)
            for node in (first, second):
                assert await offer(node, FIRST) == 410
                assert [await shows(node, picture) for picture in PICTURES] == [False, True, True]
        async with live_node(offline, genesis, peers=[first], max_outbound=0) as node:
            await node.until(lambda: not on_disk(offline, FIRST))

        first.node.peering.images.uploaded.write(FIRST.file_hash, FIRST.data)
        first.node.peering.images.hidden.among = lambda _: set()  # as a node that ignores erasures
        async with live_node(new, genesis, peers=[first], max_outbound=0) as node:
            await node.until(lambda: on_disk(new, SECOND) and on_disk(new, THIRD))
            assert await node.node.hub.images.fetch(FIRST.file_hash) is None
            assert not on_disk(new, FIRST)

    await asyncio.to_thread(db, offline, "restore", backup, "--replace")
    assert on_disk(offline, FIRST)
    async with live_node(offline, genesis, max_outbound=0) as node:
        assert node.height == 1, "the restored store is older than the erasure, and there is no peer"
        assert not await shows(node, FIRST)
        await node.until(lambda: not on_disk(offline, FIRST))
        assert await shows(node, SECOND)


async def test_erased_files_are_deleted_when_a_restored_node_gets_their_batch_again(tmp_path, monkeypatch):
    monkeypatch.setattr("facechain.node.image_store.due.erasing.AGAIN_SECONDS", 3_600)
    authors, own, backup = Authors(), tmp_path / "own", tmp_path / "backup"
    batch = authors.batch(SUBMITTER, [FIRST])
    blocks = [authors.builder.mine([item]) for item in (batch, authors.erasure(SUBMITTER, batch))]
    async with live_node(own, authors.genesis) as node:
        node.node.peering.images.uploaded.write(FIRST.file_hash, FIRST.data)
    await asyncio.to_thread(db, own, "backup", "--out", backup)
    async with live_node(own, authors.genesis) as node:
        for block in blocks:
            await node.node.submit_block(block)
        await node.until(lambda: not on_disk(own, FIRST))
    await asyncio.to_thread(db, own, "restore", backup, "--replace")
    erase, passes = Eraser._erase, []
    monkeypatch.setattr(Eraser, "_erase", lambda *arguments: passes.append(erase(*arguments)))
    async with live_node(own, authors.genesis) as node:
        await node.until(lambda: passes)
        assert on_disk(own, FIRST), "without its batch, the node cannot know that the file is meant"
        await node.node.submit_block(blocks[0])
        await node.until(lambda: not on_disk(own, FIRST))


async def test_a_pruned_node_and_one_from_its_snapshot_find_an_erasure_in_dropped_blocks(tmp_path, capsys):
    authors = Authors()
    batch, kept = authors.batch(SUBMITTER, PICTURES[:2]), authors.batch(SUBMITTER, [THIRD])
    pruned, joined, file = tmp_path / "pruned", tmp_path / "joined", tmp_path / "snapshot"
    async with live_node(pruned, authors.genesis) as node:
        await authors.mine(node, batch, kept)
        await authors.mine(node, authors.erasure(ADMIN, batch))
        await authors.mine(node)
        tip, files = node.tip, node.node.peering.images.uploaded
    for picture in PICTURES:  # as a release without erasure would have left the node
        files.write(picture.file_hash, picture.data)
    (pruned / "erasures").unlink(missing_ok=True)
    await asyncio.to_thread(db, pruned, "prune", "--yes", "--keep", 1)
    await asyncio.to_thread(db, pruned, "snapshot", "export", "--out", file)
    await asyncio.to_thread(db, joined, "snapshot", "import", file, "--expect", tip.hex())
    async with live_node(pruned, authors.genesis) as node:
        await node.until(lambda: not on_disk(pruned, FIRST) and not on_disk(pruned, SECOND))
        assert await shows(node, THIRD)
    async with live_node(joined, authors.genesis) as node:
        assert [await offer(node, picture) for picture in PICTURES] == [410, 410, 200]


async def test_only_the_oldest_claim_can_be_erased_or_withdrawn(tmp_path):
    authors = Authors()
    batch, copied = authors.batch(SUBMITTER, PICTURES), authors.batch(STRANGER, PICTURES)
    own, peer = tmp_path / "own", tmp_path / "peer"
    async with (
        live_node(own, authors.genesis, max_outbound=0) as first,
        live_node(peer, authors.genesis, peers=[first]) as second,
    ):
        await authors.mine(first, batch, copied)
        assert [await offer(first, picture) for picture in PICTURES] == [200] * 3
        await second.until(lambda: all(on_disk(peer, picture) for picture in PICTURES))
        await authors.mine(
            first,
            authors.erasure(STRANGER, batch),
            authors.erasure(STRANGER, copied),
            authors.erasure(ADMIN, copied),
            authors.builder.statement(STRANGER, Retract(target=copied.id, record=None, reason="")),
        )
        withdrawal = authors.builder.statement(SUBMITTER, Retract(target=batch.id, record=1, reason=""))
        await authors.mine(first, withdrawal, authors.erasure(ADMIN, batch, 2))
        await second.until(lambda: not on_disk(peer, SECOND) and not on_disk(peer, THIRD))
        for node in (first, second):
            assert [await shows(node, picture) for picture in PICTURES] == [True, False, False]
            assert await offer(node, SECOND) == 410
        listed = json.loads((await ask(first, f"/v1/batches/{batch.id.hex()}/images"))[1])["images"]
        assert [item["held"] for item in listed[:2]] == [True, True], "a withdrawn upload stays on disk"
        async with AsyncNodeClient(
            f"http://{second.addresses.api}", network=authors.genesis.network_id.hex()
        ) as client:
            audits = [await client.audit(picture.data) for picture in PICTURES]
            assert [(item.result.value, item.erased_by) for item in audits] == [
                ("verified", None),
                ("withdrawn", None),
                ("verified", ADMIN.public),
            ]


async def test_a_later_file_with_erased_pixels_is_refused_but_stays_on_disk(tmp_path):
    authors = Authors()
    batch = authors.batch(SUBMITTER, [FIRST])
    later, waiting = (
        authors.batch(SUBMITTER, [replace(item, pixel_hash=FIRST.pixel_hash)]) for item in (SECOND, THIRD)
    )
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, batch, later)
        assert [await offer(node, picture) for picture in (FIRST, SECOND)] == [200, 200]
        await authors.mine(node, authors.erasure(ADMIN, batch))
        await node.until(lambda: not on_disk(tmp_path, FIRST))
        await node.node.submit([waiting])
        assert [await offer(node, picture) for picture in (SECOND, THIRD)] == [410, 410]
        assert on_disk(tmp_path, SECOND)
        assert not await shows(node, SECOND)


async def test_the_manifest_of_an_erased_file_is_no_longer_found(tmp_path):
    with marker() as signing:
        picture = describe(signing.mark(make_picture(5, side=128).data).data)
    authors = Authors()
    batch, rows = authors.batch(SUBMITTER, [picture]), tmp_path / "objects" / "manifests-2"
    async with (
        live_node(tmp_path, authors.genesis) as node,
        AsyncNodeClient(f"http://{node.addresses.api}") as client,
    ):
        await authors.mine(node, batch)
        await offer(node, picture)
        (name,) = await client.api.manifests_of(picture.data)
        assert await client.api.manifest(name)
        assert picture.file_hash in rows.read_bytes()
        await authors.mine(node, authors.erasure(SUBMITTER, batch))
        await node.until(lambda: picture.file_hash not in rows.read_bytes())
        assert await client.api.manifests_of(picture.data) == ()
        with pytest.raises(NotFoundError):
            await client.api.manifest(name)
        assert b"file has been erased" in (await ask(node, f"/image/{picture.pixel_hash.hex()}"))[1]


async def test_the_commands_take_an_image_a_hash_or_a_batch(tmp_path, data_dir, monkeypatch, capsys):
    genesis = make_genesis(
        time_ms=clock_ms() - 60_000,
        submitters=(SUBMITTER, STRANGER),
        spacing_ms=200,
        heartbeat_ms=150,
        half_life_ms=60_000,
        future_limit_ms=7_000,
    )
    write_document(data_dir / "genesis.json", GenesisDocument.of(genesis))
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    pictures, folder = [*PICTURES, make_picture(3)], tmp_path / "images"
    folder.mkdir()
    for name, picture in zip("abcd", pictures, strict=True):
        (folder / f"{name}.png").write_bytes(picture.data)

    async def command(*arguments, code=0):
        return await asyncio.to_thread(output, capsys, *map(str, arguments), code=code)

    async with live_node(tmp_path / "node", genesis, mining=PRODUCER) as node:
        monkeypatch.setenv("FACECHAIN_API", f"http://{node.addresses.api}")
        monkeypatch.setenv("FACECHAIN_API_TOKEN", TOKEN)
        (batch,) = (await command("submit", "--batch", folder, "--key", "sam", "--wait", 1))["batches"]
        (copied,) = (await command("submit", "--batch", folder, "--key", "stranger", "--wait", 1))["batches"]
        async with AsyncNodeClient() as client:
            for target, key in (
                (FIRST.data, STRANGER),
                (batch, STRANGER),
                (copied, STRANGER),
                (copied, ADMIN),
            ):
                with pytest.raises(RefusedError, match="nothing was erased"):
                    await client.erase(target, key=key)
            for unknown in (make_picture(9).data, bytes(32)):
                with pytest.raises(NotFoundError):
                    await client.erase(unknown, key=SUBMITTER)
            with pytest.raises(UsageError, match="--record"):
                await client.retract(FIRST.data, key=SUBMITTER, reason="", record=0)
            with pytest.raises(RefusedError, match="only that key or an administrator"):
                await client.retract(FIRST.data, key=PRODUCER, reason="")

        assert (await command("erase", folder / "a.png", "--key", "sam"))["files"] == 1
        await command("retract", folder / "c.png", "--reason", "a person", "--key", "sam")
        erased = await command("erase", SECOND.file_hash.hex(), "--key", "admin", "--wait", 1)
        assert erased["confirmations"] >= 1
        assert [await shows(node, picture) for picture in pictures] == [False, False, False, True]
        audit = await command("audit", folder / "a.png", "--proof", tmp_path / "proof")
        assert (audit["result"], audit["erased_by"]) == ("verified", SUBMITTER.public.hex())
        assert audit["headline"].endswith("the file was erased")
        assert verify_proof(
            FIRST.data, (tmp_path / "proof").read_bytes(), network=genesis.network_id.hex()
        ).erased_by
        assert (await command("audit", folder / "c.png", code=7))["erased"] is False
        assert (await command("audit", folder / "d.png"))["erased"] is False
        found = json.loads((await ask(node, "/v1/detect", FIRST.data, kind="image/png"))[1])
        assert found["result"] == "marked"
        assert any("was erased" in note for note in found["notes"])

        assert (await command("erase", batch, "--key", "sam", "--wait", 1))["files"] == 4
        await node.until(lambda: not any(on_disk(tmp_path / "node", picture) for picture in pictures))


async def test_withdrawing_the_batch_that_published_a_file_makes_it_unpublished_again(tmp_path):
    authors = Authors()
    hidden, shown = authors.unpublished(SUBMITTER, PICTURES), authors.batch(SUBMITTER, PICTURES[:2])
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, *hidden, shown)
        assert [await offer(node, picture) for picture in PICTURES] == [200, 200, 403]
        await authors.mine(
            node, authors.builder.statement(SUBMITTER, Retract(target=shown.id, record=0, reason=""))
        )
        assert [await shows(node, picture) for picture in PICTURES] == [False, True, False]
        assert await offer(node, FIRST) == 403


async def test_a_stranger_who_registers_file_hashes_and_batch_ids_as_pixels_blocks_no_request(tmp_path):
    authors = Authors()
    batches = [authors.batch(SUBMITTER, [picture]) for picture in PICTURES]
    names = [*(picture.file_hash for picture in PICTURES), *(batch.id for batch in batches)]
    decoys = [replace(FIRST, pixel_hash=name, file_hash=name[::-1]) for name in names]
    async with (
        live_node(tmp_path / "node", authors.genesis) as node,
        AsyncNodeClient(f"http://{node.addresses.api}", token=TOKEN, data_dir=tmp_path / "client") as client,
    ):
        await authors.mine(node, *batches, authors.batch(STRANGER, decoys))
        for target in (FIRST.data, SECOND.file_hash.hex(), batches[2].id.hex()):
            assert (await client.erase(target, key=SUBMITTER)).files == 1
        for target in (FIRST.file_hash.hex(), batches[1].id.hex()):
            await client.retract(target, key=SUBMITTER, reason="")
        pool = node.node.pool
        sent = sorted((pool.get(leaf) for leaf in pool.leaves()), key=lambda item: item.header.sequence)
        assert [item.decode_payload().target for item in sent[3:]] == [batch.id for batch in batches[:2]]
        await authors.mine(node, *sent[:3])
        assert [await offer(node, picture) for picture in PICTURES] == [410] * 3
