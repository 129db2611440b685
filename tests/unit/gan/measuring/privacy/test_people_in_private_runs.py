"""Which images a private run trains on, whom it takes for a person, and what it says about both."""

import json
import shutil
from dataclasses import replace

import pytest
from click.testing import CliRunner

from facechain.cli.production.privacy_report import privacy_report
from facechain.cli.production.produce import produce
from facechain.cli.production.train import train
from facechain.gan.base.errors import DatasetError, PrivacyError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.models.checkpoints import load_generator
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit, to_json
from facechain.gan.models.presets import TINY
from facechain.gan.real_faces.datasets import open_dataset, split_by_identity
from facechain.gan.real_faces.identities import PeopleRule
from facechain.gan.research.report.held_out_faces import pick_held_out_faces
from facechain.gan.training import train_generator
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.dp.group_privacy import group_epsilon
from facechain.gan.training.train_generator import TrainingRun
from support.faces import made_faces, png, write_folder
from support.reference_filters import reference_filter

FACES = made_faces(people=44, per_person=3)
EXTRA = png(made_faces(people=1, per_person=1, seed=9).images[0])
SHARE = 0.5
TRAIN = f"--preset tiny --images 16 --holdout-share {SHARE} --dp-epsilon 50 --dp-delta 1e-3 --set privacy.noise_multiplier=2"


def private(unit=PrivacyUnit.IMAGE, **fields):
    privacy = PrivacyConfig(unit=unit, epsilon=50.0, delta=1e-3, noise_multiplier=2.0)
    return private_recipe(replace(TINY, privacy=privacy, total_images=16, **fields))


def invoke(command, *arguments):
    result = CliRunner().invoke(command, [*map(str, arguments), "--device", "cpu", "--json"])
    assert result.exit_code == 0, (result.output, result.exception)
    return json.loads(result.stdout), result.stderr


@pytest.fixture
def data(tmp_path):
    """A folder for each person, and no table."""
    root = write_folder(FACES, tmp_path / "data")
    (root / "labels.csv").unlink()
    return root


@pytest.fixture
def start(data, cpu, tmp_path):
    def started(config, **options):
        faces = open_dataset(data, resolution=16)
        run = TrainingRun(
            tmp_path / "run", config=config, faces=faces, device=cpu, holdout_share=SHARE, **options
        )
        opened.append(run)
        return run

    opened = []
    yield started
    for run in opened:
        run.close()


@pytest.mark.parametrize("people", [PeopleRule.TABLES_OR_GUESS, PeopleRule.TABLES_OR_FOLDERS])
def test_one_more_file_moves_no_other_image_into_or_out_of_training(people, data, start):
    before = set(start(private(people=people)).training.names)
    (data / "extra.png").write_bytes(EXTRA)
    assert set(start(private(people=people)).training.names) - {"extra.png"} == before


def test_one_more_spelling_of_a_name_moves_no_other_image(data, start):
    table = write_folder(FACES, data) / "labels.csv"
    before = set(start(private()).training.names)
    for number, image in enumerate(made_faces(people=10, per_person=1, seed=9).images):
        (data / f"0 {number}.png").write_bytes(png(image))
        table.write_text(f"{table.read_text()}0 {number}.png,PERSON_{number}\n")
    assert set(start(private()).training.names) & set(FACES.names) == before


def records(root, rule):
    training, held_out = split_by_identity(
        open_dataset(root, resolution=16).named_by(rule), holdout_share=SHARE
    )
    return {
        (who, image.tobytes(), side is training)
        for side in (training, held_out)
        for who, image in zip(side.identities, side.images, strict=True)
    }


@pytest.mark.parametrize("rule", [PeopleRule.TABLES, PeopleRule.FOLDERS_BY_FILE, PeopleRule.NAMED_FILES])
def test_removing_any_file_changes_at_most_its_own_record(rule, tmp_path):
    one, two, three, four, five = made_faces(people=5, per_person=1).images
    files = {
        "a/near.png": one,
        "b/near.png": one ^ 1,
        "c/other.png": one ^ 1,
        "a/same.png": two,
        "b/twin.png": two,
        "c/unnamed.png": two,
        "c/unnamed too.png": two,
        "a/row.png": three,
        "z/a/row.png": four,
        "c/beside.png": five,
        "d/far.png": 255 - five,
    }
    for name, image in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(png(image))
    if rule is not PeopleRule.FOLDERS_BY_FILE:
        (tmp_path / "labels.csv").write_text(
            "file,identity\na/near.png,A\na/same.png,A\nb/twin.png,B\na/row.png,C\n"
        )
        (tmp_path / "c/labels.csv").write_text("file,identity\nbeside.png,D\nfar.png,E\n")
    before = records(tmp_path, rule)
    assert len(before) >= 7
    for name, image in files.items():
        (tmp_path / name).unlink()
        changed = before ^ records(tmp_path, rule)
        (tmp_path / name).write_bytes(png(image))
        assert {pixels for _, pixels, _ in changed} <= {image.tobytes()}, name
        assert len({who for who, _, _ in changed}) <= 1, name
        assert sum(is_trained for _, _, is_trained in changed) <= 1, name


@pytest.mark.parametrize("unit", [PrivacyUnit.IMAGE, PrivacyUnit.IDENTITY])
def test_a_private_run_warns_of_copies_that_count_as_images(unit, data, start):
    original = data / FACES.names[0]
    shutil.copy(original, original.with_name("exact copy.png"))
    original.with_suffix(".webp").write_bytes(png(FACES.images[0] ^ 1))
    run = start(private(unit))
    assert run.training_images + run.heldout_images == len(FACES) + 1
    assert "separate images in a private run: 1." in run.people_warnings()[-1]
    assert run.people_warnings()[-1] in run.person_guarantee().warnings


def test_a_blank_identity_falls_back_to_the_row_with_the_file_name(tmp_path):
    (tmp_path / "a").mkdir()
    (tmp_path / "a/1.png").write_bytes(EXTRA)
    (tmp_path / "labels.csv").write_text("file,identity\na/1.png,\n1.png,ann\n")
    faces = open_dataset(tmp_path, resolution=16)
    assert {faces.named_by(rule).identities for rule in PeopleRule} == {("ann",)}


def test_a_guarantee_per_person_is_refused_if_one_more_file_changes_the_guess(data, start):
    (data / "extra.png").write_bytes(EXTRA)
    with pytest.raises(PrivacyError, match="an identity for every image"):
        start(private(PrivacyUnit.IDENTITY))


def test_a_guarantee_per_person_is_refused_for_dated_folders(data, start):
    for day in (1, 2):
        (data / f"000{day}").rename(data / f"2026-05-0{day}")
    with pytest.raises(DatasetError, match="2026-05-01 is named after a date"):
        start(private(PrivacyUnit.IDENTITY))


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_resumed_run_keeps_its_split(is_of_earlier_release, data, start, monkeypatch):
    with monkeypatch.context() as patch:
        if is_of_earlier_release:
            patch.setattr(train_generator, "private_people_rule", lambda *_: PeopleRule.TABLES_OR_GUESS)
        first = start(private())
    first.run(stop=lambda: first.trainer.step == 1)
    assert ("people" in json.loads(to_json(first.config))) != is_of_earlier_release
    by_guess = split_by_identity(open_dataset(data, resolution=16), holdout_share=SHARE)[0]
    assert (first.training.names == by_guess.names) == is_of_earlier_release
    second = start(private(), resume=True)
    assert second.training.names == first.training.names
    assert second.run().finished


def test_a_guarantee_per_image_states_the_epsilon_of_a_person_and_later_steps_use_its_split(tmp_path):
    data = write_folder(made_faces(people=75, per_person=3), tmp_path / "data")  # enough pairs for the filter
    (data / "labels.csv").unlink()
    out = tmp_path / "run"
    result, messages = invoke(train, "--data", data, "--out", out, *TRAIN.split())
    assert result["dp_person_images"] == 3
    assert result["dp_person_epsilon"] == group_epsilon(result, images=3) > 2 * result["dp_epsilon"]
    assert [messages.count(warning) for warning in result["warnings"]] == [1, 1]
    assert "--dp-unit identity" in messages
    assert "dp_person" not in (out / "stage.json").read_text()

    report, _ = invoke(privacy_report, out, "--data", data, "--generated", 8, "--no-verifier")
    assert report["warnings"] == result["warnings"]
    assert report["attacks"][0]["members"] == result["dp_records"]
    options = ("--generator", out, "--reference", data, "--holdout-share", SHARE, "--false-match-rate", 1e-4)
    places = ("--out", tmp_path / "batch", "--store", tmp_path / "store", "--no-submit")
    invoke(produce, "--count", 1, "--clusters", 1, *options, *places)
    people = load_generator(out / "generator.safetensors").config.people
    on_worker = reference_filter(
        data, resolution=16, holdout_share=SHARE, false_match_rate=1e-4, people=people
    )
    faces = open_dataset(data, resolution=16)
    assert not on_worker.check(faces.images).accepted.any()
    assert f'["references","{len(faces)}"]' in (tmp_path / "batch" / "batch.json").read_text()
    held_out = split_by_identity(faces.named_by(people), holdout_share=SHARE)[1]
    assert (pick_held_out_faces(out, lambda _: faces)[0] == held_out.images[0]).all()


@pytest.mark.parametrize("declaration", [(), ("--folders-are-people",)])
def test_a_guarantee_per_person_records_whether_it_rests_on_a_guess(declaration, data, tmp_path):
    options = ("--out", tmp_path / "run", *TRAIN.split(), "--dp-unit", "identity", *declaration)
    result, messages = invoke(train, "--data", data, *options)
    record = dict(read_stages(tmp_path / "run" / "stage.json")[1].details)
    assert record["dp_people"] == ("folders, as declared" if declaration else "guessed from folder names")
    for text in (record["dp_not_covered"], messages, " ".join(result["warnings"])):
        assert ("guessed from folder names" in text) == (not declaration)


def test_a_run_with_a_new_noise_key_removes_what_the_killed_attempt_wrote(start, tmp_path):
    out = tmp_path / "run"
    first = start(private())
    first.run(stop=lambda: first.trainer.step == 1)
    first.close()
    assert not first.has_discarded_attempt
    next(out.glob("checkpoints/*/train_state.pt")).unlink()  # the last file that a checkpoint needs
    for name in ("generator.safetensors", "stage.json"):
        (out / name).unlink()
    shutil.copytree(out, tmp_path / "attempt")
    (out / "samples" / "notes.txt").write_text("mine")
    assert start(private()).has_discarded_attempt
    kept = {
        path.name
        for path in out.rglob("*")
        if path.is_file()
        and (earlier := tmp_path / "attempt" / path.relative_to(out)).exists()
        and earlier.read_bytes() == path.read_bytes()
    }
    assert kept == {
        "config.json",
        "dataset.json",
        "training-images.bin",
        "training-data.json",
        "real-faces.bin",
        "stage.json",
    }  # without noise
    assert (out / "samples" / "notes.txt").exists()
