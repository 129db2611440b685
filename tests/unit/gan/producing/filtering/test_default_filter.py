"""A generator's faces are compared with all that it learned without privacy, and its folders record the verdict."""

import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.consensus.audit.privacy_claims import REFERENCE_LACKS, START_DATA
from facechain.consensus.base.hashing import sha256
from facechain.gan.base.errors import FilterError
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.filtering.build_release_filter import ReferenceFaces
from facechain.gan.producing.filtering.near_copy_filter import NearCopyFilter
from facechain.gan.producing.options import BatchOptions, ProducerSettings
from facechain.gan.producing.planned_facts import planned_facts
from facechain.gan.producing.producer import open_producer
from facechain.gan.producing.source import BatchSource
from facechain.gan.producing.unfinished_run import stopped_description, stopped_generator
from facechain.gan.real_faces.data_record import RECORD_FILE, plain_digest
from facechain.gan.real_faces.training_files import LIST_FILE
from facechain.media.files.generator_verdict import FILTER_MEASUREMENTS
from facechain.media.privacy.known_images import KnownImages
from facechain.media.privacy.rules import refusals
from support.faces import made_faces, write_folder

pytestmark = pytest.mark.usefixtures("small_charts")

FIRST, SECOND, PRIVATE = (made_faces(people=24, per_person=1, seed=seed) for seed in range(3))


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    """Three runs on different data, each of which starts from the one before."""
    root, start = tmp_path_factory.mktemp("runs"), []
    for name, faces, options in (
        ("first", FIRST, []),
        ("second", SECOND, []),
        (
            "private",
            PRIVATE,
            ["--dp-epsilon=5", "--set=matching_side=32", "--set=flip=false", "--set=adapt=true"],
        ),
    ):
        data = write_folder(faces, root / f"{name}-faces")
        assert (
            run(
                [
                    "train",
                    f"--data={data}",
                    f"--out={root / name}",
                    "--preset=tiny",
                    "--images=8",
                    *start,
                    *options,
                ]
            )
            == 0
        )
        start = ["--from", str(root / name / "generator.safetensors")]
    return root


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def produce(*options, out="batch"):
    assert run(["produce", "--no-submit", "--count=1", f"--out={out}", *map(str, options)]) == 0
    return json.loads(Path(out, "batch.json").read_text())


@pytest.mark.parametrize("count", [1, 2, 24])
def test_a_small_set_rejects_its_copies_and_no_stranger(count):
    real = FIRST.subset(np.arange(24) < count)
    release_filter = NearCopyFilter(real)
    copies = (real.images[:, :, ::-1] + np.random.default_rng(0).normal(0, 10, real.images.shape)).clip(
        0, 255
    )
    assert not release_filter.check(copies.astype(np.uint8)).accepted.any()
    assert release_filter.check(SECOND.images).accepted.all()


def test_twins_do_not_shrink_the_distance():
    twins = replace(FIRST.subset(np.arange(24) < 2), images=np.stack([FIRST.images[0], FIRST.images[0] ^ 1]))
    assert not NearCopyFilter(twins).check(FIRST.images[:1] ^ 8).accepted.any()


@pytest.mark.parametrize(
    "generator, rejected",
    [
        ("first", [True, False, False]),
        ("second", [True, True, False]),
        ("second/checkpoints/*", [True, True, False]),
        ("private", [True, True, False]),
    ],
)
def test_the_default_has_the_data_of_each_run_without_privacy(runs, generator, rejected):
    source = BatchSource.of_generator(*open_any_generator(max(runs.glob(generator))))
    reference = source.default_reference()
    release_filter = reference.open_filter()
    images = np.stack([faces.images[0] for faces in (FIRST, SECOND, PRIVATE)])
    assert (~release_filter.check(images).accepted).tolist() == rejected
    assert source.verdict(release_filter).unfiltered_data == ()
    on_a_worker = ReferenceFaces.from_json(reference.to_json()).open_filter()
    assert on_a_worker.reference_digest == release_filter.reference_digest


def filter_details(batch):
    (stage,) = (stage for stage in batch["stages"] if stage["stage_type"] == "filter")
    return dict(stage["details"])


@pytest.mark.parametrize("names, has_gap", [((), False), (("first", "second"), False), (("second",), True)])
def test_the_starting_data_is_reported_as_missing_only_if_it_is(runs, capsys, names, has_gap):
    for name in names:
        shutil.copytree(runs / f"{name}-faces", f"faces/{name}")
    details = filter_details(
        produce("--generator", runs / "second", *(["--reference=faces"] if names else []))
    )
    assert details["reference"] == "all of the training data"
    assert (REFERENCE_LACKS in details) == has_gap
    assert (START_DATA in " ".join(capsys.readouterr().err.split())) == has_gap


@pytest.mark.parametrize(
    "start, has_gap",
    [
        ("second", False),
        ("private", True),
        ("loose.safetensors", True),
        pytest.param("celeba-32", True, marks=pytest.mark.slow),
    ],
)
def test_the_default_covers_the_start_only_if_it_has_every_ancestors_data(runs, start, has_gap):
    shutil.copy(runs / "first/generator.safetensors", "loose.safetensors")
    preset = ["--images=64"] if start == "celeba-32" else ["--preset=tiny", "--images=8"]
    start = runs / start / "generator.safetensors" if (runs / start).is_dir() else start
    for seed, name in enumerate(("parent", "child"), 5):
        data = write_folder(made_faces(people=24, per_person=1, seed=seed), Path(f"{name}-faces"))
        assert run(["train", f"--data={data}", f"--out={name}", f"--from={start}", *preset]) == 0
        assert (
            REFERENCE_LACKS in filter_details(produce("--generator", name, out=f"{name}-batch"))
        ) == has_gap
        start = f"{name}/generator.safetensors"


def test_a_batch_registers_nothing_that_the_filter_measured(runs):
    data = write_folder(made_faces(people=240, per_person=1, seed=9), Path("many"))
    batch = produce(
        "--generator", runs / "first", "--reference", data, "--false-match-rate=1e-4", "--holdout-share=0.5"
    )
    (stage,) = (stage for stage in batch["stages"] if stage["stage_type"] == "filter")
    assert stage["name"] == "top-1-similarity"
    assert not FILTER_MEASUREMENTS & dict(stage["details"]).keys()
    assert batch["verdict"]["unfiltered_data"] == [plain_digest(runs / "first")]


@pytest.mark.parametrize("name, lacks", [("first", ["unknown"]), ("private", [])])
def test_a_file_without_its_run_is_unfiltered_unless_it_is_private(runs, name, lacks):
    shutil.copy(runs / name / "generator.safetensors", "loose.safetensors")
    assert produce("--generator=loose.safetensors")["verdict"]["unfiltered_data"] == lacks


def test_generated_images_stay_unfiltered_until_they_are_compared(runs, capsys):
    assert run(["generate", f"--generator={runs / 'first'}", "--count=2", "--out=made"]) == 0
    assert produce("--images=made", "--model=m")["verdict"]["unfiltered_data"] == [
        plain_digest(runs / "first")
    ]
    compared = produce("--images=made", "--model=m", "--reference", runs / "first-faces", out="compared")
    assert compared["verdict"]["unfiltered_data"] == []
    assert "includes all the training data" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize("lacks", [None, "a training image", "a held-out image"])
def test_generated_images_are_cleared_by_their_data_after_it_has_grown(runs, capsys, lacks):
    assert run(["generate", f"--generator={runs / 'first'}", "--count=2", "--out=made"]) == 0
    data = shutil.copytree(runs / "first-faces", Path("faces"))
    listed = (runs / "first" / LIST_FILE).read_bytes()
    if lacks:
        files = sorted(data.rglob("*.png"))
        is_trained = lacks == "a training image"
        next(file for file in files if (sha256(file.read_bytes())[:16] in listed) == is_trained).unlink()
    shutil.copytree(runs / "second-faces", data / "more")
    batch = produce("--images=made", "--model=m", "--reference=faces")
    assert batch["verdict"]["unfiltered_data"] == ([plain_digest(runs / "first")] if lacks else [])
    assert ("is not known to include" in " ".join(capsys.readouterr().err.split())) == bool(lacks)


def test_a_run_that_is_resumed_remembers_where_its_data_is_now(runs):
    shutil.copytree(runs / "first", "old")
    Path("old", RECORD_FILE).unlink()
    assert produce("--generator=old")["verdict"]["unfiltered_data"]
    assert run(["train", "--resume", f"--data={runs / 'first-faces'}", "--out=old"]) == 0
    assert not produce("--generator=old", out="again")["verdict"]["unfiltered_data"]


def test_a_run_learns_where_it_started_from_the_advised_command(runs):
    shutil.copytree(runs / "second", "old")
    Path("old", RECORD_FILE).unlink()
    KnownImages().path.unlink(missing_ok=True)
    with open_producer(BatchOptions(generator="old"), ProducerSettings(), Path("batch")) as producer:
        advice = refusals(planned_facts(producer, lambda *_: ""), ())[0].safer_step
    names = {"PARENT": runs / "first", "DATA": runs / "second-faces"}
    assert (
        run([str(names.get(word, word)) for word in re.search("`facechain (.*?)`", advice)[1].split()]) == 0
    )
    assert not produce("--generator=old", out="again")["verdict"]["unfiltered_data"]


def test_private_faces_in_an_earlier_runs_folder_are_not_filtered_against(runs):
    reference = BatchSource.of_generator(*open_any_generator(runs / "private")).default_reference()
    shutil.copytree(reference.path, "faces")
    shutil.copytree(runs / "private-faces", "faces/private")
    with pytest.raises(FilterError, match="includes images of this private run"):
        replace(reference, path=Path("faces")).open_filter()


@pytest.mark.parametrize(
    "options, is_filtered", [([], True), (["--disclose=unfiltered"], False), (["--private"], False)]
)
def test_a_round_that_began_unfiltered_starts_again_unless_the_gate_accepts_it(
    runs, monkeypatch, options, is_filtered
):
    def stop(*_):
        raise KeyboardInterrupt

    command = [
        "produce",
        "--no-submit",
        "--count=1",
        "--batches=1",
        "--out=rounds",
        f"--generator={runs / 'first'}",
    ]
    with monkeypatch.context() as patch:
        patch.setattr(BatchSource, "default_reference", lambda *_, **__: None)
        patch.setattr("facechain.gan.producing.batch_records.write_clustering", stop)
        run([*command, *options])
    assert stopped_description(Path("rounds/batch-000001")).reference is None
    assert run([*command, *options]) == 0
    assert bool(json.loads(Path("rounds/batch-000001/batch.json").read_text())["filter"]) is is_filtered


def test_a_damaged_folder_is_repaired_with_its_own_generator():
    command = ["produce", "--no-submit", "--count=1", "--micro-batch=2", "--out=batch"]
    assert run([*command, "--generator=celeba-32"]) == 0
    assert stopped_generator(Path("batch")) is None
    (image,) = Path("batch/images").iterdir()
    whole = image.read_bytes()
    image.write_bytes(b"")
    assert run(command) == 0
    assert image.read_bytes() == whole
