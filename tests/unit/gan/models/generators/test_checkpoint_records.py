"""However a generator is named, its records name the hash of its file."""

import shutil
from dataclasses import replace

import pytest

from facechain.cli.main import run as run_command
from facechain.consensus.audit.model_terms import CELEBA_TERMS
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import (
    make_details,
    make_record,
    read_stages,
    terms_of,
    training_record,
    write_stages,
)
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.generators.load_generator import (
    BUILT_IN,
    file_digest,
    find_generator,
    open_any_generator,
)
from facechain.gan.models.presets import TINY
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.train_generator import TrainingRun
from support.commands import failure
from support.faces import made_faces, write_zip

EARLY, LAST, FILE = "checkpoints/000000016", "checkpoints/000000032", "generator.safetensors"
CONFIG = replace(TINY, total_images=32)
TERMS = "for the lab's partners only"


def train(folder, cpu, config=CONFIG, people=12):
    run = TrainingRun(folder, config=config, faces=made_faces(people=people, per_person=3), device=cpu)
    run.run(checkpoint_images=16)
    run.close()
    return folder


@pytest.fixture(scope="module")
def trained(cpu, tmp_path_factory):
    """A run whose records have terms, an evaluation and a privacy report."""
    folder = train(tmp_path_factory.mktemp("trained") / "run", cpu)
    dataset, training = read_stages(folder / "stage.json")
    training = replace(training, details=make_details({**dict(training.details), "terms": TERMS}))
    measured = [
        make_record(kind, "measured", {"value": 1}, source="training")
        for kind in (StageType.EVALUATION, StageType.PRIVACY)
    ]
    write_stages(folder, [dataset, training, *measured])
    return folder


@pytest.fixture
def run(trained, tmp_path):
    return shutil.copytree(trained, tmp_path / "run")


def records(source):
    loaded, stages = open_any_generator(source)
    assert training_record(stages).artifact == loaded.digest == file_digest(find_generator(source))
    return stages


def linked(target, link):
    link.symlink_to(target)
    return link


@pytest.mark.parametrize(
    "name",
    [
        lambda run: run / EARLY,
        lambda run: run / EARLY / FILE,
        lambda run: shutil.copy(run / EARLY / FILE, run / "best.safetensors"),
        lambda run: shutil.copy(run / EARLY / FILE, run / FILE).parent,
        lambda run: linked(run / EARLY, run / "best"),
        lambda run: linked(run / EARLY / FILE, run.parent / "best.safetensors"),
    ],
    ids=["folder", "file", "copy", "copied over the result", "linked folder", "linked file"],
)
def test_a_checkpoint_keeps_the_data_and_terms_of_its_run_but_no_measurement(run, name):
    of_run = read_stages(run / "stage.json")
    dataset, training = records(name(run))
    assert (dataset, training.inputs, terms_of(training)) == (of_run[0], ("dataset",), TERMS)
    assert dict(training.details) == {**dict(of_run[1].details), "images_seen": "16", "steps": "2"}


@pytest.mark.parametrize("name", [".", FILE, LAST, f"{LAST}/{FILE}"])
def test_the_last_generator_has_all_records_of_its_run(run, name):
    assert records(run / name) == read_stages(run / "stage.json")


def test_a_checkpoint_that_the_run_no_longer_has_keeps_the_terms_but_names_no_data(run):
    best = (run / EARLY / FILE).rename(run / "best.safetensors")
    (training,) = records(best)
    assert (training.inputs, terms_of(training)) == ((), TERMS)
    (run / "stage.json").unlink()
    assert [record.stage_type for record in records(best)] == [StageType.TRAINING]


def test_a_checkpoint_of_a_run_that_never_ended_names_its_data(run):
    of_run = read_stages(run / "stage.json")
    (run / "stage.json").unlink()
    dataset, training = records(run / EARLY)
    assert (dataset, training.name, dict(training.details)["images_seen"]) == (of_run[0], "tiny", "16")


def test_a_generator_from_elsewhere_takes_nothing_from_the_run_in_which_it_lies(run, cpu, tmp_path):
    other = train(tmp_path / "other", cpu, people=13)
    for source, target in ((other / EARLY / FILE, run), (run / EARLY / FILE, tmp_path)):
        (training,) = records(shutil.copy(source, target / "mine.safetensors"))
        assert (training.name, terms_of(training)) == ("unnamed model", None)
    (training,) = records(shutil.copy(BUILT_IN["celeba-32"], run / "copy.safetensors"))
    assert terms_of(training) == CELEBA_TERMS
    shutil.rmtree(run / "checkpoints")
    (training,) = records(shutil.copy(other / FILE, run / "other.safetensors"))
    assert (training.name, training.inputs, terms_of(training)) == ("unnamed model", (), None)


@pytest.mark.slow
def test_a_privacy_guarantee_passes_only_to_the_checkpoints_that_it_covers(cpu, tmp_path):
    private = private_recipe(replace(CONFIG, privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10)))
    run = train(tmp_path / "run", cpu, private)
    of_run, early = read_stages(run / "stage.json"), records(run / EARLY)
    assert early[0] == of_run[0]
    assert dict(early[1].details)["dp_epsilon"] == dict(of_run[1].details)["dp_epsilon"]

    write_stages(run, early)  # as if the run had been stopped there, resumed and killed
    assert {"dp_epsilon", "privacy"}.isdisjoint(dict(records(run / LAST)[1].details))
    (run / "stage.json").unlink()
    assert [record.stage_type for record in records(run / LAST)] == [StageType.TRAINING]


def test_generated_images_name_the_checkpoint_and_its_evaluation_spares_the_runs_records(
    run, tmp_path, capsys
):
    chosen, out = ("--generator", str(run / EARLY)), tmp_path / "faces"
    assert run_command(["generate", *chosen, "--count", "2", "--out", str(out)]) == 0
    assert "an earlier checkpoint: it has seen 16 of 32" in capsys.readouterr().err
    assert training_record(read_stages(out / "stage.json")).artifact == file_digest(run / EARLY / FILE)
    data = write_zip(made_faces(people=12, per_person=3), tmp_path / "faces.zip")
    _, line = failure(capsys, "evaluate", *chosen, "--data", str(data), "--no-distances", "--out", str(run))
    assert "would replace its records" in line
