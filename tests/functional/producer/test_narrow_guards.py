"""Each guard refuses only the harm that it prevents, and accepts similar input that is harmless."""

import json
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.gan.models.generators import generation
from facechain.gan.models.latents import latent_batch
from facechain.media.anonymization.anonymization_json import FORMAT as ANONYMIZATION_FORMAT
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.governance import governance
from support.onnx_generators import write_generator, write_portraits
from support.submitting import images, produced

FACES = ("--generator", "p.onnx", "--count", "4")
SEED = "5f0c9be1a47d38e26b90f4c5d1a873e0b6294fd7c83a15e09d62b7f41c08ae53"
PRODUCE = ("produce", "--no-submit", "--clusters", "1", "--cluster-by", "pixels", "--store", "store")
LEFTOVERS = ("manifest.json", "metadata.jsonl", "stage.json")


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    skip_charts(monkeypatch)
    write_portraits(Path("p.onnx"))


def generate_and_move_away(capsys, *options, without_hashes=False):
    output(capsys, "generate", *FACES, "--out", "round", *options)
    for path in Path("round").glob("*.png"):
        path.unlink()
    if without_hashes:
        edit("stage.json", lambda text: text[: text.index(',"written_sha256"')] + "}\n")


def edit(name, change):
    path = Path("round", name)
    before = path.read_text()
    assert change(before) != before
    path.write_text(change(before))


def leftovers():
    return {path.name: path.read_bytes() for path in Path("round").iterdir()}


@pytest.mark.parametrize("without_hashes", [False, True])
@pytest.mark.parametrize("moved", [None, *LEFTOVERS])
def test_generate_replaces_its_own_leftovers(capsys, without_hashes, moved):
    generate_and_move_away(capsys, without_hashes=without_hashes)
    if moved:
        Path("round", moved).unlink()
    generate_and_move_away(capsys, "--first", "4")
    assert b"00000004.png" in leftovers()["metadata.jsonl"]


def test_generate_leaves_no_labels_of_earlier_portraits(capsys):
    generate_and_move_away(capsys)
    generate_and_move_away(capsys, "--generator", str(write_generator(Path("other.onnx"))))
    assert sorted(leftovers()) == ["manifest.json", "stage.json"]


@pytest.mark.parametrize(
    "name, change, without_hashes",
    [
        ("metadata.jsonl", lambda text: text.replace('"person":1', '"person":0'), False),
        ("metadata.jsonl", lambda text: text.replace("}", ',"hat":1}'), True),
        ("metadata.jsonl", lambda text: text.partition("\n")[2], True),
        ("manifest.json", lambda text: text.replace("image/png", "image/gif"), True),
        ("stage.json", lambda text: text.replace("4 images", "my study"), False),
        ("stage.json", lambda text: json.dumps(json.loads(text) | {"note": "mine"}), True),
    ],
)
def test_generate_keeps_leftovers_that_the_user_has_changed(capsys, name, change, without_hashes):
    generate_and_move_away(capsys, without_hashes=without_hashes)
    edit(name, change)
    before = leftovers()
    code, error = failure(capsys, "generate", *FACES, "--out", "round")
    assert (code, f"already contains {name}, which" in error, leftovers()) == (3, True, before)


def test_generate_keeps_the_manifest_of_a_produced_batch(capsys):
    assert "manifest.json" in failure(capsys, "generate", *FACES, "--out", str(produced(Path("batch"))))[1]


def test_one_link_is_taken_and_named_unless_it_leads_to_anonymised_photographs(capsys, caplog):
    images(Path("chosen")), images(Path("pool"), 1, start=3)
    Path("chosen/extra.png").symlink_to("../pool/00000003.png")
    command = [*PRODUCE, "--images", "chosen", "--model", "m", "--out"]
    assert output(capsys, *command, "batch")["images"] == 4
    assert "extra.png ->" in caplog.text
    Path("pool/anonymization.json").write_text(json.dumps({"format": ANONYMIZATION_FORMAT}))
    assert "has anonymised photographs" in failure(capsys, *command, "again")[1]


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


def test_private_batch_needs_a_data_directory_only_for_a_seed_that_nobody_has(capsys):
    Path("data").mkdir()
    for name in ("seeds", "names"):
        Path("data", name).write_text("not a folder, so that even root cannot write below it")
    private = (*PRODUCE, "--private", "--json")
    assert run([*private, *FACES, "--seed", SEED, "--out", "given"]) == 0
    out, err = capsys.readouterr()
    assert (json.loads(out)["seed_file"], "warning: cannot keep the seed" in err) == (None, True)
    assert run([*private, "--images", str(images(Path("own"))), "--model", "m", "--out", "named"]) == 0
    out, err = capsys.readouterr()
    assert (json.loads(out)["names_file"], "They cannot be kept in" in err) == (None, True)
    assert run([*private, *FACES, "--out", "drawn"]) == 3
    assert "error: cannot keep the seed" in capsys.readouterr().err


@pytest.mark.parametrize(
    "trial, public, is_allowed",
    [
        ((), (), True),
        ((), ("--count", "3"), False),
        ((), ("--first", "1"), False),
        (("--first", "2"), (), False),
        (("--first", "2"), ("--count", "6"), True),
        ((), ("--generator", "g.onnx"), False),
        (("--generator", "g.onnx"), ("--generator", "g.onnx", "--count", "3"), False),
    ],
)
def test_private_trial_is_published_only_with_all_its_people(capsys, trial, public, is_allowed):
    write_generator(Path("g.onnx"))
    command = (*PRODUCE, *FACES, "--seed", SEED)
    output(capsys, *command, *trial, "--private", "--out", "trial")
    assert run([*command, *public, "--out", "final"]) == (0 if is_allowed else 3)
    assert f"{'warning' if is_allowed else 'error'}: a private batch has this seed" in capsys.readouterr().err
    assert [path.name for path in Path().glob("*final*")] == ["final"] * is_allowed


def test_private_trial_whose_duplicates_were_replaced_is_published(capsys, monkeypatch):
    write_generator(Path("g.onnx"))
    monkeypatch.setattr(
        generation,
        "latent_batch",
        lambda seed, indices, size: latent_batch(seed, [i // 2 for i in indices], size),
    )
    command = (*PRODUCE, *FACES, "--generator", "g.onnx", "--seed", SEED)
    assert output(capsys, *command, "--private", "--out", "trial")["next_first"] > 4
    assert output(capsys, *command, "--out", "final")["images"] == 4
