"""A batch's page, the list and the zip agree about the whole set, however many parts it has."""

import html
import io
import random
import re
import zipfile
from dataclasses import replace
from urllib.robotparser import RobotFileParser

import aiohttp
import numpy as np
import pytest

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL, REPLACED_FACES_DETAIL
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Checkpoint, Retract
from facechain.consensus.state import StateView
from facechain.consensus.statement import group_id
from facechain.consensus.withhold_or_erase_requests import Erasure, FileState
from facechain.node.api.handlers.server_config_and_context import ApiConfig
from facechain.node.api.views import batch_proof
from facechain.node.http_server import ApiServer
from facechain.node.image_store.due.unservable_files import WithheldFiles
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from facechain.node.index.chain_index import ChainReader, RecordPlace
from facechain.node.proofs.file_serving_status import FileStates
from facechain.node.proofs.revocation_status import RevocationReader
from support.api import TOKEN, Served, write_objects
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_stage
from support.lone_node import LoneNode
from support.pictures import describe, encode_png, make_picture, picture_batch


@pytest.fixture
async def served(tmp_path):
    """A node whose operator hides what is in the folder `hidden`."""
    async with LoneNode() as node, aiohttp.ClientSession() as session:
        folders = ImageFolders.at(tmp_path / "objects", fetched_bytes=0)
        images = replace(folders, hidden=WithheldFiles(node.chain, tmp_path / "hidden"))
        config = ApiConfig(token=TOKEN, objects=tmp_path / "objects", images=images)
        async with ApiServer(node, config) as server:
            yield Served(node=node, server=server, session=session)


@pytest.fixture
def publish(served, tmp_path):
    async def register(parts, *, key=SUBMITTER, model=(), sent=None, **details):
        """Register lists of images as the parts of one batch, and return the parts' ids."""
        trained = await served.node.put(key, make_stage(StageType.TRAINING, **dict(model)))
        stage = await served.node.put(key, make_stage(StageType.CLUSTERING, **details))
        batches = [picture_batch(part, model=trained.id, clustering=stage.id) for part in parts]
        group, ids = group_id(header.records_root for _, header in batches), []
        for index, (payload, header) in enumerate(batches[:sent]):
            placed = replace(header, group=group, part_index=index, part_count=len(parts))
            ids.append((await served.node.put(key, payload, placed)).id)
            write_objects(tmp_path / "objects", parts[index])
            if index % 50 == 49:
                await served.node.seal()
        await served.node.seal()
        return ids

    return register


async def mine(served, payload, key=SUBMITTER):
    await served.node.put(key, payload)
    await served.node.seal()


async def finalize(served):
    tip = served.node.chain.tree.tip
    await mine(served, Checkpoint(height=tip.height, block_hash=tip.hash), ADMIN)


def words(page):
    return " ".join(
        html.unescape(re.sub("<[^>]+>", "", page.partition("<main")[2])).replace("\u202f", "").split()
    )


async def zipped(served, batch):
    """Return the images in a batch's zip, or none if it is refused."""
    async with served.session.get(f"{served.server.url}/v1/batches/{batch.hex()}/dataset.zip") as answer:
        if answer.status in {404, 410}:
            return []
        with zipfile.ZipFile(io.BytesIO(await answer.read())) as archive:
            return [archive.read(name) for name in archive.namelist() if name.startswith("images/")]


async def test_thousand_parts_are_one_data_set(served, publish, tmp_path):
    large = [make_picture(number, side=128) for number in range(1000, 1010)]
    parts = [
        large,
        *([describe(encode_png(np.full((8, 8, 3), (*divmod(at, 256), 0), np.uint8)))] for at in range(999)),
    ]
    ids = await publish(parts, title="Crops")
    await mine(served, Erasure(batch=ids[1]).payload())
    await mine(served, Retract(target=ids[500], record=None, reason=""))
    hide(tmp_path / "hidden", parts[999][0].file_hash)
    page = await served.page(f"/statement/{ids[1].hex()}")
    files = [image.data for at, part in enumerate(parts) if at not in {1, 500, 999} for image in part]
    assert "1006 of 1009 images are available here. Left out: 1 withdrawn, 1 erased, 1 hidden" in words(page)
    assert ("<h1><bdi>Crops" in page, "dataset.zip" in page, "does not show" in page) == (True, True, False)
    (listed,) = (await served.get("/v1/datasets"))["data_sets"]
    assert listed["available_images"] == len(files) == 1006
    assert listed["download_bytes"] == pytest.approx(sum(map(len, files)), rel=0.05)


def removed_by_rule(served, batch, pictures):
    """Ask for each image of a batch, without any cache, whether it is withdrawn and whether it is erased."""
    with served.node.chain.snapshot() as chain:
        place, revocations = chain.place_of(batch), RevocationReader(chain, StateView(chain.reader))
        withdrawn, erased = [], []
        for at, item in enumerate(pictures):
            if (
                revocations.in_list(RecordPlace(place.height, place.index, at), item.pixel_hash)
                is Result.WITHDRAWN
            ):
                withdrawn.append(at)
            is_named = not chain.erasures_of(batch).keys().isdisjoint((at, None))
            if is_named or FileStates().state(chain, item.file_hash) is FileState.ERASED:
                erased.append(at)
    return withdrawn, erased


@pytest.mark.parametrize("seed", range(4))
async def test_summary_follows_every_change_to_batches_that_share_images(served, publish, tmp_path, seed):
    chance, pictures, batches = random.Random(seed), list(map(make_picture, range(12))), {}
    await publish([pictures[:1]], key=PRODUCER, model=[("files", "unpublished")])
    withheld = WithheldFiles(served.node.chain, tmp_path / "hidden")
    for step in range(10):
        if step % 3 == 0:
            chosen = chance.sample(pictures, 5)
            batches[(await publish([chosen]))[0]] = chosen
        else:
            batch, record = chance.choice(list(batches)), chance.choice([None, 0, 1, 2, 3])
            change = chance.choice(
                [
                    Retract(target=batch, record=record, reason=""),
                    Erasure(batch=batch, record=record).payload(),
                    None,
                ]
            )
            if change is not None:
                await mine(served, change, ADMIN if step % 2 else SUBMITTER)
            elif record is None:
                hide_statement(tmp_path / "hidden", batch)
            else:
                hide(tmp_path / "hidden", batches[batch][record].file_hash)
        for listed in (await served.get("/v1/datasets"))["data_sets"]:
            batch, gone = (
                bytes.fromhex(listed["id"]),
                await served.get(f"/v1/batches/{listed['id']}/withdrawals"),
            )
            assert (gone["withdrawn"], gone["erased"]) == removed_by_rule(served, batch, batches[batch])
            removed = {*gone["withdrawn"], *gone["erased"]}
            left = [
                item.data
                for at, item in enumerate(batches[batch])
                if at not in removed and item.file_hash not in withheld
            ]
            assert (listed["removed_images"], listed["available_images"]) == (len(removed), len(left))
            assert await zipped(served, batch) == left


async def test_proof_is_made_again_only_when_it_would_say_more(served, publish, monkeypatch):
    (first, second), made, make = (
        await publish([[make_picture(1)], [make_picture(2)]]),
        [],
        batch_proof.batch_evidence,
    )
    monkeypatch.setattr(batch_proof, "batch_evidence", lambda *given: made.append(1) or make(*given))
    for change, proofs, images in (
        (served.node.seal, 1, 2),
        (served.node.seal, 1, 2),
        (lambda: finalize(served), 2, 2),
        (lambda: publish([[make_picture(3)]]), 2, 2),
        (lambda: mine(served, Erasure(batch=first).payload()), 3, 1),
    ):
        await change()
        await served.get_bytes(f"/v1/batches/{second.hex()}/batch.fcproof")
        assert (len(await zipped(served, first)), len(made)) == (images, proofs)
    monkeypatch.setattr(batch_proof, "MANY_PARTS", 1)
    for waited_ms, proofs in ((0, 3), (batch_proof.MANY_PARTS_KEPT_MS, 4)):
        served.node.clock.now_ms += waited_ms
        await finalize(served)
        assert (len(await zipped(served, first)), len(made)) == (1, proofs)


@pytest.mark.parametrize("model", [(), [("files", "unpublished")]])
async def test_images_are_not_looked_up_again_after_an_erasure_elsewhere(served, publish, monkeypatch, model):
    picture, asked, find = make_picture(1), [], ChainReader.claims_of_pixels
    (old,) = await publish([[make_picture(0)]])
    await publish([[picture]], model=model, replaces=old.hex())
    before = await served.get(f"/v1/batches/{old.hex()}/versions")
    await mine(served, Erasure(batch=(await publish([[make_picture(2)]]))[0]).payload())
    monkeypatch.setattr(
        ChainReader, "claims_of_pixels", lambda *given, **more: asked.append(given[1]) or find(*given, **more)
    )
    assert await served.get(f"/v1/batches/{old.hex()}/versions") == before
    assert (before["replaced"], picture.pixel_hash in asked) == (True, False)


async def test_unfinished_hidden_or_erased_version_is_not_named(served, publish, tmp_path):
    parts = [[make_picture(1)], [make_picture(2)]]
    first = (await publish(parts))[0].hex()
    (unfinished,) = await publish(parts, sent=1, title="Secret", replaces=first)
    await served.get(f"/v1/batches/{unfinished.hex()}/parts", status=404)
    (hidden,), (erased,) = [
        await publish([[make_picture(at)]], title="Secret", replaces=first) for at in (3, 4)
    ]
    assert "Secret" in await served.page(f"/statement/{first}")
    hide_statement(tmp_path / "hidden", hidden)
    await mine(served, Erasure(batch=erased).payload())
    assert not re.search("Secret|newer version", await served.page(f"/statement/{first}"))


@pytest.mark.parametrize(
    "model, claim",
    [
        ((), "AI-generated"),
        ([COMPOSITE_DETAIL], "partly AI-generated"),
        ([REPLACED_FACES_DETAIL], "photographs with replaced faces"),
    ],
)
async def test_first_sentence_has_the_claim_and_its_author(served, publish, model, claim):
    (batch,) = await publish([[make_picture(1), make_picture(2)]], model=model)
    sentence = words(await served.page(f"/statement/{batch.hex()}")).partition(".")[0]
    assert f"These images were registered as {claim} by {SUBMITTER.public.hex()[:6]}" in sentence


async def test_citation_keeps_a_title_as_text_and_the_face_and_preview_work_elsewhere(served, publish):
    (batch,) = await publish([[make_picture(1)]], title="50% } \\input <i>")
    page = await served.page(f"/statement/{batch.hex()}")
    assert r"title = {{50\% \textbraceright{} \textbackslash{}input <i>}}" in words(page)
    for url in (
        re.search('<img src="(.*?)"', words(page))[1],
        re.search('og:image" content="(.*?)"', page)[1],
    ):
        async with served.session.get(url) as answer:
            assert (answer.status, answer.headers["Cross-Origin-Resource-Policy"]) == (200, "cross-origin")
    robots = RobotFileParser()
    robots.parse((await served.page("/robots.txt")).splitlines())
    paths = (f"/statement/{batch.hex()}", f"/v1/batches/{batch.hex()}/dataset.zip")
    assert [robots.can_fetch("any", path) for path in paths] == [True, False]


async def test_menu_behind_a_proxy_leads_to_a_network_page_without_peers(served):
    assert 'href="./network"' in await served.page("/")
    async with served.session.get(served.server.url, headers={"Host": "node.example"}) as answer:
        assert 'href="./about"' in await answer.text()
    page = await served.page("/about")
    assert ('id="roles"' in page, 'id="peers"' in page) == (True, False)
