"""`GET /v1/batches/{id}/faces/{text}`: which image a text gets, and in which form."""

import asyncio
import io
import threading
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any

import aiohttp
import numpy as np
import pytest
from PIL import Image
from yarl import URL

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Retract
from facechain.consensus.reinstatement import Target
from facechain.consensus.statement import group_id
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.pixels.copies import CopyOptions, make_copy
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.media.portraits.labels import requested_columns
from facechain.media.portraits.options import PortraitOptions
from facechain.node.api.base.face_rule import choose
from facechain.node.api.base.limits import READER_THREADS
from facechain.node.api.base.shared_tasks import SharedTasks
from facechain.node.api.handlers import face_files
from facechain.node.api.handlers.faces import FACES
from facechain.node.explorer import thumbnails
from facechain.node.explorer.batch_labels import PartLabels
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement, show_again
from facechain.node.maintenance import prune
from support import portrait_batches
from support.api import bearer, serve, write_objects
from support.chain import ADMIN, PRODUCER, SUBMITTER, ChainBuilder, make_genesis, make_stage
from support.lone_node import LoneNode
from support.made_up_portraits import CLUSTERS, SEED, record_of, register_portraits
from support.pictures import describe, make_picture, picture_batch
from support.portrait_batches import encoded, photograph, portrait
from support.statements import reinstate

PICTURES = tuple(make_picture(number, side=16) for number in range(6))
TEXTS = [f"user-{number}" for number in range(30)]


@dataclass
class Answer:
    status: int
    headers: Any
    data: bytes

    @property
    def image(self):
        return Image.open(io.BytesIO(self.data))


async def ask(served, batch, text="a", method="GET", **headers):
    url = URL(f"{served.server.url}/v1/batches/{batch.hex()}/faces/{text}", encoded=True)
    async with served.session.request(method, url, headers=headers) as response:
        return Answer(response.status, response.headers, await response.read())


async def refusal(served, batch, text="a", status=404):
    path = f"/v1/batches/{batch.hex()}/faces/{text}"
    return (await served.get(path, status=status))["error"]["code"]


async def chosen(served, batch, texts=TEXTS):
    """Return for each text the position of its image among `PICTURES`, or None if the answer is 404."""
    answers = await asyncio.gather(*(ask(served, batch, text) for text in texts))
    files = [picture.data for picture in PICTURES]
    return [None if answer.status == 404 else files.index(answer.data) for answer in answers]


def expected(*removed, texts=TEXTS):
    return [choose(text.encode(), len(PICTURES), removed.__contains__) for text in texts]


async def mine(served, payload, header=None, key=SUBMITTER):
    statement = await served.node.put(key, payload, header)
    await served.node.seal()
    return statement.id


def in_parts(*cuts):
    parts = [picture_batch(pictures, part_index=at, part_count=len(cuts)) for at, pictures in enumerate(cuts)]
    group = group_id(header.records_root for _, header in parts)
    return group, [(payload, replace(header, group=group)) for payload, header in parts]


@pytest.fixture
def objects(tmp_path):
    write_objects(tmp_path / "objects", PICTURES)
    return tmp_path / "objects"


async def test_only_the_texts_of_a_withdrawn_or_erased_image_move_and_return_when_it_is_undone(objects):
    async with serve(LoneNode(make_genesis(version=3)), objects=objects) as served:
        batch = await mine(served, *picture_batch(PICTURES))
        assert await chosen(served, batch) == expected()
        assert set(expected()) == set(range(6))
        await mine(served, Retract(target=batch, record=1, reason=""))
        await mine(served, Erasure(batch=batch, record=4).payload())
        assert await chosen(served, batch) == expected(1, 4)
        await mine(served, reinstate(Target(statement=batch, record=1)), key=ADMIN)
        assert await chosen(served, batch) == expected(4)
        await mine(served, Retract(target=batch, record=None, reason=""))
        assert await refusal(served, batch) == "no-face"


async def test_parts_are_one_batch_once_all_are_mined(objects):
    group, parts = in_parts(PICTURES[:2], PICTURES[2:5], PICTURES[5:])
    async with serve(objects=objects) as served:
        ids = [await mine(served, *parts[at]) for at in (2, 0)]
        ids.append((await served.node.put(SUBMITTER, *parts[1])).id)
        assert {await refusal(served, batch) for batch in (group, *ids)} == {"statement-not-found"}
        await served.node.seal()
        for batch in (group, *ids):
            assert await chosen(served, batch) == expected()
        await mine(served, Retract(target=ids[2], record=None, reason=""))
        await mine(served, Erasure(batch=ids[0]).payload())
        assert await chosen(served, group) == expected(2, 3, 4, 5)


async def test_withdrawals_of_an_earlier_batch_and_of_the_model_count_but_not_those_of_a_later_batch(objects):
    async with serve(objects=objects) as served:
        model = await mine(served, make_stage(StageType.TRAINING))
        earlier = await mine(served, *picture_batch(PICTURES[2:4]))
        batch = await mine(served, *picture_batch(PICTURES, model=model))
        later = await mine(served, *picture_batch(PICTURES[:2]), key=PRODUCER)
        await mine(served, Retract(target=later, record=None, reason=""), key=PRODUCER)
        await mine(served, Retract(target=earlier, record=0, reason=""))
        await mine(served, Erasure(batch=earlier, record=1).payload())
        listed = await served.get(f"/v1/batches/{batch.hex()}/withdrawals")
        assert (listed["withdrawn"], listed["erased"]) == ([2], [3])
        assert await chosen(served, batch) == expected(2, 3)
        await mine(served, Retract(target=model, record=None, reason=""))
        assert await refusal(served, batch) == "no-face"


async def test_reorganisation_takes_a_withdrawal_and_then_the_batch_away(objects):
    async with serve(objects=objects) as served:
        node = served.node
        payload, header = picture_batch(PICTURES)
        main, without = ChainBuilder(node.genesis), ChainBuilder(node.genesis)
        batch = main.statement(SUBMITTER, payload, batch=header)
        first, rival = main.mine([batch]), ChainBuilder(node.genesis)
        assert rival.mine([rival.statement(SUBMITTER, payload, batch=header)]) == first
        withdrawal = main.statement(SUBMITTER, Retract(target=batch.id, record=0, reason=""))
        node.clock.now_ms += 10 * node.chain.params.spacing_ms
        for blocks, faces in (
            ([first, main.mine([withdrawal])], expected(0)),
            ([rival.mine([]) for _ in range(2)], expected()),
            ([without.mine([]) for _ in range(4)], [None] * len(TEXTS)),
        ):
            await node.chain_writer.add_blocks(blocks, lambda _: None)
            assert await chosen(served, batch.id) == faces


async def test_hidden_or_missing_file_gives_404_and_never_another_face(tmp_path):
    write_objects(tmp_path / "objects", PICTURES[1:])
    folders = ImageFolders.at(tmp_path / "objects", fetched_bytes=0, hidden=tmp_path / "hidden")
    async with serve(objects=tmp_path / "objects", images=folders) as served:
        batch = await mine(served, *picture_batch(PICTURES))
        stored = [at or None for at in expected()]
        assert await chosen(served, batch) == stored
        hide(tmp_path / "hidden", PICTURES[3].file_hash)
        assert await chosen(served, batch) == [None if at == 3 else at for at in stored]
        answer = await ask(served, batch, TEXTS[stored.index(3)], **{"If-None-Match": "*"})
        assert (answer.status, answer.headers["Cache-Control"]) == (404, "no-store")
        show_again(tmp_path / "hidden", PICTURES[3].file_hash)
        assert await chosen(served, batch) == stored
        hide_statement(tmp_path / "hidden", batch)
        assert set(await chosen(served, batch)) == {None}


async def test_private_unpublished_and_pruned_batches_give_no_face(objects):
    async with serve(objects=objects) as served:
        model = await mine(served, make_stage(StageType.TRAINING, files="unpublished"))
        private = await mine(served, *picture_batch(PICTURES[:1], public=False))
        unpublished = await mine(served, *picture_batch(PICTURES[1:2], model=model))
        taken_over = await mine(served, *picture_batch(PICTURES[:2]), key=PRODUCER)
        assert [await refusal(served, batch) for batch in (private, unpublished, taken_over, model)] == [
            *("not-published", "not-published", "object-not-available", "statement-not-found")
        ]
        old = await mine(served, *picture_batch(PICTURES[2:3]))
        await served.node.seal(3)
        prune.prune_store(served.node.chain.store, 1)
        again = await mine(served, *picture_batch(PICTURES[2:3]), key=PRODUCER)
        assert {await refusal(served, batch) for batch in (old, again)} == {"evidence-unavailable"}


async def test_any_text_is_taken_as_its_bytes(objects):
    texts = {
        **{
            text: text.encode()
            for text in ("", "a/b//c/", "a+b", "me@example.org", "x" * 3_000, "dataset.zip")
        },
        "a%2fb": b"a/b",
        "%7Bid%7D": b"{id}",
        "%2525": b"%25",
        "100%": b"100%",
        "%FF%00%0A": b"\xff\0\n",
        "Jos%C3%A9": "José".encode(),
        "Jose%CC%81": "Jose\u0301".encode(),
        "%F0%9F%99%82": "🙂".encode(),
    }
    async with serve(objects=objects) as served:
        batch = await mine(served, *picture_batch(PICTURES))
        assert await chosen(served, batch, texts) == [
            choose(text, 6, ().__contains__) for text in texts.values()
        ]


async def test_labels_narrow_the_candidates(objects):
    """The images have no files, so each 404 names the file of the chosen one."""
    options, parts = PortraitOptions(per_person=2), (range(50), range(53, 150))
    rows = {
        at: {**requested_columns(SEED, at, options), "cluster": at % CLUSTERS}
        for part in parts
        for at in part
    }
    async with serve(objects=objects) as served:
        statements = await register_portraits(served.node, parts, options, weights=b"\1" * 32)
        group = statements[0].header.batch.group
        for query, wanted in {
            "sex=Female&age=adult": {"sex": ["female"], "age": ["20-29", "30-49", "50-69", "70+"]},
            "age=70+,3-9&skin=&v=2&page=3&utm_source=x": {"age": ["3-9", "70+"]},
            "age=3-9&age=70%2B&size=9": {"age": ["3-9", "70+"]},
            "cluster=3&smile=yes": {"cluster": [3], "smile": ["yes"]},
        }.items():
            matching = [at for at, row in rows.items() if all(row[key] in wanted[key] for key in wanted)]
            for text in TEXTS[:5]:
                error = (await served.get(f"/v1/batches/{group.hex()}/faces/{text}?{query}", status=404))[
                    "error"
                ]
                index = matching[choose(text.encode(), len(matching), ().__contains__)]
                assert error["got"] == record_of(index).file_hash.hex()
        assert await refusal(served, group, "a?cluster=99") == "no-face"
        for query in ("sex=x", "size=0", "size=513", "size=6.4", "size=1&size=2", "border=red", "cluster=-1"):
            assert await refusal(served, group, f"a?{query}", 400) == "bad-request"
        for query in ("gender=male", "Sex=male", "amp;age=adult", "glases=no"):
            assert await refusal(served, group, f"a?{query}", 400) == "unknown-parameter"
        other = await mine(served, *picture_batch(PICTURES))
        assert await refusal(served, other, "a?sex=male", 400) == "bad-request"
        assert set(await chosen(served, other, [f"{text}?cluster=0" for text in TEXTS])) == {0, 5}


@pytest.mark.parametrize(
    "kind, media_type", [("JPEG", "image/jpeg"), ("WEBP", "image/webp"), ("TIFF", "image/png")]
)
async def test_other_formats_and_shapes(tmp_path, kind, media_type):
    picture = describe(encoded(Image.open(io.BytesIO(PICTURES[0].data)).resize((40, 20)), kind))
    original = np.array(Image.open(io.BytesIO(picture.data)))
    write_objects(tmp_path, (picture,))
    async with serve(objects=tmp_path) as served:
        batch = await mine(served, *picture_batch([picture]))
        plain = await ask(served, batch)
        assert (plain.headers["Content-Type"], plain.data == picture.data) == (media_type, kind != "TIFF")
        assert np.array_equal(plain.image, original)
        tags = {plain.headers["ETag"]}
        for query, options in {
            "size=512": CopyOptions(size=512),
            "border": CopyOptions(border=True),
            "size=10&border=true": CopyOptions(size=10, border=True),
        }.items():
            answer = await ask(served, batch, f"a?{query}")
            assert np.array_equal(answer.image, make_copy(original, options=options))
            assert answer.headers["Facechain-Pixel-Hash"] == picture.pixel_hash.hex()
            tags.add(answer.headers["ETag"])
        assert len(tags) == 4


async def test_border_without_a_size_is_scaled_down_to_the_largest_size(tmp_path):
    sizes = {(128, 128): (256, 256), (256, 10): (512, 20), (100, 400): (128, 512)}
    pictures = [describe(encoded(Image.new("RGB", size))) for size in sizes]
    write_objects(tmp_path, pictures)
    async with serve(objects=tmp_path) as served:
        for picture, size in zip(pictures, sizes.values(), strict=True):
            batch = await mine(served, *picture_batch([picture]))
            assert (await ask(served, batch, "a?border=true")).image.size == size


async def test_tiff_keeps_its_transparency_and_depth_but_only_its_first_page(tmp_path):
    random = np.random.default_rng(0)
    clear = Image.fromarray(random.integers(0, 256, (4, 6, 4), np.uint8))
    deep = Image.fromarray(random.integers(0, 65_536, (4, 6), np.uint16))
    pictures = [describe(encoded(image, "TIFF")) for image in (clear, deep)]
    pages = describe(encoded(clear, "TIFF", save_all=True, append_images=[clear.rotate(180)]))
    write_objects(tmp_path, (*pictures, pages))
    async with serve(objects=tmp_path) as served:
        for picture, shown in zip((*pictures, pages), (*pictures, pictures[0]), strict=True):
            pixels = decode_image((await ask(served, await mine(served, *picture_batch([picture])))).data)
            assert (pixels.media_type, pixel_hash(pixels)) == ("image/png", shown.pixel_hash)


async def test_new_filter_is_computed_once_while_other_requests_are_answered(objects, monkeypatch):
    column, run, computed = PartLabels.column, SharedTasks.run, []
    may_finish, arrived = threading.Event(), asyncio.Semaphore(0)

    def slow_column(labels, name):
        computed.append(name)
        may_finish.wait()
        return column(labels, name)

    def counted_run(*arguments):
        arrived.release()
        return run(*arguments)

    monkeypatch.setattr(PartLabels, "column", slow_column)
    monkeypatch.setattr(SharedTasks, "run", counted_run)
    texts = [f"{text}?cluster=0" for text in TEXTS[: READER_THREADS + 1]]
    async with serve(objects=objects) as served:
        batch = await mine(served, *picture_batch(PICTURES))
        filtered = asyncio.create_task(chosen(served, batch, texts))
        try:
            for _ in texts:
                await arrived.acquire()
            assert await chosen(served, batch) == expected()
        finally:
            may_finish.set()
        assert set(await filtered) <= {0, 5}
        assert computed == ["cluster"]


async def test_other_sites_may_embed_and_revalidate_a_face(objects):
    async with serve(objects=objects) as served:
        batch = await mine(served, *picture_batch(PICTURES))
        first, head = await ask(served, batch), await ask(served, batch, method="HEAD")
        known = {"If-None-Match": first.headers["ETag"]}
        again, at = await ask(served, batch, **known), expected(texts=["a"])[0]
        assert [(item.status, item.data) for item in (head, again)] == [(200, b""), (304, b"")]
        assert int(head.headers["Content-Length"]) == len(first.data)
        for answer in (first, head, again):
            assert answer.headers["Cache-Control"] == "public, max-age=86400, must-revalidate"
            assert answer.headers["Cross-Origin-Resource-Policy"] == "cross-origin"
            assert answer.headers["Access-Control-Allow-Origin"] == "*"
            assert answer.headers["Facechain-File-Hash"] == PICTURES[at].file_hash.hex()
        await mine(served, Retract(target=batch, record=at, reason=""))
        assert (await ask(served, batch, **known)).data == PICTURES[expected(at, texts=["a"])[0]].data


async def test_operator_can_turn_faces_off_or_ask_for_a_token(objects):
    async with serve(objects=objects, faces=False) as served:
        assert await refusal(served, await mine(served, *picture_batch(PICTURES))) == "faces-off"
    async with serve(objects=objects, read_token=True) as served:
        batch = await mine(served, *picture_batch(PICTURES))
        assert await refusal(served, batch, status=401) == "token-required"
        headers = (await ask(served, batch, **bearer("f" * 64))).headers
        assert headers["Cache-Control"].startswith("private")
        assert headers["Cross-Origin-Resource-Policy"] == "same-origin"


async def test_cache_is_bounded_and_forgets_erased_files(objects, monkeypatch):
    monkeypatch.setattr(face_files, "KEPT_BYTES", 4_000)
    folders = ImageFolders.at(objects, fetched_bytes=0, hidden=objects.parent / "hidden")
    async with serve(objects=objects, images=folders) as served:
        assert await chosen(served, await mine(served, *picture_batch(PICTURES))) == expected()
        files = served.server._runner.app[FACES].files
        assert 0 < files._kept._used_bytes <= 4_000
        for forget in folders.on_erased:
            await asyncio.to_thread(forget, [picture.file_hash for picture in PICTURES])
        assert files._kept._used_bytes == 0


async def test_portrait_without_a_file_is_regenerated_within_the_limits_of_the_explorer(
    image_node, tmp_path, monkeypatch
):
    honest = portrait_batches.register(image_node, tmp_path / "a", 1).parts[0]
    false = portrait_batches.register(image_node, tmp_path / "b", 1, first=1, instead={1: portrait(2)}).parts[
        0
    ]
    paired = portrait_batches.register(
        image_node, tmp_path / "c", 1, first=3, instead={3: photograph()}, keep_pixel_hash=True
    ).parts[0]
    plain = portrait_batches.register(
        image_node,
        tmp_path / "d",
        1,
        first=3,
        instead={3: photograph()},
        keep_pixel_hash=True,
        model=b"\1" * 32,
        key=PRODUCER,
    ).parts[0]
    write_objects(tmp_path / "objects", (describe(photograph()),))
    async with aiohttp.ClientSession() as session:
        served = SimpleNamespace(server=image_node, session=session)
        with monkeypatch.context() as patch:
            patch.setattr(thumbnails, "PORTRAITS_WAITING_MAX", 0)
            assert (await ask(served, honest)).status == 503
        assert (await ask(served, honest)).data == portrait(0)
        assert (await ask(served, honest, "a?size=64")).image.size == (64, 64)
        assert (await ask(served, plain)).data == photograph()
        assert [(await ask(served, batch)).status for batch in (false, paired)] == [404, 404]
