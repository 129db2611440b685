"""The strip of the newest blocks, what the pages say about peers, and a block's page."""

import re

from facechain.consensus.payloads import Checkpoint, Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.explorer import block_strip
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from facechain.node.maintenance import prune
from facechain.node.wire import connection
from support.api import TOKEN, bearer, register, serve, write_objects
from support.chain import ADMIN, SUBMITTER, ChainBuilder
from support.file_requests import Authors, ask
from support.live import live_node
from support.pictures import make_picture, picture_batch


def tiles(page):
    """Return the markup of each tile of the strip by its height."""
    strip = page.partition('<ol class="chain"')[2].partition("</ol>")[0]
    return {int(height): tile for height, tile in re.findall(r'(?s)<li id="s(\d+)"(.*?)</li>', strip)}


def faces(page):
    return set(re.findall(r"thumbnail/(\w+)", "".join(tiles(page).values())))


async def test_strip_links_blocks_folds_empty_ones_and_marks_finality():
    async with serve() as served:
        await register(served.node)
        await served.node.seal(4)
        active = served.node.chain.tree.active
        assert "No block is final yet" in await served.page("/")
        await served.node.put(ADMIN, Checkpoint(height=4, block_hash=active[4].hash))
        await served.node.seal()
        nonce = (await served.get("/v1/blocks/1"))["nonce"]
        for path in ("/", "/network", "/about"):
            shown = tiles(await served.page(path))
            assert list(shown) == [7, 4, 1, 0]
            assert "Not final yet" in shown[7]
            assert "Final from here" in shown[4]
            for height, previous in ((7, 4), (4, 1), (1, 0)):
                assert f'href="./block/{active[previous].hash.hex()}"' in shown[height]
            assert "5 images" in shown[1]
            assert f"<code>{nonce}</code>" in shown[1]


async def test_closed_node_says_what_its_operator_must_do_before_a_node_joins():
    for is_closed in (False, True):
        async with (
            serve(read_token=is_closed) as served,
            served.session.get(f"{served.server.url}/network", headers=bearer(TOKEN)) as response,
        ):
            before_command, command, _ = (await response.text()).partition("facechain node start --peers")
        assert command
        assert ("mirror_peers" in before_command) == is_closed


async def test_strip_leaves_out_images_that_are_withheld(tmp_path):
    objects, hidden = tmp_path / "objects", tmp_path / "hidden"
    folders = ImageFolders.at(objects, fetched_bytes=0, hidden=hidden)
    pictures, private = [make_picture(number) for number in range(4)], make_picture(9)
    digests = [item.file_hash.hex() for item in pictures]
    write_objects(objects, (*pictures, private))
    async with serve(objects=objects, images=folders) as served:
        await served.node.put(SUBMITTER, *picture_batch([private], public=False))
        batch = await served.node.put(SUBMITTER, *picture_batch(pictures))
        await served.node.seal()
        assert faces(await served.page("/")) == set(digests)
        await served.node.put(SUBMITTER, Retract(target=batch.id, record=0, reason=""))
        await served.node.put(SUBMITTER, Erasure(batch=batch.id, record=1).payload())
        await served.node.seal()
        assert faces(await served.page("/")) == set(digests[2:])
        assert f"thumbnail/{digests[0]}" not in await served.page("/block/1")
        hide(hidden, pictures[2].file_hash)
        assert faces(await served.page("/network")) == {digests[3]}
        hide_statement(hidden, batch.id)
        assert not faces(await served.page("/network"))


async def test_strip_is_built_once_for_each_tip(monkeypatch):
    searched = []
    monkeypatch.setattr(block_strip, "_faces", lambda *arguments: searched.append(arguments[-1]) or ())
    async with serve() as served:
        await register(served.node)
        for path in ("/", "/network", "/about"):
            await served.page(path)
        assert searched == [1]
        await served.node.seal()
        await served.page("/network")
        assert searched == [1, 1]


async def test_block_page_shows_nonce_target_and_signature_unfolded():
    async with serve() as served:
        await served.node.seal()
        block = await served.get("/v1/blocks/1")
        unfolded = (await served.page("/block/1")).partition("<details>")[0]
        assert f"<dt>Nonce</dt><dd><code>{block['nonce']}</code>" in unfolded
        assert block["target"] in unfolded
        assert block["seal"] in unfolded


async def test_pruned_block_is_not_said_to_be_empty():
    async with serve() as served:
        await register(served.node)
        await served.node.put(ADMIN, Checkpoint(height=2, block_hash=served.node.chain.tree.tip.hash))
        await served.node.seal()
        prune.prune_store(served.node.chain.store, 1)
        assert "pruned on this node" in tiles(await served.page("/"))[1]
        page = await served.page("/block/1")
        assert "This node has pruned" in page
        assert "no statements" not in page
        assert "0 statements" not in page


async def test_peer_at_the_same_height_on_another_branch_does_not_follow_this_chain(tmp_path, monkeypatch):
    authors = Authors()
    rival = ChainBuilder(authors.genesis)
    async with live_node(tmp_path / "a", authors.genesis) as node:
        await authors.mine(node, authors.batch(SUBMITTER, [make_picture(0)]))
        assert b"No peers are connected" in (await ask(node, "/about"))[1]
        async with live_node(tmp_path / "rival", authors.genesis) as other:
            await other.node.submit_block(rival.mine())
        async with live_node(tmp_path / "rival", authors.genesis, peers=[node]) as other:
            await node.until(lambda: [peer.height for peer in node.node.peers()] == [1])
            assert b"0 of 1 peer follows this chain" in (await ask(node, "/about"))[1]
            await other.node.submit_block(rival.mine())
            await node.until(lambda: node.height == 2)
            page = (await ask(node, "/about"))[1].decode()
            assert "1 of 1 peer follows this chain" in page
            assert node.node.peers()[0].address not in page
            monkeypatch.setattr(connection, "SILENT_PING_INTERVALS", 0)
            await node.until(lambda: node.node.status().following_peers == 0)


async def test_peer_that_changes_to_this_chain_is_counted_at_once(tmp_path):
    """A peer reports a longer chain only every 10 s, so without a wait it would still count as on its old branch."""
    authors = Authors()
    rival = ChainBuilder(authors.genesis)
    async with (
        live_node(tmp_path / "a", authors.genesis) as node,
        live_node(tmp_path / "rival", authors.genesis) as other,
    ):
        for number in range(2):
            await authors.mine(node, authors.batch(SUBMITTER, [make_picture(number)]))
        throttle = other.node.hub.sync._news
        throttle._least_seconds = 10**6
        await other.node.submit_block(block := rival.mine())
        await other.until(lambda: throttle.reported_tip == block.hash)
        await other.node.peer_control.add(node.addresses.peer.host, node.addresses.peer.port)
        await node.until(lambda: node.node.status().following_peers == 1)
