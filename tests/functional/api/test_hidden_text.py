"""What was erased, or hidden by the operator, is in no page, list or search, while proofs keep it."""

import asyncio
import base64
import json
import re
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

import aiohttp
import pytest

from facechain.cli.main import run
from facechain.consensus.audit.declared_image_kind import REPLACED_FACES_DETAIL
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import TrustAnchors, judge
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.enums_and_permissions import Role, RoleAction, StageType
from facechain.consensus.payloads import Attestation, Cancel, Retract, RoleProposal
from facechain.consensus.statement import Statement, group_id
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import RecordedFile
from facechain.node.api.routes import ROUTES
from facechain.node.explorer import check_upload_page, gallery_pages, pages
from facechain.node.image_store.due.unservable_files import WithheldFiles
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import HiddenImages, HiddenStatements, hide_statement
from facechain.node.maintenance import prune
from facechain.system.data_dir import DataDir
from support.api import Served, serve, write_objects
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER, ChainBuilder, make_stage, seed
from support.lone_node import LoneNode
from support.pictures import Picture, make_picture, picture_batch

SECRET = "Lindenweg"
LABELS = b"name,label\n"


@dataclass(frozen=True)
class Published:
    pictures: tuple[Picture, ...]
    stages: dict[StageType, Statement]
    parts: list[Statement]
    id: str

    @property
    def model(self) -> Statement:
        return self.stages[StageType.TRAINING]


async def publish(node, text, *, first=0, parts=1, model=None, key=SUBMITTER, **model_details):
    """Mine a batch of two images in each part, with `text` wherever its author can write."""
    stages = {}

    async def put(kind, *inputs, **details):
        stage = make_stage(kind, *(stages[item].id for item in inputs), name=f"{text} {first}", **details)
        details = {text: text, "terms": text, "model_version": text, **details}
        stages[kind] = await node.put(key, replace(stage, details=tuple(sorted(details.items()))))

    if model is None:
        await put(StageType.DATASET)
        await put(StageType.TRAINING, StageType.DATASET, **model_details)
        await put(StageType.PRIVACY, StageType.TRAINING)
    else:
        stages[StageType.TRAINING] = model
    await put(StageType.GENERATION, StageType.TRAINING)
    await put(StageType.FILTER, StageType.GENERATION)
    labels = RecordedFile.of(LABELS).details()
    await put(StageType.CLUSTERING, StageType.GENERATION, title=f"{text} title", **dict(labels))
    pictures = tuple(map(make_picture, range(first, first + 2 * parts)))
    kinds = {"model": StageType.TRAINING, "clustering": StageType.CLUSTERING, "filter": StageType.FILTER}
    named = {name: stages[kind].id for name, kind in kinds.items()}
    made = [
        picture_batch(pictures[2 * at : 2 * at + 2], part_index=at, part_count=parts, **named)
        for at in range(parts)
    ]
    group = group_id(header.records_root for _, header in made)
    signed = [await node.put(key, payload, replace(header, group=group)) for payload, header in made]
    await node.seal()
    return Published(pictures, stages, signed, (group if parts > 1 else signed[0].id).hex())


async def erase(node, *parts, record=None, key=SUBMITTER):
    for part in parts:
        await node.put(key, Erasure(batch=part.id, record=record).payload())
    await node.seal()


async def withdraw(node, target, reason, record=None):
    statement = await node.put(SUBMITTER, Retract(target=target.id, record=record, reason=reason))
    await node.seal()
    return statement


@asynccontextmanager
async def operated(root: Path):
    """Serve a node whose data directory is `root`."""
    layout = DataDir(root=root)
    async with LoneNode() as node:
        hidden = WithheldFiles(node.chain, layout.hidden_pictures)
        folders = replace(ImageFolders.at(layout.objects, fetched_bytes=0), hidden=hidden)
        async with serve(nullcontext(node), objects=layout.objects, images=folders) as served:
            yield served


async def command(served, root, *words):
    return await asyncio.to_thread(run, [*words, "--api", served.server.url, "--data-dir", str(root)])


async def answer(served: Served, method: str, path: str, **options) -> tuple[int, bytes]:
    async with served.session.request(method, served.server.url + path, **options) as response:
        body = await response.read()
    assert response.status < 500, path
    embedded = re.findall(rb"data:application/json;base64,([\w+/=]+)", body)
    return response.status, b"".join((body, *map(base64.b64decode, embedded)))


async def showing(served: Served, batch: Published, *others: Statement, text: str = SECRET) -> set[str]:
    """Ask every readable route and page about a batch, and return those whose answer has `text`."""
    picture, part = batch.pictures[0], batch.parts[0]
    statements = [item.id.hex() for item in (*batch.parts, *batch.stages.values(), *others)]
    values = {
        "id": {batch.id, *statements},
        "batch": [part.id.hex()],
        "hash": [picture.pixel_hash.hex(), picture.file_hash.hex()],
        "key": {item.author.hex() for item in (part, *others)},
        "block": [str(height + 1) for height in range(served.node.chain.tree.tip.height)],
        "look": [picture.phash.hex()],
        "code": ["00" * 8],
        "author": [part.author.hex()],
        "root": [part.header.batch.records_root.hex()],
        "role": ["submitter"],
        "manifestId": ["none"],
        "text": ["user-17"],
    }
    table = [(route.method, route.path) for route in ROUTES if route.path != "/v1/events"]
    table += [row[:2] for row in (*pages.PAGES, *gallery_pages.PAGES, *check_upload_page.PAGES)]
    found = set()

    async def ask(name, method, path, **options):
        if text.encode() in (await answer(served, method, path, **options))[1]:
            found.add(name)

    for pattern in (path for method, path in table if method == "GET"):
        paths = [pattern]
        for name in re.findall(r"\{(\w+)\}", pattern):
            paths = [path.replace(f"{{{name}}}", value) for path in paths for value in values[name]]
        for path in paths:
            await ask(pattern, "GET", path)
    for path in ("/search", "/datasets", "/v1/datasets"):
        await ask(f"{path}?q", "GET", f"{path}?q={text.lower()}")
    await ask("/v1/look-ups", "POST", "/v1/look-ups", json={"hashes": values["hash"]})
    await ask("/v1/detect", "POST", "/v1/detect", data=picture.data, headers={"Content-Type": "image/png"})
    proof = (await answer(served, "GET", f"/v1/evidence/{picture.pixel_hash.hex()}"))[1]
    form = aiohttp.FormData()
    form.add_field("image", picture.data, filename="a.png")
    form.add_field("proof", proof, filename="a.fcproof")
    await ask("POST /detect", "POST", "/detect", data=form)
    form = aiohttp.FormData()
    proof = (await answer(served, "GET", f"/v1/batches/{part.id.hex()}/batch.fcproof"))[1]
    form.add_field("proof", proof, filename="batch.fcproof")
    await ask("POST /detect", "POST", "/detect", data=form)
    return found


SIGNED = {"/v1/statements/{id}", "/v1/evidence/{hash}", "/v1/batches/{id}/batch.fcproof"}
"""The routes that serve what was signed."""


async def listed(served, field="title", query=""):
    return [item[field] for item in (await served.get(f"/v1/datasets?{query}"))["data_sets"]]


@pytest.mark.parametrize("how", ["erase", "hide"])
async def test_only_signed_statements_and_proofs_keep_the_text(how, tmp_path, capsys):
    async with operated(tmp_path) as served:
        node = served.node
        batch = await publish(node, SECRET, parts=2)
        attested = Attestation(
            batch=batch.parts[0].id, record=0, pixel_hash=batch.pictures[0].pixel_hash, note=SECRET
        )
        notes = [await node.put(PRODUCER, attested), await withdraw(node, batch.parts[0], SECRET, 0)]
        notes += [await withdraw(node, target, SECRET) for target in (batch.parts[0], batch.model)]
        before = await showing(served, batch, *notes)
        assert {
            "/datasets",
            "/search?q",
            "/model/{id}",
            "/v1/look-ups",
            "/v1/detect",
            "POST /detect",
        } < before
        if how == "erase":
            await erase(node, *batch.parts)
        else:
            assert await command(served, tmp_path, "node", "picture", "hide", batch.id) == 0
        assert await showing(served, batch, *notes) == SIGNED
        assert (await served.get("/v1/datasets?q=linden"))["total"] == 0
        for word in ("linden", "hidden"):
            await served.page(f"/search?q={word}", status=404)
        assert await command(served, tmp_path, "list") == 0
        assert SECRET not in "".join(capsys.readouterr())
        assert "does not show the text" in await served.page(f"/statement/{batch.model.id.hex()}")
        digest = batch.pictures[0].pixel_hash
        assert (await served.get(f"/v1/images/{digest.hex()}"))["result"] == "withdrawn"
        proof = Evidence.decode(await served.get_bytes(f"/v1/evidence/{digest.hex()}"))
        judged = judge([proof], Subject(pixel_hash=digest), TrustAnchors(block=node.chain.tree.tip.hash))
        assert (judged.result, SECRET in judged.headline) == ("withdrawn", True)


async def test_hiding_a_batch_covers_its_files_and_is_listed_and_undone(tmp_path, capsys):
    async with operated(tmp_path) as served:
        honest = await publish(served.node, "honest", first=9, key=PRODUCER)
        batch = await publish(served.node, SECRET, parts=2)
        copy = await served.node.put(SUBMITTER, *picture_batch(honest.pictures))
        await served.node.seal()
        write_objects(tmp_path / "objects", (*batch.pictures, *honest.pictures))
        labels = f"/v1/batches/{batch.parts[0].id.hex()}/labels"
        headers = {"Authorization": f"Bearer {'f' * 64}"}
        assert (await answer(served, "PUT", labels, data=LABELS, headers=headers))[0] == 201
        file = batch.pictures[-1].file_hash.hex()

        async def state():
            paths = (f"/v1/objects/{file}", f"/thumbnail/{file}", labels)
            statuses = {(await answer(served, "GET", path))[0] for path in paths}
            claim = json.dumps(await served.get(f"/v1/images/{file}"))
            return (
                statuses,
                SECRET in claim,
                SECRET in await served.page("/"),
                batch.id in await listed(served, "id"),
            )

        link = (await listed(served, "link"))[1]
        for hide_by, show_by in ((link, batch.parts[0].id.hex()), (batch.parts[1].id.hex(), batch.id[:12])):
            assert await state() == ({200}, True, True, True)
            assert await command(served, tmp_path, "node", "picture", "hide", hide_by) == 0
            assert await state() == ({404}, False, False, False)
            assert run(["node", "picture", "list", "--json", "--data-dir", str(tmp_path)]) == 0
            assert set(json.loads(capsys.readouterr().out)) == {
                batch.id,
                *(part.id.hex() for part in batch.parts),
            }
            assert await command(served, tmp_path, "node", "picture", "show", show_by) == 0
            assert HiddenStatements(tmp_path / "hidden").ids() == set()
        assert await command(served, tmp_path, "node", "picture", "hide", copy.id.hex()) == 0
        assert (await answer(served, "GET", f"/v1/objects/{honest.pictures[0].file_hash.hex()}"))[0] == 200
        hide_statement(tmp_path / "hidden", seed("left the chain"))
        assert await command(served, tmp_path, "node", "picture", "show", seed("left the chain").hex()) == 0
        assert HiddenImages(tmp_path / "hidden").statements.ids() == {copy.id}


async def test_model_reason_and_notes_are_hidden_by_their_own_ids(tmp_path):
    async with operated(tmp_path) as served:
        node = served.node
        model = await node.put(SUBMITTER, make_stage(StageType.TRAINING, name=SECRET))
        batch = await publish(node, "honest", model=model)
        grant = RoleProposal(
            action=RoleAction.GRANT,
            role=Role.SUBMITTER,
            subject=STRANGER.public,
            encryption_key=None,
            suspect_since=None,
            note=SECRET,
        )
        named = [model, await node.put(ADMIN, grant), await node.put(SUBMITTER, Cancel(note=SECRET))]
        named.append(await withdraw(node, batch.parts[0], SECRET))
        await withdraw(node, batch.parts[0], "blurred", 0)
        assert SECRET in json.dumps(await served.get("/v1/proposals"))
        for statement in named:
            assert await command(served, tmp_path, "node", "picture", "hide", statement.id.hex()) == 0
        assert await showing(served, batch, *named) == SIGNED
        assert await listed(served, query="q=honest") == ["honest title"]
        assert "blurred" in await served.page(f"/image/{batch.pictures[0].pixel_hash.hex()}")


async def test_model_keeps_its_name_while_a_shown_batch_uses_it():
    async with serve() as served:
        node = served.node
        first = await publish(node, "shared")
        second = await publish(node, SECRET, first=2, model=first.model)
        await erase(node, *second.parts)
        assert await showing(served, second) == SIGNED
        assert await listed(served, "model") == ["shared 0, version shared"] * 2
        await erase(node, *first.parts)
        assert "shared" not in json.dumps(await served.get("/v1/stages"))
        await publish(node, "later", first=4, model=first.model)
        provenance = await served.get(f"/v1/stages/{first.model.id.hex()}/trail")
        assert [step["name"] for step in provenance["steps"]] == ["shared 0"] * 3


async def test_erasing_a_batch_does_not_hide_the_model_of_another_key():
    async with serve() as served:
        model = await served.node.put(PRODUCER, make_stage(StageType.TRAINING, name="honest"))
        await erase(served.node, *(await publish(served.node, SECRET, model=model)).parts)
        assert (await listed(served), await listed(served, "model")) == ([None], ["honest"])


async def test_title_stays_until_the_last_image_is_erased_by_a_key_that_may():
    async with serve() as served:
        node = served.node
        batch = await publish(node, "set", parts=2)
        reasons = [await withdraw(node, batch.parts[1], SECRET, record) for record in (0, 1)]
        await erase(node, *batch.parts, key=PRODUCER)
        await erase(node, batch.parts[0])
        await erase(node, batch.parts[1], record=0)
        assert await listed(served, query="q=title") == ["set title"]
        assert [SECRET in await served.page(f"/statement/{item.id.hex()}") for item in reasons] == [
            False,
            True,
        ]
        await erase(node, batch.parts[1], record=1)
        assert await listed(served) == [None]


async def test_hidden_anonymised_photograph_is_not_called_synthetic():
    async with serve() as served:
        batch = await publish(served.node, SECRET, **dict([REPLACED_FACES_DETAIL]))
        await erase(served.node, *batch.parts)
        page = await served.page(f"/image/{batch.pictures[0].pixel_hash.hex()}")
        assert ('">photograph with replaced faces</span>' in page, SECRET in page) == (True, False)


async def test_text_stays_hidden_after_a_reorganisation_and_after_pruning():
    async with serve() as served:
        node, rival = served.node, ChainBuilder(served.node.genesis)
        batch = await publish(node, SECRET)
        await erase(node, *batch.parts)
        assert await listed(served) == [None]
        blocks = rival.mine_many(4)
        node.clock.now_ms = blocks[-1].header.time_ms
        await node.chain_writer.add_blocks(blocks, lambda _: None)
        assert await listed(served) == []
        for statement in (*batch.parts, *batch.stages.values()):  # they wait in the mempool again
            assert SECRET not in await served.page(f"/statement/{statement.id.hex()}")
        await node.seal(3)
        prune.prune_store(node.chain.store, 1)
        assert await listed(served, "pruned") == [True]
        assert await showing(served, batch) == {"/v1/statements/{id}"}


async def test_first_page_has_only_data_sets_that_can_be_used(monkeypatch):
    monkeypatch.setattr(pages, "DATA_SETS_AT_HOME", 1)
    async with serve() as served:
        node = served.node
        good = await publish(node, "good", key=PRODUCER)
        await withdraw(node, (await publish(node, "withdrawn", first=2)).parts[0], "")
        await erase(node, *(await publish(node, "erased", first=4)).parts)
        await publish(node, "disputed", first=6)
        revoked = RoleProposal(
            action=RoleAction.REVOKE,
            role=Role.SUBMITTER,
            subject=SUBMITTER.public,
            encryption_key=None,
            suspect_since=node.chain.tree.tip.height,
            note="",
        )
        await node.put(ADMIN, revoked)
        await node.seal(2)
        page = await served.page("/")
        assert (re.findall('id="set-(.*?)"', page), "All 4 data sets" in page) == ([good.id], True)
        assert await listed(served, "result") == ["disputed", "verified", "withdrawn", "verified"]
