"""Retractions and attestations through a node's real API, and what audits and proofs say of them afterwards."""

import sys
from hashlib import sha256
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.gan.models.generators.load_generator import EARLIER, open_generator
from facechain.node.keys.keystore import Keystore
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER
from support.commands import Capture, failure, output, report
from support.submitting import SEED, batch_of, faces_of, images, produced, rendered, submit

pytestmark = pytest.mark.usefixtures("image_node")


@pytest.fixture
def keys(image_node: ApiThread, data_dir: Path) -> None:
    """The administrator's and another key."""
    keystore = Keystore(data_dir / "keys")
    keystore.add("admin", ADMIN, None)
    keystore.add("carol", PRODUCER, None)


@pytest.fixture
def batch(keys: None, tmp_path: Path, capsys: Capture) -> dict[str, Any]:
    """A registered batch of four images; its folder and id."""
    return registered(capsys, produced(tmp_path / "batch"))


@pytest.fixture
def faces(keys: None, tmp_path: Path, capsys: Capture) -> dict[str, Any]:
    """As `batch`, of images that a generator rendered."""
    return registered(capsys, rendered(tmp_path / "faces"))


def registered(capsys: Capture, path: Path) -> dict[str, Any]:
    receipt = output(capsys, *submit(path))
    return {"images": path / "images", "id": receipt["batches"][0]}


def image(batch: dict[str, Any], number: int) -> str:
    return str(batch["images"] / f"{number:08d}.png")


def provenance_of(capsys: Capture, subject: str, *, code: int = 0) -> Any:
    return output(capsys, "audit", subject, code=code)["claims"][0]["story"]


def refused(capsys: Capture, code: int, *arguments: str) -> str:
    """Return the error of a command that ends with `code`."""
    got, text = failure(capsys, *arguments)
    assert got == code, text
    return text


def retract(key: str, target: str, *more: str) -> tuple[str, ...]:
    return ("retract", target, "--key", key, "--wait", "1", "--reason", "shows a person", *more)


def test_a_command_that_waits_for_a_block_says_so_on_a_terminal(
    batch: dict[str, Any], capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    assert run(retract("sam", batch["id"])) == 0
    shown = capsys.readouterr()
    assert "wait 0 of 1" in shown.err
    assert "wait" not in shown.out


def test_one_image_is_withdrawn_and_the_others_stand(batch: dict[str, Any], capsys: Capture) -> None:
    receipt = output(capsys, *retract("sam", batch["id"], "--record", "2"))
    assert receipt["receipt"] in {"sealed", "confirmed"}
    (reason,) = provenance_of(capsys, image(batch, 2), code=7)["record_retractions"]
    assert reason["reason"] == "shows a person"
    assert provenance_of(capsys, image(batch, 1))["record_retractions"] == []
    assert run(["audit", image(batch, 2)]) == 7
    assert report(capsys).startswith(
        "WITHDRAWN: registered as AI-generated, but the image was withdrawn by its author: shows a person\n"
    )


def test_images_count_from_1_and_records_from_0(batch, image_node, capsys):
    assert run(["audit", image(batch, 2), "--verbose"]) == 0
    shown = report(capsys)
    assert "image 3 of 4 in batch" in shown
    assert "record 2 of 4, counted from 0" in shown
    digest = sha256(Path(image(batch, 2)).read_bytes()).hexdigest()
    with urlopen(f"{image_node.url}/image/{digest}") as page:
        assert b"image 3 of 4 (record 2) in batch" in page.read()


def test_a_batch_is_withdrawn_by_an_administrator(
    batch: dict[str, Any], tmp_path: Path, capsys: Capture
) -> None:
    receipt = output(capsys, *retract("admin", batch["id"]))
    for number in range(4):
        assert provenance_of(capsys, image(batch, number), code=7)["retracted_height"] == receipt["height"]
    proof = str(tmp_path / "proof")
    assert run(["audit", image(batch, 0), "--proof", proof]) == 7
    capsys.readouterr()
    assert run(["verify", image(batch, 0), proof, "--verbose"]) == 7
    assert f"the whole batch, at height {receipt['height']}" in report(capsys)


def test_an_attestation_is_named_by_every_audit(faces: dict[str, Any], capsys: Capture) -> None:
    receipt = output(
        capsys, "attest", image(faces, 1), "--note", "torch 2.5", "--key", "carol", "--wait", "1"
    )
    assert receipt["receipt"] in {"sealed", "confirmed"}
    found = output(capsys, "audit", image(faces, 1))
    assert "reproduced by an attesting auditor" in found["headline"]
    assert found["claims"][0]["story"]["attested_by"] == [PRODUCER.public.hex()]
    assert provenance_of(capsys, image(faces, 0))["attested_by"] == []


def test_an_audit_renders_the_image_again(faces: dict[str, Any], capsys: Capture) -> None:
    assert output(capsys, "audit", image(faces, 3), "--regenerate")["regenerated"] is True
    assert run(["audit", image(faces, 3), "--regenerate", "--seed", SEED.hex()]) == 0
    assert "Regenerated: exactly the registered pixels" in report(capsys)
    text = refused(capsys, 3, "audit", image(faces, 3), "--regenerate", "--seed", "7")
    assert "this is not the seed of the batch; pass the author's seed with --seed" in text
    assert output(capsys, "audit", "7" * 64, "--regenerate", code=1)["regenerated"] is None
    folder = str(faces["images"])
    assert run(["audit", folder, "--regenerate", "--verbose"]) == 0
    assert all("regenerated on this machine" in line for line in report(capsys).splitlines())


def test_faces_of_a_generator_that_an_earlier_release_embedded_are_rendered_again(
    keys: None, tmp_path: Path, capsys: Capture
) -> None:
    files = sorted(EARLIER.iterdir())
    assert [file.stem for file in files] == [sha256(file.read_bytes()).hexdigest() for file in files]
    drawn = registered(capsys, rendered(tmp_path / "faces", 2, generator=files[0]))
    assert output(capsys, "audit", image(drawn, 1), "--regenerate")["regenerated"] is True


def test_faces_that_the_first_release_rounded_otherwise_are_rendered_again(
    keys: None, tmp_path: Path, capsys: Capture
) -> None:
    before, now = (faces_of(None, 64, first_way=way) for way in (True, False))
    differs = np.flatnonzero((before != now).any(axis=(1, 2, 3)))
    assert np.abs(before.astype(int) - now).max() <= 1
    drawn = registered(capsys, batch_of(tmp_path / "faces", before, model=open_generator(None)[0].digest))
    face = image(drawn, int(differs[0]) if len(differs) else 0)
    assert output(capsys, "audit", face, "--regenerate")["regenerated"] is True


def test_other_pixels_than_the_rendered_ones_are_not_attested(
    keys: None, tmp_path: Path, capsys: Capture
) -> None:
    model = open_generator(None)[0].digest
    pixels = np.random.Generator(np.random.PCG64(1)).integers(0, 256, size=(2, 32, 32, 3), dtype=np.uint8)
    claimed = registered(capsys, batch_of(tmp_path / "claimed", pixels, model=model))
    text = refused(capsys, 2, "attest", image(claimed, 0), "--key", "carol")
    assert "only an exact match" in text
    assert output(capsys, "audit", image(claimed, 0), "--regenerate", code=2)["regenerated"] is False


def test_without_the_model_there_is_nothing_to_attest(
    batch: dict[str, Any], tmp_path: Path, capsys: Capture
) -> None:
    text = refused(capsys, 3, "attest", image(batch, 0), "--key", "carol")
    assert "the registered model is not built in" in text
    assert "cannot be regenerated" in text
    plain = images(tmp_path / "plain", 1)
    output(capsys, *submit(plain))
    text = refused(capsys, 2, "attest", str(plain / "00000000.png"), "--key", "carol")
    assert "not specify a model" in text


def test_the_id_that_submit_prints_is_taken_by_retract_and_audit(
    batch: dict[str, Any], tmp_path: Path, capsys: Capture
) -> None:
    output(capsys, "retract", batch["id"], "--record", "2", "--reason", "no", "--key", "sam", "--wait", "1")
    assert run(["audit", batch["id"], "--verbose"]) == 7
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines] == ["VERIFIED", "VERIFIED", "WITHDRAWN", "VERIFIED"]
    assert run(["audit", batch["id"], "--proof", str(tmp_path / "proof")]) == 7
    assert run(["verify", str(batch["images"].parent), str(tmp_path / "proof")]) == 7


def test_what_cannot_be_withdrawn_is_refused(batch: dict[str, Any], capsys: Capture) -> None:
    cases = (
        (("carol", batch["id"]), 5, "unauthorized-author"),
        (("stranger", batch["id"]), 5, "unauthorized-author"),
        (("sam", "ab" * 32), 1, "neither on the chain nor in this node's mempool"),
        (("sam", "ab"), 3, "ab is neither an existing file nor a hash of 64 hex digits"),
        (("sam", " a" * 32), 1, "has no batch whose id starts with"),
        (("sam", batch["id"], "--record", "4"), 3, "no --record 4: its records are numbered 0 to 3"),
        (("nobody", batch["id"]), 1, "nobody"),
    )
    for arguments, code, text in cases:
        assert text in refused(capsys, code, *retract(*arguments)), arguments
    long = refused(capsys, 3, "retract", batch["id"], "--key", "sam", "--reason", "x" * 513)
    assert "--reason must be" in long
    assert provenance_of(capsys, image(batch, 2))["record_retractions"] == []


def test_only_the_registered_pixels_are_attested(
    faces: dict[str, Any], tmp_path: Path, capsys: Capture
) -> None:
    with Image.open(image(faces, 1)) as picture:
        changed = picture.copy()
        changed.putpixel((0, 0), (1, 2, 3))
        changed.save(tmp_path / "changed.png")
        picture.resize((8, 8)).rotate(90).save(tmp_path / "other.png")
        Image.new("RGB", (32, 32), (0, 255, 0)).save(tmp_path / "green.png")

    def attest(path: object, *more: str, code: int) -> str:
        return refused(capsys, code, "attest", str(path), "--key", "carol", *more)

    assert "it is an altered copy of a registered image" in attest(tmp_path / "changed.png", code=2)
    assert "it is not registered" in attest(tmp_path / "green.png", code=1)
    assert "--claim must be from 0 to 0, not 1" in attest(image(faces, 1), "--claim", "1", code=3)
    assert "does not exist" in attest(tmp_path / "none.png", code=3)
    assert "--note must be" in attest(image(faces, 1), "--note", "x" * 513, code=3)
    assert "unauthorized-author" in refused(capsys, 5, "attest", image(faces, 1), "--key", "stranger")


def test_the_group_of_a_receipt_leads_to_its_parts(tmp_path: Path, capsys: Capture) -> None:
    folder = images(tmp_path / "faces", 2)
    Image.new("RGB", (48, 48), (9, 8, 7)).save(folder / "larger.png")
    receipt = output(capsys, *submit(folder))
    first, second = receipt["batches"]
    assert run(["audit", receipt["group"], "--verbose"]) == 0
    assert "3 audited: 3 verified" in capsys.readouterr().err
    error = refused(capsys, 3, "retract", receipt["group"], "--record", "0", "--reason", "x", "--key", "sam")
    assert f"one of the parts: {first}, {second}" in error
