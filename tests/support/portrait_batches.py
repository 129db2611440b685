"""Batches of built-in portraits that are signed without `submit`, so that their author can cheat."""

import io
import json
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import Record, Records
from facechain.consensus.payloads import Checkpoint, ImageBatch, Stage
from facechain.consensus.statement import ABSENT, group_id, seed_commitment
from facechain.media.dataset.registration_file import FolderRegistration, write_registration
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import decode_image, file_hash, pixel_hash
from facechain.media.portraits.labels import requested_columns
from facechain.media.portraits.options import PortraitOptions
from facechain.media.portraits.recipe import PORTRAITS_SHA256, PortraitRecipe
from facechain.media.regeneration import render_portrait
from support.chain import ADMIN, SUBMITTER, make_batch

RECIPE = PortraitRecipe(seed=bytes(range(32)), options=PortraitOptions(per_person=2))


def encoded(image, kind="PNG", **options):
    file = io.BytesIO()
    image.save(file, kind, **options)
    return file.getvalue()


@cache
def portrait(index):
    return encoded(render_portrait(RECIPE, index).to_pillow())


def photograph(kind="PNG"):
    """Return an image of a portrait's size that the generator did not make."""
    colours = np.random.default_rng(1).integers(0, 256, (8, 8, 3), np.uint8)
    return encoded(Image.fromarray(colours).resize((128, 128)), kind)


def put(node, payload, header=None, *, key=SUBMITTER):
    """Put a statement into a block, and return its id."""
    ids = []

    async def work():
        ids.append((await node.node.put(key, payload, header)).id)
        await node.node.seal()

    node._call(work())
    return ids[0]


def checkpoint(node, height=None):
    height = height or len(node.node.chain.tree.active) - 1
    put(node, Checkpoint(height=height, block_hash=node.block_hash(height)), key=ADMIN)


@dataclass(frozen=True)
class Signed:
    folder: Path
    files: list[Path]
    records: list[Record]
    parts: tuple[bytes, ...]
    group: bytes
    model: bytes
    clustering: bytes


def register(
    node, folder, count=3, *, first=0, instead=None, keep_pixel_hash=False, parts=1, key=SUBMITTER, **claims
):
    """Register portraits and write their folder. `instead` has other files, by index."""
    files, records, phashes = [], [], []
    (folder / "images").mkdir(parents=True)
    for index in range(first, first + count):
        data = (instead or {}).get(index) or portrait(index)
        files.append(folder / f"images/{index:08d}.{'png' if data.startswith(b'PNG', 1) else 'jpg'}")
        files[-1].write_bytes(data)
        pixels = decode_image(portrait(index) if keep_pixel_hash else data)
        records.append(
            Record(pixel_hash=pixel_hash(pixels), file_hash=file_hash(data), generator_index=index, cluster=0)
        )
        phashes.append(perceptual_hash(pixels))
    size = count // parts
    payloads = [
        ImageBatch(
            records=Records.of(records[at : at + size]),
            perceptual=b"".join(phashes[at : at + size]),
            seed=RECIPE.seed,
        )
        for at in range(0, count, size)
    ]
    group = group_id(payload.records.root() for payload in payloads)
    model, clustering, *ids = _put_parts(node, payloads, group, key, **claims)
    rows = (
        {"file_name": f"images/{file.name}", **requested_columns(RECIPE.seed, index, RECIPE.options)}
        for index, file in enumerate(files, first)
    )
    (folder / "metadata.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    named = FolderRegistration(
        network_id=node.genesis.network_id,
        network_name="test",
        author=key.public,
        batch=group if parts > 1 else ids[0],
        parts=tuple(ids),
    )
    write_registration(folder, named)
    return Signed(folder, files, records, tuple(ids), group, model, clustering)


def _put_parts(
    node, payloads, group, key, *, options=None, model=PORTRAITS_SHA256, public=True, later_key=None
):
    """Yield the ids of the model and of the clustering, and then those of the parts. `later_key` signs all but the first."""

    def stage(kind, inputs, details, artifact=ABSENT):
        pairs = tuple(sorted((name, str(value)) for name, value in details.items()))
        return put(
            node,
            Stage(stage_type=kind, artifact=artifact, inputs=inputs, name="portraits", details=pairs),
            key=key,
        )

    training = stage(StageType.TRAINING, (), {"terms": "CC BY 4.0"}, model)
    generation = stage(
        StageType.GENERATION, (training,), RECIPE.options.details() if options is None else options
    )
    clustering = stage(StageType.CLUSTERING, (generation,), {})
    yield from (training, clustering)
    for number, whole in enumerate(payloads):
        payload = whole if public else replace(whole, perceptual=None, seed=None)
        _, header = make_batch(
            public=public,
            record_count=len(payload.records),
            records_root=payload.records.root(),
            perceptual_root=payload.perceptual_root() or ABSENT,
            width=128,
            height=128,
            model=training,
            clustering=clustering,
            seed_commitment=seed_commitment(RECIPE.seed),
            group=group,
            part_index=number,
            part_count=len(payloads),
        )
        yield put(node, payload, header, key=later_key if number and later_key else key)
