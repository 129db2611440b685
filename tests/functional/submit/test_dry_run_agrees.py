"""A dry run ends as the submission does. Every refusal and every question is planted, and then run through both."""

import json
import shutil
import socket
from pathlib import Path

import pytest
from PIL import ExifTags, Image, PngImagePlugin

from facechain.cli.main import run
from facechain.client.submitting.checks.all_checks import QUESTIONS, REFUSALS
from facechain.node.keys.keystore import Keystore
from support.chain import PRODUCER
from support.cluster_charts import skip_charts
from support.commands import output
from support.folder_trees import image, read_tree, write_tree
from support.onnx_generators import write_generator

SIGNED = ("--key", "sam", "--wait", "1")
PRODUCE = ("produce", "--generator", "g.onnx", "--count", "2", "--micro-batch", "2", "--out", "ours", *SIGNED)
FACES = {f"fake/{number}.png": image(number) for number in range(3)}
CASES = []


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    image_node.server._context.objects.max_file_bytes = 2**20
    write_generator(Path("g.onnx"), side=16)


@pytest.fixture
def do(capsys):
    return lambda *words: output(capsys, *words)


def case(subject, phrase):
    """Register a function that plants a fault in the folder `ours`, and returns the options with which to submit it."""

    def register(plant):
        CASES.append(pytest.param(subject, phrase, plant, id=plant.__name__))
        return plant

    return register


def publish(do, *options, files=FACES):
    write_tree("ours", files)
    return do("submit", "--batch", "ours", *SIGNED, *options)


def edit_batch(change):
    path = Path("ours/batch.json")
    content = json.loads(path.read_text())
    change(content)
    path.write_text(json.dumps(content))


@case("the author of the set that it was selected from", "a set that another key registered")
def strangers_selection(do):
    Keystore(Path("data/keys")).add("other", PRODUCER, None)
    do("fetch", publish(do, "--model", "m")["link"], "--out", "fetched")
    shutil.rmtree("ours")
    do("select", "fetched", "--drop", "0", "--out", "ours")
    return "--key", "other"


@case("private batches with the same seed", "would publish the seed of a private batch")
def seed_of_a_private_batch(do):
    seed = do(*PRODUCE, "--no-submit")["seed"]
    do(*PRODUCE, "--out", "more", "--private", "--seed", seed, "--first", "2", "--disclose", "seed")


@case("the model that --model-statement names", "made by a different generator")
def other_weights(do):
    write_generator(Path("other.onnx"), side=32)
    stages = do(*PRODUCE, "--generator", "other.onnx", "--out", "first")["receipt"]["stages"]
    (model,) = (stage["id"] for stage in stages if stage["label"] == "training")
    do(*PRODUCE, "--no-submit", "--model-statement", model)


@case("private and erased images", "would become more public")
def private_images(do):
    publish(do, "--private")


@case("private and erased images", "can never publish those pixels again")
def erased_pixels(do):
    do("erase", publish(do)["link"], *SIGNED)
    text = PngImagePlugin.PngInfo()
    text.add_text("Software", "an editor")
    with Image.open("ours/fake/0.png") as face:
        face.save("ours/fake/0.png", pnginfo=text)


@case("the node's limit on files", "the node accepts images of at most")
def large_file(do):
    Path("ours").mkdir()
    Image.new("RGB", (700, 700)).save("ours/0.png", compress_level=0)


FIXED = "the title, terms and model of an earlier registration"


@case(FIXED, "already submitted with the title 'First'")
def other_title(do):
    publish(do, "--title", "First")
    return "--title", "Second"


@case(FIXED, "already submitted with the title 'First'")
def other_title_of_encrypted_images(do):
    publish(do, "--title", "First", "--encrypt")
    return "--title", "Second", "--encrypt"


@case(FIXED, "already submitted with the title 'First'")
def other_title_from_another_machine(do):
    publish(do, "--title", "First")
    shutil.rmtree("data/outbox")
    return "--title", "Second"


@case(FIXED, "with different terms")
def other_terms(do):
    publish(do, "--terms", "CC0")
    return "--terms", "Research only"


@case(FIXED, "with different terms")
def other_terms_from_another_machine(do):
    publish(do, "--terms", "CC0")
    shutil.rmtree("data/outbox")
    return "--terms", "Research only"


@case(FIXED, "with a different model")
def other_model(do):
    publish(do, "--model", "first")
    return "--model", "second"


@case("withdrawn models", "new images would be withdrawn too")
def withdrawn_model(do):
    do("retract", publish(do, "--model", "m")["stages"][0]["id"], "--reason", "a leak", "--yes", *SIGNED)
    write_tree("ours", {"fake/9.png": image(9)})
    return "--model", "m"


@case("portraits without their seed", "registered without their seed")
def generated_portraits(do):
    do("generate", "--count", "1", "--micro-batch", "1", "--out", "ours")


@case("erased files", "these files count as erased")
def erased_files(do):
    do("erase", publish(do)["link"], *SIGNED)
    write_tree("ours", {"fake/9.png": image(9)})


@case("withdrawn images", "every image of this version is withdrawn")
def withdrawn_images(do):
    link = publish(do)["link"]
    do("retract", link, "--reason", "wrong", "--yes", *SIGNED)
    return "--replaces", link


@case("files from a camera", "a camera took them")
def photograph(do):
    Path("ours").mkdir()
    exif = Image.Exif()
    exif.update({ExifTags.Base.Make: "Canon", ExifTags.Base.Model: "EOS R5"})
    exif.get_ifd(ExifTags.IFD.Exif).update({ExifTags.Base.ExposureTime: 0.01, ExifTags.Base.FNumber: 2.8})
    Image.new("RGB", (32, 32)).save("ours/0.jpg", exif=exif)


@case("a generator that draws few faces", "only a few distinct faces")
def collapsed_generator(do):
    do(*PRODUCE, "--no-submit")
    edit_batch(lambda content: content.update(verdict={"unfiltered_data": [], "has_few_faces": True}))


@case("earlier names of the model", "has already registered the model as")
def renamed_model(do):
    do(*PRODUCE, "--out", "first", "--model", "first")
    do(*PRODUCE, "--no-submit", "--model", "second")


@case("files that were kept off the node", "this version uploads them")
def kept_files(do):
    publish(do, "--no-objects")


@case("differences from the earlier version", "the earlier version attached these images")
def formerly_attached(do):
    first = publish(do, "--publish-folder", "--attach", "real", files=FACES | {"real/0.png": image(5)})
    return "--publish-folder", "--replaces", first["link"], "--register", "*.png"


@case("an earlier publication of the folder", "this folder was published before")
def changed_folder(do):
    publish(do)
    write_tree("ours", {"fake/9.png": image(9)})


@case("dissimilar groups of images", "dissimilar groups")
def real_and_fake(do):
    write_tree("ours", FACES | {"real/0.png": image(5)})


def test_every_check_has_a_case():
    assert {item.values[0] for item in CASES} == {*REFUSALS, *QUESTIONS}


@pytest.mark.parametrize("subject, phrase, plant", CASES)
def test_a_dry_run_ends_as_the_submission_does(subject, phrase, plant, do, capsys):
    command = ["submit", "--batch", "ours", *SIGNED, *(plant(do) or ()), "--json"]
    files = read_tree("ours")
    dry_code, dry = run([*command, "--dry-run"]), capsys.readouterr()
    assert read_tree("ours") == files
    code, real = run(command), capsys.readouterr()
    assert phrase in dry.err
    assert phrase in real.err
    if subject in REFUSALS:
        assert dry_code == code != 0
        return
    plan = json.loads(dry.out)
    assert plan["unchecked"] == []
    assert code == (5 if plan["questions"] else 0)
    receipt = do(*command[:-1], "--yes") if code else json.loads(real.out)
    assert receipt["likely_mistakes"] == plan["likely_mistakes"]


def test_an_honest_batch_passes_both_and_can_be_repeated(do):
    write_tree("ours", FACES)
    command = ("submit", "--batch", "ours", *SIGNED, "--title", "Faces", "--terms", "CC0", "--model", "m")
    for _ in range(2):
        plan = do(*command, "--dry-run")
        assert plan["likely_mistakes"] == plan["unchecked"] == []
        assert do(*command)["likely_mistakes"] == []


def test_a_dry_run_names_what_it_could_not_check_and_still_asks_the_rest(do, capsys):
    real_and_fake(do)
    command = ("submit", "--batch", "ours", "--title", "Faces", "--dry-run")
    assert f"{FIXED} (needs the key)" in do(*command)["unchecked"]
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert run([*command, *SIGNED, "--api", f"http://127.0.0.1:{closed.getsockname()[1]}"]) == 0
    out, err = capsys.readouterr()
    assert "private and erased images (needs a node)" in out
    assert "a script needs --yes" in out
    assert "dissimilar groups" in err


def test_a_dry_run_names_the_labels_that_would_become_public_and_writes_none(do):
    do(*PRODUCE, "--private", "--no-submit")
    table = Path("ours/metadata.jsonl")
    rows = [json.loads(line) | {"consent": "no"} for line in table.read_text().splitlines()]
    table.write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    files = read_tree("ours")
    command = ("submit", "--batch", "ours", *SIGNED, "--disclose", "withheld", "--dry-run")
    assert do(*command)["published_labels"] == []
    assert do(*command, "--publish-labels")["published_labels"] == ["consent"]
    assert read_tree("ours") == files


def test_a_draft_that_waits_for_the_node_can_get_another_model(do, capsys):
    write_tree("ours", FACES)
    command = ("submit", "--batch", "ours", *SIGNED, "--model")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert run([*command, "first", "--api", f"http://127.0.0.1:{closed.getsockname()[1]}"]) == 4
    capsys.readouterr()
    do(*command, "second")
    assert "second" in json.dumps(do("audit", "ours/fake/0.png")["claims"])
