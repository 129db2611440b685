"""What a mirror fetches, keeps and passes on, between real nodes in this process."""

import asyncio
import json
import random
import shutil
from contextlib import suppress
from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Retract
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD
from facechain.media.dataset.file_list import ListedFile, encode_list
from facechain.node.image_store.exchange import upkeep
from facechain.node.image_store.exchange.sets import mirror, serving, set_writer
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from facechain.node.maintenance.doctor_set_checks import set_rows
from facechain.node.maintenance.doctor_status_checks import examine_status
from facechain.node.settings.value_types import PeerPattern
from facechain.node.wire.errors import DisconnectReason
from facechain.node.wire.limits import MAX_FILE_BYTES, MAX_SET_REQUESTS
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES as CHUNK
from facechain.node.wire.messages import IMAGES, GetSetFiles, SetFiles
from support.chain import ADMIN, STRANGER, SUBMITTER, keys
from support.file_requests import Authors, ask, offer, on_disk, path, put, register
from support.live import live_node
from support.peer import gone, peer_of, receive
from support.pictures import make_picture, noise_picture
from support.statements import revoke, rotation

PICTURES = [make_picture(number) for number in range(8)]
TABLE = b"person,age\nann,30\n"
LARGE = random.Random(1).randbytes(MAX_FILE_BYTES + 3 * CHUNK + 7)


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch):
    monkeypatch.setattr(mirror, "FIRST_PAUSE_SECONDS", 0.05)
    monkeypatch.setattr(mirror, "ROOM_CHECK_SECONDS", 0.05)
    monkeypatch.setattr(mirror, "BEHIND_SECONDS", 0.05)
    monkeypatch.setattr(upkeep, "POLL_SECONDS", 0.05)
    monkeypatch.setattr(upkeep, "REST_FACTOR", 0)


@pytest.fixture
def authors():
    return Authors()


@pytest.fixture
async def lab(tmp_path, authors):
    async with live_node(tmp_path / "lab", authors.genesis, max_outbound=0) as node:
        yield node


@pytest.fixture
def start(tmp_path, authors):
    """Return a function that runs a mirror of some peers, or with `mirror=False` an ordinary node."""

    def node(*peers, name="mirror", **settings):
        settings = {"mirror": True, "max_outbound": 0} | settings
        return live_node(tmp_path / name, authors.genesis, peers=peers, **settings)

    return node


async def publish(node, authors, pictures, *attachments, key=SUBMITTER, **options):
    batch = await register(node, authors, key, pictures, *attachments, **options)
    assert {await offer(node, picture) for picture in pictures} == {200}
    assert all([await put(node, batch, data) == 200 for data in attachments])
    return batch


def folder_of(node):
    return node.node.config.layout.objects


def kept(node):
    """Return the uploads on a node's disk, by their paths."""
    root, found = folder_of(node), {}
    for file in (*root.glob("??/*"), *root.glob("labels/*/*")):
        with suppress(FileNotFoundError):  # the node is running
            found[file.relative_to(root)] = file.read_bytes()
    return found


async def counted(node, whole, *others):
    """Wait until the status has so many whole sets, and these pairs of another set and its state."""
    expected = whole, {batch.id.hex(): state for batch, state in others}

    def found():
        sets = node.node.status().data_sets
        return sets and (sets.whole, {item.id: item.state for item in sets.others})

    try:
        await node.until(lambda: found() == expected, seconds=60)
    except (AssertionError, TimeoutError):
        assert found() == expected


async def findings(node):
    await node.until(lambda: node.node.status().missing_files)
    found = examine_status(json.loads((await ask(node, "/v1/status"))[1]))
    return [item for item in found if item.name != "chain"]  # nobody mines here


async def read(peer, batch, *files, start=0):
    """Ask over the wire, and return the stated sizes."""
    await peer.send(GetSetFiles(batch=batch, files=tuple(map(sha256, files)), start=start))
    return [int.from_bytes(size, "big") for size in (await receive(peer, SetFiles)).sizes]


def piece(data, start, content=None):
    return SetFiles(sizes=(len(data).to_bytes(4, "big"),), data=(content or data)[start : start + CHUNK])


def flip(file):
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.write_bytes(data)


async def test_mirror_keeps_everything_and_an_empty_lab_gets_it_back(lab, authors, start):
    huge = noise_picture(2, side=1_200)
    assert len(huge.data) > MAX_FILE_BYTES
    first = await publish(lab, authors, [*PICTURES[:2], huge], TABLE, LARGE)
    async with start(lab) as library, start(lab, name="plain", mirror=False) as plain:
        second = await publish(lab, authors, PICTURES[1:3], LARGE)
        await counted(library, 2)
        assert kept(library) == kept(lab)
        assert {file.stat().st_nlink for file in folder_of(library).rglob(sha256(LARGE).hex())} == {2}
        assert not any((folder_of(library) / "fetched").rglob("*"))
        await counted(plain, 0, (first, "not-mirrored"), (second, "not-mirrored"))
        assert kept(plain) == {}
        assert "facechain_data_sets_whole 2.0" in (await ask(library, "/metrics"))[1].decode()
        # The lab names no peer, and the mirror opens the connection.
        async with start(name="new disk") as returned:
            await library.node.peer_control.add(returned.addresses.peer.host, returned.addresses.peer.port)
            await counted(returned, 2)
            assert kept(returned) == kept(lab)


async def test_mirror_of_some_authors_follows_a_rotation_and_skips_a_disputed_key(lab, authors, start):
    (new,) = keys(1, start=70)
    other = await publish(lab, authors, PICTURES[:1], TABLE, key=STRANGER)
    await authors.mine(
        lab, authors.builder.statement(SUBMITTER, rotation(SUBMITTER, new, authors.genesis.network_id))
    )
    await publish(lab, authors, PICTURES[1:2], b"kept", key=new)
    stolen_from = lab.height + 1
    stolen = await publish(lab, authors, PICTURES[2:3], b"a thief's", key=new)
    await authors.mine(
        lab, authors.builder.statement(ADMIN, revoke(Role.SUBMITTER, new, suspect_since=stolen_from))
    )
    async with start(lab, mirror_authors=(SUBMITTER.public.hex(),)) as library:
        await counted(library, 1, (other, "not-mirrored"), (stolen, "disputed"))
        assert {TABLE, b"kept", b"a thief's", PICTURES[0].data} & set(kept(library).values()) == {b"kept"}
        assert STRANGER.public.hex() in str(
            set_rows(json.loads((await ask(library, "/v1/status"))[1])["data_sets"])
        )


async def test_wire_withholds_what_http_withholds(lab, authors):
    mask, files = PICTURES[4], (TABLE, PICTURES[4].data, b"hidden")
    batches = [await publish(lab, authors, [picture], *files) for picture in PICTURES[:4]]
    hidden = lab.node.config.layout.hidden_pictures
    async with peer_of(lab, authors.genesis) as peer:

        async def served(batch):
            over_http = [(await ask(lab, path(batch, f"/{sha256(data).hex()}")))[0] == 200 for data in files]
            assert [size > 0 for size in await read(peer, batch.id, *files)] == over_http
            return over_http

        assert [await served(batch) for batch in batches] == [[True] * 3] * 4
        assert await read(peer, IMAGES, TABLE, PICTURES[0].data) == [0, len(PICTURES[0].data)]
        hide(hidden, sha256(b"hidden"))
        hide_statement(hidden, batches[1].id)
        await authors.mine(
            lab,
            *authors.unpublished(SUBMITTER, [mask]),
            authors.builder.statement(SUBMITTER, Retract(target=batches[2].id, record=None, reason="")),
            authors.erasure(SUBMITTER, batches[3], ATTACHMENTS_RECORD),
        )
        assert [await served(batch) for batch in batches] == [[True, False, False], *[[False] * 3] * 3]
        images = await read(peer, IMAGES, *(picture.data for picture in PICTURES[:4]))
        assert [size > 0 for size in images] == [True, False, False, True]


@pytest.mark.parametrize("setting", ["api_read_token", "api_detect_only"])
async def test_closed_node_passes_attachments_only_to_named_peers(lab, authors, start, setting):
    batch = await publish(lab, authors, PICTURES[:1], TABLE)
    async with peer_of(lab, authors.genesis, "friend") as friend:
        await receive(friend, object)
        (key,) = (peer.node_key for peer in lab.node.peers())
    async with start(lab, mirror_peers=(PeerPattern(node_key=key),), **{setting: True}) as closed:
        await counted(closed, 1)
        async with (
            peer_of(closed, authors.genesis, "friend") as friend,
            peer_of(closed, authors.genesis) as other,
        ):
            assert [await read(peer, batch.id, TABLE) for peer in (friend, other)] == [[len(TABLE)], [0]]
            assert await read(other, IMAGES, PICTURES[0].data) == [len(PICTURES[0].data)]


async def test_stranger_is_limited_by_address_and_a_named_peer_is_not(lab, authors, start, monkeypatch):
    batch = await publish(lab, authors, PICTURES[:1], LARGE)
    async with start(lab, mirror_peers=(PeerPattern.parse("127.0.0.1"),)) as generous:
        await counted(generous, 1)
        lab.node.hub.images._set_server._allowances.clear()
        monkeypatch.setattr(serving, "FILE_BURST_BYTES", CHUNK // 2)
        monkeypatch.setattr(serving, "FILE_BYTES_PER_SECOND", 1)
        for node, later in ((lab, []), (generous, [len(LARGE)])):
            for name, expected in (("first", [len(LARGE)]), ("second", later)):
                async with peer_of(node, authors.genesis, name) as peer:
                    assert await read(peer, batch.id, LARGE) == expected


async def test_mirror_fetches_nothing_hidden_and_catches_up_with_erasures(lab, authors, start, tmp_path):
    mask = PICTURES[5]
    first = await publish(lab, authors, PICTURES[:3], TABLE, mask.data, suffix="png")
    second = await publish(lab, authors, PICTURES[3:4], b"private")
    hidden = await publish(lab, authors, PICTURES[4:5], b"hidden")
    hide_statement(tmp_path / "mirror/hidden", hidden.id)
    hide(tmp_path / "mirror/hidden", PICTURES[2].file_hash)
    async with start(lab) as library:
        await counted(library, 1, (first, "hidden"))
    assert [on_disk(tmp_path / "mirror/objects", item) for item in PICTURES[1:6]] == [
        True,
        False,
        True,
        False,
        True,
    ]
    await authors.mine(lab, claim := authors.batch(SUBMITTER, [mask]))
    erasures = (first, 0), (second, ATTACHMENTS_RECORD), (claim, None)
    await authors.mine(lab, *(authors.erasure(SUBMITTER, *erasure) for erasure in erasures))
    erased = {PICTURES[0].data, b"private", mask.data, b"hidden"}
    async with start(lab) as library:
        await library.until(lambda: library.height == lab.height and not on_disk(folder_of(library), mask))
        await library.until(lambda: not any(folder_of(library).rglob(sha256(b"private").hex())))
        await counted(library, 1, (first, "hidden"))
        assert erased.isdisjoint(kept(library).values())
        assert TABLE in kept(library).values()


async def test_strangers_registration_does_not_keep_a_table_from_the_mirror(lab, authors, start):
    await authors.mine(lab, *authors.unpublished(STRANGER, [replace(PICTURES[1], file_hash=sha256(TABLE))]))
    await publish(lab, authors, PICTURES[:1], TABLE)
    async with start(lab) as library:
        await counted(library, 1)
        assert kept(library) == kept(lab)


async def test_full_mirror_stops_warns_and_deletes_nothing(lab, authors, start, monkeypatch, caplog):
    await publish(lab, authors, PICTURES[:2], TABLE)
    await authors.mine(lab, authors.batch(STRANGER, PICTURES[6:]))
    assert [await offer(lab, picture) for picture in PICTURES[6:]] == [200, 200]
    async with start(lab, mirror_authors=(SUBMITTER.public.hex(),)) as library:
        cache = library.node.peering.images.fetched
        await library.until(lambda: cache.count == 2 and library.node.peering.images.uploaded.count == 2)
        await library.until(lambda: TABLE in kept(library).values())
        before, usage = kept(library), shutil.disk_usage(".")
        with monkeypatch.context() as patch:
            patch.setattr(
                shutil, "disk_usage", lambda _path: usage._replace(free=set_writer.FREE_DISK_BYTES - 1)
            )
            late = await publish(lab, authors, PICTURES[2:4], b"late")
            await library.until(lambda: "no-room" in str(library.node.status().data_sets))
            cache.fit()
            assert (kept(library), cache.count) == (before, 2)
            (warning,) = (item for item in await findings(library) if item.cure)
            assert late.id.hex() in warning.found
            assert f"no room for the data set {late.id.hex()}" in caplog.text
        await library.until(lambda: library.node.status().data_sets.incomplete == 0)
        assert b"late" in kept(library).values()


async def test_set_beyond_the_quota_or_the_size_limit_leaves_room_for_others(lab, authors, start):
    too_much = await publish(lab, authors, PICTURES[:1], LARGE)
    await authors.mine(lab, oversized := authors.batch(SUBMITTER, [huge := noise_picture(3, side=600)]))
    assert await offer(lab, huge) == 200
    await publish(lab, authors, PICTURES[1:2], TABLE)
    async with start(lab, uploaded_images_mib=2, max_image_mib=1) as library:
        await counted(library, 1, (too_much, "no-room"), (oversized, "oversized"))
        assert sum(map(len, kept(library).values())) < CHUNK


async def test_missing_attachment_is_named_and_a_set_without_uploads_is_not_lost(lab, authors, start):
    elsewhere = await register(lab, authors, SUBMITTER, PICTURES[:1], b"hosted elsewhere")
    async with start(lab) as library:
        await counted(library, 0, (elsewhere, "not-uploaded"))
        assert [item for item in await findings(library) if item.cure or "lost" in item.found] == []
        lesser = await register(lab, authors, SUBMITTER, PICTURES[1:2], TABLE)
        assert await offer(lab, PICTURES[1]) == 200
        await counted(library, 0, (elsewhere, "not-uploaded"), (lesser, "unavailable"))
        (warning,) = (item for item in await findings(library) if item.cure)
        assert (lesser.id.hex() in warning.found, "--upload-only" in warning.cure) == (True, True)
        assert (
            f'facechain_data_set_not_whole{{id="{lesser.id.hex()}"}}'
            in (await ask(library, "/metrics"))[1].decode()
        )
        assert await put(lab, lesser, TABLE) == 200
        await counted(library, 1, (elsewhere, "not-uploaded"))


async def test_shards_are_refused_and_not_missed(lab, authors, start):
    shard, picture = b"packed images", PICTURES[0]
    listed = encode_list(
        [
            ListedFile("a.tar", sha256(shard), len(shard), is_image=False, is_shard=True),
            ListedFile("a.tar/1.png", picture.file_hash, len(picture.data), is_image=True, is_packed=True),
            ListedFile("b.csv", sha256(TABLE), len(TABLE), is_image=False),
            ListedFile("c.rec", bytes(32), 2**45, is_image=False, is_shard=True),
        ]
    )
    batch = await register(lab, authors, SUBMITTER, [picture], file_list=listed)
    assert (await put(lab, batch, shard), await put(lab, batch, TABLE)) == (422, 200)
    async with start(lab) as library:
        await library.until(lambda: set(kept(library).values()) == {listed, TABLE})
        await counted(library, 0, (batch, "not-uploaded"))
        assert [item for item in await findings(library) if item.cure] == []


async def test_ordinary_node_finds_flipped_bits_at_its_start_and_repairs_only_its_own_files(
    lab, authors, start, monkeypatch
):
    monkeypatch.setattr(upkeep, "REHASH_DELAY_SECONDS", 0)
    huge = noise_picture(2, side=1_200)
    await publish(lab, authors, [PICTURES[0], huge], TABLE, LARGE)
    async with start(lab) as node:
        await counted(node, 1)
        before = kept(node)
    for name in before:
        flip(folder_of(node) / name)
    other = await publish(lab, authors, PICTURES[1:2], b"uploaded elsewhere")
    async with start(lab, mirror=False, uploaded_images_mib=1) as node:
        await node.until(lambda: kept(node) == before)
        await counted(node, 1, (other, "not-mirrored"))
        assert (await node.node.hub.images.upkeep.count()).lost == 0
        assert kept(node) == before


async def test_damaged_large_file_is_not_passed_on_whole(lab, authors, start):
    batch = await publish(lab, authors, PICTURES[:1], LARGE)
    flip(next(folder_of(lab).rglob(sha256(LARGE).hex())))
    async with start(lab) as library:
        await counted(library, 0, (batch, "unavailable"))
        await counted(lab, 0, (batch, "lost"))
        assert await put(lab, batch, LARGE) == 200
        await counted(library, 1)
        assert not library.node.peer_control.counts.offences


async def test_full_mirror_still_repairs_an_attachment(lab, authors, start):
    await publish(lab, authors, PICTURES[:1], LARGE)
    async with start(lab) as library:
        await counted(library, 1)
    flip(next(folder_of(library).rglob(sha256(LARGE).hex())))
    async with start(lab, uploaded_images_mib=1) as library:
        await library.node.hub.images.upkeep.rehash()
        await library.until(lambda: kept(library) == kept(lab))


async def test_download_continues_after_a_restart_and_only_a_sole_sender_is_blamed(lab, authors, start):
    batch = await register(lab, authors, SUBMITTER, PICTURES[:1], LARGE)
    assert await offer(lab, PICTURES[0]) == 200
    forged = bytes(len(LARGE))

    async def serve(peer, content, *, pieces=None):
        """Answer until the last piece or the given number, and return the offsets that were asked for."""
        starts = []
        while len(starts) != pieces and not (starts and starts[-1] + CHUNK >= len(LARGE)):
            starts.append((await receive(peer, GetSetFiles)).start)
            await peer.send(piece(LARGE, starts[-1], content))
        return starts

    async with start(lab) as library:
        await counted(library, 0, (batch, "unavailable"))
        async with peer_of(library, authors.genesis, "liar") as liar:
            await serve(liar, forged)
            assert (await gone(liar)).reason == DisconnectReason.MISBEHAVIOUR
        await library.node.peer_control.unban(next(iter(library.node.peer_control.bans())))
        async with peer_of(library, authors.genesis, "quitter") as quitter:
            await serve(quitter, forged, pieces=2)
            await receive(quitter, GetSetFiles)
        await library.until(
            lambda: [file.stat().st_size for file in folder_of(library).rglob("*.part")] == [2 * CHUNK]
        )
    async with start() as library, peer_of(library, authors.genesis, "honest") as honest:
        assert (await serve(honest, LARGE))[0] == 2 * CHUNK
        assert (await serve(honest, LARGE))[0] == 0
        await counted(library, 1)
        assert not library.node.peer_control.counts.offences
        assert LARGE in kept(library).values()


async def test_open_requests_are_bounded_and_blocks_pass_a_silent_source(lab, authors, start):
    batch = await register(lab, authors, SUBMITTER, PICTURES[:1], LARGE * 3)
    assert await offer(lab, PICTURES[0]) == 200
    async with start(lab) as library:
        await counted(library, 0, (batch, "unavailable"))
        async with peer_of(library, authors.genesis) as peer:
            for _ in range(2 * MAX_SET_REQUESTS):
                await peer.send(piece(LARGE * 3, (await receive(peer, GetSetFiles)).start))
            await authors.mine(lab)
            await library.until(lambda: library.height == lab.height)
            (source,) = (
                item for item in library.node.hub.images.mirror._sources.values() if not item.is_named
            )
            assert 1 <= len(source._open) <= MAX_SET_REQUESTS


async def test_mirror_keeps_the_small_images_of_an_older_peer_and_its_own_cache(lab, authors, start):
    await authors.mine(lab, authors.batch(SUBMITTER, PICTURES[:2]))
    assert [await offer(lab, picture) for picture in PICTURES[:2]] == [200, 200]
    async with start(lab, mirror=False) as node:
        await counted(node, 1)
    async with start() as library:
        await library.until(lambda: library.node.peering.images.uploaded.count == 2)
    folder = await publish(lab, authors, PICTURES[2:4], TABLE)
    async with start(lab, wire_version=4) as library:
        await library.until(lambda: library.node.peering.images.uploaded.count == 4)
        await counted(library, 1, (folder, "no-peer"))
        assert any("0.9.0" in (item.cure or "") for item in await findings(library))
        await library.until(lambda: not library.node.peering.images.fetched.count)
        assert not lab.node.peer_control.counts.offences


async def test_mirror_is_not_pruned(tmp_path, start, capsys):
    async with start():
        (tmp_path / "mirror/config.toml").write_text("mirror = true\n")
    assert (
        await asyncio.to_thread(run, ["db", "prune", "--keep", "1", "--data-dir", str(tmp_path / "mirror")])
        == 5
    )
    assert "is a mirror" in capsys.readouterr().err
