"""A batch's page as a data set, the search for models, and the overview on the network's page."""

import html
import re
import shlex
from collections import Counter
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest

from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS
from facechain.consensus.enums_and_permissions import Role, StageType
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.portraits.labels import requested_columns
from facechain.media.portraits.options import PortraitOptions
from support.api import serve, write_objects
from support.chain import ADMIN, STRANGER, SUBMITTER, make_batch, make_stage, seed
from support.made_up_portraits import CLUSTERS, SEED, TERMS, record_of, register_portraits
from support.pictures import make_picture
from support.statements import grant

FOUR = PortraitOptions(per_person=4)
PARTS = ([400, 401, *range(403, 430)], range(430, 540))
"""A filter took out one image, and person 107 has images in both parts."""
INDICES = [*PARTS[0], *PARTS[1]]


def shown(page: str) -> list[int]:
    """Return the generator index of each tile."""
    known = {record_of(index).pixel_hash.hex(): index for index in INDICES}
    return [known[digest] for digest in re.findall(r'href="../image/(\w+)"', page)]


def commands(page: str) -> list[list[str]]:
    """Return a page's commands, apart from the check that every image's page has."""
    found = [line for line in re.findall(r'<p class="command">(.*?)</p>', page) if " IMAGE " not in line]
    return [shlex.split(html.unescape(re.sub("<.*?>", "", line))) for line in found]


async def test_search_finds_an_author_by_a_part_of_the_name() -> None:
    async with serve() as served:
        await served.node.put(
            ADMIN, replace(grant(Role.SUBMITTER, STRANGER), note="name: Vision Lab, Example University")
        )
        await served.node.seal(2)
        assert STRANGER.public.hex() in await served.page("/search?q=vision+lab")
        assert "datasets?q=nobody" in await served.page("/search?q=nobody", status=404)


async def test_each_part_shows_the_whole_data_set() -> None:
    async with serve() as served:
        parts = await register_portraits(served.node, PARTS, FOUR)
        group = parts[0].header.batch.group.hex()
        link = f"{served.server.url}/statement/{group}?network={served.node.chain.network_id.hex()}"
        rows = [requested_columns(SEED, index, FOUR) for index in INDICES]
        for path in (f"/statement/{parts[1].id.hex()}", f"/search?q={group}"):
            page = await served.page(path)
            assert "<h1>139 images from portraits" in page
            assert html.escape(TERMS) in page
            assert "<dt>People</dt><dd>35</dd>" in page
            make_up = re.findall(r'#images">([^<]+)</a> <svg.*?"number">(\d+)', page)
            assert {value: int(count) for value, count in make_up} == Counter(
                row[name] for row in rows for name in ("age", "sex", "skin")
            )
            people = [shown(row) for row in page.split('<div class="person">')[1:]]
            assert (len(people), people[0], people[7]) == (12, [400, 401, 403], [428, 429, 430, 431])
            assert commands(page) == [["facechain", "fetch", link]]
            assert "--regenerate" in page
            assert page.count(served.node.chain.tree.tip.hash.hex()[:8]) <= 1


async def test_person_whose_portraits_are_all_removed_has_labelled_tiles() -> None:
    async with serve() as served:
        (part,) = await register_portraits(served.node, [range(400, 404)], PortraitOptions(per_person=2))
        await served.node.put(SUBMITTER, Erasure(batch=part.id, record=0).payload())
        await served.node.put(SUBMITTER, Retract(target=part.id, record=1, reason=""))
        await served.node.seal()
        _, removed, missing = (await served.page(f"/statement/{part.id.hex()}")).split('<div class="person">')
        assert re.findall(r'class="face absent [^>]*: (\w+)"', removed) == ["erased", "withdrawn"]
        assert "listed as links" not in removed
        assert "listed as links" in missing


@pytest.mark.parametrize("options", [FOUR, PortraitOptions.parse(["age=20-29,70+"])])
async def test_filters_select_exactly_the_matching_images_on_all_pages(options: PortraitOptions) -> None:
    rows = {at: {**requested_columns(SEED, at, options), "cluster": at % CLUSTERS} for at in INDICES}
    async with serve() as served:
        path = f"/statement/{(await register_portraits(served.node, PARTS, options))[0].id.hex()}"
        person = {"person": rows[430]["person"]}
        for wanted in ({}, {"age": "70+"}, {"sex": "male", "smile": "yes"}, {"cluster": 0}, person):
            found, following = [], [urlencode({"skin": "", **wanted})]
            while following:
                page = await served.page(f"{path}?{html.unescape(following[0])}")
                found += shown(page)
                following = re.findall(r'\?([^"]+)#images" rel="next"', page)
            assert found == [at for at, row in rows.items() if wanted.items() <= row.items()] != []
        assert "No images match" in await served.page(f"{path}?cluster=70000")
        assert "female, male" in await served.page(f"{path}?sex=x", status=400)


@pytest.mark.parametrize("how", [{"public": False}, {"sampling": "later-rules"}, {"per_person": "0"}])
async def test_private_batch_and_unknown_rules_give_no_labels_and_no_proof(how: dict) -> None:
    async with serve() as served:
        path = f"/statement/{(await register_portraits(served.node, PARTS, FOUR, **how))[0].id.hex()}"
        page = await served.page(path)
        assert not re.search("female|Person|People|Composition|--regenerate", page)
        assert await served.page(f"{path}?sex=male&person=100") == page
        assert [words[1] for words in commands(page)] == (["fetch"] if how.get("public", True) else [])
        assert commands(await served.page(f"/image/{record_of(400).pixel_hash.hex()}")) == []


async def test_image_page_shows_the_proving_command_only_for_the_built_in_model() -> None:
    async with serve() as served:
        await register_portraits(served.node, [[400]], FOUR)
        await register_portraits(served.node, [[401]], FOUR, weights=seed("only named portraits"))
        built_in, other = (record_of(index).pixel_hash.hex() for index in (400, 401))
        url, host = f"{served.server.url}/image/{built_in}", "a;b$(c)"
        async with served.session.get(url, headers={"Host": host}) as response:
            page = await response.text()
        assert commands(page)[0][:4] == ["facechain", "audit", built_in, "--regenerate"]
        assert '"http://a%3Bb%24%28c%29"' in html.unescape(page)
        assert commands(await served.page(f"/image/{other}")) == []


async def test_proving_command_names_the_file_that_the_page_shows(tmp_path: Path) -> None:
    """A record may pair a portrait's pixel hash with the file of a photograph."""
    record = record_of(400)
    async with serve(objects=tmp_path) as served:
        await register_portraits(served.node, [[400]], FOUR)
        write_objects(tmp_path, (SimpleNamespace(file_hash=record.file_hash, data=make_picture(1).data),))
        assert (
            commands(await served.page(f"/image/{record.pixel_hash.hex()}"))[0][2] == record.file_hash.hex()
        )


async def test_terms_of_the_generator_come_before_those_of_the_named_model() -> None:
    async with serve() as served:
        (batch,) = await register_portraits(
            served.node, [[400]], FOUR, checkpoint_sha256=min(CELEBA_GENERATORS)
        )
        for path in (f"/statement/{batch.id.hex()}", f"/image/{record_of(400).pixel_hash.hex()}"):
            assert f"{CELEBA_TERMS}; the author also states" in await served.page(path)


async def test_withdrawn_part_is_labelled_and_not_offered() -> None:
    async with serve() as served:
        first, second = await register_portraits(served.node, PARTS, FOUR)
        await served.node.put(SUBMITTER, Retract(target=second.id, record=None, reason="a mistake"))
        await served.node.seal()
        page = await served.page(f"/statement/{first.id.hex()}?person=107")
        assert len(shown(page)) == 2
        assert 'class="against"' in await served.page(f"/statement/{first.id.hex()}")
        assert commands(await served.page(f"/statement/{second.id.hex()}")) == []


async def test_part_that_is_shown_alone_says_so() -> None:
    async with serve() as served:
        first, *_ = await register_portraits(served.node, PARTS, FOUR, sent=1)
        page = await served.page(f"/statement/{first.id.hex()}")
        assert "only part 1 of 2" in page
        assert shown(page) == PARTS[0]
        assert "fetches only part 1" in page


async def test_search_finds_models_by_name() -> None:
    async with serve() as served:
        (batch,) = await register_portraits(served.node, PARTS[:1], FOUR)
        page = await served.page("/search?q=Portrait")
        assert "<h1>Model portraits" in page
        assert f'statement/{batch.id.hex()}">29 images from portraits' in page
        unregistered = seed("an image").hex()
        for name in ("<b>better</b> portraits", unregistered, "1"):
            await served.node.put(SUBMITTER, make_stage(StageType.TRAINING, name=name))
        await served.node.seal()
        listed = re.findall(r'href="./model/\w+">(.*?)</a>', await served.page("/search?q=portraits"))
        assert listed == ["portraits", "&lt;b&gt;better&lt;/b&gt; portraits"]
        both = await served.page("/search?q=1")
        assert 'href="./block/1"' in both
        assert 'href="./model/' in both
        await served.page(f"/search?q={unregistered}", status=404)
        await served.page(f"/model/{batch.id.hex()}", status=404)


async def test_network_page_shows_images_intervals_and_waiting_statements() -> None:
    async with serve() as served:
        assert "none yet" in await served.page("/network")
        await register_portraits(served.node, PARTS, FOUR)
        waiting = await served.node.put(SUBMITTER, *make_batch(3))
        page, tip = await served.page("/network"), served.node.chain.tree.tip
        assert '<dt>Registered images</dt><dd><a href="./gallery">139</a>' in page
        assert '"Images per block, oldest first: 29, 110"' in page
        assert f'"Block intervals, oldest first: {(tip.time_ms - tip.parent.time_ms) / 1000:.1f}"' in page
        assert "<dt>Pending statements</dt><dd>1 " in page
        assert f'statement/{waiting.id.hex()}">Image batch (3 images)' in page
