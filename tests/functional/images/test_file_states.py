"""Every kind of file in every state: HTTP, the wire, repair, the status, doctor, metrics, backups and verify agree."""

import asyncio
import json
from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Retract, Stage
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD, AttachmentKind, RecordedFile
from facechain.node.image_store.due.file_rule import Holding
from facechain.node.image_store.storage.operator_hidden import hide
from facechain.node.keys.image_encryption import encrypt_image
from facechain.node.maintenance.backups.backup import back_up
from facechain.node.maintenance.backups.uploads import missing_uploads
from facechain.node.wire.messages import IMAGES
from support import mirrors
from support.chain import STRANGER, SUBMITTER
from support.file_requests import ask, offer, path, put
from support.folder_trees import list_of
from support.live_folders import paths_in
from support.mirrors import PICTURES, TABLE, counted, findings, folder_of, publish, read
from support.peer import peer_of
from support.pictures import make_picture

authors, lab, short_pauses, start = mirrors.authors, mirrors.lab, mirrors.short_pauses, mirrors.start

KINDS = ("image", "encrypted image", "list", "labels", "model", "table", "attached image")
NEVER_UPLOADED = "never-uploaded"
"""The state of a file that has not arrived, in a set whose author has uploaded nothing."""
STATES = (*Holding, NEVER_UPLOADED)
SET_STATES = {
    Holding.NOT_ARRIVED: "no-peer",
    Holding.LOST: "lost",
    NEVER_UPLOADED: "not-uploaded",
    Holding.HIDDEN: "hidden",
    Holding.NOT_WANTED: "not-mirrored",
}
"""What the status says of a set with one such file. With any other, the set is whole."""


class Cell:
    """A set with every kind of file, of which the one of `kind` is brought into `state`."""

    def __init__(self, authors, kind, state):
        self.authors, self.kind, self.state = authors, kind, state
        self.key = STRANGER if state is Holding.NOT_WANTED else SUBMITTER
        *self.images, mask = (make_picture(3 * STATES.index(state) + at) for at in range(3))
        self.is_public = kind != "encrypted image"
        if not self.is_public:
            files = [encrypt_image(item.data, bytes(32)) for item in self.images]
            self.images = [
                replace(item, data=data, file_hash=sha256(data))
                for item, data in zip(self.images, files, strict=True)
            ]
        texts = {name: f"{name} {state}".encode() for name in ("labels", "model", "table")}
        listed = list_of(
            {f"{at}.png": item.data for at, item in enumerate(self.images)},
            {"ages.csv": texts["table"], "mask.png": mask.data},
        )
        self.attached = {"list": listed, "attached image": mask.data} | texts
        self.data, self.is_attached = self.attached.get(kind, self.images[0].data), kind in self.attached
        self.digest = sha256(self.data)
        is_list_alone = (kind, state) == ("list", NEVER_UPLOADED)  # which `--no-objects` uploads
        self.expected = (
            Holding.HERE if is_list_alone else {NEVER_UPLOADED: Holding.NOT_ARRIVED}.get(state, state)
        )

    async def register(self, lab):
        details = {}
        for name, kind in {
            "list": AttachmentKind.FILE_LIST,
            "labels": AttachmentKind.LABELS,
            "model": AttachmentKind.MODEL,
        }.items():
            details |= RecordedFile.of(self.attached[name]).details(kind)
        stage = Stage(
            stage_type=StageType.CLUSTERING,
            artifact=bytes(32),
            inputs=(),
            name="c",
            details=tuple(sorted(details.items())),
        )
        self.stage = self.authors.builder.statement(self.key, stage)
        self.batch = self.authors.batch(
            self.key, self.images, clustering=self.stage.id, public=self.is_public
        )
        await self.authors.mine(lab, self.stage, self.batch)
        if self.state is NEVER_UPLOADED:
            await put(lab, self.batch, self.attached["list"])
        else:
            await self.upload(lab, without=self.data if self.state is Holding.NOT_ARRIVED else None)

    async def upload(self, lab, without=None):
        for data in self.attached.values():
            if data != without:
                await put(lab, self.batch, data)
        for image in self.images:
            if image.data != without:
                assert await offer(lab, image) == 200

    def removal(self):
        if self.state is Holding.ERASED:
            return self.authors.erasure(self.key, self.batch, ATTACHMENTS_RECORD if self.is_attached else 0)
        target, record = (self.stage.id, None) if self.is_attached else (self.batch.id, 0)
        return self.authors.builder.statement(self.key, Retract(target=target, record=record, reason=""))

    def copies(self, root):
        return paths_in(root, f"objects/**/{self.digest.hex()}")

    def state_on(self, node):
        contents = node.node.hub.images.mirror.contents
        groups = list(contents.groups(contents.facts(self.batch.id)))
        found = [group.states[self.digest] for group in groups if self.digest in group.states]
        with contents.rule() as rule:  # an erased list no longer names its attachments
            return found[0] if found else rule.state(self.digest, rule.batch(self.batch.id))

    @property
    def route(self):
        name = f"/{self.digest.hex()}"
        return path(self.batch, name) if self.is_attached else f"/v1/objects{name}"


async def check_reports(node, cells):
    await node.node.hub.images.upkeep.survey()
    named = {cells[state]: name for state, name in SET_STATES.items()}
    lost = cells[Holding.LOST]
    if not lost.is_public:  # a private batch without files is no data set
        del named[cells[NEVER_UPLOADED]]
    await counted(node, 3, *((cell.batch, name) for cell, name in named.items()))
    await node.node.hub.images.upkeep.count()
    assert [cell.state_on(node) for cell in cells.values()] == [cell.expected for cell in cells.values()]
    warned = " ".join(item.found for item in await findings(node) if item.advice)
    assert [state for state, cell in cells.items() if cell.batch.id.hex() in warned] == [
        Holding.NOT_ARRIVED,
        Holding.LOST,
    ]
    metrics = (await ask(node, "/metrics"))[1].decode()
    missing = 2 if lost.kind == "image" else 0
    for line in (
        "objects_lost 1",
        f"objects_missing {missing}",
        "data_sets_whole 3",
        "data_sets_incomplete 2",
    ):
        assert f"facechain_{line}.0" in metrics


@pytest.mark.parametrize("kind", KINDS)
async def test_all_parts_of_a_node_agree_on_each_state(lab, authors, start, tmp_path, capsys, *, kind):
    cells, root = {state: Cell(authors, kind, state) for state in STATES}, tmp_path / "mirror"
    here = {state for state, cell in cells.items() if cell.expected is Holding.HERE}
    lost, late, never = (cells[state] for state in (Holding.LOST, Holding.NOT_ARRIVED, NEVER_UPLOADED))
    only_one_author = {"mirror_authors": (SUBMITTER.public.hex(),)}

    def stored(folder):
        return {state for state, cell in cells.items() if cell.copies(folder)}

    async def served(node):
        over_http = {
            state for state, cell in cells.items() if await ask(node, cell.route) == (200, cell.data)
        }
        async with peer_of(node, authors.genesis) as peer:
            for state, cell in cells.items():
                sizes = await read(peer, cell.batch.id if cell.is_attached else IMAGES, cell.data)
                assert any(sizes) == (state in over_http), state
        return over_http

    for cell in cells.values():
        await cell.register(lab)
    async with start(lab) as node:
        await counted(
            node,
            6,
            (late.batch, "unavailable"),
            *([(never.batch, "not-uploaded")] if never.is_public else []),
        )
        tally = node.node.hub.images.upkeep._tally
        await node.until(lambda: getattr(tally.counts.get(never.batch.id), "is_never_uploaded", False))
    layout = node.node.config.layout
    await asyncio.to_thread(back_up, layout, tmp_path / "backups/latest")
    hide(layout.hidden_pictures, cells[Holding.HIDDEN].digest)
    for state in (Holding.LOST, Holding.NOT_WANTED):
        cells[state].copies(root)[0].unlink()
    removals = authors.builder.mine([cells[state].removal() for state in (Holding.WITHDRAWN, Holding.ERASED)])

    async with start(**only_one_author) as node:
        for each in (lab, node):
            await each.node.submit_block(removals)
        await node.until(lambda: not cells[Holding.ERASED].copies(root))
        assert stored(root) == here | {Holding.WITHDRAWN, Holding.HIDDEN}
        assert await served(node) == here
        for state in (Holding.WITHDRAWN, Holding.HIDDEN):
            cells[state].copies(root)[0].unlink()
        await check_reports(node, cells)

    assert (
        await asyncio.to_thread(run, ["db", "verify", "--data-dir", str(root), "--json", "--require-uploads"])
        == 2
    )
    assert [name[-64:] for name in json.loads(capsys.readouterr().out)["missing_uploads"]] == [
        lost.digest.hex()
    ]
    await asyncio.to_thread(back_up, layout, tmp_path / "backups/new")
    assert stored(tmp_path / "backups/new") == here | {Holding.LOST, Holding.WITHDRAWN}

    await late.upload(lab)
    async with start(lab, **only_one_author) as node:
        await node.until(lambda: getattr(node.node.status().data_sets, "whole", 0) == 5)
        await node.node.hub.images.upkeep.recover()
        assert await served(node) == stored(root) == here | {Holding.LOST, Holding.NOT_ARRIVED}


async def test_verify_reports_the_lost_attachments_that_a_registration_does_not_stop(authors, start):
    mask = PICTURES[1]
    async with start(mirror=False) as node:
        await authors.mine(
            node, *authors.unpublished(STRANGER, [replace(PICTURES[3], file_hash=sha256(TABLE))])
        )
        first = await publish(node, authors, PICTURES[:2], TABLE)
        await publish(node, authors, PICTURES[:1], mask.data, suffix="png")
        await authors.mine(
            node,
            authors.builder.statement(
                SUBMITTER, Retract(target=first.id, record=1, reason=KEEP_ATTACHED_TAG)
            ),
        )
    names = {sha256(TABLE).hex(), mask.file_hash.hex()}
    for file in [file for file in paths_in(folder_of(node), "**/*") if file.name in names]:
        file.unlink()
    assert sorted(name[-64:] for name in missing_uploads(node.node.config.layout, ())) == sorted(names)
