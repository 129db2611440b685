"""A private batch goes in at one node, and its viewer opens it at another."""

import asyncio

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from facechain.consensus.enums_and_permissions import Role
from facechain.node.keys.view_keys import public_bytes, write_view_key
from facechain.node.service import clock_ms
from support.chain import ADMIN, PRODUCER, ChainBuilder, keys, make_genesis
from support.commands import output
from support.live import TOKEN, live_node
from support.statements import grant
from support.submitting import images

(VIEWER,) = keys(1, start=800)


async def test_images_reach_their_viewer_through_nodes_that_cannot_read_them(
    tmp_path, data_dir, monkeypatch, capsys
):
    monkeypatch.setenv("FACECHAIN_API_TOKEN", TOKEN)
    genesis = make_genesis(
        time_ms=clock_ms() - 60_000,
        spacing_ms=200,
        heartbeat_ms=150,
        half_life_ms=60_000,
        future_limit_ms=7_000,
    )
    view_key, view_file, path = (
        X25519PrivateKey.generate(),
        tmp_path / "vera.pem",
        images(tmp_path / "images", 3),
    )
    write_view_key(view_file, view_key, None)
    granted = grant(Role.VIEWER, VIEWER, encryption_key=public_bytes(view_key))

    async def command(node, *arguments):
        address = ("--api", f"http://{node.addresses.api}")
        return await asyncio.to_thread(output, capsys, *arguments, *address)

    async with (
        # It dials nobody: a connection to a node that is just ending would stay open.
        live_node(tmp_path / "a", genesis, mining=PRODUCER, max_outbound=0) as first,
        live_node(tmp_path / "b", genesis, peers=[first]) as second,
    ):
        assert (await first.node.submit([ChainBuilder(genesis).statement(ADMIN, granted)]))[0].queued
        receipt = await command(
            first, "submit", "--batch", str(path), "--key", "sam", "--encrypt", "--wait", "1"
        )
        (batch,) = receipt["batches"]
        opened = await command(
            first, "view", "grant", batch, VIEWER.public.hex(), "--key", "sam", "--wait", "1"
        )
        fetched = second.node.peering.images.fetched
        await second.until(lambda: second.height >= opened["height"] and fetched.count == 3)
        shown = await command(
            second, "view", "show", batch, "--view-key", str(view_file), "--out", str(tmp_path / "seen")
        )
        assert (shown["images"], shown["missing"], shown["damaged"]) == (3, [], [])
    plain = {file.read_bytes() for file in path.iterdir()}
    assert {file.read_bytes() for file in (tmp_path / "seen").iterdir()} == plain
    for folder in ("a", "b"):
        kept = {file.read_bytes() for file in (tmp_path / folder).glob("objects/**/*") if file.is_file()}
        assert len(kept) == 3
        assert not kept & plain
