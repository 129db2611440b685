"""The gate refuses what could reveal the people on whom a generator was trained, and lets the usual way pass."""

import gzip
import io
import json
import re
import shutil
from contextlib import chdir, contextmanager, suppress
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import DisclosureRefusedError, NodeClient
from facechain.consensus.audit.privacy_claims import COMPARISON, UNRELIABLE
from facechain.media.built_in_generators import GENERATORS, PORTRAITS
from support.chain import SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import joined
from support.faces import made_faces, write_folder
from support.folder_trees import image, read_tree, write_tree, zipped
from support.known_images import face, known, saved_as, unmounted

pytestmark = pytest.mark.usefixtures("image_node", "small_charts")
pytest.importorskip("torch")

TRAIN = "train --data faces --out run --preset tiny --images 8 --holdout-share 0.5"
PRODUCE = "produce --generator run --count 1 --micro-batch 2 --key sam"
WAYS = (
    "submit --batch {} --key sam --yes",
    "mark {} --out marked",
    "produce --images {} --model m --clusters 1 --out again --key sam --yes",
)


@pytest.fixture
def said(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    monkeypatch.setattr("facechain.gan.training.train_generator.loss_curves", lambda *_: None)
    monkeypatch.setattr("facechain.gan.measuring.metrics.evaluate.measure_speed", lambda *_: ())
    write_folder(made_faces(people=40, per_person=1), Path("faces"))

    def command(line, code=0):
        found = run(line.split())
        text = joined(" ".join(capsys.readouterr()))
        assert found == code, text
        return text

    return command


def move_to_another_machine(monkeypatch):
    for variable in ("FACECHAIN_DATA_DIR", "XDG_DATA_HOME"):
        monkeypatch.setenv(variable, str(Path("elsewhere", variable).absolute()))


def record_few_faces(*, has_few_faces):
    max(Path("run").glob("checkpoints/*/variety.json")).write_text(
        json.dumps({"has_few_faces": has_few_faces})
    )


def labels_of(batch):
    return [stage["label"] for stage in json.loads(Path(batch, "batch.json").read_text())["stages"]]


def forget(path, field):
    content = json.loads(Path(path).read_text())
    del content[field]
    Path(path).write_text(json.dumps(content))


def test_only_filtered_faces_are_published(said):
    said(TRAIN)
    record_few_faces(has_few_faces=False)
    said(f"{PRODUCE} --out usual")
    assert "filter" in labels_of("usual")
    assert "--publish-model" not in first_command(said(f"{PRODUCE} --out model --publish-model --yes", 5))
    said(f"{PRODUCE} --out older --no-submit")
    forget("older/batch.json", "verdict")
    said("submit --batch older --key sam")
    said("certificate new Example")
    said("mark usual/images --out marked")

    Path("faces").rename("moved")
    shutil.copytree(min(Path("moved").iterdir()), "a-few")
    for file in sorted(Path("moved").rglob("*.png"))[1:8]:
        shutil.copy(file, Path("a-few", f"{file.parent.name}-{file.name}"))
    for options in ("--yes", "--disclose unfiltered", "--private", "--no-submit"):
        text = said(f"{PRODUCE} --out lost {options}", 5)
        assert "faces, which are no longer there" in text
    assert not Path("lost").exists()
    assert "--filter none" in said(f"{PRODUCE} --out rounds --batches 1", 3)
    assert "/moved" in first_command(text)
    said(first_command(text))
    assert "filter" in labels_of("lost")
    assert "--private" in first_command(said(f"{PRODUCE} --out bare --filter none", 5))
    said(f"{PRODUCE} --out bare --filter none --disclose unfiltered")
    said(f"{PRODUCE} --out embargoed --filter none --private --disclose unfiltered")
    assert "it had no filter" in said("submit --batch embargoed --key sam --disclose withheld --yes", 5)
    assert "PUBLISHED" in said("submit --batch embargoed --key sam --wait 1 --disclose withheld,unfiltered")


def first_command(text):
    return re.search("`facechain (.*?)`", text)[1]


def test_a_refusal_names_what_the_filter_lacks_and_prints_a_command_that_passes(said, monkeypatch):
    monkeypatch.setattr(
        "facechain.gan.producing.producer.check_framing", lambda *_: None
    )  # it draws no faces
    said(TRAIN.replace("0.5", "0"))
    record_few_faces(has_few_faces=False)
    shutil.copy("run/generator.safetensors", "copy.safetensors")
    text = said(f"{PRODUCE.replace('run', 'copy.safetensors')} --out copied --reference faces", 5)
    assert "apart from its run" in text
    said(first_command(text))

    said("generate --generator run --count 2 --out made")
    write_tree("best", {"a.png": saved_again("made/00000001.png")})
    said(first_command(said("submit --batch best --key sam --yes", 5)))
    said("submit --batch best --key sam --yes")
    assert "--disclose unfiltered" in said("submit --batch made --key sam --yes", 5)

    min(Path("faces").rglob("*.png")).unlink()
    text = said(f"{PRODUCE} --out short", 5)
    assert "1 of the 40 training images is missing" in text
    said(first_command(text))
    said(f"{PRODUCE.replace('run', 'run-2')} --out short --yes")


def saved_again(path):
    """Return the pixels of an image file in a file without metadata."""
    Image.open(path).convert("RGB").save(copy := io.BytesIO(), "PNG", compress_level=0)
    return copy.getvalue()


@pytest.mark.parametrize("run_lacks", [None, "real-faces.bin"])
def test_a_run_that_trained_elsewhere_is_remembered_when_it_is_opened(said, monkeypatch, run_lacks):
    with monkeypatch.context() as cluster:
        move_to_another_machine(cluster)
        said(f"{TRAIN} --dp-epsilon 9")
    if run_lacks:
        Path("run/operator-only", run_lacks).unlink()
    said("submit --batch faces --key sam --dry-run")
    said(f"{PRODUCE} --out batch --no-submit")
    assert "and 20 more" in said("submit --batch faces --key sam --dry-run", 5)


@pytest.mark.parametrize("run_lacks", [None, "real-faces.bin"])
def test_generate_learns_all_hashes_of_a_run_s_faces_once_its_data_is_back(said, monkeypatch, run_lacks):
    write_tree("photos", {f"{number}.png": face(number) for number in range(12)})
    with monkeypatch.context() as cluster:
        move_to_another_machine(cluster)
        said(TRAIN.replace("faces", "photos").replace("0.5", "0"))
    if run_lacks:
        Path("run/operator-only", run_lacks).unlink()
    Path("photos").rename("away")
    said("generate --generator run --count 1 --out made")
    assert known(face(1)).is_real
    assert not known(saved_as(face(1))).is_real
    Path("away").rename("photos")
    said("generate --generator run --count 1 --out again")
    assert known(saved_as(face(1))).is_real


def test_unfiltered_faces_are_not_made_if_they_cannot_be_recorded(said, monkeypatch):
    said(TRAIN)
    for variable in ("FACECHAIN_DATA_DIR", "XDG_DATA_HOME"):
        monkeypatch.setenv(variable, str(unmounted(Path(variable).absolute())))
    for command in ("generate --generator run --count 1", f"{PRODUCE} --no-submit", TRAIN):
        assert "cannot record" in said(f"{command} --out made", 5)
        assert not list(Path("made").rglob("*.png"))


@pytest.mark.parametrize(
    "command",
    [
        "train --data photos --out new --preset tiny --images 8",
        "evaluate --generator celeba-32 --data photos --count 10 --no-distances",
        "privacy-report run --data photos --generated 8 --no-verifier",
        "ablation --data photos --out new --preset tiny --images 8 --seeds 1",
        "report run --faces photos --mining-blocks 0 --out report.html",
        "produce --generator celeba-32 --reference photos --count 1 --no-submit --out batch",
        "anonymize photos --aligned --k 2 --folders-are-people --out new",
        "expression train --data photos --out new --preset tiny --images 64",
        "expression evaluate --data photos",
    ],
    ids=lambda command: command.partition(" -")[0],
)
def test_every_command_that_is_given_real_faces_remembers_them_before_it_uses_them(said, command):
    if " run " in command:
        said(TRAIN)
    write_tree("photos", {"train/happy/a.png": face(1)})  # too few for most of them
    run(command.split())
    assert known(saved_as(face(1))).is_real


def test_unfiltered_files_and_sample_grids_are_known_on_another_machine(said, monkeypatch):
    said(TRAIN)
    said("generate --generator run --count 1 --out made")
    files = [Path("made/00000000.png"), max(Path("run/samples").glob("*.png"))]
    for file in files:
        write_tree("picked", {"a.png": saved_again(file)})
        said("submit --batch picked --dry-run", 5)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(Path("other").absolute()))
    said("submit --batch picked --dry-run", 5)
    move_to_another_machine(monkeypatch)
    said("submit --batch picked --dry-run")
    for file in files:
        write_tree("picked", {"a.png": file.read_bytes()})
        assert "--disclose unfiltered" in said("submit --batch picked --dry-run", 5)


@pytest.mark.parametrize("is_remembered", [True, False])
def test_generated_training_images_are_not_real(said, data_dir, is_remembered):
    said("generate --generator celeba-32 --count 4 --out made")
    if is_remembered:
        Path("made/manifest.json").unlink()
    else:
        (data_dir / "known-images.sqlite").unlink()
    said(TRAIN.replace("faces", "made").replace("0.5", "0"))
    write_tree("picked", {"a.png": saved_again("made/00000000.png")})
    said("submit --batch picked --dry-run")


def test_references_and_the_sheets_of_training_faces_are_refused(said):
    said("cluster --images faces --out early --clusters 2 --cluster-by pixels")
    said("submit --batch early/cluster-medoids.png --dry-run")
    said("produce --generator celeba-32 --count 1 --reference faces --out batch --no-submit")
    assert "show real people" in said("submit --batch faces --dry-run", 5)
    said("cluster --images faces --out late --clusters 3 --cluster-by pixels")
    for folder in ("early", "late"):
        write_tree("figures", {"a.png": saved_again(f"{folder}/cluster-medoids.png")})
        assert "sheets of real faces" in said("submit --batch figures --dry-run --disclose crops", 5)


def test_a_generator_whose_epsilon_for_a_person_is_too_large_is_not_published(said):
    write_folder(made_faces(people=4, per_person=30), Path("people"))
    said(f"{TRAIN.replace('faces', 'people').replace('0.5', '0')} --dp-epsilon 20 --folders-are-people")
    record_few_faces(has_few_faces=False)
    for options in ("", "--no-submit"):
        text = said(f"{PRODUCE} --out batch --publish-model {options}", 5)
        assert "--dp-unit identity" in text
    said(first_command(text))
    assert not json.loads(Path("batch/batch.json").read_text())["verdict"]["model_reveals_faces"]
    write_tree("set", {"0.png": image(0), "weights": Path("run/generator.safetensors").read_bytes()})
    assert "--dp-unit identity" in said("submit --batch set --publish-folder --dry-run", 5)


def test_generated_faces_are_refused_by_every_way_in(said):
    said(TRAIN)
    said("generate --generator run --count 1 --out above/made")
    shutil.make_archive("made", "zip", "above/made")
    said("generate --count 1 --out built-in")
    for mixed in ("two/a", "nested"):
        shutil.copytree("built-in", mixed)
    for mixed in ("two/b", "nested/below"):
        shutil.copytree("above/made", mixed)
    shutil.make_archive("two", "zip", "two")
    said("certificate new Example")
    for source in ("above/made", "above", "above/made/00000000.png", "made.zip", "two.zip", "nested"):
        assert "--disclose unfiltered" in said(f"submit --batch {source} --key sam --yes", 5)
        assert "--disclose unfiltered" in said(f"mark {source} --out marked", 5)
    assert not Path("marked").exists()
    assert "00000000.png" not in said(
        "submit --batch above/made --key sam", 5
    )  # the folder stands for its files
    said("mark above --out marked --disclose unfiltered")
    shutil.rmtree("two/b")
    shutil.make_archive("two", "zip", "two")
    said("mark two.zip --out honest")
    said("submit --batch two.zip --key sam --yes")
    assert "--disclose unfiltered" in said(
        "produce --images made.zip --model m --out again --key sam --yes", 5
    )
    forget("above/made/stage.json", "verdict")
    assert "--disclose unfiltered" in said("submit --batch above/made --key sam --yes", 5)


def test_a_collapsed_generator_needs_a_yes(said):
    said(TRAIN)
    record_few_faces(has_few_faces=True)
    assert "few distinct faces" in said(f"{PRODUCE} --out batch", 5)
    said(f"{PRODUCE} --out batch --no-submit")
    assert "few distinct faces" in said("submit --batch batch --key sam", 5)
    said("submit --batch batch --key sam --yes")


def test_a_private_run_publishes_neither_measurements_nor_gaps_by_default(said):
    said(f"{TRAIN} --dp-epsilon 9")
    record_few_faces(has_few_faces=False)
    said("evaluate --generator run --data faces --count 10 --no-distances --out run")
    assert not Path("run/evaluation.json").exists()
    said(f"{PRODUCE} --out usual --publish-model")
    assert labels_of("usual") == ["dataset", "training", "generation", "clustering"]

    said(f"{PRODUCE} --out measured --no-submit --disclose measurements")
    assert "evaluation" in labels_of("measured")
    assert "--disclose measurements" in said("submit --batch measured --key sam --yes", 5)
    said("submit --batch measured --key sam --disclose measurements")

    for name in ("early", "late"):
        said(f"{PRODUCE} --out {name} --publish-model --no-submit")
    write_folder(made_faces(people=40, per_person=1, seed=7), Path("others"))
    said(f"{PRODUCE} --out compared --reference others --disclose unfiltered")
    said("submit --batch early --key sam")
    said(f"{PRODUCE} --out filtered --reference faces --disclose unfiltered")
    assert "--disclose unfiltered" in said("submit --batch late --key sam --yes", 5)
    assert "--disclose unfiltered" in said(f"{PRODUCE} --out model --publish-model", 5)


def stop_generate(line, monkeypatch):
    """Interrupt `generate` once it has written at least two images."""

    @contextmanager
    def interrupting():
        def report(*_):
            if len(list(Path().rglob("0000000?.png"))) >= 2:
                raise KeyboardInterrupt

        yield report

    with monkeypatch.context() as patch, suppress(KeyboardInterrupt):
        patch.setattr("facechain.cli.production.generate.bars", interrupting)
        run(line.split())


def test_a_stopped_generate_is_refused_and_can_be_continued(said, monkeypatch):
    said(TRAIN)
    said("certificate new Example")
    generate = "generate --generator run --count 3 --seed 1 --out"
    stop_generate(f"{generate} made", monkeypatch)
    assert not Path("made/manifest.json").exists()
    for way in WAYS:
        assert "--disclose unfiltered" in said(way.format("made"), 5)
    said(f"{generate} made")
    said(f"{generate} whole")
    assert read_tree("made") == read_tree("whole")


def test_the_verdict_is_found_from_a_subfolder_and_through_links(said):
    said(TRAIN)
    said("certificate new Example")
    said("generate --generator run --count 1 --out made")
    shutil.copy("made/00000000.png", write_tree("made/keep/best", {"notes.txt": b""}))
    Path("links").mkdir()
    Path("links/a.png").symlink_to(Path("made/00000000.png").resolve())
    honest = write_tree("run/honest", {"1.png": image(1)}) / "1.png"
    for way in WAYS:
        assert "--disclose unfiltered" in said(way.format("made/keep"), 5)
    assert f"according to {Path('made/stage.json').absolute()}" in said(WAYS[0].format("made/keep"), 5)
    for way in WAYS[1:]:  # `submit` follows no link in a folder
        assert "--disclose unfiltered" in said(way.format("links"), 5)
    with NodeClient() as node:
        for file in ("links/a.png", "made/00000000.png"):
            with pytest.raises(DisclosureRefusedError, match="may be copies"):
                node.submit([Path(file), honest], key=SUBMITTER)
        with chdir("made"):
            node.submit([image(2)], key=SUBMITTER)
    for way in WAYS:
        said(way.format("run/honest"))
    said("generate --count 1 --out built-in")
    said(WAYS[0].format(shutil.make_archive("made/built-in", "zip", "built-in")))


def test_a_runs_samples_are_refused_unless_it_is_private(said):
    said(TRAIN)
    said("certificate new Example")
    for way in WAYS:
        assert "--disclose unfiltered" in said(way.format("run/samples"), 5)
    said(WAYS[0].format(write_tree("run/other/samples", {"1.png": image(1)})))
    said(f"{TRAIN} --dp-epsilon 9 --out private")
    said(WAYS[0].format("private/samples"))


@pytest.mark.parametrize("missing", ["run/stage.json", "run/samples/stage.json"])
def test_samples_are_refused_while_the_run_trains_and_without_their_own_record(said, missing):
    said(TRAIN)
    shutil.copytree("run/samples", "copied")
    Path(missing).unlink()
    for images in ("run/samples", "run/samples/000000008.png", "copied"):
        assert "--disclose unfiltered" in said(WAYS[0].format(images), 5)
    said(WAYS[0].format("run/samples") + " --disclose unfiltered")


def test_training_keeps_the_record_of_other_images_among_its_samples(said):
    said(TRAIN)
    said("generate --generator run --count 2 --out private/samples")
    said(f"{TRAIN} --dp-epsilon 9 --out private")
    assert "--disclose unfiltered" in said(WAYS[0].format("private/samples/00000000.png"), 5)


def test_the_record_of_built_in_faces_does_not_clear_a_runs_samples(said):
    said("generate --count 1 --out run/samples")
    before = json.loads(Path("run/samples/stage.json").read_bytes())
    said(TRAIN)
    assert "--disclose unfiltered" in said(WAYS[0].format("run/samples/000000008.png"), 5)
    assert before.items() <= json.loads(Path("run/samples/stage.json").read_bytes()).items()


def test_charts_of_clusters_get_the_verdict_on_their_faces(said):
    said(TRAIN)
    said(f"{TRAIN} --from run --out tuned")
    said("produce --generator tuned --count 4 --clusters 1 --micro-batch 2 --no-submit --out filtered")
    said("generate --generator run --count 4 --out made")
    shutil.copytree("made", "made/keep", ignore=shutil.ignore_patterns("*.json", "*.txt", "keep"))
    for images, code in (("filtered", 0), ("made/keep", 5)):
        said(f"cluster --images {images} --clusters 2 --out charts-{code}")
        said(f"submit --batch charts-{code}/cluster-medoids.png --model m --key sam --yes --dry-run", code)


def test_charts_of_unreliably_filtered_faces_are_refused(said):
    filtered = {
        "stage_type": "filter",
        "artifact": "00" * 32,
        "details": [["rejected", "0"], [COMPARISON, UNRELIABLE]],
    }
    write_tree("made", {f"keep/{number}.png": image(number) for number in range(4)})
    Path("made/stage.json").write_text(json.dumps({"stages": [filtered], "verdict": {"unfiltered_data": []}}))
    said("cluster --images made/keep --clusters 2 --out charts")
    assert "--disclose unfiltered" in said(WAYS[0].format("charts/cluster-medoids.png"), 5)


@pytest.mark.parametrize("is_packed", [False, True])
def test_an_attached_report_is_refused_for_what_it_shows(said, is_packed):
    def attach(subject, options="", *, code):
        said(f"report {subject} --mining-blocks 0 --out page.html")
        page = Path("page.html").read_bytes()
        write_tree("set", {"1.png": image(1), "page": zipped({"a.html": page}) if is_packed else page})
        return said(f"submit --batch set --publish-folder --key sam --yes --dry-run {options}", code)

    said(TRAIN)
    assert "--disclose unfiltered" in attach("run", code=5)
    attach("run", "--disclose unfiltered", code=0)
    assert "sheets of real faces" in attach("run --faces faces", "--disclose unfiltered", code=5)
    said(f"{TRAIN} --dp-epsilon 9 --out private")
    attach("private", code=0)
    said("evaluate --generator private --data faces --count 20 --no-distances --out private")
    assert "--disclose measurements" in attach("private", code=5)
    said("submit --batch set --publish-folder --key sam --yes --no-objects")
    assert "--disclose measurements" in said("submit --batch set --upload-only --key sam --yes", 5)


@pytest.fixture(scope="module")
def shipped_zip(tmp_path_factory):
    archive = tmp_path_factory.mktemp("zip") / "shipped"
    return shutil.make_archive(archive, "zip", PORTRAITS.file.parent, PORTRAITS.file.name)


@pytest.mark.parametrize("attached", ["faces", "generator", "onnx", "zip", "gztar", "onnx.gz"])
def test_attachments_that_may_reveal_training_faces_are_refused(said, shipped_zip, attached):
    said(TRAIN)
    write_tree("set", {"faces/1.png": image(1), "masks/1.png": image(2)})
    said("generate --count 1 --out set/built-in")
    for generator in GENERATORS:
        shutil.copy(generator.file, "set")
    shutil.copy(shipped_zip, "set")
    submit = "submit --batch set --publish-folder --register faces --key sam --yes"
    said(submit)
    write_tree("set", {"faces/2.png": image(3)})
    if attached == "faces":
        said("generate --generator run --count 1 --out set/raw")
    elif attached == "generator":
        shutil.copy("run/generator.safetensors", "set/raw.bin")
    elif attached in {"zip", "gztar"}:
        shutil.copy("run/generator.safetensors", "weights.bin")
        shutil.make_archive("set/raw", attached, ".", "weights.bin")
    else:  # another producer's name gives the file another hash
        data = PORTRAITS.file.read_bytes() + b"\x12\x01x"
        Path(f"set/raw.{attached}").write_bytes(data if attached == "onnx" else gzip.compress(data, 1))
    assert "set/raw" in said(submit, 5)
    said(f"{submit} --no-objects")
    assert "--disclose unfiltered" in said("submit --batch set --upload-only --key sam --yes", 5)
    said(f"{submit} --disclose unfiltered")


def test_a_private_generator_must_be_attached_unpacked(said):
    said(f"{TRAIN} --dp-epsilon 9")
    shutil.make_archive(
        write_tree("set", {"1.png": image(1)}) / "model", "zip", "run", "generator.safetensors"
    )
    attach = "submit --batch set --publish-folder --key sam --yes"
    assert "attach them unpacked" in said(attach, 5)
    said(f"{attach} --no-objects")
    assert "set/model.zip/generator.safetensors" in said(
        "submit --batch set --upload-only --key sam --yes", 5
    )
    shutil.unpack_archive("set/model.zip", "set")
    Path("set/model.zip").unlink()
    write_tree("set", {"2.png": image(2)})
    said(attach)
    assert "--disclose unfiltered" in said(f"{PRODUCE} --out gaps --reference faces --yes", 5)


@pytest.mark.parametrize("is_attached", [False, True])
@pytest.mark.parametrize("is_model_first", [False, True])
def test_a_private_generator_and_its_gaps_are_not_both_published(said, is_attached, is_model_first):
    said(f"{TRAIN} --dp-epsilon 9")
    shutil.copy("run/generator.safetensors", write_tree("set", {"1.png": image(1)}))
    attach = "submit --batch set --publish-folder --key sam"
    model = attach if is_attached else f"{PRODUCE} --out model --publish-model"
    gaps = f"{PRODUCE} --out gaps --reference faces"
    first, second = (model, gaps) if is_model_first else (gaps, model)
    said(f"{first} --yes")
    assert "--disclose unfiltered" in said(f"{second} --yes", 5)
    said(f"{PRODUCE} --out usual --yes")
    said(f"{PRODUCE} --out private --reference faces --private --yes")
    said(f"{second} --yes --disclose unfiltered")


def test_a_waiting_draft_of_a_batchs_images_is_checked(said, silent):
    said(TRAIN)
    Path("faces").rename("moved")
    said(f"{PRODUCE} --out batch --no-submit --filter none")
    said(f"submit --batch batch/images --key sam --yes --disclose unfiltered --api {silent}", 4)
    (draft,) = Path().glob("**/groups/*/batch.json")
    forget(draft, "disclose")
    assert "--disclose unfiltered" in said("submit --resume", 5)
    said("submit --resume --disclose unfiltered")
