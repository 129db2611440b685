"""Registers batches that look like those of `portraits` on the chain, with made-up hashes and no generated image."""

from collections.abc import Sequence
from dataclasses import replace

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import Record, Records
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import ABSENT, Statement, group_id
from facechain.media.portraits.options import PortraitOptions
from facechain.media.portraits.recipe import PORTRAITS_SHA256
from support.chain import SUBMITTER, make_stage, pack_batch, seed
from support.lone_node import LoneNode

SEED = seed("portraits")
TERMS = "CC BY 4.0 <with credit>"
CLUSTERS = 7


def record_of(index: int) -> Record:
    hashes = {"pixel_hash": seed(f"pixels {index}"), "file_hash": seed(f"file {index}")}
    return Record(**hashes, generator_index=index, cluster=index % CLUSTERS)


async def register_portraits(
    node: LoneNode,
    parts: Sequence[Sequence[int]],
    options: PortraitOptions,
    *,
    public: bool = True,
    weights: bytes = PORTRAITS_SHA256,
    sent: int | None = None,
    **details: str,
) -> list[Statement]:
    """Register the first `sent` of `parts`, which list generator indices. `details` change the generation stage."""
    training = replace(make_stage(StageType.TRAINING, name="portraits", terms=TERMS), artifact=weights)
    model = await node.put(SUBMITTER, training)
    details = {name: str(value) for name, value in options.details().items()} | details
    generation = await node.put(
        SUBMITTER, make_stage(StageType.GENERATION, model.id, name="faces", **details)
    )
    clustering = await node.put(SUBMITTER, make_stage(StageType.CLUSTERING, generation.id, name="k-means"))
    tables = [Records.of(map(record_of, indices)) for indices in parts]
    group, statements = group_id(records.root() for records in tables), []
    for number, records in enumerate(tables[:sent]):
        payload, header = pack_batch(records.packed, batch_seed=SEED)
        if public:
            payload = ImageBatch(records=records, perceptual=b"".join(records.pixel_hashes()), seed=SEED)
        header = replace(
            header,
            public=public,
            perceptual_root=payload.perceptual_root() or ABSENT,
            model=model.id,
            clustering=clustering.id,
            group=group,
            part_index=number,
            part_count=len(parts),
        )
        statements.append(await node.put(SUBMITTER, payload, header))
        await node.seal()
    return statements
