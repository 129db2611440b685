"""`produce` with portraits, an ONNX file and a folder of images, through registration, audit and regeneration."""

import json
import subprocess
import sys
from pathlib import Path
from urllib.request import urlopen

import numpy as np
import pytest
import yaml
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS, model_terms
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import (
    ASSETS,
    BUILT_IN,
    EARLIER,
    file_digest,
    open_any_generator,
)
from facechain.node.keys.keystore import Keystore
from support.chain import PRODUCER
from support.commands import failure, output, report
from support.onnx_generators import write_generator, write_portraits
from support.submitting import SEED, batch_of, submit

pytestmark = pytest.mark.usefixtures("image_node")


@pytest.fixture(autouse=True)
def _in_a_folder_with_an_auditor(tmp_path, data_dir, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Keystore(data_dir / "keys").add("carol", PRODUCER, None)


def produce(*options, out="batch"):
    return ("produce", "--out", out, "--key", "sam", "--wait", "1", *options)


def table(folder="batch"):
    return [json.loads(line) for line in Path(folder, "metadata.jsonl").read_text().splitlines()]


def stage(kind, folder="batch"):
    stages = json.loads(Path(folder, "batch.json").read_text())["stages"]
    return dict(next(item for item in stages if item["stage_type"] == kind)["details"])


def foreign_faces(count=5, size=(40, 24)):
    Path("theirs").mkdir()
    for number, colours in enumerate(np.random.default_rng(0).integers(0, 256, (count, 4, 4, 3), np.uint8)):
        Image.fromarray(colours).resize(size).save(f"theirs/seed{number:04d}.{('JPG', 'webp')[number % 2]}")
    Path("theirs/prompts.txt").write_text("a face")


def test_portraits_follow_their_options_and_are_reproduced_from_the_chain(capsys):
    generator = ("--generator", str(write_portraits(Path("p.onnx"))))
    options = (*generator, "--count", "10", "--per-person", "4", "--with", "sex=female", "--seed", "s")
    options += ("--with", "age=30-49,20-29", "--micro-batch", "3")
    output(capsys, *produce(*options))
    rows = table()
    assert [row["person"] for row in rows] == [0] * 4 + [1] * 4 + [2] * 2
    assert {(row["sex"], row["age"]) for row in rows} == {("female", "20-29"), ("female", "30-49")}
    assert stage("generation")["with"] == "age=20-29,30-49 sex=female"
    assert "pixels" not in stage("clustering")["feature_space"]
    assert "**requested**" in Path("batch/README.md").read_text()

    found = output(capsys, "audit", "batch/images/00000006.png", "--regenerate", *generator)
    assert (found["regenerated"], found["exact"]) == (True, True)
    output(capsys, "attest", "batch/images/00000006.png", "--key", "carol", *generator)

    output(capsys, "generate", "--out", "faces", *options)
    for row, same in zip(rows, table("faces"), strict=True):
        assert (
            Path("batch", row.pop("file_name")).read_bytes()
            == Path("faces", same.pop("file_name")).read_bytes()
        )
        assert row == {**same, "cluster": row["cluster"]}


def test_the_built_in_portraits_need_only_the_image_and_the_chain(capsys):
    options = ("--count", "2", "--per-person", "2", "--with", "smile=yes", "--micro-batch", "2")
    assert run(produce("--generator", "portraits", *options)) == 0
    assert "non-commercial" not in capsys.readouterr().err
    found = output(capsys, "audit", "batch/images/00000001.png", "--regenerate")
    provenance = found["claims"][0]["story"]
    assert (found["exact"], provenance["width"], provenance["model"]["name"]) == (True, 128, "portraits")
    assert "FairFace" in provenance["terms"]
    code, said = failure(capsys, *produce("--generator", "portraits", "--terms", "mine", out="other"))
    assert (code, "built-in generator" in said) == (3, True)


def test_studio_is_proven_and_its_submitted_copies_accuse_nobody(capsys):
    options = ("--variety", "studio", "--with", "age=adult", "--count", "2", "--seed", "s")
    output(capsys, *produce(*options))
    assert stage("generation")["with"] == "age=20-29,30-49,50-69,70+"
    assert output(capsys, "audit", "batch/images/00000001.png", "--regenerate")["exact"]
    output(capsys, "generate", *options, "--border", "--size", "128", "--out", "copies")
    assert run(["submit", "--batch", "copies", "--key", "sam", "--wait", "1"]) == 0
    assert "LICENSE" not in capsys.readouterr().err
    assert run(["audit", "copies/00000001.png", "--verbose"]) == 0
    assert "Not proven: only `portraits` with a registered seed can be proven synthetic" in report(capsys)
    _, said = failure(capsys, "audit", "copies/00000001.png", "--regenerate", "--seed", "s")
    assert "not specify a seed" in said


def test_a_batch_of_an_onnx_file_is_a_data_set_whose_terms_reach_audit_and_explorer(image_node, capsys):
    write_generator(Path("style.onnx"), side=256)
    terms = "research only, see <b>[x](y)</b>"
    assert (
        run(
            produce("--generator", "style.onnx", "--count", "3", "--terms", terms, "--watermark", "--verbose")
        )
        == 0
    )
    assert "using --micro-batch 16" in capsys.readouterr().err
    _, header, text = Path("batch/README.md").read_text().split("---\n")
    patterns = yaml.safe_load(header)["configs"][0]["data_files"][0]["path"]
    selected = {
        path.relative_to("batch").as_posix() for pattern in patterns for path in Path("batch").glob(pattern)
    }
    assert selected == {"metadata.jsonl", *(row["file_name"] for row in table())}
    assert len(selected) == 4
    assert "**Generator:** unnamed model" in text
    assert r"research only, see \<b\>\[x\](y)\</b\>" in text

    image = "batch/images/00000001.png"
    found = output(capsys, "audit", image, "--regenerate", "--generator", "style.onnx")
    provenance = found["claims"][0]["story"]
    assert (found["exact"], provenance["terms"], provenance["model"]["name"]) == (
        True,
        terms,
        "unnamed model",
    )
    assert provenance["cluster"] == table()[1]["cluster"]
    for page in (f"image/{provenance['pixel_hash']}", "models"):
        with urlopen(f"{image_node.url}/{page}") as answer:
            assert "research only, see &lt;b&gt;" in answer.read().decode()
    code, said = failure(capsys, "audit", image, "--regenerate")
    assert code == 3
    assert file_digest(Path("style.onnx")).hex() in said
    assert "--generator" in said


def test_another_programs_faces_are_registered_as_declared(capsys):
    foreign_faces()
    Path("theirs/z-copy.jpg").write_bytes(Path("theirs/seed0000.JPG").read_bytes())
    made = output(capsys, *produce("--images", "theirs", "--model", "flux", "--model-version", "1.1"))
    assert (made["images"], made["duplicates_removed"], made["seed"]) == (5, 1, None)
    described = json.loads(Path("batch/batch.json").read_text())
    assert [described[name] for name in ("seed", "micro_batch", "width", "height")] == [None, 0, 40, 24]
    for row in table():
        with (
            Image.open(Path("batch", row["file_name"])) as ours,
            Image.open(Path("theirs", row["source"])) as theirs,
        ):
            assert (ours.format, ours.tobytes()) == ("PNG", theirs.convert("RGB").tobytes())
    image = "batch/images/00000002.png"
    assert run(["audit", image, "--verbose"]) == 0
    shown = report(capsys)
    assert "flux, version 1.1" in shown
    assert "declared by the author; the images cannot be regenerated" in shown
    code, said = failure(capsys, "attest", image, "--key", "carol")
    assert (code, "only declared its origin" in said) == (2, True)

    again = produce(
        "--images", "batch", "--model", "flux", "--no-submit", "--private", "--count", "4", out="again"
    )
    assert output(capsys, *again)["images"] == 4
    assert all(row.keys() == {"file_name", "cluster"} for row in table("again"))


def test_people_and_labels_stay_with_their_images_and_private_names_with_the_author(capsys, data_dir):
    foreign_faces(4)
    Image.new("RGB", (40, 24), (3, 3, 3)).save("theirs/seed0000.JPG")
    people = ["Annabel", "Quentin", "Annabel", "Quentin"]
    rows = (f"seed{number:04d};{name};{number};freckles" for number, name in enumerate(people))
    Path("theirs/labels.csv").write_text("\n".join(["file;identity;pose;prompt", *rows]))
    source = ("--images", "theirs", "--model", "flux")
    assert run(produce(*source)) == 0
    assert "blank images were skipped (1): seed0000.JPG" in capsys.readouterr().err
    assert [(row["person"], row["pose"]) for row in table()] == [
        ("Quentin", 1),
        ("Annabel", 2),
        ("Quentin", 3),
    ]
    assert stage("generation")["blank_removed"] == "1"

    made = output(capsys, *produce(*source, "--private", "--no-submit", out="private"))
    assert (made["blank"], made["device"]) == (["seed0000.JPG"], None)
    assert [(row["person"], row["pose"]) for row in table("private")] == [(1, 1), (0, 2), (1, 3)]
    shared = b"".join(path.read_bytes() for path in Path("private").rglob("*") if path.is_file())
    assert [word for word in (*people, "freckles", "seed000") if word.encode() in shared] == []
    names = Path(made["names_file"])
    assert (names.parent, names.stat().st_mode & 0o777) == (data_dir / "names", 0o600)
    assert [json.loads(line) for line in names.read_text().splitlines()] == [
        {name: row[name] for name in ("file_name", "source", "person", "pose", "prompt")} for row in table()
    ]


def test_declared_faces_are_marked_and_found_by_their_watermark(capsys):
    foreign_faces(2, (256, 256))
    output(capsys, "certificate", "new", "Lab")
    made = output(capsys, *produce("--images", "theirs", "--model", "flux", "--watermark", "--mark"))
    assert made["without_watermark"] == 0
    assert b"flux" in Path("batch/images/00000001.png").read_bytes()
    with Image.open("batch/images/00000001.png") as image:
        image.save("copy.jpg", quality=90)
    found = output(capsys, "audit", "copy.jpg", code=2)
    assert "watermark" in json.dumps(found["match"])
    assert found["claims"][0]["story"]["generator_index"] == 1


def test_the_seed_of_a_private_batch_is_in_none_of_its_files(capsys):
    write_portraits(Path("p.onnx"))
    seed = output(
        capsys, *produce("--generator", "p.onnx", "--count", "2", "--per-person", "2", "--private")
    )["seed"]
    for path in filter(Path.is_file, Path("batch").rglob("*")):
        assert seed.encode() not in path.read_bytes()
    audit = ("audit", "batch/images/00000001.png", "--regenerate", "--generator", "p.onnx")
    assert output(capsys, *audit, "--seed", seed)["exact"]


def test_options_that_do_not_fit_the_source_are_explained(capsys):
    foreign_faces(2)
    Image.new("RGB", (8, 8)).save("theirs/small.png")
    Path("empty").mkdir()
    write_generator(Path("g.onnx"))
    folder = ("--images", "theirs", "--model", "m")
    for options, words in (
        (folder, "small.png is 8x8 pixels, but seed0000.JPG is 40x24"),
        (folder[:2], "add --model NAME"),
        (("--images", "empty", "--model", "m"), "contains no images"),
        ((*folder, "--generator", "g.onnx"), "only one source"),
        ((*folder, "--engine", "ray"), "omit --engine"),
        ((*folder, "--per-person", "2"), "only a portrait generator"),
        ((*folder, "--terms", "a\nb"), "single line"),
        (("--generator", "g.onnx", "--with", "sex=male"), "use --generator portraits"),
        (("--generator", "g.onnx", "--count", "3", "--clusters", "125"), "more clusters than images"),
        (("--generator", "portraits", "--with", "sex=f"), "choose from female, male"),
    ):
        assert run(produce(*options)) == 3
        assert words in capsys.readouterr().err
    assert not Path("batch").exists()


def test_rounding_of_one_level_passes_an_audit_of_the_file_but_no_attestation(capsys):
    loaded, _ = open_any_generator(write_generator(Path("g.onnx")))
    pixels = Renderer(loaded, seed=SEED, device="cpu").render_micro_batch(0)[:2]
    pixels[0, ::3] ^= 1
    pixels[1, 0, 0] ^= 2
    output(capsys, *submit(batch_of(Path("batch"), pixels, model=loaded.digest)))
    regeneration, image = ("--generator", "g.onnx"), "batch/images/00000000.png"
    found = output(capsys, "audit", image, "--regenerate", *regeneration)
    assert (found["regenerated"], found["exact"]) == (True, False)
    assert run(["audit", image, "--regenerate", *regeneration]) == 0
    assert "no value differs by more than one level" in report(capsys)
    assert run(["audit", found["hash"], "--regenerate", *regeneration]) == 0
    assert "except for rounding" in report(capsys)
    code, said = failure(capsys, "attest", image, "--key", "carol", *regeneration)
    assert code == 2
    assert "except for rounding" in said
    assert "only an exact match" in said
    found = output(capsys, "audit", "batch/images/00000001.png", "--regenerate", *regeneration, code=2)
    assert (found["regenerated"], found["difference_levels"]) == (False, 2)


def test_celeba_32_says_that_it_is_non_commercial(capsys):
    assert run(produce("--generator", "celeba-32", "--count", "2", "--micro-batch", "2")) == 0
    (notice,) = [line for line in capsys.readouterr().err.splitlines() if "non-commercial" in line]
    assert "portraits" in notice
    assert stage("training")["terms"] == CELEBA_TERMS
    assert "**Generator:** celeba-32" in Path("batch/README.md").read_text()
    assert run(["audit", "batch/images/00000001.png", "--regenerate", "--generator", "celeba-32"]) == 0
    assert CELEBA_TERMS in report(capsys)
    again = produce("--images", "batch", "--model", "renamed", "--no-submit", out="again")
    assert output(capsys, *again)["terms"] == CELEBA_TERMS


def test_the_terms_of_celeba_32_apply_to_its_earlier_registrations_and_its_descendants():
    files = [BUILT_IN["celeba-32"], *EARLIER.glob("*.safetensors")]
    assert {file_digest(path).hex() for path in files} == CELEBA_GENERATORS
    weights = read_stages(ASSETS / "stage.json")[1].artifact.hex()
    assert model_terms(weights, {}) == model_terms("other", {"start_sha256": weights}) == CELEBA_TERMS
    assert model_terms("other", {}) is None
    assert model_terms("other", {"start_parts": f"other {weights}"}) == CELEBA_TERMS
    assert model_terms(weights, {"terms": "CC0"}) == f"{CELEBA_TERMS}; the author also states: CC0"


WITHOUT_PACKAGES = """
import sys
from importlib.abc import MetaPathFinder
from facechain.cli.main import run

class Uninstalled(MetaPathFinder):
    names = {"torch", "torchvision", "onnx", "sklearn", "scipy", "threadpoolctl", "matplotlib", "safetensors", "fsspec"}

    def find_spec(self, name, *_):
        if name in self.names:
            raise ModuleNotFoundError(name, name=name)

sys.meta_path.insert(0, Uninstalled())
generator = ["--generator", "p.onnx"]
assert run(["audit", "batch/images/00000001.png", "--regenerate", *generator]) == 0
assert run(["attest", "batch/images/00000001.png", "--key", "carol", *generator]) == 0
assert run(["generate", "--count", "3", "--out", "faces", *generator]) == 0
Uninstalled.names = {"torch", "torchvision", "onnx"}
assert run(["produce", "--count", "3", "--out", "light", "--no-submit", *generator]) == 0
assert run(["produce", "--images", "faces", "--model", "m", "--out", "declared", "--no-submit"]) == 0
assert run(["cluster", "--images", "faces", "--clusters", "2", "--out", "clusters"]) == 0
"""


def test_reproducing_needs_only_the_base_package_and_producing_no_pytorch(capsys):
    write_portraits(Path("p.onnx"))
    output(capsys, *produce("--generator", "p.onnx", "--count", "2"))
    done = subprocess.run(
        [sys.executable, "-c", WITHOUT_PACKAGES], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
