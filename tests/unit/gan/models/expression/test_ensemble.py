import json
from dataclasses import replace

import numpy as np
import pytest
import torch

from facechain.cli.main import run
from facechain.gan.base.errors import ConfigError
from facechain.gan.models.checkpoints import read_model, write_model
from facechain.gan.models.expression.checkpoints import (
    FORMAT,
    dequantize_weights,
    load_classifier,
    quantize_weights,
    save_classifier,
)
from facechain.gan.models.expression.config import TINY
from facechain.gan.models.expression.inference import predict
from facechain.gan.models.expression.network import ExpressionClassifier
from facechain.gan.research.expression.ensemble import join_classifiers
from facechain.system.errors import ExplainedError


def untrained(path, digest, **changes):
    config = replace(TINY, classifier=replace(TINY.classifier, **changes))
    save_classifier(
        path, ExpressionClassifier(config.classifier), config, images_seen=5, training_digest=digest
    )
    return path


def test_each_network_of_a_joined_file_counts_alike(expression_run, expression_faces, cpu, tmp_path, capsys):
    other = untrained(tmp_path / "other", expression_faces.digest, enlarged=32)
    two, three = tmp_path / "new" / "two", tmp_path / "three"
    assert run(["expression", "join", str(expression_run), str(other), "--out", str(two), "--json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert (told["networks"], told["classifier_sha256"]) == (2, load_classifier(two).digest.hex())
    assert join_classifiers([other, two], three).images_seen == TINY.total_images + 10
    first, second, of_two, of_three = (
        predict(load_classifier(path).module, expression_faces.images, cpu)
        for path in (expression_run, other, two, three)
    )
    assert np.abs(first - second).max() > 0.3
    assert np.allclose(of_two, (first + second) / 2, atol=1e-6)
    assert np.allclose(of_three, (first + 2 * second) / 3, atol=1e-6)


def test_a_small_file_has_a_byte_for_each_weight_and_answers_alike(
    expression_run, expression_faces, cpu, tmp_path
):
    whole = join_classifiers([expression_run] * 2, tmp_path / "whole")
    assert (
        run(["expression", "join", *[str(expression_run)] * 2, "--out", str(tmp_path / "small"), "--small"])
        == 0
    )
    small = load_classifier(tmp_path / "small")
    stored = read_model(small.path, what="classifier", form=FORMAT).weights
    assert {stored[name].dtype for name, value in whole.module.named_parameters() if value.ndim > 1} == {
        torch.int8
    }
    first, second = (predict(one.module, expression_faces.images, cpu) for one in (whole, small))
    assert 0 < np.abs(first - second).max() < 0.02


def test_each_output_is_rounded_by_its_own_step():
    weights = torch.linspace(-1, 0.7, 50) * torch.tensor([[1000.0], [0.001], [0.0]])
    errors = (dequantize_weights(quantize_weights({"w": weights}, small=True))["w"] - weights).abs().amax(1)
    assert (errors <= weights.abs().amax(1) / 253).all()


@pytest.mark.parametrize("steps", [{}, {"w.step": torch.ones(3)}])
def test_whole_numbers_without_their_steps_are_refused(steps):
    with pytest.raises(ExplainedError, match=r"scales .* missing"):
        dequantize_weights({"w": torch.ones(3, 3, dtype=torch.int8), **steps})


def test_what_does_not_belong_together_is_not_joined(expression_run, expression_faces, tmp_path):
    refused = {
        "at least 2 classifiers, not 1": [],
        "at most 8 networks, not 9": [expression_run] * 8,
        "not trained on the same data": [untrained(tmp_path / "a", "11" * 32)],
        "image sizes.*24 and 26": [untrained(tmp_path / "b", expression_faces.digest, resolution=26)],
    }
    for told, others in refused.items():
        with pytest.raises(ConfigError, match=told):
            join_classifiers([expression_run, *others], tmp_path / "out")
    assert not (tmp_path / "out").exists()
    with pytest.raises(ConfigError, match="also one of the classifiers"):
        join_classifiers([tmp_path / "a"] * 2, tmp_path / "a")


@pytest.mark.parametrize(
    "partners, told", [(3, "a list"), ([3], "must be an object"), ([], "its own configuration")]
)
def test_a_file_that_misnames_its_networks_is_refused(partners, told, expression_run, tmp_path):
    path = join_classifiers([expression_run] * 2, tmp_path / "two").path
    found = read_model(path, what="classifier", form=FORMAT)
    write_model(path, found.weights, {**found.about, "partners": partners})
    with pytest.raises(ExplainedError, match=told):
        load_classifier(path)
