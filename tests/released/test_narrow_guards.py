"""Input that df6eb01 accepted is still accepted, and each later guard refuses only the harm that it prevents."""

import json
from pathlib import Path

import pytest

from facechain.media.anonymization.anonymization_json import FORMAT as ANONYMIZATION_FORMAT
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.governance import ALICE, BOB, governance
from support.onnx_generators import write_generator, write_portraits
from support.submitting import images, produced

FACES = ("--generator", "p.onnx", "--count", "4")
LEFTOVERS = ("manifest.json", "metadata.jsonl", "stage.json")


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    skip_charts(monkeypatch)
    write_portraits(Path("p.onnx"))


def generate_and_move_away(capsys, *options, as_earlier_release=False):
    output(capsys, "generate", *FACES, "--out", "round", *options)
    for path in Path("round").glob("*.png"):
        path.unlink()
    if as_earlier_release:
        edit("stage.json", lambda text: text[: text.index(',"written_sha256"')] + "}\n")


def edit(name, change):
    path = Path("round", name)
    before = path.read_text()
    assert change(before) != before
    path.write_text(change(before))


def leftovers():
    return {path.name: path.read_bytes() for path in Path("round").iterdir()}


@pytest.mark.parametrize("as_earlier_release", [False, True])
@pytest.mark.parametrize("moved", [None, *LEFTOVERS])
def test_generate_replaces_its_own_leftovers(capsys, as_earlier_release, moved):
    generate_and_move_away(capsys, as_earlier_release=as_earlier_release)
    if moved:
        Path("round", moved).unlink()
    generate_and_move_away(capsys, "--first", "4")
    assert b"00000004.png" in leftovers()["metadata.jsonl"]


def test_generate_leaves_no_labels_of_earlier_portraits(capsys):
    generate_and_move_away(capsys)
    generate_and_move_away(capsys, "--generator", str(write_generator(Path("other.onnx"))))
    assert sorted(leftovers()) == ["manifest.json", "stage.json"]


@pytest.mark.parametrize(
    "name, change, as_earlier_release",
    [
        ("metadata.jsonl", lambda text: text.replace('"person":1', '"person":0'), False),
        ("metadata.jsonl", lambda text: text.replace("}", ',"hat":1}'), True),
        ("metadata.jsonl", lambda text: text.partition("\n")[2], True),
        ("manifest.json", lambda text: text.replace("image/png", "image/gif"), True),
        ("stage.json", lambda text: text.replace("4 images", "my study"), False),
        ("stage.json", lambda text: json.dumps(json.loads(text) | {"note": "mine"}), True),
    ],
)
def test_generate_keeps_leftovers_that_the_user_has_changed(capsys, name, change, as_earlier_release):
    generate_and_move_away(capsys, as_earlier_release=as_earlier_release)
    edit(name, change)
    before = leftovers()
    code, error = failure(capsys, "generate", *FACES, "--out", "round")
    assert (code, f"already contains {name}, which" in error, leftovers()) == (3, True, before)


def test_generate_keeps_the_manifest_of_a_produced_batch(capsys):
    assert "manifest.json" in failure(capsys, "generate", *FACES, "--out", str(produced(Path("batch"))))[1]


def test_one_link_is_taken_and_named_unless_it_leads_to_anonymised_photographs(capsys, caplog):
    images(Path("chosen")), images(Path("pool"), 1, start=3)
    Path("chosen/extra.png").symlink_to("../pool/00000003.png")
    command = ["produce", "--images", "chosen", "--model", "m", "--no-submit", "--out"]
    assert output(capsys, *command, "batch")["images"] == 4
    assert "extra.png ->" in caplog.text
    Path("pool/anonymization.json").write_text(json.dumps({"format": ANONYMIZATION_FORMAT}))
    assert "has anonymised photographs" in failure(capsys, *command, "again")[1]


@pytest.mark.parametrize("administrators", [(ALICE,), (ALICE, BOB)], ids=["one", "two of two"])
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_last_needed_administrator_rotates_until_a_checkpoint_exists(
    monkeypatch, capsys, administrators, has_checkpoint
):
    quorum = len(administrators)
    with governance(monkeypatch, Path.cwd(), capsys, administrators=administrators, quorum=quorum) as net:
        net.node.seal()
        if has_checkpoint:
            net.checkpoint(*administrators)
        code, text = net.run("key rotate new --key alice")
    assert (code, "no new proof file would verify" in text) == (5 if has_checkpoint else 0, True)


@pytest.mark.parametrize(
    "content, is_kept",
    [
        (b'{"study": "approval 12"}', True),
        ('{"study": "approval 12"}'.encode("utf-16"), True),
        (b'{"note": "not a facechain-registration-1"}', True),
        (b'{"format":"facechain-registration-2"}', True),
        (b'{"author":"00","format":"facechain-registration-1","net', False),
        (b"", False),
    ],
)
def test_submit_replaces_only_its_own_registration_file(monkeypatch, capsys, content, is_kept):
    path = produced(Path("batch")) / "registration.json"
    path.write_bytes(content)
    with governance(monkeypatch, Path.cwd(), capsys) as net:
        receipt = net.json("submit --batch batch --key lab")
    assert (path.read_bytes() == content) is is_kept
    assert any("left as it is" in warning for warning in receipt["warnings"]) is is_kept
    assert is_kept or json.loads(path.read_text())["parts"] == receipt["batches"]
