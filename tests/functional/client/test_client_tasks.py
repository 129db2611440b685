"""Proofs, compliance, retractions and private batches, as a program gets at them: without a command or a data directory."""

import hashlib
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from facechain.client import (
    AsyncNodeClient,
    NodeClient,
    NotFoundError,
    RefusedError,
    UsageError,
    read_view_key,
    verify_proof,
)
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Kind, Role, RoleAction
from facechain.consensus.payloads import Cancel, RoleProposal
from facechain.node.keys.view_keys import public_bytes, write_view_key
from support.api_thread import ApiThread
from support.chain import ADMIN, SUBMITTER, keys, make_genesis
from support.marking import chain, marker
from support.pictures import make_picture
from support.submitting import PAST_MS

IMAGES = [make_picture(number, side=64).data for number in range(3)]


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ApiThread]:
    monkeypatch.delenv("FACECHAIN_DATA_DIR", raising=False)
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=2)
    with ApiThread(genesis, objects=tmp_path / "objects") as thread:
        thread.node.blocks_after_submit = 1
        yield thread


@pytest.fixture
def client(server: ApiThread) -> Iterator[NodeClient]:
    with NodeClient(server.url, token=server.token, network=server.genesis.network_id.hex()) as node:
        yield node


def registered(client: NodeClient, images: list[bytes], *, encrypt: bool = False) -> bytes:
    (part,) = client.submit(images, key=SUBMITTER, wait=1, encrypt=encrypt).parts
    assert part.id is not None
    return part.id


def test_a_proof_is_fetched_and_verified_without_a_node(client: NodeClient, server: ApiThread) -> None:
    registered(client, IMAGES[:2])
    proof = client.proof(IMAGES[0])
    assert proof.absence is None
    assert client.proof(client.audit(IMAGES[0])) == proof
    network = server.genesis.network_id.hex()
    assert verify_proof(IMAGES[0], proof.content, network=network).result == "unvouched"
    assert verify_proof(IMAGES[1], proof.content, network=network).result == "failed"
    with pytest.raises(UsageError, match=r"^proof: "):
        verify_proof(IMAGES[0], b"no proof")


def test_an_unknown_image_has_a_proof_of_absence(client: NodeClient) -> None:
    registered(client, IMAGES[:2])
    client.audit(IMAGES[0])  # fetches the headers, which then vouch for the proof
    proof = client.proof(IMAGES[2])
    assert proof.absence is not None
    assert proof.absence.result == "not-found"
    assert verify_proof(IMAGES[0], proof.content).result == "failed"


def test_an_answer_without_a_proof_says_why() -> None:
    with (
        ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=1)) as old,
        NodeClient(old.url) as client,
        pytest.raises(NotFoundError, match="the node has no proof of absence"),
    ):
        client.proof(IMAGES[0])


async def test_compliance_is_reported_to_an_asynchronous_program(server: ApiThread) -> None:
    with marker() as mark:
        images = [mark(IMAGES[0]), mark(IMAGES[1]), IMAGES[2]]
    async with AsyncNodeClient(
        server.url, token=server.token, network=server.genesis.network_id.hex()
    ) as node:
        (part,) = (await node.submit(images, key=SUBMITTER, wait=1)).parts
        assert part.id is not None
        report = await node.compliance(part.id, roots=chain().root)
        one = await node.compliance(part.id.hex(), sample=1)
    rows = {row.number: row for row in report.measures}
    assert (rows["1.1.1"].state, rows["1.1.3"].state, rows["3.1"].state) == ("in part", "done", "in part")
    assert "2 of 3 images" in rows["1.1.1"].by
    assert {row.number for row in report.missing} == {"1.1.1", "1.1.2", "3.1", "3.3"}
    assert report.to_json()["complete"] is False
    assert "1 of 1 images" in one.measures[0].by


def test_compliance_refuses_what_is_no_batch(client: NodeClient) -> None:
    with pytest.raises(NotFoundError):
        client.compliance("ab" * 32)
    with pytest.raises(UsageError, match="64 hex digits"):
        client.compliance(b"short")
    with pytest.raises(UsageError, match="at least one image"):
        client.compliance("ab" * 32, sample=0)


def test_one_image_of_a_batch_is_withdrawn(client: NodeClient) -> None:
    batch = registered(client, IMAGES[:2])
    for record in (-1, 2):
        with pytest.raises(UsageError, match="numbered 0 to 1"):
            client.retract(batch, key=SUBMITTER, reason="shows a person", record=record)
    assert client.retract(batch, key=SUBMITTER, reason="shows a person", record=1, wait=1).confirmations == 1
    assert [client.audit(image).result for image in IMAGES[:2]] == ["verified", "withdrawn"]


def test_a_viewer_saves_the_images_of_a_private_batch(client: NodeClient, tmp_path: Path) -> None:
    (viewer,), file = keys(1, start=800), tmp_path / "viewer.pem"
    with pytest.raises(NotFoundError):
        read_view_key(file)
    write_view_key(file, X25519PrivateKey.generate(), b"secret")
    with pytest.raises(RefusedError):
        read_view_key(file, "another")
    view_key = read_view_key(file, "secret")
    role = RoleProposal(
        action=RoleAction.GRANT,
        role=Role.VIEWER,
        subject=viewer.public,
        encryption_key=public_bytes(view_key),
        suspect_since=None,
        note="",
    )
    client.ask(
        lambda api: Author(key=ADMIN, network_id=None).say(api, Kind.ROLE_PROPOSAL, role, wait=1, timeout=60)
    )
    batch, folder = registered(client, IMAGES, encrypt=True), tmp_path / "seen"
    with pytest.raises(NotFoundError, match="no grant for batch"):
        client.save_images(batch, folder, key=view_key)

    client.grant_view(batch, viewer.public, key=SUBMITTER, wait=1)
    saved = client.save_images(batch, folder, key=view_key)
    saved.check()
    assert [(folder / name).read_bytes() for name in saved.files] == IMAGES
    assert client.save_images(folder / saved.files[1], tmp_path / "one", key=SUBMITTER).files == [
        saved.files[1]
    ]


def test_one_value_is_not_taken_for_a_list_of_its_characters(
    client: NodeClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for name, image in zip(("cat.png", "holiday.png"), IMAGES, strict=False):
        Path(name).write_bytes(image)
    assert client.submit(IMAGES[0], key=SUBMITTER, wait=1).images == 1
    assert client.dry_run(tmp_path.glob("*.png")).images == 2
    assert [item.name for item in client.detect_many("cat.png")] == ["cat.png"]
    assert [item.name for item in client.detect_many(IMAGES[0])] == ["image"]
    for one in (IMAGES[0], hashlib.sha256(IMAGES[0]).hexdigest(), Path("cat.png")):
        assert [item.error for item in client.audit_many(one)] == [None]
    with pytest.raises(UsageError, match=r"pathlib\.Path or bytes, not str"):
        client.submit("cat.png", key=SUBMITTER)


def test_a_statement_is_not_signed_on_the_event_loop(
    client: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads, sign = [], LedgerKey.sign
    monkeypatch.setattr(
        LedgerKey, "sign", lambda *given: threads.append(threading.get_ident()) or sign(*given)
    )

    async def say(api) -> int:
        await Author(key=SUBMITTER, network_id=None).say(api, Kind.CANCEL, Cancel(note=""), wait=0, timeout=0)
        return threading.get_ident()

    assert client.ask(say) != threads[0]
