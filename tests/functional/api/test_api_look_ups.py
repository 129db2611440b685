"""What a node tells of an image: by its hashes, its look and its watermark."""

import asyncio
from functools import partial

from facechain.consensus.enums_and_permissions import Role, RoleAction, StageType
from facechain.consensus.payloads import Attestation, Retract, RoleProposal
from facechain.media.pixels.perceptual_hashing import hamming
from facechain.media.watermark.registration_code import watermark_code
from facechain.node.api.base.chain_snapshot import SnapshotReader
from facechain.node.api.views.image_registrations import image_view
from facechain.node.proofs.related_statements import MEASUREMENTS_EACH
from support.api import register, serve
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_stage, seed
from support.pictures import altered, picture_batch

UNKNOWN = seed("never said").hex()


async def test_image_by_pixel_and_file_hash_lists_claims_oldest_first() -> None:
    async with serve() as served:
        told = await register(served.node)
        picture = told.pictures[2]
        payload, header = picture_batch([picture])
        again = await served.node.put(SUBMITTER, payload, header)
        await served.node.seal()
        answer = await served.get(f"/v1/images/{picture.pixel_hash.hex()}")
        first, second = answer["claims"]
        assert answer["matched"] == "pixel-hash"
        assert (first["batch"], second["batch"]) == (told.batch.id.hex(), again.id.hex())
        assert first["place"] == {"height": 1, "index": 6, "record": 2}
        assert (first["generator_index"], first["cluster"], first["confirmations"]) == (2, 2, 3)
        assert first["time"]["from_ms"] < first["time"]["until_ms"]
        assert first["model"]["name"] == "blob-gan"
        assert (second["model"], second["filter"]) == ("none", "none")
        assert (first["public"], first["retracted"], first["disputed"]) == (True, False, False)
        by_file = await served.get(f"/v1/images/{picture.file_hash.hex()}")
        assert by_file["matched"] == "file-hash"
        assert by_file["claims"] == answer["claims"]


async def test_an_image_is_told_as_its_view_says_whoever_asked_before() -> None:
    async with serve() as served:
        told = await register(served.node)
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=1, reason="too close"))
        payload, header = picture_batch([told.pictures[2]])
        await served.node.put(SUBMITTER, payload, header)
        await served.node.seal()
        reader = SnapshotReader(served.node.chain)
        for picture in [*told.pictures, *told.pictures]:
            for digest in (picture.pixel_hash, picture.file_hash):
                view = await reader.view(partial(image_view, digest=digest))
                assert await served.get(f"/v1/images/{digest.hex()}") == view
        await served.node.seal()
        digest = told.pictures[0].pixel_hash
        await served.get_bytes(f"/v1/evidence/{digest.hex()}")  # opens the batch at the new tip
        view = await reader.view(partial(image_view, digest=digest))
        assert await served.get(f"/v1/images/{digest.hex()}") == view
        reader.close()


async def test_image_of_a_retracted_record_says_so() -> None:
    async with serve() as served:
        told = await register(served.node)
        await served.node.put(SUBMITTER, Retract(target=told.batch.id, record=1, reason="too close"))
        await served.node.seal()
        path = "/v1/images/{}"
        gone = await served.get(path.format(told.pictures[1].pixel_hash.hex()))
        kept = await served.get(path.format(told.pictures[0].pixel_hash.hex()))
        assert gone["claims"][0]["retracted"] is True
        assert (gone["result"], gone["severity"]) == ("withdrawn", "bad")
        assert gone["reasons"] == gone["claims"][0]["reasons"]
        assert gone["headline"] == f"registered as AI-generated, but {gone['reasons'][0]['text']}"
        assert gone["claims"][0]["retraction_reasons"] == ["too close"]
        assert kept["claims"][0]["retracted"] is False
        assert (kept["result"], kept["reasons"]) == ("verified", [])


async def test_many_attestations_and_remarks_hide_no_retraction_and_no_measurement() -> None:
    async with serve() as served:
        told = await register(served.node)
        batch, picture = told.batch.id, told.pictures[2]
        for number in range(5):
            for stage_type in (StageType.EVALUATION, StageType.PRIVACY):
                remark = make_stage(stage_type, told.training.id, name=f"a stranger's {number}")
                await served.node.put(PRODUCER, remark)
        for number in range(210):
            said = Attestation(batch=batch, record=2, pixel_hash=seed("other pixels"), note=str(number))
            await served.node.put(PRODUCER, said)
        for _ in range(2):
            said = Attestation(batch=batch, record=2, pixel_hash=picture.pixel_hash, note="")
            await served.node.put(ADMIN, said)
        await served.node.seal()
        await served.node.put(SUBMITTER, Retract(target=batch, record=2, reason="too close"))
        own = make_stage(StageType.PRIVACY, told.training.id, name="measured late")
        await served.node.put(SUBMITTER, own)
        await served.node.seal()
        (claim,) = (await served.get(f"/v1/images/{picture.pixel_hash.hex()}"))["claims"]
        assert claim["retraction_reasons"] == ["too close"]
        assert [item["author"] for item in claim["attestations"]] == [ADMIN.public.hex()]
        steps = (await served.get(f"/v1/stages/{batch.hex()}/trail"))["steps"]
        names = [step.get("name", "") for step in steps]
        assert "measured late" in names
        assert sum(name.startswith("a stranger's") for name in names) == 2 * MEASUREMENTS_EACH


async def test_image_by_a_revoked_and_suspected_author_is_disputed() -> None:
    async with serve() as served:
        told = await register(served.node)
        revoke = RoleProposal(
            action=RoleAction.REVOKE,
            role=Role.SUBMITTER,
            subject=SUBMITTER.public,
            encryption_key=None,
            suspect_since=1,
            note="key was stolen",
        )
        await served.node.put(ADMIN, revoke)
        await served.node.seal()
        answer = await served.get(f"/v1/images/{told.pictures[0].pixel_hash.hex()}")
        assert answer["claims"][0]["disputed"] is True
        assert answer["result"] == "disputed"


async def test_looks_find_an_altered_copy_and_its_distance() -> None:
    async with serve() as served:
        told = await register(served.node)
        copy = altered(told.pictures[3])
        assert copy.pixel_hash != told.pictures[3].pixel_hash
        answer = await served.get(f"/v1/looks/{copy.phash.hex()}?max_distance=20")
        (match,) = answer["matches"]
        assert match["claim"]["pixel_hash"] == told.pictures[3].pixel_hash.hex()
        assert match["distance"] == hamming(copy.phash, told.pictures[3].phash)
        everything = await served.get(f"/v1/looks/{copy.phash.hex()}?max_distance=256&limit=4")
        distances = [item["distance"] for item in everything["matches"]]
        assert distances == sorted(distances)
        assert (len(distances), everything["scanned"], everything["complete"]) == (4, 5, True)


async def test_a_watermark_names_the_picture_with_its_number_in_the_batch_with_its_seed():
    async with serve() as served:
        told = await register(served.node)
        payload = told.batch.decode_payload()
        named = watermark_code(payload.seed, payload.records[3].generator_index).hex()
        answer = await served.get(f"/v1/watermarks/{named}")
        (claim,) = answer["claims"]
        assert claim["pixel_hash"] == told.pictures[3].pixel_hash.hex()
        assert answer["complete"] is True
        assert (await served.get(f"/v1/watermarks/{16 * '0'}"))["claims"] == []


async def test_questions_asked_at_one_time_are_each_answered() -> None:
    async with serve() as served:
        collection = await register(served.node)
        digests = [item.pixel_hash.hex() for item in collection.pictures]
        for _ in range(2):  # the second time the batch is open
            views = await asyncio.gather(*(served.get(f"/v1/images/{digest}") for digest in digests))
            assert [view["claims"][0]["pixel_hash"] for view in views] == digests
            assert [view["claims"][0]["record_index"] for view in views] == list(range(len(digests)))
            lost = await asyncio.gather(
                served.get(f"/v1/images/{UNKNOWN}", status=404), served.get(f"/v1/images/{digests[0]}")
            )
            assert lost[0]["error"]["code"] == "not-registered"
            assert lost[1] == views[0]
