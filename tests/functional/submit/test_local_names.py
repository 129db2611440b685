"""No name of a local path, key or host is signed or served, unless the user chose it."""

import json
import re
import shlex
import shutil
import socket
import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.consensus.payloads import Retract
from facechain.gan.producing.batch_records import _shareable
from facechain.media.dataset.local_names import NAME_KIND, NEUTRAL_NAME
from facechain.node.keys.keystore import Keystore
from support.chain import ADMIN, SUBMITTER
from support.commands import failure, output
from support.faces import made_faces, write_folder
from support.folder_trees import image, read_tree, write_tree
from support.onnx_generators import write_generator
from support.portrait_batches import put

pytestmark = pytest.mark.usefixtures("small_charts")

SIGNED = ("--key", "sam", "--wait", "1")
TRAIN = ("train", "--preset", "tiny", "--images", "32", "--checkpoint-images", "16", "--device", "cpu")
FOLDER = "ward 7 allergy study"


def produce(generator, *options, out="batch"):
    return "produce", "--generator", generator, "--count", "4", "--clusters", "1", "--out", out, *options


def words(text):
    return " ".join(text.split())


def data_stage(folder):
    file = Path(folder, "batch.json" if Path(folder, "batch.json").exists() else "stage.json")
    return next(stage for stage in json.loads(file.read_text())["stages"] if stage["label"] == "dataset")


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    root = tmp_path_factory.mktemp("trained")
    write_folder(made_faces(people=40, per_person=1), root / FOLDER)
    assert run([*TRAIN, "--data", str(root / FOLDER), "--out", str(root / "run")]) == 0
    for verdict in root.glob("run/checkpoints/*/variety.json"):
        verdict.unlink()  # so short a run draws few faces, which would need a yes
    return root


@pytest.fixture
def runs(trained, typed, capsys):
    """Put a new run into `run`, and the same run as release 0.14.0 wrote it into `old`."""
    capsys.readouterr()
    shutil.copytree(trained, ".", dirs_exist_ok=True)
    shutil.copytree("run", "old")
    facts, stages = (json.loads(Path("old", name).read_text()) for name in ("dataset.json", "stage.json"))
    del facts["files"][NAME_KIND]
    facts["source"] = stages["stages"][0]["name"] = FOLDER
    stages["stages"][0]["details"].remove([NAME_KIND, "neutral"])
    Path("old/dataset.json").write_text(json.dumps(facts))
    Path("old/stage.json").write_text(json.dumps(stages))


def resume(folder, *options):
    return "train", "--resume", "--data", FOLDER, "--out", folder, *options


def everything_public(node):
    """Return the signed statements, what the node serves about them, and a fetched copy of each batch."""

    def get(route):
        with urllib.request.urlopen(node.url + route) as answer:
            return answer.read()

    found = [get(route) for route in ("/", "/v1/status", "/v1/datasets", "/v1/stages?limit=100")]
    for stage in json.loads(found[-1])["stages"]:
        found += (get(f"/v1/statements/{stage['id']}"), get(f"/statement/{stage['id']}"))
        if stage["batch"] and stage["batch"]["public"]:
            assert run(["fetch", stage["id"], "--out", stage["id"]]) == 0
            found += (name.encode() + data for name, data in read_tree(stage["id"], with_own=True).items())
    return b"\n".join(found)


def test_no_marker_is_signed_or_served_unless_it_was_chosen(typed, image_node, data_dir, monkeypatch, capsys):
    Path("MARKERhome").mkdir()
    monkeypatch.chdir("MARKERhome")
    monkeypatch.setattr(socket, "gethostname", lambda: "MARKERhost")
    for name in ("USER", "LOGNAME", "HOSTNAME"):
        monkeypatch.setenv(name, "MARKERuser")
    own = shutil.copytree(data_dir, "MARKERdata")
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(Path(own).absolute()))
    Path(own, "keys", "sam.pem").unlink()
    Keystore(Path(own, "keys")).add("MARKERkey", SUBMITTER, None)
    signed = ("--key", "MARKERkey", "--wait", "1", "--yes")
    write_folder(made_faces(people=40, per_person=1), Path("MARKERfaces"))
    write_generator(Path("MARKERfile.onnx"))
    shutil.copy("MARKERfile.onnx", "MARKERunnamed.onnx")
    for number, name in enumerate(("MARKERimages", "MARKERplain", "MARKERunmarked")):
        write_tree(name, {f"MARKERsub/MARKERimage{at}.png": image(10 * number + at) for at in range(2)})
    output(capsys, "certificate", "new", "Example Lab")
    typed(*TRAIN, "--data", "MARKERfaces", "--out", "MARKERrun")
    checkpoint = str(min(Path("MARKERrun").glob("checkpoints/*/generator.safetensors")))
    typed(
        *produce(
            "MARKERrun",
            "--store",
            "MARKERstore",
            "--publish-model",
            "--disclose=unfiltered",
            *signed,
            out="MARKERa",
        )
    )
    typed(*produce(checkpoint, "--private", *signed, out="MARKERb"))
    typed(*produce("MARKERfile.onnx", "--model", "MARKERchosen", *signed, out="MARKERc"))
    typed("produce", "--images", "MARKERimages", "--model", "ours", "--out", "MARKERd", *signed)
    typed("submit", "--batch", "MARKERplain", *signed)
    typed("mark", "MARKERunmarked", "--out", "MARKERmarked", "--author", "MARKERkey")
    typed("submit", "--batch", "MARKERmarked", *signed)
    typed(*produce("MARKERunnamed.onnx", *signed, out="MARKERe"))
    assert set(re.findall(rb"MARKER[a-z]+", everything_public(image_node))) == {b"MARKERchosen"}


def test_a_name_is_neutral_until_it_is_chosen_and_then_stays(runs, typed):
    assert data_stage("run")["name"] == NEUTRAL_NAME
    assert FOLDER not in Path("run/dataset.json").read_text()
    typed(*resume("run", "--data-name", "Volunteers 2026"))
    typed(*resume("run"))
    assert data_stage("run")["name"] == "Volunteers 2026"
    Path("copy").mkdir()
    for name in ("generator.safetensors", "stage.json"):
        shutil.copy(Path("run", name), "copy")
    Path("run/stage.json").unlink()  # as in a run that was killed
    for number, generator in enumerate(
        ("copy", min(Path("run").glob("checkpoints/*/generator.safetensors")))
    ):
        typed(*produce(str(generator), "--no-submit", out=f"batch{number}"))
        assert data_stage(f"batch{number}")["name"] == "Volunteers 2026"


@pytest.mark.parametrize("name", ["", "two\nlines", "x" * 1_000])
def test_an_unusable_name_is_refused_before_training(name, capsys, tmp_path):
    arguments = ("--data", str(tmp_path), "--out", str(tmp_path / "run"), "--data-name", name)
    assert "single line of text" in failure(capsys, *TRAIN, *arguments)[1]


@pytest.mark.parametrize("generator", ["old", "ward 7.onnx"])
def test_a_local_name_becomes_neutral_in_produced_and_generated_batches(generator, runs, typed, image_node):
    write_generator(Path("ward 7.onnx"))
    typed(*produce(generator, "--private", *SIGNED))
    typed("generate", "--generator", generator, "--count", "2", "--out", "faces")
    typed("submit", "--batch", "faces", "--private", *SIGNED)
    assert b"ward 7" not in everything_public(image_node)


@pytest.fixture
def old_name(runs, capsys, monkeypatch):
    """Register the older run under the name of its folder, as its release did, and return the batch's stages."""
    with monkeypatch.context() as patch:
        patch.setattr("facechain.media.dataset.local_names._is_named_after_data", lambda _: False)
        return output(capsys, *produce("old", *SIGNED))["receipt"]["stages"]


def test_a_name_that_is_already_registered_stays(old_name, capsys):
    again = output(capsys, *produce("old", *SIGNED, out="second"))
    assert again["receipt"]["stages"][0]["id"] == old_name[0]["id"]


def test_a_second_name_for_the_same_data_is_pointed_out_once(old_name, typed):
    first = old_name[0]["id"]
    text = words(typed(*produce("run", *SIGNED, out="second")))
    assert f'the training data as "{FOLDER}" (stage {first})' in text
    assert "must name both" in text
    assert "warning" not in typed(*produce("run", *SIGNED, out="third"))


@pytest.mark.parametrize("label", ["dataset", "training"])
def test_a_new_name_does_not_get_past_a_withdrawal(label, old_name, typed, image_node):
    (withdrawn,) = (stage["id"] for stage in old_name if stage["label"] == label)
    put(image_node, Retract(target=bytes.fromhex(withdrawn), record=None, reason="a leak"), key=ADMIN)
    typed(*produce("run", "--no-submit", out="waiting"))
    assert withdrawn in typed("submit", "--batch", "waiting", *SIGNED, code=5)
    text = words(typed(*produce("run", *SIGNED, out="second"), code=5))
    assert "new images would be withdrawn too" in text
    typed(*shlex.split(re.search(r"run `facechain (outbox drop.*?)`", text)[1]), answer="y")
    text = words(typed(*produce("run", *SIGNED, out="second")))
    assert "PUBLISHED" in text


@pytest.mark.parametrize(
    "url, saved",
    [
        ("ftp://alice:walrus@example.org:2121/faces", "ftp://example.org:2121/faces"),
        ("simplecache::sftp://alice:w@lrus@example.org/faces", "simplecache::sftp://example.org/faces"),
        ("https://example.org/faces?token=walrus", "https://example.org/faces"),
        ("s3://bucket/faces@2", "s3://bucket/faces@2"),
        ("simplecache::file:///home/alice", None),
    ],
)
def test_a_store_is_recorded_without_its_password(url, saved):
    assert _shareable(url) == saved
