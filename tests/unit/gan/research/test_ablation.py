import json
import signal
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

from facechain.cli.main import run
from facechain.cli.production.ablation import ablation
from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError
from facechain.gan.measuring.metrics.extractors import open_network
from facechain.gan.models.checkpoints import newest_state
from facechain.gan.models.config import override
from facechain.gan.models.presets import PPSA_PAPER, TINY
from facechain.gan.real_faces.reading_rules import LATEST_RULES, ReadingRules
from facechain.gan.research import ablation as study
from facechain.gan.training.batch_order import ClusterBatches
from facechain.gan.training.step import Trainer
from support.faces import made_faces, write_zip

FACES = made_faces(people=10, per_person=2)


def test_variants_change_what_their_names_say_and_nothing_else() -> None:
    found = {name: override(PPSA_PAPER, overrides) for name, overrides in study.VARIANTS.items()}
    assert found["as printed"] == PPSA_PAPER
    assert found["no attention"].generator.attention == ()
    assert (found["hard labels"].loss.real_label_low, found["hard labels"].loss.fake_label_high) == (1.0, 0.0)
    assert found["hard labels"].generator == PPSA_PAPER.generator
    assert found["no attention"].loss == PPSA_PAPER.loss


def test_the_command_tabulates_every_variant_and_space_and_goes_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = write_zip(FACES, tmp_path / "faces.zip")
    arguments = ["--data", data, "--out", tmp_path / "out", "--preset", "tiny", "--images", 16, "--seeds", 2]
    arguments += ["--count", 12, "--clusters", 3, "--holdout-share", 0.4, "--device", "cpu", "--json"]
    texts = [str(item) for item in arguments]
    first = CliRunner().invoke(ablation, texts)
    assert first.exit_code == 0, first.exception
    told = json.loads(first.stdout)
    assert [row["variant"] for row in told["trainings"]] == list(study.VARIANTS)
    for row in told["trainings"]:
        assert len(row["distances"]) == 2
        assert row["mean"] == pytest.approx(np.mean(row["distances"]), abs=1e-3)
        assert row["deviation_between_seeds"] == pytest.approx(np.std(row["distances"], ddof=1), abs=2e-3)
    assert told["clusterings"][0]["agreement"] > told["clusterings"][2]["agreement"]
    assert [row["dimensions"] for row in told["clusterings"]] == [12, 768, 1280]
    assert told == json.loads((tmp_path / "out/ablation.json").read_text())

    def refuse(*_: object, **__: object) -> None:
        raise AssertionError("trained again")

    monkeypatch.setattr("facechain.gan.research.ablation.TrainingRun", refuse)
    assert json.loads(CliRunner().invoke(ablation, texts).stdout) == told


def test_a_folder_of_another_budget_is_not_mixed_in(
    tmp_path: Path, cpu: Device, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(study, "VARIANTS", {"as printed": ()})
    network = open_network("efficientnet-lite0")
    options = study.AblationOptions(images=8, seeds=1, count=5, clusters=2, holdout_share=0.4)
    study.run_trainings(TINY, FACES, network, tmp_path, options=options, device=cpu)
    other = study.AblationOptions(images=8, seeds=1, count=6, clusters=2, holdout_share=0.4)
    with pytest.raises(ConfigError, match="different budget"):
        study.run_trainings(TINY, FACES, network, tmp_path, options=other, device=cpu)


def test_a_study_that_has_begun_keeps_the_reading_rules_of_its_runs(tmp_path):
    assert study.rules_of_study(tmp_path / "new") is LATEST_RULES
    (tmp_path / "as-printed-0").mkdir()
    (tmp_path / "as-printed-0/dataset.json").write_text('{"digest": "00", "files": {}}')
    assert study.rules_of_study(tmp_path) is ReadingRules.FIRST_ON_WHITE


def test_each_batch_comes_from_one_cluster_and_all_images_are_equally_likely():
    clusters = np.random.default_rng(0).permutation(np.repeat([0, 2, 5], [10, 1, 8]))
    order = ClusterBatches(clusters)
    batches = np.stack([order(step, batch=4, seed_of=int) for step in range(2000)])
    assert (clusters[batches] == clusters[batches[:, :1]]).all()
    assert all(len(set(batch)) == 4 for batch in batches if clusters[batch[0]] != 2)
    assert np.bincount(batches.ravel()) == pytest.approx(np.full(19, batches.size / 19), rel=0.2)


def test_training_within_clusters_is_a_further_variant_with_curves(tmp_path, cpu, monkeypatch):
    monkeypatch.setattr(study, "VARIANTS", {"as printed": ()})
    network = open_network("efficientnet-lite0")
    options = study.AblationOptions(
        images=2 * TINY.batch, seeds=1, count=5, clusters=2, holdout_share=0.4, within_clusters=True
    )
    rows = study.run_trainings(TINY, FACES, network, tmp_path, options=options, device=cpu)
    assert [row.variant for row in rows] == ["as printed", "within clusters"]
    assert rows[0].distances != rows[1].distances
    for row in rows:
        assert list(row.curves[0]) == [str(TINY.batch), str(2 * TINY.batch)]
        assert row.curves[0][str(2 * TINY.batch)] == round(row.distances[0], 3)
    with pytest.raises(ConfigError, match="different budget"):
        study.run_trainings(TINY, FACES, network, tmp_path, options=replace(options, clusters=3), device=cpu)
    (tmp_path / "within-clusters-0/row.json").unlink()
    with pytest.raises(ConfigError, match="different budget"):
        study.run_trainings(TINY, FACES, network, tmp_path, options=replace(options, clusters=3), device=cpu)


def test_a_run_without_curves_is_not_compared_with_training_within_clusters(tmp_path, cpu, monkeypatch):
    monkeypatch.setattr(study, "VARIANTS", {"as printed": ()})
    network = open_network("efficientnet-lite0")
    options = study.AblationOptions(images=2 * TINY.batch, seeds=1, count=5, clusters=2, holdout_share=0.4)
    study.run_trainings(TINY, FACES, network, tmp_path, options=options, device=cpu)
    with pytest.raises(ConfigError, match="kept too few checkpoints"):
        study.run_trainings(
            TINY, FACES, network, tmp_path, options=replace(options, within_clusters=True), device=cpu
        )


def test_sigterm_writes_a_checkpoint_that_adds_no_point_to_the_curve(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(study, "VARIANTS", {"as printed": ()})
    monkeypatch.setattr(study, "CURVE_POINTS", 1)
    data, step = write_zip(FACES, tmp_path / "faces.zip"), Trainer.run_step
    words = ["ablation", f"--data={data}", f"--out={tmp_path}", "--preset=tiny", "--images=16", "--seeds=1"]
    words += ["--count=10", "--clusters=2", "--holdout-share=0.4", "--within-clusters", "--json"]
    with monkeypatch.context() as patch:
        patch.setattr(Trainer, "run_step", lambda own: signal.raise_signal(signal.SIGTERM) or step(own))
        assert run(words) == 130
    assert int(newest_state(tmp_path / "as-printed-0").parent.name) == 8
    assert run(words) == 0
    assert [list(row["curves"][0]) for row in json.loads(capsys.readouterr().out)["trainings"]] == [
        ["16"]
    ] * 2
