"""The exported portrait generator computes what was trained, and the same bits in every runtime."""

import numpy as np
import onnx.reference
import pytest
import torch

from facechain.gan.base.errors import CheckpointError
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.networks import make_generator
from facechain.gan.models.portrait_file import load_portrait_weights
from facechain.gan.research.portrait_training.codes import random_codes
from facechain.gan.research.portrait_training.exact_graph import EXACT_MAX, ExactGraph
from facechain.gan.research.portrait_training.export import export_portraits, narrowed
from facechain.media.onnx_network import OnnxNetwork
from support.portrait_training import SMALL

CODES = random_codes(3, np.random.default_rng(5))


@pytest.fixture(scope="module")
def generator():
    """A generator in which every layer has an effect, also those that training starts at zero."""
    torch.manual_seed(0)
    module = make_generator(SMALL.generator).requires_grad_(requires_grad=False)
    for parameter in module.parameters():
        parameter.add_(torch.randn_like(parameter), alpha=0.03)
    attention = module.levels[1].attention
    attention.gate += 1
    attention.query.weight *= 8
    return module


@pytest.fixture(scope="module")
def exported(generator):
    return export_portraits(generator, SMALL, images_seen=16)


def drawn(module):
    return module(narrowed(torch.from_numpy(CODES))).clamp(-1, 1).numpy()


def test_the_file_draws_what_the_trained_network_draws(generator, exported):
    wanted = drawn(generator)
    assert (OnnxNetwork(exported)(code=CODES) - wanted).std() < 0.01 * wanted.std()


def test_another_runtime_computes_the_same_bits_even_for_wild_inputs(exported):
    codes = np.stack([CODES[0], 1e6 * CODES[1]])
    other = onnx.reference.ReferenceEvaluator(exported).run(None, {"code": codes})[0]
    assert np.array_equal(other, np.concatenate([OnnxNetwork(exported)(code=code[None]) for code in codes]))


def test_the_bound_of_a_convolution_is_reached_by_its_worst_input_and_stays_exact():
    graph, weight = ExactGraph(), torch.randn(1, 500, 3, 3, generator=torch.Generator().manual_seed(0))
    value = graph.whole("x", torch.full((1, 500, 3, 3), 1e3), factor=1, unit=1, low=-1e6, high=1e6)
    result = graph.convolve("layer", weight, torch.zeros(1), value)
    model = graph.model({"x": (500, 3, 3)}, result.name, (1, 3, 3))
    worst = OnnxNetwork(model.SerializeToString())(x=1e6 * weight.sign().numpy())[0, 0, 1, 1]
    assert EXACT_MAX / 2 < worst == result.high <= EXACT_MAX


def test_a_product_that_could_be_rounded_is_refused():
    graph = ExactGraph()
    value = graph.whole("x", torch.ones(1, 5, 5), factor=1, unit=1, low=-2000, high=2000)
    with pytest.raises(CheckpointError, match="cannot be computed exactly"):
        graph.matrix_product(value, value)


def test_the_weights_are_read_back_for_training(generator, exported, tmp_path):
    (path := tmp_path / "generator.onnx").write_bytes(exported)
    loaded = load_portrait_weights(path)
    assert (loaded.config, loaded.images_seen) == (SMALL, 16)
    assert (drawn(loaded.module) - drawn(generator)).std() < 0.01 * drawn(generator).std()
    path.write_bytes(exported[:1000])
    with pytest.raises(CheckpointError, match="cannot continue training from"):
        load_portrait_weights(path)


def test_file_names_its_built_in_ancestor(generator, tmp_path):
    path = tmp_path / "bare.onnx"
    path.write_bytes(export_portraits(generator, SMALL, images_seen=16, ancestor="portraits"))
    assert ("trained_from", "portraits") in open_any_generator(path, any_range=True)[1][0].details
    assert load_portrait_weights(path).ancestor == "portraits"
