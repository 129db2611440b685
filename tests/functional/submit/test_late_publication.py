"""`submit --disclose withheld` publishes a batch from `produce --private`, and nothing else does."""

import asyncio
import json
import os
import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.operate.upload_registration import register
from facechain.client import DisclosureRefusedError, NodeClient
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.system.data_dir import DataDir
from support.chain import SUBMITTER
from support.cluster_charts import skip_charts
from support.commands import joined, output
from support.folder_trees import image, write_tree
from support.onnx_generators import write_generator
from support.submitting import serve

pytestmark = pytest.mark.usefixtures("small_charts")

SIGNED = ("--key", "sam", "--wait", "1")
PRIVATE = ("produce", "--micro-batch", "2", "--private", *SIGNED)
OWN = (*PRIVATE, "--generator", "g.onnx", "--count", "2")
WITHHELD = ("--disclose", "withheld")


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    write_generator(Path("g.onnx"), side=16)


def publish(batch, *options):
    return ("submit", "--batch", str(batch), *SIGNED, *WITHHELD, *options)


def refusal(capsys, *arguments, code=5):
    capsys.readouterr()
    assert run(arguments) == code
    return joined(capsys.readouterr().err)


def published(capsys):
    capsys.readouterr()
    return output(capsys, "list")["data_sets"]


def zipped(folder):
    return Path(shutil.make_archive(folder, "zip", folder))


def table(folder):
    return [json.loads(line) for line in Path(folder, "metadata.jsonl").read_text().splitlines()]


def test_portraits_are_published_with_labels_terms_and_proof(capsys):
    output(capsys, *PRIVATE, "--count", "4", "--per-person", "2", "--out", "batch", "--title", "Embargoed")
    assert output(capsys, *publish("batch", "--dry-run"))["publication"] == "published"
    assert published(capsys) == []
    link = output(capsys, *publish("batch"))["link"]
    (listed,) = published(capsys)
    assert listed["title"] == "Embargoed"
    assert listed["terms"].startswith("CC BY 4.0")
    output(capsys, "fetch", link, "--out", "got")
    assert table("got") == table("batch")
    for folder in ("got", "batch"):
        assert run(["audit", folder, "--regenerate"]) == 0
    capsys.readouterr()
    assert output(capsys, *publish("batch"))["link"] == link


def test_python_publishes_an_archive_with_what_was_stated_for_the_private_batch(capsys):
    write_tree("old", {"0.png": image(0)})
    first = output(capsys, "submit", "--batch", "old", *SIGNED, "--private", "--terms", "Ask us")["batch"]
    output(capsys, *OWN, "--no-submit", "--out", "batch")
    output(capsys, "submit", "--batch", "batch", *SIGNED, "--title", "Second", "--replaces", first)
    with NodeClient() as node:
        assert node.submit(Path("batch"), key=SUBMITTER).publication == "private"
        node.submit(zipped("batch"), key=SUBMITTER, disclose=["withheld"], wait=1)
    (listed,) = published(capsys)
    assert listed["title"] == "Second"
    assert listed["terms"] == "Ask us"


def test_only_a_named_batch_without_a_privacy_option_is_published(capsys, silent):
    assert run([*OWN, "--out", "batch", "--api", silent, *WITHHELD]) == 4
    assert run(["submit", "--resume", *SIGNED, *WITHHELD]) == 0
    assert run([*OWN, "--out", "batch", *WITHHELD]) == 0
    assert run([*OWN, "--out", "rounds", "--batches", "1", *WITHHELD]) == 0
    assert run(["submit", "--batch", "batch", *SIGNED, "--yes"]) == 0
    for option in ("--private", "--encrypt"):
        assert run(publish("batch", option)) == 0
    for option in ("--unpublished", "--no-objects"):
        assert "only be published in full" in refusal(capsys, *publish("batch", option))
    assert published(capsys) == []
    output(capsys, *publish("batch"))
    assert len(published(capsys)) == 1


def test_upload_over_http_does_not_reach_the_operators_seeds(capsys, data_dir):
    output(capsys, *OWN, "--no-submit", "--out", "batch")
    folder = DataDir(root=data_dir)
    node = {
        "api": os.environ["FACECHAIN_API"],
        "token": os.environ["FACECHAIN_API_TOKEN"],
        "data_dir": folder,
    }
    upload = register(zipped("batch").read_bytes(), key=SUBMITTER, disclose=frozenset({"withheld"}), **node)
    assert asyncio.run(upload)["publication"] == "private"
    assert published(capsys) == []


def test_anonymised_photographs_stay_private(capsys):
    anonymize_files(write_tree("photos", {"a.png": image(1, side=64)}), "ours", ALIGNED)
    assert "always private" in refusal(capsys, *publish("ours", "--yes"))
    assert output(capsys, "submit", "--batch", "ours", *SIGNED, "--yes")["publication"] == "private"


def test_missing_seed_is_refused_until_it_is_copied(capsys, data_dir):
    output(capsys, *OWN, "--out", "batch")
    (file,) = data_dir.glob("seeds/*.seed")
    file.move("kept.seed")
    assert str(file) in refusal(capsys, *publish("batch"))
    Path("kept.seed").move(file)
    assert output(capsys, *publish("batch"))["publication"] == "published"


@pytest.mark.parametrize(
    "known_from, name",
    [("outbox", "elsewhere/more"), ("folder", "/more"), ("seeds", "2 to 3"), ("node", "2 to 3")],
)
def test_seed_of_another_private_batch_is_refused(capsys, data_dir, known_from, name):
    seed = output(capsys, *OWN, "--out", "batch")["seed"]
    more = ("--seed", seed, "--first", "2", "--out", "more" if known_from == "folder" else "elsewhere/more")
    output(capsys, *OWN, *more, *(["--no-submit"] if known_from in {"folder", "seeds"} else []))
    if known_from == "node":
        shutil.rmtree(data_dir / "outbox")
        next(data_dir.glob("seeds/*.used")).unlink()
    shutil.copytree("batch", "copy")
    for command in (publish("batch", "--dry-run"), publish("batch", "--yes"), publish("copy")):
        assert name in refusal(capsys, *command)
    with NodeClient() as node, pytest.raises(DisclosureRefusedError, match="another private batch"):
        node.submit(Path("batch"), key=SUBMITTER, disclose=["withheld"])
    assert published(capsys) == []
    output(capsys, *publish("batch", "--disclose", "seed"))
    output(capsys, *publish(more[-1]))
    assert len(published(capsys)) == 2


def test_more_images_of_the_same_people_count_as_another_batch(capsys):
    seed = output(capsys, *PRIVATE, "--count", "2", "--out", "few")["seed"]
    output(capsys, *PRIVATE, "--count", "4", "--per-person", "2", "--seed", seed, "--out", "pairs")
    assert "/pairs" in refusal(capsys, *publish("few"))


@pytest.mark.parametrize("dropped", [0, 2])
def test_selection_is_refused_only_if_its_source_is_registered(capsys, dropped):
    output(capsys, *PRIVATE, "--count", "3", "--no-submit", "--out", "source")
    shutil.copytree("source", "curated")
    Path(f"curated/images/{dropped:08d}.png").unlink()
    output(capsys, "select", "curated", "--out", "chosen")
    output(capsys, "submit", "--batch", "chosen", *SIGNED)
    assert output(capsys, *publish("chosen", "--dry-run"))["publication"] == "published"
    output(capsys, "submit", "--batch", "source", *SIGNED)
    assert "/source" in refusal(capsys, *publish("chosen"))
    output(capsys, "fetch", output(capsys, *publish("chosen", "--disclose", "seed"))["link"], "--out", "got")
    assert table("got") == table("chosen")
    assert run(["audit", "got", "--regenerate"]) == 0


def split(capsys, *privacy, **selections):
    """Produce four faces without submitting them, and select the given indices into a folder each."""
    source = ("--generator", "g.onnx", "--micro-batch", "2", "--count", "4", *privacy)
    output(capsys, "produce", *source, "--no-submit", "--out", "all")
    for name, indices in selections.items():
        output(capsys, "select", "all", *(f"--keep={index}" for index in indices), "--out", name)


@pytest.mark.parametrize("has_outbox", [True, False])
@pytest.mark.parametrize(
    "privacy, private, option",
    [
        ((), "test", "--private"),
        ((), "overlap", "--encrypt"),
        ((), "all", "--private"),
        (("--private",), "test", "--private"),
    ],
)
def test_selection_is_refused_if_a_private_registration_has_a_dropped_face(
    capsys, data_dir, *, has_outbox, privacy, private, option
):
    split(capsys, *privacy, test=[0, 1], overlap=[1, 3], train=[2, 3])
    output(capsys, "submit", "--batch", private, *SIGNED, option)
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    command = ("submit", *SIGNED, *(WITHHELD if privacy or private != "test" else ()), "--batch")
    for rest in (("train", "--dry-run"), ("train", "--yes"), (str(zipped("train")),)):
        message = refusal(capsys, *command, *rest)
        assert "another private batch" in message
        assert f"/{private}" in message or not has_outbox
    assert published(capsys) == []
    assert output(capsys, *command, "train", "--disclose", "seed")["publication"] == "published"


@pytest.mark.parametrize("has_outbox", [True, False])
@pytest.mark.parametrize("option", ["--private", "--encrypt"])
def test_selection_may_contain_a_private_one(capsys, data_dir, has_outbox, option):
    split(capsys, part=[2], train=[0, 2, 3])
    for name in ("part", "train"):
        output(capsys, "submit", "--batch", name, *SIGNED, option)
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    assert output(capsys, *publish("train"))["publication"] == "published"


@pytest.mark.parametrize("privacy", [(), ("--private",)])
def test_selection_is_published_beside_working_copies(capsys, privacy):
    split(capsys, *privacy, test=[1, 3], train=[0, 2])
    command = ("submit", "--batch", "train", *SIGNED, *(WITHHELD if privacy else ()))
    assert output(capsys, *command)["publication"] == "published"


@pytest.mark.parametrize("has_outbox", [True, False])
def test_selection_is_published_once_its_seed_is_public(capsys, data_dir, has_outbox):
    split(capsys, test=[0, 1], train=[2, 3])
    output(capsys, "submit", "--batch", "test", *SIGNED, "--private")
    output(capsys, *publish("all"))
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    assert output(capsys, "submit", "--batch", "train", *SIGNED)["publication"] == "published"


def test_selection_that_waited_for_the_node_is_still_refused(capsys, data_dir, silent):
    split(capsys, test=[0, 1], train=[2, 3])
    output(capsys, "submit", "--batch", "test", *SIGNED, "--private")
    shutil.rmtree(data_dir / "outbox")
    assert run(["submit", "--batch", "train", *SIGNED, "--api", silent]) == 4
    assert "another private batch" in refusal(capsys, "submit", "--resume", *SIGNED)
    assert published(capsys) == []


def test_selection_of_existing_images_reveals_no_other(capsys):
    write_tree("faces", {f"{number}.png": image(number) for number in range(3)})
    source = ("--images", "faces", "--model", "m", "--cluster-by", "pixels")
    output(capsys, "produce", *source, "--no-submit", "--out", "all")
    output(capsys, "select", "all", "--keep", "0", "--out", "test")
    output(capsys, "select", "all", "--drop", "0", "--out", "train")
    output(capsys, "submit", "--batch", "test", *SIGNED, "--private")
    assert output(capsys, "submit", "--batch", "train", *SIGNED)["publication"] == "published"


def test_private_sample_of_the_batch_is_no_obstacle(capsys):
    seed = output(capsys, *OWN, "--out", "sample")["seed"]
    output(capsys, *OWN, "--count", "4", "--seed", seed, "--out", "all")
    assert output(capsys, *publish("all"))["publication"] == "published"


def test_batch_that_waited_for_the_node_still_passes_the_gate(capsys, data_dir, silent):
    seed = output(capsys, *OWN, "--no-submit", "--out", "batch")["seed"]
    output(capsys, *OWN, "--seed", seed, "--first", "2", "--out", "more")
    assert "/more" in refusal(capsys, *publish("batch", "--api", silent))
    shutil.rmtree(data_dir / "outbox")
    next(data_dir.glob("seeds/*.used")).write_text(
        next(data_dir.glob("seeds/*.used")).read_text().splitlines()[0]
    )
    assert run(publish("batch", "--api", silent)) == 4
    assert "another private batch" in refusal(capsys, "submit", "--resume", *SIGNED)
    assert published(capsys) == []


@pytest.mark.parametrize(
    "privacy, option", [(("--private",), "--encrypt"), (("--private",), "--private"), ((), "--encrypt")]
)
def test_erased_faces_are_not_published_later(capsys, data_dir, privacy, option):
    split(capsys, *privacy)
    output(capsys, "submit", "--batch", "all", *SIGNED, "--private")
    output(capsys, "erase", output(capsys, "submit", "--batch", "all", *SIGNED, option)["batch"], *SIGNED)
    for last in ("--dry-run", "--yes"):
        assert "can never publish those pixels again" in refusal(capsys, *publish("all", last))
    shutil.rmtree(data_dir / "outbox")
    assert "can never publish those pixels again" in refusal(capsys, *publish("all", "--yes"))
    assert published(capsys) == []


def test_erasure_of_other_faces_or_after_publication_is_no_obstacle(capsys):
    output(capsys, "erase", output(capsys, *OWN, "--out", "other")["receipt"]["batch"], *SIGNED)
    output(capsys, *OWN, "--out", "batch")
    output(capsys, "submit", "--batch", "batch", *SIGNED, "--encrypt")
    link = output(capsys, *publish("batch"))["link"]
    output(capsys, "erase", "batch/images/00000000.png", *SIGNED, "--yes")
    assert output(capsys, *publish("batch"))["link"] == link


def test_title_and_predecessor_on_another_network_are_not_taken(capsys, data_dir, monkeypatch, tmp_path):
    first = output(capsys, *OWN, "--out", "old")["receipt"]["batch"]
    output(capsys, *OWN, "--no-submit", "--out", "batch")
    output(capsys, "submit", "--batch", "batch", *SIGNED, "--title", "Rehearsal", "--replaces", first)
    other = serve(monkeypatch, tmp_path / "other-objects", name="other")
    try:
        other.node.blocks_after_submit = 1
        (data_dir / "genesis.json").unlink()
        write_document(data_dir / "genesis.json", GenesisDocument.of(other.genesis))
        receipt = output(capsys, *publish("batch"))
        assert receipt["title"] is None
        assert receipt.get("replaces") is None
    finally:
        other.__exit__(None, None, None)


def test_authors_labels_need_their_option(capsys):
    labels = b"file_name,mood,source\nAnn/0.png,calm,x\nBob/1.png,glad,y\n"
    write_tree("faces", {"Ann/0.png": image(0), "Bob/1.png": image(1), "metadata.csv": labels})
    output(
        capsys,
        "produce",
        "--images",
        "faces",
        "--model",
        "m",
        "--cluster-by",
        "pixels",
        "--private",
        "--out",
        "batch",
        *SIGNED,
    )
    for command in (
        ("submit", "--batch", "batch", *SIGNED),
        ("submit", "--resume"),
        publish(zipped("batch")),
    ):
        assert "--publish-labels" in refusal(capsys, *command, "--publish-labels", code=3)
    output(capsys, "fetch", output(capsys, *publish("batch"))["link"], "--out", "plain")
    assert set(table("plain")[0]) == {"file_name", "cluster"}
    output(capsys, *publish("batch", "--publish-labels", "--dry-run"))
    assert not Path("batch/published-labels.json").exists()
    output(capsys, "fetch", output(capsys, *publish("batch", "--publish-labels"))["link"], "--out", "got")
    assert [row["mood"] for row in table("got")] == ["calm", "glad"]
    assert set(table("got")[0]) == {"file_name", "cluster", "mood", "person", "person_id"}
    for folder in ("got", "batch"):
        assert run(["audit", folder]) == 0
