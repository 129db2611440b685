"""`audit`, `detect` and `verify` generate portraits again, and answer for whole batches."""

import csv
import io
import json
import shutil
import sys
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import ClientError, NodeClient
from facechain.client.auditing.data_set import batch_check
from facechain.client.auditing.image import regenerator
from facechain.client.auditing.image.regeneration_result import PROVEN
from facechain.consensus.payloads import Retract
from facechain.media.regeneration import load_portraits
from support.chain import PRODUCER
from support.commands import failure, output
from support.onnx_generators import write_generator
from support.portrait_batches import RECIPE, checkpoint, encoded, photograph, put, register

pytestmark = pytest.mark.usefixtures("small_charts")

BATCH = Path("batch")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def said(capsys, *arguments, code=0):
    """Return all that a command printed, as one line."""
    found = run(list(map(str, arguments)))
    text = " ".join(" ".join(capsys.readouterr()).split())
    assert found == code, text
    return text


def lines(capsys, *arguments, code=0):
    found = run([*map(str, arguments), "--json"])
    out, err = capsys.readouterr()
    assert found == code, err
    return [json.loads(line) for line in out.splitlines()]


def table(name):
    return list(csv.DictReader(Path(name).read_text().splitlines()))


@pytest.mark.parametrize("command,result", [("audit", "failed"), ("detect", "altered")])
def test_portrait_is_proven_and_smuggled_photograph_fails(node, capsys, command, result):
    face, smuggled = map(str, register(node, BATCH, 2, instead={1: photograph()}).files)
    text = said(capsys, command, face)
    assert PROVEN in text
    assert "does not prove that the claim" not in text
    assert "CC BY 4.0" in text
    assert output(capsys, command, face)["regenerated"] is True
    found = output(capsys, command, smuggled, code=2)
    assert (found["result"], found["regenerated"], found["proven"]) == (result, False, False)
    assert "the registered model does not give this image" in found["headline"]  # as released
    assert output(capsys, command, smuggled, "--no-regenerate")["regenerated"] is None
    assert [row["regenerated"] for row in lines(capsys, command, "batch/images", code=2)] == [True, False]
    assert failure(capsys, command, face, "--regenerate", "--no-regenerate")[0] == 3


def test_edited_copy_is_not_proven(node, capsys):
    with Image.open(register(node, BATCH, 1).files[0]) as image:
        image.save("copy.jpg", quality=95)
    for command in ("audit", "detect"):
        found = output(capsys, command, "copy.jpg", "--regenerate", code=2)
        assert (found["result"], found["regenerated"]) == ("altered", None)


def test_file_hash_is_proven_only_by_its_file(image_node, capsys):
    batch = register(image_node, BATCH, 2, instead={1: photograph("JPEG")}, keep_pixel_hash=True)
    honest, false = (record.file_hash.hex() for record in batch.records)
    assert "was not compared" in said(capsys, "audit", false)
    assert "was not compared" in said(capsys, "audit", false, "--regenerate", code=8)
    assert "do not match its record" in said(capsys, "attest", batch.files[1], "--key", "sam", code=2)
    with NodeClient() as client:
        client.ask(lambda api: api.put_objects([file.read_bytes() for file in batch.files]))
    assert output(capsys, "audit", honest)["regenerated"] is True
    assert output(capsys, "audit", false, code=2)["regenerated"] is False
    assert output(capsys, "audit", batch.records[1].pixel_hash.hex())["regenerated"] is True


@pytest.mark.parametrize(
    "claims,why",
    [
        ({"public": False}, "seed is not published"),
        ({"options": {}}, "which options"),
        ({"options": {"sampling": "later", "per_person": 1}}, "sampling rules"),
        ({"model": b"x" * 32}, "pass --regenerate"),
    ],
)
def test_image_that_cannot_be_tried_stays_a_claim(node, capsys, claims, why):
    (face,) = register(node, BATCH, 1, **claims).files
    for arguments in (("audit", face), ("detect", face), ("audit", BATCH), ("audit", face.parent)):
        text = said(capsys, *arguments)
        assert why in text
        assert "Proven:" not in text
        assert run([*map(str, arguments), "--regenerate"]) == (3 if arguments == ("audit", face) else 8)
        capsys.readouterr()
    with NodeClient() as client, pytest.raises(ClientError):
        client.audit(face, regenerate=True)


def test_missing_onnx_runtime_is_named(node, capsys, monkeypatch):
    (face,) = register(node, BATCH, 1).files
    load_portraits.cache_clear()
    monkeypatch.setattr("facechain.media.onnx_network._SESSIONS", {})
    monkeypatch.setitem(sys.modules, "onnxruntime", None)
    assert "Not proven: ONNX Runtime is not installed" in said(capsys, "audit", face)
    assert failure(capsys, "audit", str(face), "--regenerate")[0] == 5


def test_private_batch_is_proven_with_its_seed(node, capsys):
    register(node, BATCH, 1, public=False)
    assert "Proven:" in said(capsys, "audit", BATCH, "--regenerate", "--seed", RECIPE.seed.hex())


def test_hash_of_an_encrypted_file_is_not_compared_and_does_not_fail(image_node, capsys):
    seed = ("--seed", RECIPE.seed.hex())
    size = ("--count", 2, "--micro-batch", 2, "--clusters", 1, "--cluster-by", "pixels")
    said(
        capsys,
        "produce",
        "--generator",
        "portraits",
        *size,
        *seed,
        "--encrypt",
        "--disclose=seed",
        "--out",
        BATCH,
        "--key",
        "sam",
        "--wait",
        1,
    )
    with NodeClient() as client:
        sealed = next(client.audit_batch(BATCH).batch.images()).record.file_hash.hex()
    assert "not compared, because it is encrypted" in said(capsys, "audit", sealed, *seed)
    assert "Proven:" in said(capsys, "audit", BATCH, *seed)


def test_false_registration_by_another_key_does_not_fail_an_image(node, capsys):
    image = str(register(node, BATCH, 1, instead={0: photograph()}, model=b"x" * 32).files[0])
    register(node, Path("framed"), 1, instead={0: photograph()}, key=PRODUCER)
    found = output(capsys, "audit", image)
    assert (found["result"], found["regenerated"], found["severity"]) == ("verified", None, "caution")
    said(capsys, "audit", "framed", code=2)
    register(node, Path("own"), 2, instead={1: photograph()})
    assert output(capsys, "audit", image, code=2)["regenerated"] is False


def test_later_registration_can_prove_an_image(node, capsys):
    false = RECIPE.options.details() | {"per_person": 1}
    register(node, Path("first"), 2, options=false, key=PRODUCER)
    assert output(capsys, "audit", str(register(node, BATCH, 2).files[1]))["proven"]


def test_sample_is_counted_and_proves_no_batch(node, capsys, monkeypatch):
    register(node, BATCH, 12)
    for module in (batch_check, regenerator):
        monkeypatch.setattr(module, "SAMPLE_IMAGES", 1)
    text = said(capsys, "audit", BATCH)
    assert "only a random sample of 1 image was" in text
    assert "Proven:" not in text

    def sample():
        return [row["regenerated"] for row in lines(capsys, "audit", BATCH)]

    first = sample()
    assert any(sample() != first for _ in range(10))
    assert 1 <= output(capsys, "audit", "batch/images", "--out", "a.csv")["tried"] < 12
    assert "12 registered, 12 present, 12 regenerated" in said(capsys, "audit", BATCH, "--regenerate", "-v")


def test_folder_audit_names_each_bad_image(node, capsys):
    batch = register(node, BATCH, 8, parts=2)
    register(node, Path("other"), 1, instead={0: photograph()}, key=PRODUCER, model=b"x" * 32)
    files = batch.files
    files[0].unlink()
    one, two = files[1].read_bytes(), files[2].read_bytes()
    for file, data in zip(files[1:5], (two, one, photograph(), b"damaged"), strict=True):
        file.write_bytes(data)
    put(node, Retract(target=batch.parts[1], record=1, reason="bad"))
    with Image.open(files[6]) as image:
        again = encoded(image, compress_level=1)
    files[6].write_bytes(again)
    rows = [json.loads(line) | {"mine": 1} for line in (BATCH / "metadata.jsonl").read_text().splitlines()]
    rows[7]["person"] = 99
    (BATCH / "metadata.jsonl").write_text("\n".join(map(json.dumps, rows)))
    (BATCH / "clustering").mkdir()
    (BATCH / "clustering/notes.txt").write_bytes(photograph())
    found = sorted(lines(capsys, "audit", BATCH, code=2), key=lambda row: row["subject"])
    assert [row.get("problem") for row in found] == [
        *(
            "foreign",
            "missing",
            "misplaced",
            "misplaced",
            "foreign",
            "unreadable",
            "withdrawn",
            None,
            "relabelled",
        )
    ]
    text = said(capsys, "audit", BATCH, code=2)
    assert all(f"missing images/0000000{number}.png" in text for number in (0, 3)), text
    assert "not checked: mine" in said(capsys, "audit", BATCH, "--verbose", code=2)
    assert "Proven:" not in text


def test_deleted_table_is_missing_if_labels_are_registered(node, capsys):
    register(node, BATCH)
    (BATCH / "metadata.jsonl").unlink()
    assert "metadata.jsonl, is missing" in said(capsys, "audit", BATCH, code=1)


def test_batch_with_only_clusters_needs_no_table(node, capsys):
    register(node, BATCH, options={})
    (BATCH / "metadata.jsonl").unlink()
    assert "labels not checked" in said(capsys, "audit", BATCH, "-v")


def test_only_the_photograph_fails_among_portraits_generated_together(node, capsys, monkeypatch):
    monkeypatch.setattr("facechain.client.auditing.image.regenerator.usable_cores", lambda: 1)
    register(node, BATCH, 20, instead={11: photograph()})
    found = lines(capsys, "audit", BATCH, "--regenerate", code=2)
    assert [row["regenerated"] for row in found] == [index != 11 for index in range(20)]


def test_withdrawn_and_erased_images_may_be_absent(image_node, capsys):
    batch = register(image_node, BATCH)
    put(image_node, Retract(target=batch.parts[0], record=0, reason="bad"))
    assert "withdrawn images/00000000.png" in said(capsys, "audit", BATCH, code=7)
    batch.files[0].unlink()
    batch.files[1].rename("gone.png")
    said(capsys, "audit", BATCH, code=1)
    said(capsys, "erase", "gone.png", "--key", "sam", "--wait", "1")
    assert "2 withdrawn or erased" in said(capsys, "audit", BATCH, "--proof", "p", "-v")
    assert "2 withdrawn or erased" in said(capsys, "verify", BATCH, "p", "-v")
    said(capsys, "retract", batch.parts[0].hex(), "--reason", "all bad", "--key", "sam", "--wait", "1")
    assert "all bad" in said(capsys, "audit", BATCH, code=7)


def test_id_of_a_part_or_group_gets_a_line_for_each_image(node, capsys):
    batch = register(node, BATCH, 4, parts=2, instead={3: photograph()})
    text = said(capsys, "audit", batch.parts[0].hex(), "--regenerate")
    assert "part 1 of 2" in text
    assert "The files were not compared" in text
    for _ in range(2):
        said(capsys, "audit", batch.group.hex(), "--out", "a.csv", code=2)
        assert [row["regenerated"] for row in table("a.csv")] == ["true", "true", "true", "false"]
    assert table("a.csv")[0]["terms"] == "CC BY 4.0"


@pytest.mark.parametrize("subject", ["batch", "batch/images"])
def test_saved_lines_do_not_stand_in_for_regenerating(node, capsys, subject):
    register(node, BATCH, 2, instead={1: photograph()})
    said(capsys, "audit", subject, "--out", "a.csv", "--no-regenerate")
    for flag in ("--regenerate", "--no-regenerate"):
        found = output(capsys, "audit", subject, "--out", "a.csv", flag, code=2)
        assert found["results"] == {"verified": 1, "failed": 1}


@pytest.mark.parametrize("subject,out", [("batch", "a.csv"), ("batch/images", "a.jsonl")])
def test_later_regeneration_is_saved_once(node, capsys, subject, out):
    register(node, BATCH, 1)
    for flag in ("--no-regenerate", "--regenerate") * 2:
        assert output(capsys, "audit", subject, "--out", out, flag)["audited"] == 1
    rows = table(out) if out == "a.csv" else map(json.loads, Path(out).read_text().splitlines())
    assert [row["regenerated"] for row in rows] == (["", "true"] if out == "a.csv" else [None, True])


def test_stranger_verifies_a_folder_offline(node, capsys, monkeypatch, silent):
    batch = register(node, BATCH, 2, parts=2)
    checkpoint(node)
    said(capsys, "audit", BATCH, "--proof", "p")
    monkeypatch.setenv("FACECHAIN_DATA_DIR", "stranger")
    for subject in (BATCH, "batch/images", batch.records[0].pixel_hash.hex()):
        assert "--trust-network" in said(capsys, "audit", subject, code=8).partition("next:")[2][:100]
    monkeypatch.setenv("FACECHAIN_API", silent)
    said(capsys, "verify", BATCH, "p", code=8)
    verify = ("verify", BATCH, "p", "--regenerate", "--network", node.genesis.network_id.hex())
    text = said(capsys, *verify)
    assert "Proven:" in text
    assert "those of individual images" in text
    assert "Proven: for the image" in said(capsys, "verify", batch.files[0], *verify[2:])
    said(capsys, *verify[:-1], "1" * 64, code=2)
    batch.files[1].unlink()
    assert [row["result"] for row in lines(capsys, *verify, code=1)] == ["verified", "not-found"]


def test_produced_folder_of_another_generator_is_reproduced_but_not_proven(image_node, capsys):
    generator = ("--generator", write_generator(Path("g.onnx")))
    said(capsys, "produce", *generator, "--count", 5, "--micro-batch", 2, "--out", BATCH, "--no-submit")
    shutil.copytree(BATCH, "unnamed")
    assert "is not on this node's chain" in said(capsys, "audit", BATCH, code=1)
    said(capsys, "submit", "--batch", BATCH, "--key", "sam", "--wait", 1)
    text = said(capsys, "audit", BATCH, "--regenerate", "-v", *generator)
    assert "5 regenerated" in text
    assert "does not rule out a photograph" in text
    text = said(capsys, "audit", shutil.copytree(BATCH / "images", "plain"), "--regenerate", *generator)
    assert "reproduces 5 images" in text
    assert "does not prove that the claim is true" in text
    assert "5 present, 0 regenerated" in said(capsys, "audit", "unnamed", "-v")
    for name in ("images/00000004.png", "metadata.jsonl"):
        Path("unnamed", name).unlink()
    Path("unnamed/records.bin").write_bytes((BATCH / "records.bin").read_bytes()[:-70])
    assert "1 image is missing" in said(capsys, "audit", "unnamed", code=1)


def test_false_author_in_the_folder_is_pointed_out(node, capsys):
    register(node, BATCH, 1, key=PRODUCER)
    assert "Caution" not in said(capsys, "audit", BATCH)
    named = BATCH / "registration.json"
    named.write_text(named.read_text().replace(PRODUCER.public.hex(), "1" * 64))
    text = said(capsys, "audit", BATCH)
    assert "differs from the registration" in text
    assert f"author key {PRODUCER.public.hex()}" in text


def test_standard_input_takes_checksum_lines_but_no_empty_list(node, capsys, monkeypatch):
    hashes = [record.file_hash.hex() for record in register(node, BATCH, 4).records]
    listed = "{}  a b.png\r\n{} *b.png\n\\{}  c\\n.png\nSHA256 (d.png) = {}\n".format(*hashes)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(listed.encode())))
    assert [row["subject"] for row in lines(capsys, "audit", "-", "--no-regenerate")] == hashes
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"\n")))
    assert "nothing to audit" in said(capsys, "audit", "-", code=3)
