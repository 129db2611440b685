"""What a proof file, signed text and Python's version mean for an exact folder, and the step that leads to one."""

import base64
import json
import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import restore_batch, verify_data_set
from facechain.consensus.base.unicode_versions import VERSIONS
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from facechain.media.dataset.fetched_texts import FolderWriter
from facechain.node.proofs.related_statements import MEASUREMENTS_EACH
from support.cluster_charts import skip_cluster_files
from support.commands import output
from support.portrait_batches import checkpoint, photograph, put, register

FACES, PROOF = Path("faces"), Path("faces/batch.fcproof")


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)


def fetch(batch, folder=FACES):
    assert run(["fetch", batch.hex(), "--out", str(folder)]) == 0


def verified(node, *proofs):
    """Verify as a stranger, who has no headers."""
    return verify_data_set(FACES, proofs, network=node.genesis.network_id.hex()).batches[0]


def add_report(node, batch, name):
    put(
        node,
        Stage(
            stage_type=StageType.EVALUATION, artifact=bytes(32), inputs=(batch.model,), name=name, details=()
        ),
    )


def publish(node, capsys, title="People", change=lambda text: text):
    output(capsys, *["produce", "--generator", "portraits", "--count", "1", "--out", "batch", "--no-submit"])
    Path("batch/batch.json").write_text(change(Path("batch/batch.json").read_text()))
    assert run(["submit", "--batch", "batch", "--title", title, "--key", "sam", "--wait", "1"]) == 0
    link = capsys.readouterr().out.splitlines()[-1].split()[-1]
    checkpoint(node)
    assert run(["fetch", link, "--out", str(FACES)]) == 0


def test_folder_that_was_fetched_early_stays_exact_after_more_reports(image_node):
    batch = register(image_node, Path("batch"), 1)
    for number in range(MEASUREMENTS_EACH + 1):
        add_report(image_node, batch, f"report {number}")
    fetch(batch.group)
    add_report(image_node, batch, "the newest")
    checkpoint(image_node)
    fetch(batch.group, "later")
    displaced = f"report {MEASUREMENTS_EACH}".encode()
    assert [displaced in path.read_bytes() for path in (PROOF, Path("later/batch.fcproof"))] == [True, False]
    assert not verified(image_node).is_exact
    assert verified(image_node, Path("later/batch.fcproof")).is_exact


def test_unanchored_proof_with_an_unconfirmed_statement_is_not_exact(image_node):
    batch = register(image_node, Path("batch"), 1)
    final = len(image_node.node.chain.tree.active) - 1
    add_report(image_node, batch, "on no trusted block")
    fetch(batch.group)
    checkpoint(image_node, final)
    fetch(batch.group, "final")
    assert "not linked to a trust anchor" in verified(image_node, Path("final/batch.fcproof")).why_not_exact


def test_folder_with_an_image_in_its_signed_terms_is_not_exact(image_node, capsys):
    address = f"data:image/png;base64,{base64.b64encode(photograph()[:300]).decode()}"
    publish(image_node, capsys, change=lambda text: text.replace("CC BY 4.0", address))
    assert verified(image_node).why_not_exact.startswith("these files were not checked: README.md")


def test_writer_2_is_exact_as_any_python_wrote_it_and_writer_3_keeps_new_characters(image_node, capsys):
    title = "People \U0001fa77\u2ffc\U0001fae9"
    publish(image_node, capsys, title)
    assert f"# {title}\n" in (FACES / "README.md").read_text()
    batch, cards = verified(image_node).batch, set()
    writer = FolderWriter(batch, json.loads((FACES / "registration.json").read_text())["link"], None)
    writer.add_image(next(batch.images()), "00000000.png")
    for version in reversed(VERSIONS):
        for name, data in writer.descriptions("facechain-fetched-folder-2", version).items():
            (FACES / name).write_bytes(data)
        cards.add((FACES / "README.md").read_text())
        assert verified(image_node).is_exact
    assert len(cards) == 4
    assert restore_batch(PROOF, FACES, network=image_node.genesis.network_id.hex()).warnings == ()


def test_short_answer_names_added_files_and_a_step_that_works(image_node, capsys):
    def answer(path, *options):
        capsys.readouterr()
        assert run(["verify", str(path), *options]) == 0
        return capsys.readouterr().out

    publish(image_node, capsys)
    assert "unpack the archive" in answer(shutil.make_archive("packed", "zip", FACES))
    for name in (".DS_Store", "images/.DS_Store"):
        (FACES / name).write_bytes(b"\0\0\0\1Bud1")
    assert answer(FACES).endswith("delete .DS_Store, images/.DS_Store\n")
    line = json.loads(answer(FACES, "--json"))
    assert (line["exact"], line["folder_exact"]) == (True, False)
    (FACES / "README.md").write_bytes((FACES / "README.md").read_bytes().replace(b"\n", b"\r\n"))
    assert "facechain fetch --from" in answer(FACES)
    (FACES / "train_extra.txt").write_text("1 2 3\n")
    assert "Not exact: the folder also contains train_extra.txt, .DS_Store" in answer(FACES)
