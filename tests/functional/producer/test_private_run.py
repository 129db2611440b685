"""A private run goes through every command, and nothing that may be published identifies its data."""

import json
import os
import re
import shutil
import urllib.request
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import make_details, read_stages, write_stages
from facechain.gan.measuring.metrics.merge_evaluations import evaluation_folder
from facechain.gan.real_faces.datasets import open_dataset
from support.cluster_charts import skip_cluster_files
from support.faces import made_faces, write_folder
from support.folder_trees import zipped
from support.portrait_batches import checkpoint

TRAIN = "train --data faces --preset tiny --images 32 --dp-epsilon 9 --dp-delta 0.001 --set privacy.noise_multiplier=1.5"
EVALUATE = "evaluate --data faces --count 20 --no-distances"
SIGNED = "--key sam --wait 1 --yes --disclose unfiltered,measurements"
SECRET = ("run/secret/", "run/operator-only/", "faces/", "data/known-images.sqlite")


@pytest.fixture
def said(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command line among 240 faces, and returns all that it printed."""
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    monkeypatch.setattr("facechain.gan.training.train_generator.loss_curves", lambda *_: None)
    monkeypatch.setattr("facechain.gan.measuring.metrics.evaluate.measure_speed", lambda *_: ())
    write_folder(made_faces(people=120, per_person=2), Path("faces"))

    def command(line, code=0):
        found = run(line.split())
        text = " ".join(" ".join(reversed(capsys.readouterr())).split())
        assert found == code, text
        return text

    return command


def plain_digest():
    return json.loads(Path("run/operator-only/training-data.json").read_text())["digest"]


def commitment():
    return read_stages(Path("run/stage.json"))[0].artifact.hex()


def evaluation(folder):
    return json.loads((evaluation_folder(Path(folder)) / "evaluation.json").read_text())


def download(path):
    with urllib.request.urlopen(f"{os.environ['FACECHAIN_API']}/{path}") as answer:
        return answer.read()


def network_id():
    return json.loads(download("v1/status"))["network_id"]


def make_old(folder):
    """Give the evaluation in `folder` the plain digest, as release 0.11.0 wrote it."""
    old = {"data_sha256": plain_digest()}
    for name in ("stage.json", "evaluation.json"):
        Path(folder, "operator-only", name).replace(Path(folder, name))
    write_stages(
        Path(folder),
        [
            replace(stage, details=make_details(dict(stage.details) | old))
            if stage.stage_type is StageType.EVALUATION
            else stage
            for stage in read_stages(Path(folder, "stage.json"))
        ],
    )
    Path(folder, "evaluation.json").write_text(json.dumps(evaluation(folder) | old))


def test_nothing_publishable_has_the_digest_or_the_hash_of_an_image(said, image_node):
    printed = [
        said(f"{TRAIN} --out run --holdout-share 0.5 --evaluate 4"),
        said(f"{EVALUATE} --generator run --out run --json"),
        said(f"{EVALUATE} --generator {min(Path('run/checkpoints').iterdir())} --out early"),
        said("privacy-report run --data faces --generated 32 --no-verifier --false-match-rate 0.0001 --json"),
        said("generate --generator run --count 4 --out loose"),
        said("cluster --images loose --clusters 2 --out clusters"),
        said(f"submit --batch loose --publish-folder {SIGNED}"),
        said(f"produce --generator run --count 2 --every 1s --batches 1 --out rounds {SIGNED}"),
        said(
            f"produce --generator run --count 4 --reference faces --false-match-rate 0.0001 --holdout-share 0.5 "
            f"--publish-model --out batch {SIGNED}"
        ),
    ]
    link = re.search(r"http\S+/statement/(\w+)\S*", printed[-1])
    checkpoint(image_node)
    image = min(Path("batch/images").iterdir())
    printed += [
        said(f"audit {image} --json --proof image.proof"),
        said(f"fetch {link[0]} --include-model --out fetched"),
        said("verify fetched --json"),
        said("report run --batch batch --mining-blocks 1 --out report.html"),
    ]
    assert re.search(r"ε = [\d.]+", said(f"audit {image} --verbose"))
    page = download(f"statement/{link[1]}")
    assert re.search(rb"attacks succeeds, in a test with \d+ held-out people.*95% interval", page)
    assert b"held-out people" not in Path("fetched/README.md").read_bytes()

    faces = open_dataset(Path("faces"), resolution=16)
    secrets = [bytes.fromhex(plain_digest()), *faces.file_hashes.values()]
    secrets += [sha256(pixels.tobytes()) for pixels in faces.images]
    assert len(secrets) == 1 + 2 * len(faces)
    public = {str(path): path.read_bytes() for path in Path().rglob("*") if path.is_file()}
    public = {name: data for name, data in public.items() if not name.startswith(SECRET)}
    public |= {"page": page, "printed": " ".join(printed).encode()}
    assert {"report.html", "image.proof", "early/evaluation.json", "batch/batch.json"} <= set(public)
    starts = [form for secret in secrets for form in (secret[:8], secret[:8].hex().encode())]
    assert [name for name, data in public.items() if any(start in data for start in starts)] == []
    assert evaluation("run")["data_sha256"] == evaluation("early")["data_sha256"] == commitment()


def test_evaluation_on_other_faces_or_without_the_run_has_no_plain_digest(said):
    said(f"{TRAIN} --out run --holdout-share 0.5")
    Path("alone").mkdir()
    shutil.copy("run/generator.safetensors", "alone")
    said(f"{EVALUATE} --generator alone --out without-run")
    assert re.fullmatch("salted [0-9a-f]{64}", evaluation("without-run")["data_sha256"])
    min(Path("faces").rglob("*.png")).unlink()
    said(f"{EVALUATE} --generator run --out fewer")
    assert re.fullmatch("salted [0-9a-f]{64}", evaluation("fewer")["data_sha256"])
    assert commitment() not in evaluation("fewer")["data_sha256"]


def test_an_evaluated_checkpoint_is_attached_only_if_its_measurements_are_disclosed(said, image_node):
    said(f"{TRAIN} --out run")
    said("generate --generator portraits --count 2 --out set/faces")
    checkpoint = min(Path("run/checkpoints").iterdir())
    submit = "submit --batch set --publish-folder --register faces --key sam --dry-run"
    shutil.copytree(checkpoint, "set/model")
    said(submit)
    said(f"{EVALUATE} --generator {checkpoint} --out {checkpoint}")
    shutil.copytree(checkpoint, "set/model", dirs_exist_ok=True)
    assert "model/operator-only/stage.json" in said(submit, code=5)
    said(f"{submit} --disclose measurements")
    Path("set/model.zip").write_bytes(
        zipped({"stage.json": Path("set/model/operator-only/stage.json").read_bytes()})
    )
    shutil.rmtree("set/model")
    assert "model.zip/stage.json" in said(submit, code=5)


def test_older_evaluation_is_merged_and_passed_on_with_the_commitment(said):
    said(f"{TRAIN} --out run --holdout-share 0.5")
    said(f"{EVALUATE} --generator run --out run")
    make_old("run")
    said(f"{EVALUATE} --generator run --beside run --out merged")
    said("report run --mining-blocks 1 --out report.html")
    assert evaluation("merged")["data_sha256"] == commitment()
    said("generate --generator run --count 4 --out loose")
    shutil.copy("run/stage.json", "loose")
    said("cluster --images loose --clusters 2 --out clusters")
    for name in ("merged/stage.json", "report.html", "clusters/stage.json"):
        assert plain_digest() not in Path(name).read_text()


def test_folder_with_an_older_evaluation_is_not_published(said, image_node):
    said(f"{TRAIN} --out run --holdout-share 0.5")
    said(f"{EVALUATE} --generator run --out run")
    make_old("run")
    said("generate --generator run --count 4 --out loose")
    shutil.copy("run/stage.json", "loose")
    assert "record of a private run's evaluation" in said(
        f"submit --batch loose --publish-folder {SIGNED}", 3
    )


def test_older_evaluation_without_a_commitment_has_its_digest_withheld(said):
    said(f"{TRAIN} --out run --holdout-share 0.5")
    Path("alone").mkdir()
    shutil.copy("run/generator.safetensors", "alone")
    Path("run/stage.json").unlink()  # as while the run goes on
    for number, folder in enumerate(("alone", min(Path("run/checkpoints").iterdir()))):
        said(f"{EVALUATE} --generator {folder} --out {folder}")
        make_old(folder)
        said(
            f"produce --generator {folder} --count 1 --no-submit --disclose measurements --out batch-{number}"
        )
        assert '["data_sha256","withheld"]' in Path(f"batch-{number}/batch.json").read_text()


def old_batch(said, name, first):
    """Produce a batch whose evaluation has the plain digest, as release 0.11.0 made it."""
    said(
        f"produce --generator run --count 2 --micro-batch 2 --seed one --first {first} --no-submit --disclose measurements --out {name}"
    )
    path = Path(name, "batch.json")
    text = path.read_text()
    assert plain_digest() not in text
    path.write_text(re.sub(rf'("data_sha256",\s*"){commitment()}', rf"\g<1>{plain_digest()}", text))
    assert plain_digest() in path.read_text()
    return f"submit --batch {name} {SIGNED}"


def test_older_evaluation_gets_the_commitment_when_it_is_first_signed(said, image_node, silent):
    said(f"{TRAIN} --out run --holdout-share 0.5")
    said(f"{EVALUATE} --generator run --out run")
    make_old("run")
    submit = old_batch(said, "batch", 0)
    said(f"{submit} --api {silent}", 4)
    assert any(plain_digest() in path.read_text() for path in Path().glob("**/groups/*/batch.json"))
    assert "plain digest" not in said(f"submit --resume {SIGNED}")
    audit = said(f"audit --json {min(Path('batch/images').iterdir())} --trust-network {network_id()}")
    assert f'"data_sha256": "{commitment()}"' in audit
    assert plain_digest() not in audit


def test_registered_digest_keeps_its_stage_and_is_warned_of(said, image_node, monkeypatch):
    said(f"{TRAIN} --out run --holdout-share 0.5")
    said(f"{EVALUATE} --generator run --out run")
    submit = old_batch(said, "batch", 0)

    def ids(text):
        return re.findall(r'"id": "(\w+)"', text)

    with monkeypatch.context() as released:
        sender = "facechain.client.submitting.delivering.statement_sender"
        released.setattr(f"{sender}.publishable_details", lambda details, _: details)
        first = ids(said(f"{submit} --json"))
    again = said(f"{submit} --json")
    assert ids(again) == first
    assert "plain digest of its training data on the chain" in again
    later = said(f"produce --generator run --count 2 --out later {SIGNED}")
    assert "plain digest of its training data on the chain" in later


def test_public_generator_never_publishes_the_digest_of_faces_that_it_was_only_evaluated_on(said, image_node):
    write_folder(made_faces(people=60, per_person=3, seed=1), Path("open"))
    said("train --data open --out public --preset tiny --images 16")
    digest = open_dataset(Path("faces"), resolution=16).digest
    said(f"{EVALUATE} --generator public --out public")
    salted = evaluation("public")["data_sha256"]
    assert re.fullmatch("salted [0-9a-f]{64}", salted)
    assert not any(digest.encode() in path.read_bytes() for path in Path("public").glob("*.*"))
    assert "cannot confirm" not in said(f"{EVALUATE} --generator public --beside public")
    on_own_data = "evaluate --data open --count 20 --no-distances --generator public --beside public"
    assert "different data_sha256" in said(on_own_data, 3)

    # Release 0.12.0 wrote the digest into the run, and from there into generated folders and batches.
    stage_file, batch_file = Path("public/stage.json"), Path("batch/batch.json")
    stage_file.write_text(stage_file.read_text().replace(salted, digest))
    said("produce --generator public --count 2 --no-submit --out batch")
    said("generate --generator public --count 2 --out loose")
    assert digest not in batch_file.read_text() + Path("loose/stage.json").read_text()
    batch_file.write_text(re.sub(r'("data_sha256",\s*")withheld', rf"\g<1>{digest}", batch_file.read_text()))
    assert digest in batch_file.read_text()
    shutil.copy(stage_file, "loose")
    said(f"submit --batch batch {SIGNED}")
    Path("loose/evaluation.json").write_text(json.dumps(evaluation("public") | {"data_sha256": digest}))
    shutil.copy("public/config.json", "loose")
    published = said(f"submit --batch loose --publish-folder {SIGNED}")
    assert re.search("may be private: evaluation.json(,| and) stage.json", published)
    assert re.search(r"attached +config.json", published)
    for image in (min(Path("batch/images").iterdir()), min(Path("loose").rglob("*.png"))):
        audit = said(f"audit --json {image} --trust-network {network_id()}")
        assert '"data_sha256": "withheld"' in audit
        assert digest not in audit


def test_evaluate_compares_only_with_people_whom_the_run_held_out(said):
    said("train --data faces --out run --preset tiny --images 16 --holdout-share 0.3")
    said(f"{EVALUATE} --generator run --out own")
    assert evaluation("own")["split"].endswith("share 0.3")
    assert "--holdout-share was lowered" in said(f"{EVALUATE} --generator run --holdout-share 0.6 --out more")
    assert evaluation("more")["split"].endswith("share 0.3")
    assert "warning" not in said(f"{EVALUATE} --generator run --holdout-share 0.2 --out fewer")
    assert evaluation("fewer")["split"].endswith("share 0.2")

    said(f"{EVALUATE} --generator run --beside fewer --out merged")
    assert evaluation("merged")["split"].endswith("share 0.2")
    Path("more/evaluation.json").write_text(
        json.dumps(evaluation("more") | {"split": "held-out people, share 0.6"})
    )
    assert "the run held out only 0.3" in said(f"{EVALUATE} --generator run --beside more", 3)

    write_folder(made_faces(people=40, per_person=2, seed=1), Path("strangers"))
    other = (
        "evaluate --data strangers --count 20 --no-distances --generator run --holdout-share 0.6 --out other"
    )
    assert "--holdout-share was lowered" not in said(other)
    assert evaluation("other")["split"].endswith("share 0.6")


def test_count_of_evaluate_is_lowered_or_refused_before_the_training(said):
    train = "train --data faces --preset tiny --images 16 --evaluate 1000"
    text = said(f"{train} --out run --holdout-share 0.03 --json")
    held_out = json.loads(Path("run/dataset.json").read_text())["heldout_images"]
    assert f"--evaluate is lowered to {held_out} faces" in text
    assert f'"evaluated_images": {held_out}' in text
    assert "too few faces for an evaluation" in said(f"{train} --out none --holdout-share 0", 3)
    assert not Path("none/checkpoints").exists()
    said(f"{TRAIN} --out private --evaluate 1", 3)
    assert "earlier attempt" not in said(f"{TRAIN} --out private")


@pytest.mark.parametrize(
    "options",
    [
        "--preset ppsa-adapt --from portraits",
        "--preset ppsa-adapt",
        "--preset tiny --holdout-share 0 --evaluate 10",
        "--preset tiny --dp-epsilon 9 --dp-delta 0.009 --set privacy.noise_multiplier=0.1",
        "--preset tiny --resume",
        "--preset tiny --compile",
    ],
)
def test_dry_run_refuses_what_the_real_run_refuses(said, options):
    train = f"train --data faces --out run {options}"
    refusal = said(f"{train} --dry-run", 3).partition("error: ")[2]
    assert not Path("run").exists()
    assert refusal
    assert said(train, 3).partition("error: ")[2] == refusal


def test_dry_run_of_a_good_run_changes_nothing(said):
    assert '"config"' in said(f"{TRAIN} --out run --dry-run")
    assert '"config"' in said("train --preset ppsa-adapt --dry-run")
    assert "architecture differs" in said("train --preset ppsa-adapt --from portraits --dry-run", 3)
    assert not Path("run").exists()
    said(f"{TRAIN} --out run")
    before = {path: path.read_bytes() for path in Path("run").rglob("*") if path.is_file()}
    assert "finished training run" in said(f"{TRAIN} --out run --dry-run", 3)
    assert '"config"' in said(f"{TRAIN} --out run --resume --dry-run")
    min(Path("faces").rglob("*.png")).unlink()
    assert "different data" in said(f"{TRAIN} --out run --resume --dry-run", 3)
    assert {path: path.read_bytes() for path in Path("run").rglob("*") if path.is_file()} == before
