from dataclasses import replace

import pytest
import torch

from facechain.cli.main import run
from facechain.gan.models.expression.checkpoints import load_classifier
from facechain.gan.models.expression.config import TINY
from facechain.gan.research.expression.ensemble import join_classifiers
from facechain.gan.research.expression.training_run import ExpressionRun
from facechain.system.errors import ExplainedError


def test_a_run_begins_with_the_weights_of_its_parent(classifier, expression_data, tmp_path):
    words = ["--data", expression_data, "--out", tmp_path, "--from", classifier.path, "--preset", "tiny"]
    assert run(["expression", "train", *map(str, words), "--images", "64", "--learning-rate", "1e-9"]) == 0
    child = load_classifier(tmp_path)
    assert child.images_seen == classifier.images_seen + 64
    assert classifier.digest.hex() in (tmp_path / "parent.json").read_text()
    torch.testing.assert_close(list(child.module.parameters()), list(classifier.module.parameters()))


def test_such_a_run_resumes_without_its_parent(expression_run, expression_faces, cpu, tmp_path):
    same = {"config": replace(TINY, total_images=128), "faces": expression_faces, "device": cpu}
    whole, broken = (
        ExpressionRun(tmp_path / name, resume=False, parent=expression_run, **same)
        for name in ("whole", "broken")
    )
    whole.run()
    assert not broken.run(stop=lambda: broken.trainer.step == 2).finished
    ExpressionRun(broken.folder, resume=True, parent=tmp_path / "gone", **same).run()
    first, second = (load_classifier(one.folder / "checkpoints" / "000000128") for one in (whole, broken))
    assert first.digest == second.digest


def test_a_parent_that_does_not_fit_is_refused(expression_run, expression_faces, cpu, tmp_path):
    fitting = {"config": TINY, "faces": expression_faces, "parent": expression_run}
    refused = {
        "it has 2 network": {"parent": join_classifiers([expression_run] * 2, tmp_path / "two").path},
        "preset tiny, but the run needs one network of preset other": {
            "config": replace(TINY, preset="other", classifier=replace(TINY.classifier, stem=4))
        },
        "same data as this run": {"faces": replace(expression_faces, digest="11" * 32)},
    }
    for told, change in refused.items():
        with pytest.raises(ExplainedError, match=told):
            ExpressionRun(tmp_path / "run", device=cpu, resume=False, **fitting | change)
    assert not (tmp_path / "run").exists()
