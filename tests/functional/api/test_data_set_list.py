"""The list of data sets in the API, the command and the explorer, and the page that a link leads to."""

import html
import re
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Retract
from facechain.consensus.statement import group_id
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.built_in_models import CELEBA, PORTRAITS
from facechain.media.portraits.options import PortraitOptions
from facechain.node.api.views.data_sets import DataSetReader
from facechain.node.explorer import network_activity
from facechain.node.index.chain_index import ChainReader
from facechain.node.maintenance import prune
from support.api import register, serve, write_objects
from support.api_thread import ApiThread
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_batch, make_genesis, make_stage, seed
from support.commands import failure, output
from support.made_up_portraits import TERMS, register_portraits

HOSTILE = "<i>$(x) new"


async def publish(node, title, *, model=None, **header):
    """Put a batch of two images into the mempool, with stages of its own as `produce` signs them."""
    model = model or await node.put(SUBMITTER, make_stage(StageType.TRAINING, name="gan"))
    generation = await node.put(SUBMITTER, make_stage(StageType.GENERATION, model.id))
    stage = await node.put(SUBMITTER, make_stage(StageType.CLUSTERING, generation.id, title=title))
    batch = make_batch(2, name=title, model=model.id, clustering=stage.id, **header)
    return await node.put(SUBMITTER, *batch)


def split_batch(count):
    parts = [
        make_batch(2, name=f"part {index}", part_index=index, part_count=count) for index in range(count)
    ]
    group = group_id(header.records_root for _, header in parts)
    return group.hex(), [(payload, replace(header, group=group)) for payload, header in parts]


async def listed(served, field="title", query=""):
    return [item[field] for item in (await served.get(f"/v1/datasets?{query}"))["data_sets"]]


async def test_only_published_batches_are_listed_and_pages_survive_a_new_block():
    async with serve() as served:
        node = served.node
        for title in ("Große Gruppe", "old people", "young people"):
            last = await publish(node, title)
        await publish(node, "private people", public=False)
        kept_back = await node.put(SUBMITTER, make_stage(StageType.TRAINING, files="unpublished"))
        await publish(node, "unpublished people", model=kept_back)
        await node.seal()
        page = await served.get("/v1/datasets?limit=2")
        assert (page["total"], page["data_sets"][0]["title"]) == (3, "young people")
        await publish(node, last.id.hex())
        await node.seal()
        assert await listed(served, query=f"before={page['next_before']}") == ["Große Gruppe"]
        assert await listed(served, query="q=PEOPLE+gan") == ["young people", "old people"]
        assert await listed(served, query="q=grosse") == ["Große Gruppe"]
        assert await listed(served, query=f"q={last.id.hex()[:12]}") == ["young people"]
        assert "<h1><bdi>old people" in await served.page("/search?q=old")


async def test_parts_are_one_data_set_even_across_keys_and_their_link_works_from_the_mempool_on():
    group, parts = split_batch(3)
    async with serve() as served:
        ids, link = [], f"/statement/{group}?network={served.node.chain.network_id.hex()}"
        for key, part in zip((SUBMITTER, PRODUCER, PRODUCER), parts, strict=True):
            assert await listed(served) == []
            ids.append((await served.node.put(key, *part)).id)
            assert "waiting for a block" in await served.page(link)
            await served.node.seal()
        assert await listed(served, "link") == [served.server.url + link]
        assert "<h1>6 images" in await served.page(link)
        assert "another network" in await served.page(f"/statement/{group}?network={'ab' * 32}", status=404)
        for whole in (group, ids[1].hex()):
            assert await served.get(f"/v1/batch-ids?prefix={whole[:13].upper()}") == {"ids": [whole]}
        await served.get(f"/v1/batch-ids?prefix={group[:11]}", status=400)
        await served.node.put(SUBMITTER, Retract(target=ids[0], record=None, reason=""))
        await served.node.put(PRODUCER, Erasure(batch=ids[1], record=0).payload())
        await served.node.seal()
        assert (await listed(served, "result"), await listed(served, "removed_images")) == (["verified"], [3])
        assert "facechain fetch" in await served.page(link)


async def test_copy_or_invented_group_does_not_take_over_an_id():
    group, parts = split_batch(2)
    async with serve() as served:
        for key in (SUBMITTER, PRODUCER):
            first, _ = [await served.node.put(key, *part) for part in parts]
            await served.node.seal()
        similar = bytes.fromhex(group[:12].ljust(64, "0"))
        await served.node.put(PRODUCER, *make_batch(group=similar, part_count=2))
        await served.node.seal()
        assert await listed(served, "short_id") == [first.id.hex()[:12], group[:12]]


async def test_list_follows_a_reorganisation():
    group, parts = split_batch(2)
    async with serve() as served:
        node, rival = served.node, ChainBuilder(served.node.genesis)
        for part in parts:
            await node.put(SUBMITTER, *part)
            await node.seal()
        assert await listed(served, "id") == [group]
        other = rival.batch(PRODUCER)
        blocks = [rival.mine([other]), *rival.mine_many(3)]
        node.clock.now_ms = blocks[-1].header.time_ms
        await node.chain_writer.add_blocks(blocks, lambda _: None)
        assert await listed(served, "id") == [other.id.hex()]
        await node.seal()
        assert await listed(served, "id") == [group, other.id.hex()]


async def test_pruned_batch_keeps_its_title_and_shows_a_withdrawn_model():
    async with serve() as served:
        batch = await publish(served.node, "Old")
        await served.node.seal(3)
        prune.prune_store(served.node.chain.store, 1)
        await served.node.put(SUBMITTER, Retract(target=batch.header.batch.model, record=None, reason=""))
        await served.node.seal()
        (item,) = (await served.get("/v1/datasets"))["data_sets"]
        assert (item["title"], item["pruned"], item["result"]) == ("Old", True, "withdrawn")
        for path in ("/datasets", f"/statement/{item['id']}"):
            page = await served.page(path)
            assert all(text in page for text in ("Old", "has pruned", '"badge bad">withdrawn'))


async def test_page_after_a_new_block_reads_no_block_of_other_batches(monkeypatch):
    async with serve() as served:
        model = await served.node.put(SUBMITTER, make_stage(StageType.TRAINING))
        for number in range(10):
            await listed(served)
            await publish(served.node, f"set {number}", model=model)
            await served.node.seal()
        heights, read = set(), ChainReader.statements_at
        monkeypatch.setattr(
            ChainReader, "statements_at", lambda chain, at: heights.add(at) or read(chain, at)
        )
        assert await listed(served, query="limit=1") == ["set 9"]
        assert heights == {1, 10}


async def test_batch_page_notes_a_withdrawn_evaluation_of_its_model():
    async with serve() as served:
        batch = await publish(served.node, "measured")
        stage = await served.node.put(SUBMITTER, make_stage(StageType.EVALUATION, batch.header.batch.model))
        await served.node.put(SUBMITTER, Retract(target=stage.id, record=None, reason=""))
        await served.node.seal()
        assert "Its evaluation stage was withdrawn" in await served.page(f"/statement/{batch.id.hex()}")
        assert await listed(served, "result") == ["verified"]


async def test_download_size_comes_from_files_or_from_the_built_in_generator(tmp_path):
    async with serve(objects=tmp_path) as served:
        pictures = (await register(served.node)).pictures
        await register_portraits(served.node, [[1, 2], [3]], PortraitOptions())
        assert await listed(served, "download_bytes") == [3 * PORTRAITS.file_bytes, None]
        write_objects(tmp_path, pictures)
        assert (await listed(served, "download_bytes"))[1] == sum(len(item.data) for item in pictures)
        assert (await listed(served, "terms"))[0] == TERMS


@pytest.mark.parametrize("public_url", [None, "https://node.example/faces"])
async def test_title_and_host_stay_text_in_pages_and_commands(public_url):
    async with serve(public_url=public_url) as served:
        path = f"/statement/{(await publish(served.node, HOSTILE)).id.hex()}"
        pages = [await served.page(path)]
        await served.node.seal()
        for address in ("/", "/datasets", "/gallery", path):
            async with served.session.get(served.server.url + address, headers={"Host": "a'$(b)"}) as answer:
                pages.append(await answer.text())
        for page in pages:
            assert "<bdi>&lt;i&gt;$(x) new</bdi>" in page
            assert f"account/{SUBMITTER.public.hex()}" in page
        command = html.unescape(re.sub("<.*?>", "", re.findall('"command">(.*?)</p>', pages[-1])[0]))
        node, network = public_url or "http://a%27%24%28b%29", served.node.chain.network_id.hex()
        assert command == f'facechain fetch "{node}{path}?network={network}"'


async def test_only_the_built_in_weights_get_the_figures_of_their_card():
    async with serve() as served:
        for how in ({}, {"weights": seed("only named portraits")}):
            (batch,) = await register_portraits(served.node, [[len(how)]], PortraitOptions(), **how)
            page = await served.page(f"/model/{batch.header.batch.model.hex()}")
            assert "No quality or privacy measurements" in page
            assert ("87.6%" in page) is (not how)


@pytest.mark.parametrize("facts, folder", [(PORTRAITS, "gan/assets/portraits"), (CELEBA, "gan/assets")])
def test_figures_of_a_built_in_model_are_in_its_card(facts, folder):
    card = (Path(__file__).parents[3] / folder / "MODEL_CARD.md").read_text(encoding="utf-8")
    assert [result for _, result in facts.figures if result not in card] == []


async def test_chart_of_images_outlasts_empty_blocks(monkeypatch):
    monkeypatch.setattr(network_activity, "BLOCKS_CHARTED", 2)
    async with serve() as served:
        await publish(served.node, "one")
        await publish(served.node, "two")
        await served.node.seal(4)
        assert '"Images per block, oldest first: 4"' in await served.page("/network")


def test_command_pages_marks_withdrawals_and_escapes_the_nodes_text(capsys, tmp_path, monkeypatch):
    async def fill(node):
        await publish(node, "new people")
        model = await node.put(SUBMITTER, make_stage(StageType.TRAINING))
        await publish(node, HOSTILE, model=model)
        await node.put(SUBMITTER, Retract(target=model.id, record=None, reason=""))
        await node.seal()

    # The chain admits no control characters, but a dishonest node can send them.
    view, lies = (
        DataSetReader.view,
        dict.fromkeys(("title", "author_name", "model", "terms"), "a\x1b[2J\u202e\nb"),
    )
    monkeypatch.setattr(DataSetReader, "view", lambda *given: view(*given) | lies)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path))
    with ApiThread(make_genesis(heartbeat_ms=0)) as node:
        assert output(capsys, "list", "--api", node.url)["data_sets"] == []
        node._call(fill(node.node))
        assert run(["list", "new", "--limit", "1", "--api", node.url]) == 0
        (line,) = capsys.readouterr().out.splitlines()
        assert line.isprintable()
        assert re.fullmatch(r'[0-9a-f]{12}  .*  WITHDRAWN: ".*"  \S+\?network=\w+', line)
        assert run(["list", "new", "--limit", "1", "--api", node.url, "--verbose"]) == 0
        out, err = capsys.readouterr()
        assert re.match("[0-9a-f]{12}  WITHDRAWN", out)
        assert [line.isprintable() for line in out.splitlines()] == [
            True
        ] * 8  # the author's key has a line of its own
        assert "?network=" in out
        assert "not been verified" in err
        (older,) = output(capsys, *shlex.split(err.partition("Next page: facechain")[2]))["data_sets"]
        assert (
            older["link"] == f"{node.url}/statement/{older['id']}?network={node.node.chain.network_id.hex()}"
        )
        with NodeClient(node.url) as client:
            (found,) = client.data_sets("people").data_sets
            assert found.to_json() == older
            assert client.ask(lambda api: api.batch_ids(found.short_id)) == [found.id]


def test_node_without_the_routes_is_explained(capsys, tmp_path):
    with ApiThread(make_genesis(heartbeat_ms=0), detect_only=True) as node:
        assert (
            "only checks images" in failure(capsys, "list", "--api", node.url, "--data-dir", str(tmp_path))[1]
        )
        with NodeClient(node.url) as client, pytest.raises(RefusedError, match="all 64 digits"):
            client.ask(lambda api: api.batch_ids("ab" * 6))


async def test_search_ignores_accents_letter_case_and_unicode_forms():
    titles = ("Visages d’été à Montréal", "Cafe\u0301 İstanbul")
    async with serve() as served:
        model = await served.node.put(SUBMITTER, make_stage(StageType.TRAINING, name="Générateur"))
        for title in titles:
            await publish(served.node, title, model=model)
        await served.node.seal()
        for words, at in (("MONTREAL", 0), ("Montre\u0301al d'ete", 0), ("café", 1), ("ｉstanbul", 1)):
            assert await listed(served, query=f"q={words}") == [titles[at]]
            assert titles[at] in await served.page(f"/datasets?q={words}")
            assert titles[at] in await served.page(f"/search?q={words}")
        assert len(await listed(served, query="q=generateur")) == 2
        assert "<h1>Model Générateur" in await served.page("/search?q=generateur")
        await served.page("/search?q=\u0301", status=404)
