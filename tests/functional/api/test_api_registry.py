"""Browsing the registry by the API: lists with filters and pages, the images of a batch, many look-ups at once."""

import json
from pathlib import Path

from facechain.client import ImageStatus, NodeApi
from facechain.client.base.responses import Fields
from facechain.consensus.audit.declared_image_kind import (
    COMPOSITE_DETAIL,
    COVERED_FACES_DETAIL,
    REPLACED_FACES_DETAIL,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Retract
from support.api import TOKEN, register, serve
from support.chain import SUBMITTER, make_stage
from support.lone_node import LoneNode
from support.pictures import make_picture, picture_batch


async def test_batches_and_stages_are_listed_newest_first_page_by_page() -> None:
    async with serve() as served:
        first = await register(served.node)
        second = await register(served.node, start=5)
        listed = await served.get("/v1/stages?step=image-batch")
        assert [item["id"] for item in listed["stages"]] == [second.batch.id.hex(), first.batch.id.hex()]
        assert listed["stages"][0]["batch"]["record_count"] == 5
        models = (await served.get(f"/v1/stages?step=training&author={SUBMITTER.public.hex()}"))["stages"]
        assert [item["stage"]["name"] for item in models] == ["blob-gan", "blob-gan"]
        assert (await served.get(f"/v1/stages?author={'00' * 32}"))["stages"] == []
        seen, before = [], None
        while before != 0:
            page = await served.get("/v1/stages?limit=3" + (f"&before={before}" if before else ""))
            seen += [item["id"] for item in page["stages"]]
            before = page["next_before"] or 0
        every = (await served.get("/v1/stages?limit=100"))["stages"]
        assert seen == [item["id"] for item in every]
        assert len(every) == 14


async def test_images_of_a_batch_are_listed_by_number_and_by_cluster() -> None:
    async with serve() as served:
        found = await register(served.node, 7)
        path = f"/v1/batches/{found.batch.id.hex()}"
        await served.node.put(SUBMITTER, Retract(target=found.batch.id, record=2, reason="a mistake"))
        await served.node.seal()
        page = await served.get(f"{path}/images?first=1&limit=2")
        assert [item["index"] for item in page["images"]] == [1, 2]
        assert [item["result"] for item in page["images"]] == ["verified", "withdrawn"]
        assert page["images"][0]["pixel_hash"] == found.pictures[1].pixel_hash.hex()
        assert (page["next_first"], page["record_count"]) == (3, 7)
        clusters = (await served.get(f"{path}/clusters"))["clusters"]
        assert sum(item["images"] for item in clusters) == 7
        for item in clusters:
            name = item["cluster"]
            if name is not None:
                inside = (await served.get(f"{path}/images?cluster={name}"))["images"]
                assert (len(inside), inside[0]["index"]) == (item["images"], item["first"])
        assert (await served.get(f"/v1/batches/{found.training.id.hex()}/images", status=404))["error"][
            "code"
        ] == ("statement-not-found")


async def test_many_hashes_are_looked_up_in_one_request() -> None:
    async with serve() as served:
        found = await register(served.node)
        hashes = [found.pictures[0].pixel_hash.hex(), "ab" * 32, found.pictures[1].file_hash.hex()]
        body = json.dumps({"hashes": hashes}).encode()
        status, answer, _ = await served.post(
            body, content_type="application/json", token=None, path="/v1/look-ups"
        )
        assert status == 200
        assert [item["hash"] for item in answer["images"]] == hashes
        known, missing, by_file = answer["images"]
        assert (known["result"], known["claims"]) == ("verified", 1)
        assert known["first"]["batch"] == by_file["first"]["batch"] == found.batch.id.hex()
        assert (missing["result"] in {"not-found", "cannot-tell"}, missing["claims"]) == (True, 0)
        for wrong in ({"hashes": []}, {"hashes": ["x"]}, {"hashes": [1]}, {"hashes": "ab"}, {}):
            status, _, _ = await served.post(
                json.dumps(wrong).encode(), content_type="application/json", path="/v1/look-ups"
            )
            assert status == 400, wrong


async def test_a_brief_look_up_omits_unregistered_hashes_and_the_client_restores_them() -> None:
    async with serve() as served, NodeApi(served.server.url) as client:
        first, second = (picture.pixel_hash for picture in (await register(served.node)).pictures[:2])
        hashes = [first, b"a" * 32, b"b" * 32, second, b"c" * 32, first]
        content = {"hashes": [digest.hex() for digest in hashes]}
        whole = await client.call("POST", "/v1/look-ups", content=content)
        brief = await client.call("POST", "/v1/look-ups", query={"brief": "true"}, content=content)
        assert brief["images"] == [whole["images"][at] for at in (0, 1, 3, 5)]
        assert await client.find(hashes) == tuple(
            ImageStatus.of(Fields.of("", item)) for item in whole["images"]
        )


async def test_look_ups_report_what_the_oldest_registration_declares_an_image_to_be() -> None:
    declared = {
        "generated": [],
        "partly-generated": [COMPOSITE_DETAIL],
        "replaced-faces": [REPLACED_FACES_DETAIL, COMPOSITE_DETAIL],
        "covered-faces": [REPLACED_FACES_DETAIL, COVERED_FACES_DETAIL],
    }
    pictures = [make_picture(number) for number in range(len(declared))]
    async with serve() as served:
        for count, (kind, details) in enumerate(declared.items(), start=1):
            stage = make_stage(StageType.TRAINING, name=kind, **dict(details))
            model = await served.node.put(SUBMITTER, stage)
            # Each batch also registers the images of the earlier ones again.
            await served.node.put(SUBMITTER, *picture_batch(pictures[:count], model=model.id))
            await served.node.seal()
        hashes = [*(picture.pixel_hash.hex() for picture in pictures), "ab" * 32]
        _, answer, _ = await served.post(
            json.dumps({"hashes": hashes}).encode(), content_type="application/json", path="/v1/look-ups"
        )
    *registered, unknown = answer["images"]
    assert [image["registered_as"] for image in registered] == list(declared)
    assert "registered_as" not in unknown


async def test_pages_of_listed_origins_may_read_and_no_others() -> None:
    museum = "https://museum.example"
    async with serve(origins=frozenset({museum})) as served:
        for origin, allowed in ((museum, museum), ("https://other.example", None)):
            url = f"{served.server.url}/v1/status"
            async with served.session.get(url, headers={"Origin": origin}) as response:
                assert response.headers.get("Access-Control-Allow-Origin") == allowed
                assert response.headers["Vary"] == "Origin"
                assert "Access-Control-Allow-Credentials" not in response.headers
        preflight = {
            "Access-Control-Request-Method": "GET",
            "Access-Control-Request-Headers": "authorization",
        }
        async with served.session.options(url, headers={"Origin": museum, **preflight}) as response:
            assert [name for name in response.headers if name.startswith("Access-Control-")] == []


async def test_answers_that_need_a_token_are_not_for_shared_caches(tmp_path: Path) -> None:
    async with serve(LoneNode(), objects=tmp_path, read_token=True) as served:
        found = await register(served.node)
        picture = found.pictures[0]
        assert (await served.put_object(picture.file_hash, picture.data))[0] == 201
        url = f"{served.server.url}/v1/objects/{picture.file_hash.hex()}"
        async with served.session.get(url, headers={"Authorization": f"Bearer {TOKEN}"}) as response:
            assert response.headers["Cache-Control"].startswith("private, ")


async def test_the_client_goes_from_page_to_page() -> None:
    async with serve() as served, NodeApi(served.server.url) as client:
        found = await register(served.node, 130)
        batches = [item async for item in client.steps("image-batch", author=SUBMITTER.public)]
        assert [(item.id, item.result) for item in batches] == [(found.batch.id, "verified")]
        assert len([item async for item in client.steps()]) == 7
        images = [item async for item in client.batch_images(found.batch.id)]
        assert [item.pixel_hash for item in images] == [picture.pixel_hash for picture in found.pictures]
        standing = await client.find([found.pictures[0].file_hash, bytes(32)])
        assert [item.claims for item in standing] == [1, 0]
