"""A fetched folder passes its audit, and a second fetch keeps what its user added."""

import asyncio
from pathlib import Path

import pytest

from facechain.consensus.payloads import Retract
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.node.client import AsyncNodeClient, CheckFailedError, NodeClient, verify_batch_proof
from support.chain import PRODUCER
from support.portrait_batches import checkpoint, photograph, portrait, put, register
from support.relay import relay

BATCH, FACES = Path("batch"), Path("faces")


@pytest.fixture
def client(keeper, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with NodeClient() as opened:
        yield opened


def test_fetched_part_is_audited_as_that_part(keeper, client):
    batch = register(keeper, BATCH, 2, parts=2)
    checkpoint(keeper)
    assert client.fetch(batch.parts[1], FACES).is_complete
    found = client.audit_batch(FACES)
    assert (found.is_proven, found.registered, found.is_misnamed) == (True, 1, False)
    network = keeper.genesis.network_id.hex()
    assert verify_batch_proof(FACES, client.proof(found).content, network=network).is_proven
    (FACES / "batch.json").write_text("{}")  # a produced folder must hold all parts
    assert client.audit_batch(FACES).exit_code == 1


def test_withdrawal_deletes_only_the_registered_image(keeper, client):
    batch = register(keeper, BATCH, 3)
    client.fetch(batch.group, FACES)
    own = {"00000000.jpg": photograph("JPEG"), "00000001.png": photograph()}
    for name, data in own.items():
        (FACES / "images" / name).write_bytes(data)
    for record in (0, 1):
        put(keeper, Retract(target=batch.parts[0], record=record, reason="blurred"))
    assert client.fetch(batch.group, FACES).warnings[-1].endswith("not deleted: 00000000.jpg, 00000001.png")
    left = {path.name: path.read_bytes() for path in (FACES / "images").iterdir() if path.stem != "00000002"}
    assert left == own


def test_withdrawal_of_a_strangers_registration_deletes_nothing(keeper, client):
    (batch,) = register(keeper, BATCH, 2).parts
    (copy,) = register(keeper, Path("copy"), 2, key=PRODUCER).parts
    put(keeper, Retract(target=copy, record=1, reason="not mine"), key=PRODUCER)
    client.fetch(batch, FACES)

    async def fetch_from_a_liar():
        async with (
            relay(keeper.url, lambda _, body: body.replace(b'"withdrawn": []', b'"withdrawn": [1]')) as url,
            AsyncNodeClient(url) as liar,
        ):
            await liar.fetch(batch, FACES)

    with pytest.raises(CheckFailedError, match="does not prove"):
        asyncio.run(fetch_from_a_liar())
    assert (FACES / "images/00000001.png").exists()


def test_second_fetch_keeps_added_rows_and_notes_and_names_replaced_files(keeper, client):
    batch, card = register(keeper, BATCH, 1), FACES / "README.md"
    client.fetch(batch.group, FACES)
    write_metadata(FACES, rows := [*read_metadata(FACES), {"file_name": "images/ours.png", "sex": "male"}])
    card.write_bytes(card.read_bytes() + b"\n## Our notes\n")
    (FACES / "images/00000000.png").write_bytes(portrait(1))
    (warning,) = client.fetch(batch.group, FACES).warnings
    assert warning.endswith("the registered ones again: 00000000.png")
    assert list(read_metadata(FACES)) == rows
    assert card.read_bytes().endswith(b"-->\n\n## Our notes\n")
