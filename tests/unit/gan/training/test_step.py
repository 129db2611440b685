import copy
import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest
import torch
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device
from facechain.gan.base.errors import CheckpointError, ConfigError, DatasetError, TrainingDivergedError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.models import winograd
from facechain.gan.models.checkpoints import checkpoint_folder, load_generator
from facechain.gan.models.presets import PPSA_PAPER, R3_ATTN_32, TINY
from facechain.gan.training.step import Trainer, shifted
from facechain.gan.training.train_generator import TrainingRun, read_stats
from support.faces import made_faces

FACES = made_faces(people=12, per_person=3)


def weights(trainer: Trainer) -> list[torch.Tensor]:
    parts = (trainer.generator, trainer.discriminator, trainer.average.module)
    return [value.clone() for part in parts for value in part.state_dict().values()]


def same(left: list[torch.Tensor], right: list[torch.Tensor]) -> bool:
    return all(torch.equal(a, b) for a, b in zip(left, right, strict=True))


def test_resumed_run_ends_with_the_weights_of_an_uninterrupted_one(cpu: Device, tmp_path: Path) -> None:
    whole = TrainingRun(tmp_path / "whole", config=TINY, faces=FACES, device=cpu)
    whole.run()
    first = TrainingRun(tmp_path / "parts", config=TINY, faces=FACES, device=cpu)
    result = first.run(stop=lambda: first.trainer.step == 3)
    assert not result.finished
    second = TrainingRun(tmp_path / "parts", config=TINY, faces=FACES, device=cpu, resume=True)
    assert second.trainer.images_seen == 24
    assert second.run().finished
    assert same(weights(whole.trainer), weights(second.trainer))
    assert (tmp_path / "whole/generator.safetensors").read_bytes() == (
        tmp_path / "parts/generator.safetensors"
    ).read_bytes()
    assert [row["images_seen"] for row in read_stats(tmp_path / "parts")] == [24, 64]


def test_training_moves_both_networks_and_reports_speed(cpu: Device, tmp_path: Path) -> None:
    run = TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu)
    before = weights(run.trainer)
    result = run.run(checkpoint_images=32)
    assert not same(before, weights(run.trainer))
    assert result.images_per_second > 0
    assert result.images_seen == TINY.total_images
    assert len(list((tmp_path / "samples").glob("*.png"))) == 2
    assert (tmp_path / "losses.png").stat().st_size > 1000
    assert set(read_stats(tmp_path)[0]) >= {"d_loss", "g_loss", "penalty", "images_per_second"}


def test_run_records_data_set_and_training_as_stages(run_folder: Path) -> None:
    dataset, training = read_stages(run_folder / "stage.json")
    assert (dataset.stage_type, training.stage_type) == (StageType.DATASET, StageType.TRAINING)
    assert training.inputs == ("dataset",)
    assert training.artifact == load_generator(run_folder / "generator.safetensors").digest
    facts = dict(dataset.details)
    assert int(facts["training_images"]) + int(facts["heldout_images"]) == int(facts["images"])


def test_held_out_people_are_not_trained_on(cpu: Device, tmp_path: Path) -> None:
    run = TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu, holdout_share=0.3)
    assert run.heldout_images > 0
    assert not set(run.held_out.identities) & set(run.training.identities)
    seen = {image.tobytes() for image in run.trainer._images.permute(0, 2, 3, 1).numpy()}
    assert len(seen) == run.training_images
    assert seen.isdisjoint(image.tobytes() for image in run.held_out.images)


def test_paper_preset_runs_a_step(cpu: Device) -> None:
    faces = made_faces(people=16, per_person=2, side=32)
    trainer = Trainer(replace(PPSA_PAPER, batch=8), faces.images, cpu)
    trainer.run_step()
    assert trainer.take_mean_losses()["d_loss"] > 0
    assert same(
        list(trainer.generator.state_dict().values()), list(trainer.average.module.state_dict().values())
    )


def test_a_loss_that_is_not_finite_ends_the_run_and_keeps_the_last_checkpoint(
    cpu: Device, tmp_path: Path
) -> None:
    run = TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu)

    def poison() -> bool:
        if run.trainer.step == 5:
            with torch.no_grad():
                run.trainer.discriminator.score.weight.fill_(float("nan"))
        return False

    with pytest.raises(TrainingDivergedError, match="finite") as caught:
        run.run(stop=poison, checkpoint_images=32)
    assert caught.value.exit_code == 2
    good = load_generator(checkpoint_folder(tmp_path, 32) / "generator.safetensors")
    assert all(bool(weight.isfinite().all()) for weight in good.module.parameters())
    assert not checkpoint_folder(tmp_path, 64).exists()


def test_resume_refuses_other_data_and_other_configuration(cpu: Device, tmp_path: Path) -> None:
    TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu).run(stop=lambda: True)
    with pytest.raises(ConfigError, match="--resume"):
        TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu)
    with pytest.raises(ConfigError, match="different data"):
        TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu, holdout_share=0.4, resume=True)
    other = replace(TINY, seed=1, loss=replace(TINY.loss, penalty_interval=TINY.loss.penalty_interval + 1))
    with pytest.raises(CheckpointError, match="configuration") as caught:
        TrainingRun(tmp_path, config=other, faces=FACES, device=cpu, resume=True)
    assert caught.value.message == (
        "the training state was saved with a different configuration "
        f"(loss.penalty_interval: was {TINY.loss.penalty_interval}, now {other.loss.penalty_interval}; "
        f"seed: was {TINY.seed}, now 1)"
    )


def test_resume_without_a_run_is_refused_and_leaves_nothing(cpu: Device, tmp_path: Path) -> None:
    folder = tmp_path / "run"
    with pytest.raises(ConfigError, match=f"nothing to resume: {folder} has no checkpoint"):
        TrainingRun(folder, config=TINY, faces=FACES, device=cpu, resume=True)
    assert not folder.exists()


def test_a_training_state_from_before_a_field_came_is_taken_up(cpu: Device) -> None:
    old = Trainer(TINY, FACES.images, cpu)
    old.run_step()
    state = old.state()
    config = json.loads(str(state["config"]))
    del config["schedule_images"], config["generator"]["family"]
    again = Trainer(TINY, FACES.images, cpu)
    again.restore(state | {"config": json.dumps(config)})
    assert (again.step, again.images_seen) == (1, TINY.batch)
    weights = zip(again.generator.parameters(), old.generator.parameters(), strict=True)
    assert all(torch.equal(mine, other) for mine, other in weights)


def test_tensorboard_shows_the_rows_and_the_samples(cpu: Device, tmp_path: Path) -> None:
    run = TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu)
    run.run(checkpoint_images=32)
    run.close()
    shown = EventAccumulator(str(tmp_path / "tensorboard")).Reload()
    rows = read_stats(tmp_path)
    assert [(event.step, event.value) for event in shown.Scalars("d_loss")] == [
        (row["images_seen"], pytest.approx(row["d_loss"])) for row in rows
    ]
    assert [event.step for event in shown.Images("samples")] == [32, 64]


def test_a_generator_that_draws_one_face_ends_the_run(cpu: Device, tmp_path: Path) -> None:
    run = TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu, grace_images=0)

    def flatten() -> bool:
        with torch.no_grad():
            for part in (run.trainer.generator, run.trainer.average.module):
                for weight in part.parameters():
                    weight.zero_()
        return False

    with pytest.raises(TrainingDivergedError, match="collapsed"):
        run.run(stop=flatten, checkpoint_images=8)


def test_losses_beyond_reason_end_the_run_though_they_are_finite(cpu: Device, tmp_path: Path) -> None:
    run = TrainingRun(tmp_path, config=TINY, faces=FACES, device=cpu)
    with torch.no_grad():
        run.trainer.discriminator.score.bias.fill_(1e6)
    with pytest.raises(TrainingDivergedError, match="d_real"):
        run.run()


def test_a_loss_with_penalties_is_not_compiled(cpu: Device) -> None:
    with pytest.raises(ConfigError, match="R1 and R2"):
        Trainer(TINY, FACES.images, cpu, compiled=True)


def test_a_residual_preset_runs_a_step(cpu: Device) -> None:
    faces = made_faces(people=4, per_person=2, side=32)
    trainer = Trainer(replace(R3_ATTN_32, batch=2), faces.images, cpu)
    before = weights(trainer)
    trainer.run_step()
    assert not same(before, weights(trainer))
    assert trainer.take_mean_losses()["penalty"] > 0


def test_one_pass_gives_the_generator_the_gradient_of_its_own_loss(cpu: Device) -> None:
    still = replace(TINY.optimizer, learning_rate=1e-12, learning_rate_end=1e-12)
    found = []
    for single_pass in (False, True):
        loss = replace(TINY.loss, single_pass=single_pass)
        trainer = Trainer(replace(TINY, optimizer=still, loss=loss), FACES.images, cpu)
        trainer.run_step()
        found.append([weight.grad for weight in trainer.generator.parameters()])
        assert trainer.take_mean_losses()["g_loss"] > 0
    for twice, once in zip(*found, strict=True):
        torch.testing.assert_close(once, twice, rtol=1e-3, atol=1e-5 * float(twice.abs().max()) + 1e-9)


def test_the_generator_learns_at_its_share_of_the_rate(cpu: Device) -> None:
    moved = []
    for share in (1.0, 0.25):
        config = replace(TINY, optimizer=replace(TINY.optimizer, generator_share=share))
        trainer = Trainer(config, FACES.images, cpu)
        project = trainer.generator.project.weight.detach().clone()
        trainer.run_step()
        moved.append(float((trainer.generator.project.weight.detach() - project).abs().max()))
    assert moved[1] == pytest.approx(0.25 * moved[0], rel=1e-3)


def test_a_data_set_smaller_than_a_batch_is_refused(cpu: Device) -> None:
    with pytest.raises(DatasetError, match="smaller"):
        Trainer(TINY, FACES.images[:3], cpu)


def test_images_are_moved_each_by_its_own_way_and_edges_repeat() -> None:
    image = torch.arange(16.0).view(1, 1, 4, 4)
    still, up, left = shifted(image.repeat(3, 1, 1, 1), torch.tensor([[1, 1], [2, 1], [1, 2]]), reach=1)
    assert torch.equal(still, image[0])
    assert torch.equal(up[0], image[0, 0, [1, 2, 3, 3]])
    assert torch.equal(left[0], image[0, 0][:, [1, 2, 3, 3]])


def test_wide_networks_train_in_tiles_and_resume_exactly(cpu):
    wide = {part: replace(getattr(TINY, part), widths=(64, 64)) for part in ("generator", "discriminator")}
    config = replace(TINY, batch=64, total_images=192, **wide)
    whole, resumed = (Trainer(config, made_faces(people=16, per_person=4).images, cpu) for _ in range(2))
    with (
        patch.object(winograd, "halve", wraps=winograd.halve) as halve,
        patch.object(winograd, "double", wraps=winograd.double) as double,
    ):
        whole.run_step()
    assert (halve.called, double.called) == (True, True)
    resumed.restore(copy.deepcopy(whole.state()))
    for trainer in (whole, resumed) * 2:
        trainer.run_step()
    assert same(weights(whole), weights(resumed))
