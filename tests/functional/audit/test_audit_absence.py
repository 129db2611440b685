"""An image that is not registered: one command saves the proof, another checks it without the node."""

import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.consensus.payloads import Checkpoint
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import ADMIN, SUBMITTER, make_genesis
from support.commands import Capture, output
from support.pictures import make_picture, picture_batch
from support.submitting import PAST_MS


def stranger(folder: Path) -> Path:
    path = folder / "stranger.png"
    path.write_bytes(make_picture(7).data)
    return path


@pytest.fixture
def served(
    monkeypatch: pytest.MonkeyPatch, data_dir: Path, request: pytest.FixtureRequest
) -> Iterator[ApiThread]:
    """A node of a network under the protocol version that the test names, with one image."""
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=request.param)) as node:
        monkeypatch.setenv("FACECHAIN_API", node.url)
        write_document(data_dir / "genesis.json", GenesisDocument.of(node.genesis))
        payload, header = picture_batch([make_picture(1)])
        node._call(node.node.put(SUBMITTER, payload, header))
        node.seal()
        yield node


@pytest.mark.parametrize("served", [2], indirect=True)
def test_absence_is_proven_under_the_block_that_administrators_vouched_for(
    served: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    served._call(served.node.put(ADMIN, Checkpoint(height=1, block_hash=served.block_hash(1))))
    served.seal()
    image, proof = stranger(tmp_path), tmp_path / "stranger.fcproof"
    output(capsys, "audit", str(image), "--proof", str(proof), code=1)
    elsewhere = ("--data-dir", str(tmp_path / "other"), "--trust-network", served.genesis.network_id.hex())
    found = output(capsys, "verify", str(image), str(proof), *elsewhere, code=1)
    assert (found["result"], found["vouched_by"], found["height"]) == ("not-found", "links", 1)
    assert found["headline"] == "proven: these pixels are not registered up to block 1"
    assert {layer["status"] for layer in found["layers"]} == {"passed"}
    registered = tmp_path / "registered.png"
    registered.write_bytes(make_picture(1).data)
    assert output(capsys, "verify", str(registered), str(proof), code=2)["failed_layer"] == "pixels"


@pytest.mark.parametrize("served", [2], indirect=True)
def test_a_proof_of_absence_for_a_bare_hash_states_that_it_covers_only_pixel_hashes(
    served: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    registered, proof = make_picture(1).file_hash.hex(), tmp_path / "file.fcproof"
    with urllib.request.urlopen(f"{served.url}/v1/absence/{registered}") as answer:
        proof.write_bytes(answer.read())
    unknown = make_picture(7).pixel_hash.hex()
    assert run(["audit", unknown, "--proof", str(tmp_path / "unknown.fcproof")]) == 1
    notes = " ".join(capsys.readouterr().err.split())
    assert "It proves that no image with this pixel hash is registered up to block" in notes
    assert "covers only pixel hashes" in notes
    found = output(capsys, "verify", registered, str(proof), code=1)
    assert [reason["cause"] for reason in found["reasons"]] == ["pixel-hash-only"]
    assert run(["verify", registered, str(proof)]) == 1
    text = capsys.readouterr().out
    assert ("proven" in text, "covers only pixel hashes" in text, "pass the image file" in text) == (
        False,
        True,
        True,
    )
    by_file = output(capsys, "verify", str(stranger(tmp_path)), str(tmp_path / "unknown.fcproof"), code=1)
    assert by_file["reasons"] == []


@pytest.mark.parametrize("served", [1], indirect=True)
def test_a_chain_that_commits_to_no_records_has_no_such_proof(
    served: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    proof = tmp_path / "stranger.fcproof"
    output(capsys, "audit", str(stranger(tmp_path)), "--proof", str(proof), code=1)
    assert not proof.exists()
