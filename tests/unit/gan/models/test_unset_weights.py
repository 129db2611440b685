"""Loading a generator draws no random weights, and nothing but parameters is left unset."""

import torch

from facechain.gan.models.checkpoints import load_generator
from facechain.gan.models.generators.load_generator import find_generator
from facechain.gan.models.unset_weights import UnsetWeights


def test_loading_draws_no_random_numbers():
    before = torch.get_rng_state()
    load_generator(find_generator("celeba-32"))
    assert torch.equal(torch.get_rng_state(), before)


def test_other_tensors_are_still_drawn():
    with UnsetWeights():
        assert torch.zeros(64).normal_().any()
        assert torch.nn.init.uniform_(torch.zeros(64)).any()
