"""The privacy report of run folders: one whose generator memorised, one that was trained privately."""

import json
import math
import shutil
import stat
import sys
from collections import Counter
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from click.testing import CliRunner
from PIL import Image

from facechain.cli.main import run
from facechain.cli.production.privacy_report import privacy_report
from facechain.cli.production.train import train
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device
from facechain.gan.base.errors import CheckpointError, PrivacyError
from facechain.gan.base.provenance_records import make_record, read_stages, write_stages
from facechain.gan.measuring.privacy.membership_attacks import CALIBRATED, NEAREST
from facechain.gan.measuring.privacy.neighbours import INCONCLUSIVE, NEARER
from facechain.gan.measuring.privacy.report import REPORT_SEED, ReportOptions, report_on
from facechain.gan.models.checkpoints import load_generator, save_generator
from facechain.gan.models.generators.load_generator import file_digest, open_generator
from facechain.gan.models.latents import latent_batch
from facechain.gan.models.networks import make_generator
from facechain.gan.models.presets import TINY
from facechain.gan.real_faces.datasets import FaceSet, Pixels, open_dataset
from facechain.gan.real_faces.ingest_statistics import COPY, IngestStatistics
from facechain.gan.training import moment_matching
from facechain.gan.training.train_generator import TrainingRun
from facechain.media.dataset.stage_records import extend
from support.faces import made_faces, write_zip
from support.framed_faces import crops

OPTIONS = ReportOptions(generated=96, probes=10_000, false_match_rate=1e-4, verifier=False)
HOLDOUT = 0.5
ROOMY = replace(
    TINY,
    generator=replace(TINY.generator, latent_dimension=128, widths=(64, 32), attention=()),
    total_images=TINY.batch,
)


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return write_zip(made_faces(people=90, per_person=3), tmp_path_factory.mktemp("data") / "faces.zip")


@pytest.fixture(scope="module")
def faces(data: Path) -> FaceSet:
    return open_dataset(data, resolution=16)


@pytest.fixture(scope="module")
def honest(faces: FaceSet, cpu: Device, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A run of one step: it has seen people, and remembers nobody."""
    folder = tmp_path_factory.mktemp("runs") / "honest"
    TrainingRun(folder, config=ROOMY, faces=faces, device=cpu, holdout_share=HOLDOUT).run()
    return folder


def overfit(images: Pixels) -> torch.nn.Module:
    """A generator that draws `images` for the first latents of the report."""
    torch.manual_seed(0)
    module = make_generator(ROOMY.generator)
    latents = torch.from_numpy(latent_batch(REPORT_SEED, range(len(images)), 128))
    wanted = torch.from_numpy(images).permute(0, 3, 1, 2).float() / 127.5 - 1
    adam = torch.optim.Adam(module.parameters(), lr=5e-3)
    for _ in range(200):
        loss = torch.nn.functional.mse_loss(module(latents), wanted)
        adam.zero_grad()
        loss.backward()  # type: ignore[no-untyped-call]
        adam.step()
    return module


def copy_of(folder: Path, target: Path) -> Path:
    shutil.copytree(folder, target)
    return target


def replace_generator(folder: Path, module: torch.nn.Module, *, images_seen: int) -> None:
    """Make it look as if the run in `folder` had ended with these weights."""
    path = folder / "generator.safetensors"
    save_generator(path, module, ROOMY, images_seen=images_seen)
    dataset, training = read_stages(folder / "stage.json")
    write_stages(folder, [dataset, replace(training, artifact=file_digest(path))])


def test_a_checkpoint_gets_its_own_report_and_never_that_of_the_run(
    faces: FaceSet, cpu: Device, tmp_path: Path
) -> None:
    config = replace(ROOMY, total_images=2 * TINY.batch)
    training = TrainingRun(tmp_path, config=config, faces=faces, device=cpu, holdout_share=HOLDOUT)
    training.run(checkpoint_images=TINY.batch)
    early, of_run = min((tmp_path / "checkpoints").iterdir()), (tmp_path / "stage.json").read_bytes()
    report_on(early, faces, device=cpu, options=replace(OPTIONS, generated=16))
    loaded, (dataset, trained, measured) = open_generator(early)
    assert (dataset.stage_type, measured.stage_type) == (StageType.DATASET, StageType.PRIVACY)
    assert trained.artifact == loaded.digest != file_digest(tmp_path / "generator.safetensors")

    shutil.copy(loaded.path, tmp_path)
    with pytest.raises(PrivacyError, match="describes a different generator"):
        report_on(tmp_path, faces, device=cpu, options=OPTIONS)
    assert (tmp_path / "stage.json").read_bytes() == of_run


def test_an_overfitted_generator_lights_up(honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path) -> None:
    folder = copy_of(honest, tmp_path / "run")
    trained = TrainingRun(
        tmp_path / "split", config=ROOMY, faces=faces, device=cpu, holdout_share=HOLDOUT
    ).training
    replace_generator(folder, overfit(trained.images[:96]), images_seen=TINY.batch)
    report = report_on(folder, faces, device=cpu, options=OPTIONS)
    told = report.to_json()
    assert "nearest generated image" in told["leaks"]  # type: ignore[operator]
    assert report.attacks[0].low > 0.6
    plain, calibrated = (
        next(attack for attack in report.attacks if (attack.name, attack.unit) == (name, "image"))
        for name in (NEAREST, CALIBRATED)
    )
    assert calibrated.low > 0.6
    assert calibrated.auc >= plain.auc
    assert told["bounds"] == []
    assert report.measured["nearer_to_training_than_to_held_out"] > 0.7  # type: ignore[operator]
    assert report.measured["filter_generated_rejected"] > 48  # type: ignore[operator]
    assert told["statement"] == "no differential privacy"
    assert float(dict(read_stages(report.stage)[-1].details)[NEARER]) == report.measured[NEARER]


def test_a_meaningless_copy_score_is_recorded_without_its_number(honest, faces, cpu, tmp_path):
    report = report_on(
        copy_of(honest, tmp_path / "run"), faces, device=cpu, options=replace(OPTIONS, generated=2)
    )
    assert not report.tests_copying
    assert dict(read_stages(report.stage)[-1].details)[NEARER] == INCONCLUSIVE
    assert isinstance(report.measured[NEARER], float)


def test_an_honest_generator_does_not(honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path) -> None:
    folder = copy_of(honest, tmp_path / "run")
    report = report_on(folder, faces, device=cpu, options=OPTIONS)
    assert report.to_json()["leaks"] == []
    assert len(report.attacks) == 6
    assert report.missing == ()
    assert "filter_reference" not in report.measured  # the fullest record has no room for another detail
    assert report.measured["filter_planted_rejected"] == report.measured["filter_planted"]
    with Image.open(report.sheet) as sheet:
        assert sheet.width > 4 * 2 * 96
    assert report.sheet.relative_to(folder).parts[0] == "operator-only"
    assert stat.S_IMODE(report.sheet.stat().st_mode) == 0o600


def test_record_that_another_command_adds_meanwhile_is_kept(honest, faces, cpu, tmp_path):
    folder = copy_of(honest, tmp_path / "run")
    before = read_stages(folder / "stage.json")
    both = (*before, make_record(StageType.EVALUATION, "evaluation", {}, source="training"))
    options = replace(OPTIONS, generated=2)
    report_on(folder, faces, device=cpu, options=options, on_step=lambda _: write_stages(folder, both))
    assert read_stages(folder / "stage.json")[:-1] == both


def test_generator_that_is_replaced_meanwhile_gets_no_record(honest, faces, cpu, tmp_path):
    folder, other = copy_of(honest, tmp_path / "run"), make_generator(ROOMY.generator)

    def train_further(_step):
        replace_generator(folder, other, images_seen=2 * TINY.batch)

    with pytest.raises(CheckpointError, match="was replaced while it was being measured"):
        report_on(folder, faces, device=cpu, options=replace(OPTIONS, generated=2), on_step=train_further)
    assert read_stages(folder / "stage.json")[-1].stage_type is StageType.TRAINING


def test_the_record_is_appended_once_after_its_inputs(
    honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path
) -> None:
    folder = copy_of(honest, tmp_path / "run")
    for generated in (32, 64):
        report_on(folder, faces, device=cpu, options=replace(OPTIONS, generated=generated))
    stages = read_stages(folder / "stage.json")
    assert [stage.stage_type for stage in stages] == [
        StageType.DATASET,
        StageType.TRAINING,
        StageType.PRIVACY,
    ]
    record = dict(stages[-1].details)
    assert stages[-1].inputs == ("training",)
    assert record["generated_images"] == "64"
    assert {
        "mia_image_nearest_auc",
        "mia_image_calibrated_auc",
        "mia_person_calibrated_auc_interval",
        "mia_person_discriminator_tpr_at_fpr_0.01",
        "filter_threshold",
    } <= set(record)
    assert not any("person_" in value for value in record.values())
    assert [stage.label for stage in extend(stages)] == ["dataset", "training", "privacy"]
    _, known = open_generator(folder)
    assert known == stages


def test_what_is_missing_is_named(honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path) -> None:
    folder = copy_of(honest, tmp_path / "run")
    shutil.rmtree(folder / "checkpoints")
    (folder / "dataset.json").unlink()
    strict = replace(OPTIONS, generated=16, false_match_rate=1e-7)
    report = report_on(folder, faces, device=cpu, options=strict)
    assert len(report.attacks) == 4
    assert [line.split(":")[0] for line in report.missing] == ["discriminator", "release filter"]
    other = replace(faces, digest="11" * 32)
    with pytest.raises(PrivacyError, match="not the data"):
        report_on(folder, other, device=cpu, options=OPTIONS)
    (folder / "stage.json").unlink()
    with pytest.raises(PrivacyError, match="does not record what"):
        report_on(folder, faces, device=cpu, options=OPTIONS)


def test_the_report_goes_on_without_the_face_embedding(
    honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "face_recognition_models", None)
    options = replace(OPTIONS, generated=16, verifier=True)
    (missing,) = report_on(copy_of(honest, tmp_path / "run"), faces, device=cpu, options=options).missing
    assert "install the 'face' extra" in missing


def test_runs_that_misread_their_data_are_told_and_not_judged(
    honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path
) -> None:
    """Release 0.1.0 read a picture again in every copy, and no names in many tables."""
    folder = copy_of(honest, tmp_path / "run")
    known = json.loads((folder / "dataset.json").read_text())
    del known["files"]
    (folder / "dataset.json").write_text(json.dumps({**known, "identities": 0}))
    with pytest.raises(PrivacyError, match=r"release 0\.1\.0 counted 0 people.* 90,.*held-out people"):
        report_on(folder, faces, device=cpu, options=OPTIONS)
    (folder / "dataset.json").write_text(json.dumps({**known, "digest": "22" * 32}))
    twice = replace(faces, former_digest="22" * 32, census=IngestStatistics(left_out=Counter({COPY: 270})))
    with pytest.raises(PrivacyError, match="counted 270 copies as separate images") as caught:
        report_on(folder, twice, device=cpu, options=OPTIONS)
    assert "is too low" not in str(caught.value)
    (stages := json.loads((folder / "stage.json").read_text()))["stages"][-1]["details"].append(
        ["dp_epsilon", "9.89"]
    )
    stages["stages"][-1]["details"].sort()
    (folder / "stage.json").write_text(json.dumps(stages))
    with pytest.raises(PrivacyError, match=r"its ε of 9\.89 is too low"):
        report_on(folder, twice, device=cpu, options=OPTIONS)


@pytest.mark.parametrize(
    "changes",
    [{"discriminator_lead_images": ROOMY.total_images}, {"matching_side": 32, "total_images": ROOMY.batch}],
)
def test_a_discriminator_that_taught_the_generator_nothing_says_nothing_about_it(
    changes: dict[str, int], faces: FaceSet, cpu: Device, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(moment_matching, "REAL_IMAGES", 8)  # only the report needs many faces
    config = replace(ROOMY, **changes)
    TrainingRun(tmp_path, config=config, faces=faces, device=cpu, holdout_share=HOLDOUT).run()
    report = report_on(tmp_path, faces, options=OPTIONS, device=cpu)
    assert "not learned anything" in report.missing[0]
    assert not any("discriminator" in attack.name for attack in report.attacks)


def test_a_generator_of_another_step_than_the_discriminator(
    honest: Path, faces: FaceSet, cpu: Device, tmp_path: Path
) -> None:
    folder = copy_of(honest, tmp_path / "run")
    replace_generator(folder, load_generator(folder / "generator.safetensors").module, images_seen=4_000)
    report = report_on(folder, faces, device=cpu, options=replace(OPTIONS, generated=16))
    assert "different steps" in report.missing[0]


def test_private_training_and_its_report_by_command(data: Path, tmp_path: Path) -> None:
    out = tmp_path / "run"
    trained = CliRunner().invoke(
        train,
        [
            *(
                "--data",
                str(data),
                "--out",
                str(out),
                "--preset",
                "tiny",
                "--images",
                "32",
                "--device",
                "cpu",
            ),
            *("--dp-epsilon", "9", "--dp-unit", "identity", "--dp-delta", "0.001", "--holdout-share", "0.5"),
            *("--set", "privacy.noise_multiplier=1.5", "--json"),
        ],
    )
    assert trained.exit_code == 0, trained.exception
    assert "settings; --dry-run lists" in trained.stderr
    assert "R1 and R2" not in trained.stderr
    planned = CliRunner().invoke(train, ["--dry-run", "--dp-epsilon", "9", "--preset", "tiny"])
    assert "private training: R1 and R2 are disabled" in planned.stderr
    told = json.loads(trained.stdout)
    assert (told["dp_unit"], told["dp_steps"]) == ("identity", 4)
    arguments = [str(out), "--data", str(data), "--generated", "32", "--false-match-rate", "1e-4"]
    reported = CliRunner().invoke(privacy_report, [*arguments, "--device", "cpu", "--verbose"])
    assert reported.exit_code == 0, reported.exception
    assert reported.stdout.startswith("VERDICT: ")
    assert f"guarantee: ε = {told['dp_epsilon']}, δ = 0.001 per identity" in reported.stdout
    assert "membership inference" in reported.stdout
    assert "of the real faces of people" in reported.stdout
    # All there is to say fits into one record.
    assert "not measured" not in reported.stdout
    strict, loose = (min(1.0, math.exp(told["dp_epsilon"]) * rate + 0.001) for rate in (0.001, 0.01))
    (bound,) = [
        line for line in reported.stdout.splitlines() if "any attack, by the guarantee per identity" in line
    ]
    assert bound.split("identity")[1].split() == ["at", "most", f"{strict:.2%}", "at", "most", f"{loose:.2%}"]
    assert read_stages(out / "stage.json")[-1].label == "training"
    privacy = read_stages(out / "operator-only/stage.json")[-1]
    assert float(dict(privacy.details)["dp_tpr_at_most_at_fpr_0.01"]) == pytest.approx(loose, abs=1e-4)
    assert 0 <= float(dict(privacy.details)["verifier_accepts_generated"]) <= 1
    assert "private results" in dict(privacy.details)["dp_not_covered"]
    assert "outside of the guarantee" in dict(privacy.details)["figures"]
    assert privacy.name == f"differential privacy, ε = {told['dp_epsilon']}"


def test_a_dry_run_shows_the_budget_and_needs_no_data() -> None:
    shown = CliRunner().invoke(train, ["--dry-run", "--dp-epsilon", "10", "--preset", "ppsa-paper"])
    config = json.loads(shown.stdout)["config"]
    assert config["privacy"] | {"epsilon": 10.0, "unit": "image"} == config["privacy"]


def test_errors_end_with_their_exit_codes(honest: Path, data: Path, tmp_path: Path) -> None:
    other = write_zip(made_faces(people=4, per_person=2, seed=5), tmp_path / "other.zip")
    assert run(["privacy-report", str(honest), "--data", str(other)]) == 5
    assert run(["privacy-report", str(tmp_path / "none"), "--data", str(data)]) == 3
    assert run(["train", "--dry-run", "--dp-epsilon", "0"]) == 3
    assert run(["train", "--dry-run", "--dp-unit", "identity"]) == 3
    assert run(["train", "--dry-run", "--dp-epsilon", "5", "--dp-delta", "0.1"]) == 3
    assert run(["train", "--dry-run", "--dp-epsilon", "5", "--preset", "r3-attn-32"]) == 3


def test_a_report_that_could_not_have_found_a_copy_does_not_say_that_it_found_none(
    honest, faces, cpu, tmp_path, monkeypatch
):
    # This stands in for an adapted generator, which draws aligned faces whatever its training images show.
    drawn = [np.asarray(Image.fromarray(face).resize((16, 16))) for face in crops()[: OPTIONS.generated]]
    monkeypatch.setattr("facechain.gan.measuring.privacy.report.Renderer.render", lambda *_: enumerate(drawn))
    report = report_on(shutil.copytree(honest, tmp_path / "run"), faces, device=cpu, options=OPTIONS)
    assert report.framing_warning in report.to_json()["warnings"]
    assert not report.tests_copying
    assert "inconclusive" in report.outcome
    record = read_stages(report.stage)[-1]
    assert "unreliable" in record.name
    assert dict(record.details)["comparison"] == "unreliable"
    assert dict(record.details)[NEARER].startswith("inconclusive")
