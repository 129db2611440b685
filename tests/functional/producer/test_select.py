"""`select` makes a batch from part of another, which keeps its labels, terms, privacy and proof."""

import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.base.errors import UsageError
from facechain.gan import select
from facechain.gan.base.errors import BatchFolderError, ConfigError
from facechain.gan.producing.folder import read_records
from facechain.media.dataset.card import PORTRAITS_TERMS
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.media.privacy.image_hashes import hashes_of
from facechain.media.privacy.known_images import KnownImages
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.chain import PRODUCER
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.onnx_generators import write_generator
from support.submitting import images, serve

pytestmark = pytest.mark.usefixtures("image_node")

PORTRAITS = (
    "produce",
    "--count",
    "8",
    "--clusters",
    "3",
    "--seed",
    "lab",
    "--title",
    "Lab faces",
    "--no-submit",
)
OWN = ("produce", "--generator", "own.onnx", "--count", "4", "--terms", "Research only", "--no-submit")
SIGNED = ("--key", "sam", "--wait", "1")


@pytest.fixture(scope="module")
def portraits(tmp_path_factory):
    root = tmp_path_factory.mktemp("portraits")
    assert (
        run([*PORTRAITS, "--expression", "--out", str(root / "batch"), "--data-dir", str(root / "data")]) == 0
    )
    return root / "batch"


@pytest.fixture(autouse=True)
def _in_a_folder(portraits, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    shutil.copytree(portraits, "batch")
    write_generator(Path("own.onnx"))
    capsys.readouterr()


def indices(folder):
    return [record.generator_index for record in read_records(Path(folder))]


def files(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def described(folder):
    return json.loads(Path(folder, "batch.json").read_text())


def details(folder):
    content = described(folder)
    return next(
        dict(stage["details"]) for stage in content["stages"] if stage["label"] == content["clustering"]
    )


def printed_commands(text):
    return [shlex.split(" ".join(line.split())) for line in re.findall(r"`facechain ([^`]+)`", text)]


def publish(capsys, folder, *options, out="got"):
    """Submit a folder, and fetch it into `out`."""
    output(capsys, "submit", "--batch", folder, *SIGNED, *options)
    batch = json.loads(Path(folder, "registration.json").read_text())["batch"]
    output(capsys, "fetch", batch, "--out", out)
    return batch


def test_submit_prints_the_command_whose_selection_is_proven_whole(capsys):
    Path("batch/images/00000003.png").unlink()
    before = files("batch")
    _, message = failure(capsys, "submit", "--batch", "batch", *SIGNED)
    assert output(capsys, *printed_commands(message)[0])["dropped"] == 1
    assert files("batch") == before
    publish(capsys, "batch-selected")
    for folder in ("batch-selected", "got"):
        assert run(["audit", folder, "--regenerate"]) == 0
        assert "Proven: " in capsys.readouterr().out
        card = Path(folder, "README.md").read_text()
        assert "# Lab faces" in card
        assert "chose these images from a batch of 8" in card
        assert "license: cc-by-4.0" in card
    assert run(["audit", "got", "--exact"]) == 0
    rows = [row for row in read_metadata(Path("batch")) if "00000003" not in row["file_name"]]
    assert list(read_metadata(Path("batch-selected"))) == rows
    assert len(Path("batch-selected/expressions.jsonl").read_text().splitlines()) == 1 + 7


def test_counts_and_charts_describe_the_selection_and_clusters_keep_their_numbers(capsys, data_dir):
    kept = [record for record in read_records(Path("batch")) if record.cluster != 0]
    selected = select("batch", "chosen", without_labels="cluster=0")
    assert list(read_records(selected.path)) == kept
    assert details("chosen")["images"] == str(len(kept))
    assert details("chosen")["clusters"] == "2"
    assert described("chosen")["stages"][:-1] == described("batch")["stages"][:-1]
    table = Path("chosen/clustering/cluster-descriptions.csv").read_text().splitlines()[1:]
    assert [line.partition(",")[0] for line in table] == ["1", "2"]
    sheet = hashes_of(Path("chosen/clustering/cluster-medoids.png").read_bytes())
    shown = {key for key in KnownImages(data_dir).look_up([(sheet, b"")])[0].related if key not in sheet}
    assert shown
    assert shown <= {record.pixel_hash for record in kept}
    output(capsys, "cluster", "--images", "batch", "--from", "chosen", "--out", "compared")
    select("chosen", "one", keep=kept[0].generator_index)
    assert details("one")["selected_from"] == "8"
    same_cluster = [record.generator_index for record in kept if record.cluster == kept[0].cluster]
    select("chosen", "two", keep=same_cluster[:2])
    assert float(details("two")["variance_explained"]) == pytest.approx(0)


@pytest.mark.parametrize(
    "text",
    [
        "00000001.png\n00000006.png\n",
        "\ufeffFlawed faces\r\n\r\nFILE;note\r\nimages\\00000001.PNG;ear 2\r\n;\r\nC:\\b\\images\\00000006.png;\r\n",
        "index\n1\n6",
        '{"file_name":"images/00000001.png","source":"00000002.png"}\n{"file_name":"images/00000006.png"}',
    ],
)
def test_lists_are_read_as_people_save_them(text):
    shutil.rmtree("batch/clustering")
    Path("list.txt").write_text(text, newline="")
    assert indices(select("batch", "kept", keep="list.txt")) == [1, 6]
    assert indices(select("batch", "rest", drop=[Path("list.txt")])) == [0, 2, 3, 4, 5, 7]


def test_images_are_chosen_by_file_copy_name_number_and_label():
    shutil.rmtree("batch/clustering")
    Path("flawed").mkdir()
    shutil.copy("batch/images/00000004.png", "flawed/odd ear.png")
    assert indices(
        select("batch", "a", drop=["flawed", "batch/images/00000000.png", "00000001.png", 2, "3"])
    ) == [5, 6, 7]
    assert indices(select("batch", "not-a", drop="a")) == [0, 1, 2, 3, 4]
    young = {"0-2", "3-9", "10-19"}
    wanted = [
        row for row in read_metadata(Path("batch")) if row["sex"] == "female" and row["age"] not in young
    ]
    select("batch", "b", with_labels=["Sex=Female", "age=adult"])
    assert list(read_metadata(Path("b"))) == wanted


@pytest.mark.parametrize(
    "options, message",
    [
        ({"drop": range(8)}, "none of the 8 images"),
        ({"keep": []}, "none of the 8 images"),
        ({"drop": 8}, "has no image 00000008.png"),
        ({"drop": "flawd.txt"}, "flawd.txt does not exist"),
        ({"drop": "."}, "no images directly in"),
        ({"drop": "list.txt"}, "line 2 of list.txt"),
        ({"drop": "other/00000001.png"}, "not an unchanged copy"),
        ({"with_labels": "hat=yes"}, "labels: cluster, "),
        ({"without_labels": "sex=mail"}, "values: female, male"),
    ],
)
def test_mistaken_choice_is_refused(options, message):
    Path("list.txt").write_text("00000001.png\n0000002.pgn\n")
    Path("other").mkdir()
    Path("other/00000001.png").write_bytes(b"another batch's")
    with pytest.raises(ConfigError, match=message):
        select("batch", "chosen", **options)
    assert not Path("chosen").exists()


def test_changed_image_or_lost_row_is_refused_unless_it_is_dropped():
    shutil.copy("batch/images/00000001.png", "batch/images/00000002.png")
    with pytest.raises(BatchFolderError, match=r"00000002\.png has changed"):
        select("batch", "chosen")
    write_metadata(Path("batch"), list(read_metadata(Path("batch")))[1:])
    with pytest.raises(BatchFolderError, match=r"no row for 00000000\.png"):
        select("batch", "chosen", drop=2)
    with pytest.raises(ConfigError, match="would change the batch"):
        select("batch", "batch/chosen")
    assert not list(Path().glob("*chosen*"))
    assert select("batch", "chosen", keep="batch/metadata.jsonl", drop="batch/images/00000002.png").count == 6


def test_fetched_set_gets_a_second_version_by_the_printed_commands(capsys):
    publish(capsys, "batch")
    output(capsys, "retract", "batch/images/00000000.png", "--reason", "flawed", *SIGNED)
    output(capsys, "fetch", json.loads(Path("got/registration.json").read_text())["batch"], "--out", "got")
    shutil.copy("batch/images/00000000.png", "got/images")
    assert run(["select", "got", "--drop", "5", "--out", "second"]) == 0
    notes = capsys.readouterr().err
    assert "can make a dropped face again" in notes
    assert indices("second") == [1, 2, 3, 4, 6, 7]
    for command in printed_commands(notes):
        output(capsys, *command, *SIGNED)
    assert run(["audit", "second", "--regenerate"]) == 0
    assert "Proven: for the 6 images" in capsys.readouterr().out
    assert run(["audit", "batch/images/00000005.png"]) == 7
    assert run(["audit", "batch/images/00000006.png"]) == 0
    select("second", "third", drop=1)
    assert "replaces" not in details("third")


def test_labels_of_dropped_images_are_not_published(capsys):
    names = sorted(path.name for path in images(Path("theirs")).iterdir())
    write_metadata(Path("theirs"), ({"file_name": name, "mood": f"mood-{n}"} for n, name in enumerate(names)))
    source = ("--images", "theirs", "--model", "other", "--terms", "Research only", "--publish-labels")
    output(capsys, "produce", *source, "--cluster-by", "pixels", "--no-submit", "--out", "all")
    select("all", "first", without_labels="mood=mood-0")
    first = publish(capsys, "first")
    select("got", "second", drop=1)
    publish(capsys, "second", "--replaces", first, out="got-2")
    assert [row["mood"] for row in read_metadata(Path("got-2"))] == ["mood-2"]
    assert not any(b"mood-0" in data for data in files("first").values())
    assert "Research only" in Path("got-2/README.md").read_text()
    for folder in ("first", "got", "second", "got-2"):
        assert run(["audit", folder]) == 0


def test_fetched_plain_images_keep_their_terms_and_their_author(capsys):
    images(Path("plain"))
    receipt = output(
        capsys, "submit", "--batch", "plain", "--model", "m", "--terms", "Research only", *SIGNED
    )
    output(capsys, "fetch", receipt["batch"], "--out", "fetched")
    assert select("fetched", "chosen", drop=0).terms == "Research only"
    with NodeClient() as node, pytest.raises(UsageError, match="a set that another key registered"):
        node.submit(Path("chosen"), key=PRODUCER)
    publish(capsys, "chosen")
    assert "Research only" in Path("got/README.md").read_text()
    assert run(["audit", "chosen"]) == 0


def test_published_generator_and_terms_of_a_registered_model_are_kept(capsys):
    output(capsys, *OWN, "--publish-model", "--out", "own")
    select("own", "chosen", drop=0)
    publish(capsys, "chosen")
    assert "Generator's file:** published" in Path("got/README.md").read_text()
    assert Path("chosen/generator.onnx").read_bytes() == Path("own.onnx").read_bytes()
    select("got", "without", drop=1)
    assert "model_file_sha256" not in details("without")
    output(capsys, *PORTRAITS, "--model-statement", "ab" * 32, "--out", "named")
    assert select("named", "named-chosen", drop=0).terms == PORTRAITS_TERMS


def test_private_batch_stays_private_and_keeps_its_verdict(capsys):
    output(capsys, *OWN, "--private", "--out", "private")
    content = described("private") | {
        "verdict": {"unfiltered_data": ["unknown"], "model_reveals_faces": True, "has_few_faces": True}
    }
    Path("private/batch.json").write_text(json.dumps(content))
    assert select("private", "chosen", drop=0).can_regenerate
    same = content.keys() - {"count", "manifest_sha256", "stages"}
    assert {name: described("chosen")[name] for name in same} == {name: content[name] for name in same}
    assert not Path("chosen/perceptual.bin").exists()
    assert not Path("chosen").stat().st_mode & 0o007


def test_selection_from_a_batch_that_was_registered_privately_is_not_published(capsys):
    output(capsys, *OWN, "--out", "own")
    output(capsys, "submit", "--batch", "own", "--private", *SIGNED)
    select("own", "chosen", drop=0)
    assert "withheld" in failure(capsys, "submit", "--batch", "chosen", *SIGNED)[1]


def test_produce_restores_deleted_images_but_not_those_that_a_selection_left_out(capsys):
    output(capsys, *OWN, "--out", "own")
    whole = files("own")
    Path("own/images/00000001.png").unlink()
    select("own", "chosen")
    assert "facechain select own" in failure(capsys, *OWN[:-1], "--out", "own", *SIGNED)[1]
    output(capsys, *OWN, "--out", "own")
    assert files("own") == whole
    seed = described("own")["seed"]
    Path("chosen/images/00000002.png").write_bytes(b"")
    assert run([*OWN, "--seed", seed, "--out", "chosen"]) != 0
    assert "is a selection" in capsys.readouterr().err
    for name in ("batch.json", "manifest.json", "records.bin", "metadata.jsonl"):
        Path("chosen", name).write_bytes(b"")
    run([*OWN, "--seed", seed, "--out", "chosen"])
    assert not Path("chosen/images/00000001.png").exists()


@pytest.mark.parametrize("option", ["--mark", "--watermark"])
def test_selection_of_marked_images_is_regenerated(capsys, option):
    write_generator(Path("large.onnx"), side=256)
    assert run(["certificate", "new", "Example"]) == 0
    made = ("--generator", "large.onnx", "--count", "2", "--clusters", "1", "--out", "marked")
    assert run(["produce", *made, option, "--no-submit"]) == 0
    capsys.readouterr()
    assert run(["select", "marked", "--drop", "0", "--out", "chosen"]) == 0
    assert re.search(r"terms +not stated", capsys.readouterr().out)
    publish(capsys, "chosen")
    assert run(["audit", "got", "--regenerate", "--generator", "large.onnx"]) == 0
    assert "Regenerated: " in capsys.readouterr().out


def test_selecting_loads_no_pytorch():
    program = "import sys; from facechain.gan import select; select('batch', 'chosen'); sys.exit('torch' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_selection_of_a_private_batch_is_published_later_with_its_proof(capsys):
    output(capsys, *OWN, "--private", "--out", "private")
    select("private", "chosen", drop=1)
    publish(capsys, "chosen", "--disclose", "withheld")
    assert run(["audit", "got", "--regenerate", "--generator", "own.onnx"]) == 0
    assert "from a batch of 4" in Path("got/README.md").read_text()


def test_fetched_batch_of_several_parts_becomes_one_selection(capsys, monkeypatch, tmp_path, request):
    small = serve(monkeypatch, tmp_path / "small-objects", max_statement_bytes=4_096)
    request.addfinalizer(lambda: small.__exit__(None, None, None))
    small.node.blocks_after_submit = 1
    write_document(tmp_path / "data/genesis.json", GenesisDocument.of(small.genesis), replace_existing=True)
    output(capsys, *OWN, "--count", "40", "--out", "own")
    publish(capsys, "own")
    assert len(json.loads(Path("got/registration.json").read_text())["parts"]) > 1
    assert list(read_records(select("got", "chosen", drop=0).path)) == list(read_records(Path("own")))[1:]


def test_audit_leaves_out_the_charts_of_a_batch_that_the_node_cannot_show():
    assert run(["audit", "batch", "--out", "answers.csv"]) == 1
    subjects = [line.partition(",")[0] for line in Path("answers.csv").read_text().splitlines()[1:]]
    assert subjects == [f"batch/images/{index:08}.png" for index in range(8)]
