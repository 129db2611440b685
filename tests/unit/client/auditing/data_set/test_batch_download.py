"""Reading a whole batch from a node, and verifying its evidence offline."""

import json
from dataclasses import replace

import pytest

from facechain.client.auditing.data_set.batch_download import (
    BatchPruned,
    portable_batch,
    read_registered_batch,
)
from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.client.base.errors import CheckFailedError, NotFoundError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.batch_evidence import MAGIC, BatchEvidence, verify_batch
from facechain.consensus.audit.judgement import Result, TrustAnchors
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import Checkpoint, Retract
from facechain.consensus.statement import group_id
from facechain.consensus.withhold_or_erase_requests import Erasure
from support.api import register, serve
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_genesis
from support.lone_node import LoneNode
from support.pictures import make_picture, picture_batch
from support.relay import refusal, relay
from support.submitting import PAST_MS

GENESIS = make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
PIECES = [picture_batch([make_picture(3 * part + number) for number in range(3)]) for part in range(3)]
GROUP = group_id(header.records_root for _, header in PIECES)


def honest(_path, body):
    return body


@pytest.fixture
async def served():
    async with serve(LoneNode(GENESIS)) as running:
        yield running


@pytest.fixture
def read(served, tmp_path):
    async def read(batch, change=honest, trusted=GENESIS.network_id, **options):
        trust_store = trusted and TrustStore(tmp_path, trusted)
        async with relay(served.server.url, change) as url, NodeApi(url) as client:
            return await read_registered_batch(
                client, batch, trusted=trusted, trust_store=trust_store, **options
            )

    return read


async def put_parts(node, key=SUBMITTER, indices=(0, 1, 2), pieces=PIECES):
    ids = []
    for index in indices:
        payload, header = pieces[index]
        ids.append(
            (await node.put(key, payload, replace(header, group=GROUP, part_index=index, part_count=3))).id
        )
    await node.seal()
    return ids


async def test_group_id_gives_all_parts_and_part_id_gives_one(served, read):
    parts = await put_parts(served.node)
    await served.node.put(SUBMITTER, Retract(target=parts[0], record=0, reason="blurred"))
    await served.node.put(SUBMITTER, Retract(target=parts[1], record=1, reason="blurred"))
    await served.node.put(SUBMITTER, Erasure(batch=parts[2], record=2).payload())
    await served.node.seal()
    batch = await read(GROUP)
    assert (batch.id, batch.result, len(batch)) == (GROUP, Result.VERIFIED, 9)
    assert [image.stem for image in batch.images() if image.is_withdrawn] == ["00000000", "00000004"]
    assert [image.stem for image in batch.images() if image.is_erased] == ["00000008"]
    assert [part.id for part in (await read(parts[1])).parts] == [parts[1]]
    assert [part.id for part in (await read(parts[1], whole=True)).parts] == parts
    assert (await served.get(f"/v1/batches/{GROUP.hex()}/parts"))["parts"] == [part.hex() for part in parts]
    assert (await served.get(f"/v1/batches/{parts[2].hex()}/withdrawals"))["erased"] == [2]


async def test_other_records_under_the_group_id_are_ignored(served, read):
    await put_parts(served.node, PRODUCER, pieces=PIECES[::-1])
    parts = await put_parts(served.node)
    assert [part.id for part in (await read(GROUP)).parts] == parts


async def test_group_registered_twice_gives_the_oldest_or_the_named_registration(served, read):
    await put_parts(served.node)
    later = await put_parts(served.node, PRODUCER)
    assert (await read(GROUP)).authors == (SUBMITTER.public,)
    assert (await read(later[2], whole=True)).authors == (PRODUCER.public,)


async def test_incomplete_group_is_not_found_until_a_key_completes_it(served, read):
    await put_parts(served.node, indices=(0, 1))
    with pytest.raises(NotFoundError, match="all its parts"):
        await read(GROUP)
    await put_parts(served.node, PRODUCER, indices=(2,))
    assert (await read(GROUP)).authors == (SUBMITTER.public, PRODUCER.public)


async def test_stage_and_waiting_batch_are_not_found(served, read):
    stage = (await register(served.node)).training
    for statement in (stage, await served.node.put(SUBMITTER, *PIECES[2])):
        with pytest.raises(NotFoundError):
            await read(statement.id)


async def test_withdrawn_model_withdraws_every_image(served, read):
    made = await register(served.node)
    await served.node.put(SUBMITTER, Retract(target=made.training.id, record=None, reason="leaks"))
    await served.node.seal()
    batch = await read(made.batch.id)
    assert batch.result is Result.WITHDRAWN
    assert all(image.is_withdrawn for image in batch.images())


async def test_only_the_trusted_network_verifies(served, read):
    await put_parts(served.node)
    assert (await read(GROUP, trusted=None)).result is Result.UNVOUCHED
    with pytest.raises(CheckFailedError, match="network"):
        await read(GROUP, trusted=bytes(32))


@pytest.mark.parametrize("listed", [(0,), (0, 1), (1, 0, 2), (0, 1, 1), (3,)])
async def test_false_list_of_parts_is_refused(served, read, listed):
    ids = [*await put_parts(served.node), (await register(served.node, start=20)).batch.id]
    answer = json.dumps({"parts": [ids[index].hex() for index in listed]}).encode()
    for asked in (GROUP, ids[0]):
        with pytest.raises(CheckFailedError, match="ask another node"):
            await read(asked, lambda path, body: answer if path.endswith("/parts") else body, whole=True)


@pytest.mark.parametrize(
    "true", [PIECES[1][0].seed, PIECES[1][0].records[2].file_hash], ids=["seed", "record"]
)
async def test_false_contents_are_refused(served, read, true):
    await put_parts(served.node)
    with pytest.raises(CheckFailedError, match="ask another node"):
        await read(GROUP, lambda _, body: body.replace(true, bytes(32)))


async def test_missing_proof_advises_another_node(served, read):
    await put_parts(served.node)
    with pytest.raises(BatchPruned, match="another node"):
        await read(
            GROUP, lambda path, body: refusal(404, "evidence-unavailable") if "evidence" in path else body
        )


async def test_proof_file_verifies_offline_unless_something_is_left_out(served, read):
    made = await register(served.node)
    block = await served.node.seal()
    await served.node.put(ADMIN, Checkpoint(height=block.header.height, block_hash=block.hash))
    await served.node.seal()
    async with NodeApi(served.server.url) as client:
        data = (await portable_batch(client, await read(made.batch.id))).evidence.encode()
    evidence, own = BatchEvidence.decode(data), TrustAnchors(network_id=GENESIS.network_id)
    assert verify_batch(evidence, own).result is Result.VERIFIED
    (part,) = evidence.parts
    others = tuple(item for item in part.evidence.statements if item.statement.id != made.generation.id)
    for changed in (
        replace(part, seed=None),
        replace(part, records=Records.of(list(part.records)[:-1])),
        replace(part, evidence=replace(part.evidence, statements=others)),
        replace(part, erased=frozenset({5})),
    ):
        with pytest.raises(ProofError):
            verify_batch(BatchEvidence(parts=(changed,)), own)
    for damaged in (data[:-1], MAGIC + b"\0\2" + data[10:], part.evidence.encode()):
        with pytest.raises(DecodeError):
            BatchEvidence.decode(damaged)
