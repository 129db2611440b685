"""The asynchronous client against a real node: what it registers, it finds and proves."""

import asyncio
from pathlib import Path

import pytest

from facechain.client import AsyncNodeClient, CheckFailedError, RefusedError, UsageError
from facechain.client.submitting.delivering import delivery
from facechain.consensus.base.errors import DecodeError
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import STRANGER, SUBMITTER, make_genesis
from support.pictures import make_picture

PICTURES = [make_picture(number) for number in range(3)]


def client_of(node: ApiThread, **more: object) -> AsyncNodeClient:
    return AsyncNodeClient(node.url, token=node.token, network=node.genesis.network_id.hex(), **more)


async def test_images_from_memory_and_files_are_registered_and_traced(
    image_node: ApiThread, tmp_path: Path
) -> None:
    file = tmp_path / "face.png"
    file.write_bytes(PICTURES[1].data)
    seen: list[tuple[str, int, int]] = []
    async with client_of(image_node) as node:
        assert await node.look_up(file) == ()
        receipt = await node.submit(
            [PICTURES[0].data, file],
            key=SUBMITTER,
            wait=1,
            on_progress=lambda step, done, total: seen.append((step, done, total)),
        )
        assert (receipt.level, receipt.images, receipt.objects) == ("sealed", 2, {"sent": 2})
        assert {step for step, _, _ in seen} == {"read", "submit", "images", "wait"}
        for image in (file, PICTURES[1].data, PICTURES[1].pixel_hash.hex(), PICTURES[1].file_hash.hex()):
            (found,) = await node.look_up(image)
            assert (found.author, found.batch, found.record) == (SUBMITTER.public, receipt.parts[0].id, 1)
            audit = await node.audit(image)
            assert audit.result == "verified"
            assert audit.primary is not None
            assert audit.primary.provenance is not None
            assert audit.primary.provenance.author == SUBMITTER.public
        assert (await node.audit(PICTURES[2].data)).result == "not-found"


async def test_the_same_images_again_are_the_same_registration(image_node: ApiThread) -> None:
    images = [picture.data for picture in PICTURES]
    async with client_of(image_node) as node:
        first = await node.submit(images, key=SUBMITTER)
    async with client_of(image_node) as node:
        again = await node.submit(images, key=SUBMITTER)
    assert again.is_resubmission
    assert [part.id for part in again.parts] == [part.id for part in first.parts]


async def test_a_receipt_is_followed(image_node: ApiThread) -> None:
    async with client_of(image_node) as node:
        receipt = await node.submit([PICTURES[0].data], key=SUBMITTER)
        with pytest.raises(CheckFailedError, match="of 2 confirmations after"):
            await node.wait(receipt, confirmations=2, timeout_seconds=0)
        await asyncio.to_thread(image_node.seal)
        assert (await node.wait(receipt, confirmations=2)).level == "confirmed"


async def test_a_cancelled_submission_can_be_made_again(
    image_node: ApiThread, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits = asyncio.Event()

    async def pause(_seconds: float) -> None:
        waits.set()
        await asyncio.Event().wait()

    image_node.node.blocks_after_submit = 0
    async with client_of(image_node, data_dir=tmp_path / "data") as node:
        with monkeypatch.context() as patch:
            patch.setattr(delivery, "pause", pause)
            task = asyncio.create_task(node.submit([PICTURES[0].data], key=SUBMITTER, wait=1))
            await waits.wait()
            with pytest.raises(RefusedError, match="another process is working"):
                await node.submit([PICTURES[0].data], key=SUBMITTER, timeout_seconds=0)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        await asyncio.to_thread(image_node.seal)
        receipt = await node.submit([PICTURES[0].data], key=SUBMITTER, wait=1)
    assert receipt.is_resubmission
    assert len(list((tmp_path / "data" / "outbox" / "groups").iterdir())) == 1


async def test_a_data_directory_brings_its_token_and_its_network(
    image_node: ApiThread, tmp_path: Path
) -> None:
    (tmp_path / "api-token").write_text(image_node.token, "ascii")
    write_document(tmp_path / "genesis.json", GenesisDocument.of(image_node.genesis))
    async with AsyncNodeClient(image_node.url, data_dir=tmp_path) as node:
        await node.submit([PICTURES[0].data], key=SUBMITTER)
        assert (await node.audit(PICTURES[0].data)).network_trusted
    async with AsyncNodeClient(
        image_node.url, token=image_node.token, network=tmp_path / "genesis.json"
    ) as node:
        assert (await node.audit(PICTURES[0].data)).network_trusted
        with pytest.raises(RefusedError, match="unauthorized-author"):
            await node.submit([PICTURES[1].data], key=STRANGER)
    other = make_genesis(name="home").network_id.hex()
    async with AsyncNodeClient(image_node.url, token=image_node.token, network=other) as node:
        with pytest.raises(RefusedError, match="the network of this batch"):
            await node.submit([PICTURES[1].data], key=SUBMITTER)


async def test_text_is_a_hash_and_bytes_are_an_image(image_node: ApiThread, tmp_path: Path) -> None:
    """Whoever sends a web service the name of a file, or the bytes of a hash, gets no answer about an image."""
    file = tmp_path / "face.png"
    file.write_bytes(PICTURES[0].data)
    async with client_of(image_node) as node:
        await node.submit([PICTURES[0].data], key=SUBMITTER)
        for wrong in (str(file), "ab", PICTURES[0].pixel_hash, b"", Path(tmp_path / "none.txt")):
            with pytest.raises((UsageError, FileNotFoundError)):
                await node.audit(wrong)
        for images in (
            [],
            [PICTURES[0].data[:50]],
            [tmp_path / "none.png"],
            tmp_path / "none",
            str(tmp_path),
        ):
            with pytest.raises(UsageError):
                await node.submit(images, key=SUBMITTER)  # type: ignore[arg-type]


async def test_evidence_that_is_none_is_an_error_of_the_library(
    image_node: ApiThread, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with client_of(image_node) as node:
        await node.submit([PICTURES[0].data], key=SUBMITTER)

        async def nonsense(_digest: bytes, _claim: int) -> bytes:
            return b"nonsense"

        monkeypatch.setattr(node.api, "evidence", nonsense)
        with pytest.raises(CheckFailedError, match="cannot prove it: proof file") as refused:
            await node.audit(PICTURES[0].data)
    assert isinstance(refused.value.__cause__, DecodeError)


async def test_a_client_must_be_open() -> None:
    with pytest.raises(RuntimeError, match="not open; use it in an `async with` block"):
        await AsyncNodeClient().status()
