"""What a mirror fetches, keeps and passes on, between real nodes in this process."""

import asyncio
import json
import re
import shutil
from contextlib import AsyncExitStack
from dataclasses import replace
from itertools import count

import pytest

from facechain.cli.main import run
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Retract
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD
from facechain.media.dataset.file_list import ListedFile, encode_list
from facechain.node.image_store.due import holdings
from facechain.node.image_store.exchange import upkeep
from facechain.node.image_store.exchange.sets import attempt, serving, set_writer, sources
from facechain.node.image_store.storage import mirror_policy
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance.backups.backup import back_up
from facechain.node.maintenance.backups.lost_uploads import LostUploads
from facechain.node.maintenance.doctor_set_checks import set_rows
from facechain.node.settings.config import load_config
from facechain.node.settings.value_types import PeerPattern
from facechain.node.store.catch_up_marker import mark_behind
from facechain.node.wire.errors import DisconnectReason
from facechain.node.wire.limits import MAX_FILE_BYTES, MAX_SET_REQUESTS
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES as CHUNK
from facechain.node.wire.messages import IMAGES, GetSetFiles, SetFiles
from support import mirrors
from support.chain import ADMIN, STRANGER, SUBMITTER, keys
from support.file_requests import ask, offer, on_disk, path, put, register
from support.live import TOKEN
from support.live_folders import contents_in, paths_in
from support.mirrors import (
    LARGE,
    PICTURES,
    TABLE,
    copies_on,
    counted,
    findings,
    folder_of,
    kept,
    picture_command,
    publish,
    read,
)
from support.peer import gone, peer_of, receive
from support.pictures import noise_picture
from support.statements import revoke, rotation

authors, lab, short_pauses, start = mirrors.authors, mirrors.lab, mirrors.short_pauses, mirrors.start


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
        assert {file.stat().st_nlink for file in copies_on(library, sha256(LARGE))} == {2}
        assert not paths_in(folder_of(library), "fetched/*")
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
async def test_closed_node_passes_files_to_a_named_peer(lab, authors, start, setting):
    batch = await publish(lab, authors, PICTURES[:1], TABLE)
    async with peer_of(lab, authors.genesis, "friend") as friend:
        await receive(friend, object)
        (key,) = (peer.node_key for peer in lab.node.peers())
    async with start(lab, mirror_peers=(PeerPattern(node_key=key),), **{setting: True}) as closed:
        await counted(closed, 1)
        async with peer_of(closed, authors.genesis, "friend") as friend:
            assert await read(friend, batch.id, TABLE) == [len(TABLE)]
            assert await read(friend, IMAGES, PICTURES[0].data) == [len(PICTURES[0].data)]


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
        await library.until(lambda: not copies_on(library, sha256(b"private")))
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
            (warning,) = (item for item in await findings(library) if item.advice)
            assert late.id.hex() in warning.found
            assert f"no room for data set {late.id.hex()}" in caplog.text
        await library.until(lambda: library.node.status().data_sets.incomplete == 0)
        assert b"late" in kept(library).values()


async def test_set_beyond_the_quota_or_the_size_limit_leaves_room_for_others(
    lab, authors, start, monkeypatch
):
    monkeypatch.setattr(mirror_policy, "IMAGE_MIB_MAX", 1)
    too_much = await publish(lab, authors, PICTURES[:1], LARGE)
    await authors.mine(lab, oversized := authors.batch(SUBMITTER, [huge := noise_picture(3, side=600)]))
    assert await offer(lab, huge) == 200
    await publish(lab, authors, PICTURES[1:2], TABLE)
    async with start(lab, uploaded_images_mib=2) as library:
        await counted(library, 1, (too_much, "no-room"), (oversized, "oversized"))
        assert sum(map(len, kept(library).values())) < CHUNK


async def test_mirror_takes_an_image_above_its_own_limit_for_uploads(lab, authors, start):
    await authors.mine(lab, authors.batch(SUBMITTER, [large := noise_picture(3, side=600)]))
    assert await offer(lab, large) == 200
    async with start(lab, max_image_mib=1) as library:
        await counted(library, 1)
        assert large.data in kept(library).values()


async def test_missing_attachment_is_named_and_a_set_without_uploads_is_not_lost(lab, authors, start):
    elsewhere = await register(lab, authors, SUBMITTER, PICTURES[:1], b"hosted elsewhere")
    async with start(lab) as library:
        await counted(library, 0, (elsewhere, "not-uploaded"))
        assert [item for item in await findings(library) if item.advice or "lost" in item.found] == []
        lesser = await register(lab, authors, SUBMITTER, PICTURES[1:2], TABLE)
        assert await offer(lab, PICTURES[1]) == 200
        await counted(library, 0, (elsewhere, "not-uploaded"), (lesser, "unavailable"))
        (warning,) = (item for item in await findings(library) if item.advice)
        assert (lesser.id.hex() in warning.found, "--upload-only" in warning.advice) == (True, True)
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
        assert [item for item in await findings(library) if item.advice] == []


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
    flip(copies_on(lab, sha256(LARGE))[0])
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
    flip(copies_on(library, sha256(LARGE))[0])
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
            lambda: [*map(len, contents_in(folder_of(library), "**/*.part").values())] == [2 * CHUNK]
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


async def test_mirror_keeps_the_images_of_its_own_cache(lab, authors, start):
    await authors.mine(lab, authors.batch(SUBMITTER, PICTURES[:2]))
    assert [await offer(lab, picture) for picture in PICTURES[:2]] == [200, 200]
    async with start(lab, mirror=False) as node:
        await counted(node, 1)
    async with start() as library:
        await library.until(lambda: library.node.peering.images.uploaded.count == 2)


async def test_mirror_stays_one_and_is_not_pruned_until_it_is_told_otherwise(tmp_path, start, capsys):
    async def is_mirror(name="mirror"):
        folder = str(tmp_path / name)
        code = await asyncio.to_thread(run, ["db", "prune", "--keep", "9", "--data-dir", folder])
        assert (code, "is a mirror" in capsys.readouterr().err) in {(5, True), (0, False)}
        return load_config(overrides={"data_dir": folder}).mirror, code == 5

    for flag in (True, False, True):
        async with start(mirror=flag) as node:
            layout = node.node.config.layout
        assert await is_mirror() == (flag, flag)
    await asyncio.to_thread(back_up, layout, tmp_path / "backup")
    assert (
        await asyncio.to_thread(
            run, ["db", "restore", str(tmp_path / "backup"), "--data-dir", str(tmp_path / "new")]
        )
        == 0
    )
    assert await is_mirror("new") == (True, True)
    layout.config_file.write_text("mirror = false\n")
    assert await is_mirror() == (False, False)
    async with start():
        pass
    assert await is_mirror() == (False, True)


async def test_mirror_warns_of_each_set_that_an_erasure_empties(lab, authors, start, caplog):
    subset, erased, _ = [await publish(lab, authors, PICTURES[:end]) for end in (1, 2, 3)]
    async with start(lab) as library:
        await counted(library, 3)
        await authors.mine(lab, authors.erasure(SUBMITTER, erased))
        await counted(library, 1)
        await library.until(lambda: caplog.text.count("has emptied") > 1)
    assert sorted(re.findall(r"emptied the data set (\w+)", caplog.text)) == sorted(
        [subset.id.hex(), erased.id.hex()]
    )


@pytest.mark.parametrize(
    "settings, audience",
    [
        ({}, "peer protocol by anybody on this machine"),
        ({"max_inbound": 0}, "peer protocol by the nodes that this one connects to"),
        ({"api_read_token": True}, "operator has named; and through the API by anybody with a token"),
        ({"api_detect_only": True}, "operator has named; and through the API by nobody"),
        ({"api_read_token": True, "allow": (PeerPattern.parse("127.0.0.1"),)}, "only the nodes in"),
    ],
)
async def test_node_says_who_gets_its_files(start, caplog, settings, audience):
    with caplog.at_level("INFO", "facechain"):
        async with start(**settings):
            assert audience in caplog.text


async def test_shared_files_do_not_make_a_set_that_is_hosted_elsewhere_incomplete(lab, authors, start):
    await publish(lab, authors, PICTURES[:1], TABLE)
    hosted = [await register(lab, authors, SUBMITTER, PICTURES[:end], TABLE, b"gated") for end in (2, 3)]
    await publish(lab, authors, PICTURES[2:3])  # a public sample
    for peers in ([lab], []):
        async with start(*peers) as library:
            for node in (library, lab):
                await counted(node, 2, *((batch, "not-uploaded") for batch in hosted))
                assert [item for item in await findings(node) if item.advice] == []
                assert node.node.status().missing_files.count == 0


async def test_two_versions_that_lack_a_shared_image_are_both_incomplete(lab, authors, start):
    versions = [await register(lab, authors, SUBMITTER, PICTURES[:end]) for end in (2, 3)]
    assert await offer(lab, PICTURES[0]) == 200
    async with start(lab) as library:
        await counted(library, 0, *((batch, "unavailable") for batch in versions))


async def test_hiding_names_the_sets_that_it_thins_and_they_are_not_whole(lab, authors, capsys):
    await publish(lab, authors, PICTURES[:1], key=STRANGER)
    first = await publish(lab, authors, PICTURES[:3], TABLE)
    thinned = {
        await publish(lab, authors, PICTURES[1:4]): 2,
        await publish(lab, authors, PICTURES[2:3], key=STRANGER): 1,
        await publish(lab, authors, PICTURES[4:5], PICTURES[1].data): 1,
    }
    await picture_command(lab, "hide", first.id.hex())
    named = re.findall(r"batch (\w+) loses (\d)", capsys.readouterr().err)
    assert dict(named) == {batch.id.hex(): str(count) for batch, count in thinned.items()}
    await counted(lab, 1, *((batch, "hidden") for batch in thinned))
    await picture_command(lab, "show", first.id.hex())
    await counted(lab, 5)


async def test_deleted_files_stay_away_until_they_are_shown_again(lab, authors, start):
    ours = await publish(lab, authors, PICTURES[:2], TABLE, b"names")
    theirs = await publish(lab, authors, PICTURES[1:3], TABLE, b"theirs", key=STRANGER)
    names = [name.hex() for name in (theirs.id, PICTURES[0].file_hash, sha256(b"names"))]
    async with start(lab) as library:
        await counted(library, 2)
        for name in names:
            await picture_command(library, "hide", name, "--delete", "--yes")
        await library.until(lambda: len(kept(library)) == 3)
        left = kept(library)
        assert {TABLE, PICTURES[1].data} < set(left.values())
    shutil.copytree(folder_of(lab), folder_of(library), dirs_exist_ok=True)  # as a restore does
    async with start(lab) as library:
        await library.until(lambda: kept(library) == left)
        await counted(library, 0, (ours, "hidden"))
        assert [item for item in await findings(library) if item.advice] == []
        for name in names:
            await picture_command(library, "show", name)
        await counted(library, 2)


@pytest.mark.parametrize("source", ["uploaded here", "own key"])
async def test_mirror_of_other_authors_still_misses_its_own_files(lab, authors, start, tmp_path, source):
    async with start(lab) as node:
        batch = await publish(node if source == "uploaded here" else lab, authors, PICTURES[:1])
        await counted(node, 1)
    if source == "own key":
        Keystore(tmp_path / "mirror/keys").add("publisher", SUBMITTER, None)
    shutil.rmtree(folder_of(node))
    async with start(mirror_authors=(STRANGER.public.hex(),)) as node:
        await counted(node, 0, (batch, "lost"))


@pytest.mark.parametrize("step", ["_complete_group", "_download"])
async def test_upload_that_overtakes_the_download_stays_an_upload(lab, authors, start, monkeypatch, step):
    """The author uploads each file after the mirror has missed it, and before a peer's copy arrives."""
    continue_download = getattr(attempt.Attempt, step)

    async def upload_first(self, writer, group, files):
        if group.batch == IMAGES:
            assert await offer(node, PICTURES[0]) == 200
        else:
            for file in files:
                _, data = await ask(lab, path(batch, f"/{file.digest.hex()}"))
                assert await put(node, batch, data) == 200
        await continue_download(self, writer, group, files)
        overtaken.extend(files)

    batch, overtaken = await publish(lab, authors, PICTURES[:1], TABLE, LARGE), []
    with monkeypatch.context() as patch:
        patch.setattr(attempt.Attempt, step, upload_first)
        async with start(lab) as node:
            await node.until(lambda: len(overtaken) == 4)
            await counted(node, 1)
    shutil.rmtree(folder_of(node))
    async with start(mirror_authors=(STRANGER.public.hex(),)) as node:
        await counted(node, 0, (batch, "lost"))


@pytest.mark.parametrize("is_restored", [False, True])
async def test_list_that_went_to_another_node_is_not_lost(lab, authors, start, tmp_path, is_restored):
    await publish(lab, authors, PICTURES[:1], key=STRANGER)
    async with start(lab, name="home", mirror=False) as home:
        await home.until(lambda: home.height == lab.height)
    Keystore(tmp_path / "home/keys").add("publisher", SUBMITTER, None)
    if is_restored:
        mark_behind(tmp_path / "home/store")
    batch = await publish(lab, authors, PICTURES[1:2], TABLE)
    async with start(lab, name="home", mirror=False) as home:
        await home.until(lambda: home.height == lab.height)
        for _ in range(2):
            missing = await home.node.hub.images.upkeep.count()
            assert missing.lost_label_batches == ((batch.id.hex(),) if is_restored else ())
        assert any("lost" in item.found for item in await findings(home)) == is_restored
    async with start(lab, name="home", mirror=False) as home:  # after a restart, it cannot tell the two apart
        await home.node.hub.images.upkeep.count()
        losses = [item.found for item in await findings(home) if "lost" in item.found]
        assert losses
        assert all("another node" in found for found in losses)


@pytest.mark.parametrize("is_lab_named", [True, False])
async def test_bytes_that_cannot_be_checked_do_not_keep_a_mirror_from_the_lab(
    lab, authors, start, monkeypatch, is_lab_named
):
    monkeypatch.setattr(sources, "TURN_SECONDS", 0.1)
    monkeypatch.setattr(attempt, "SHARE_SECONDS", 0.1)
    batch, sent = await register(lab, authors, SUBMITTER, PICTURES, TABLE), []

    async def send_zeros(peer):
        while await receive(peer, GetSetFiles):
            await asyncio.sleep(0.1)  # the line's speed
            await peer.send(SetFiles(sizes=((64 << 20).to_bytes(4, "big"),), data=bytes(CHUNK)))
            sent.append(CHUNK)

    async with start(*([lab] if is_lab_named else [])) as library:
        if not is_lab_named:
            await lab.node.peer_control.add(library.addresses.peer.host, library.addresses.peer.port)
        await counted(library, 0, (batch, "not-uploaded"))
        async with peer_of(library, authors.genesis) as peer:
            sending = asyncio.create_task(send_zeros(peer))
            await library.until(lambda: len(sent) > 4)
            assert {await put(lab, batch, TABLE), *[await offer(lab, item) for item in PICTURES]} == {200}
            await library.until(lambda: library.node.status().data_sets.whole)
            sending.cancel()


async def test_no_advice_for_a_lost_list_publishes_a_set_that_is_hosted_elsewhere(authors, start, caplog):
    async with start(name="lab", mirror=False) as lab:
        batch = await register(lab, authors, SUBMITTER, PICTURES[:2], TABLE)
        shutil.rmtree(folder_of(lab) / "labels")
        await lab.node.hub.images.upkeep.survey()
        async with start(lab) as library:
            await counted(lab, 0, (batch, "lost"))
            await counted(library, 0, (batch, "unavailable"))
            advice = [item.advice for node in (lab, library) for item in await findings(node) if item.advice]
    advice += (LostUploads.find(lab.node.config.layout).advice(), caplog.text)
    assert re.findall("--upload-only(.*?)`", " ".join(advice)) == [" --no-objects"] * 4


async def test_no_advice_publishes_the_kept_back_table_of_a_version_with_public_images(lab, authors):
    await publish(lab, authors, PICTURES[:2])
    gated = await register(lab, authors, SUBMITTER, PICTURES[:2], TABLE)
    await counted(lab, 1, (gated, "not-uploaded"))
    shutil.rmtree(folder_of(lab) / "labels" / gated.id.hex())
    await lab.node.hub.images.upkeep.survey()
    await counted(lab, 1, (gated, "lost"))
    advice = " ".join(item.advice for item in await findings(lab) if item.advice)
    assert set(re.findall("--upload-only(.*?)`", advice)) == {" --no-objects"}


async def test_no_upload_is_advised_for_a_kept_back_batch_that_has_no_file_list(lab, authors):
    public = await publish(lab, authors, PICTURES[:2])
    plain = authors.batch(SUBMITTER, PICTURES[:3])  # its last image was never uploaded
    await authors.mine(lab, plain)
    await counted(lab, 1, (plain, "not-uploaded"))
    copies_on(lab, PICTURES[0].file_hash)[0].unlink()
    await lab.node.hub.images.upkeep.survey()
    await counted(lab, 0, (public, "lost"), (plain, "lost"))
    warnings = [item for item in await findings(lab) if item.name == "data sets"]
    (for_plain,) = (item.advice for item in warnings if plain.id.hex() in item.found)
    (for_public,) = (item.advice for item in warnings if public.id.hex() in item.found)
    assert "--upload-only" not in for_plain
    assert "a copy of the other batch" in for_plain
    assert "--upload-only`" in for_public
    assert not any(
        "--upload-only" in (item.advice or "") for item in await findings(lab) if item.name != "data sets"
    )
    assert await offer(lab, PICTURES[0]) == 200
    await counted(lab, 1, (plain, "not-uploaded"))


@pytest.mark.parametrize("sets", [1, 17])
async def test_licence_that_outlives_its_set_is_no_sign_of_an_upload(lab, authors, start, sets):
    first = await publish(lab, authors, PICTURES[:1], b"licence")
    gated = [
        await register(lab, authors, SUBMITTER, PICTURES[1:2], b"licence", b"%d" % at) for at in range(sets)
    ]
    async with start(lab) as library:
        await counted(library, 1, *((batch, "not-uploaded") for batch in gated))
        await picture_command(library, "hide", first.id.hex(), "--delete", "--yes")
        await library.until(lambda: len(kept(library)) == 2 * sets)
        await library.node.hub.images.upkeep.count()
        assert {item.state for item in library.node.status().data_sets.others} == {"not-uploaded"}


async def test_peer_that_connects_anew_for_each_turn_does_not_keep_a_mirror_from_the_lab(
    lab, authors, start, monkeypatch
):
    monkeypatch.setattr(sources, "TURN_SECONDS", 0.1)
    monkeypatch.setattr(attempt, "SHARE_SECONDS", 0.1)
    monkeypatch.setattr(sources.SetSource, "is_slow", False)
    batch = await register(lab, authors, SUBMITTER, PICTURES[:1], TABLE)
    async with start(lab) as library, AsyncExitStack() as stack:
        await counted(library, 0, (batch, "not-uploaded"))
        peers = (stack.enter_async_context(peer_of(library, authors.genesis, f"peer {at}")) for at in count())

        turns = []

        async def send_zeros():
            peer = await next(peers)
            while await receive(peer, GetSetFiles):
                assert {await offer(lab, PICTURES[0]), await put(lab, batch, TABLE)} == {200}
                successor = await next(peers)
                await asyncio.sleep(0.2)  # the line's speed
                await peer.send(SetFiles(sizes=((24 << 20).to_bytes(4, "big"),), data=bytes(CHUNK)))
                await peer.close()
                peer = successor
                turns.append(peer)

        sending = asyncio.create_task(send_zeros())
        await library.until(lambda: sending.done() or library.node.status().data_sets.whole)
        assert sending.cancel(), sending.exception()
        assert len(turns) < (24 << 20) // CHUNK // 2


async def test_upload_only_asks_about_a_lost_batch_only_if_it_was_kept_back(
    lab, authors, tmp_path, monkeypatch
):
    monkeypatch.setattr(holdings, "NAMED_MAX", 0)
    monkeypatch.setenv("FACECHAIN_API_TOKEN", TOKEN)
    public, kept_back = await publish(lab, authors, PICTURES[:1]), authors.batch(SUBMITTER, PICTURES[1:2])
    await authors.mine(lab, kept_back)
    await lab.until(lambda: lab.node.was_uploaded(public.id) and lab.node.was_uploaded(kept_back.id) is False)

    async def upload(picture):
        (copy := tmp_path / "copy.png").write_bytes(picture.data)
        options = ["--api", f"http://{lab.addresses.api}", "--data-dir", str(tmp_path / "nobody")]
        return await asyncio.to_thread(run, ["submit", "--batch", str(copy), "--upload-only", *options])

    for is_noticed in (False, True):
        copies_on(lab, PICTURES[0].file_hash)[0].unlink()
        if is_noticed:
            await lab.node.hub.images.upkeep.survey()
            await lab.node.hub.images.upkeep.count()
        assert await upload(PICTURES[0]) == 0
    assert await upload(PICTURES[1]) == 5
    assert copies_on(lab, PICTURES[0].file_hash)
    assert not copies_on(lab, PICTURES[1].file_hash)
