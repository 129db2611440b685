"""Each setting that would let real images bypass the clipping is changed and reported, or refused."""

from dataclasses import replace

import pytest

from facechain.gan.base.errors import ConfigError
from facechain.gan.models.config import Init, LossConfig, LossKind
from facechain.gan.models.presets import R3_ATTN_32, TINY
from facechain.gan.training.dp.adjust_config import changes, check_recipe, private_recipe, with_init

LOSS = LossConfig(kind=LossKind.BCE, real_label_low=1.0, fake_label_high=0.0)
SAFE = replace(TINY, loss=LOSS, discriminator=replace(TINY.discriminator, init=Init.DCGAN))


@pytest.mark.parametrize(
    "setting, name",
    [
        ({"loss": LossConfig(kind=LossKind.RPGAN, single_pass=True)}, "relativistic"),
        ({"loss": replace(LOSS, penalty_start=0.5)}, "R1"),
        ({"loss": replace(LOSS, penalty_end=0.5)}, "R1"),
        ({"bf16": True}, "bfloat16"),
    ],
)
def test_an_unsafe_setting_is_changed_and_reported_and_refused_if_it_stays(setting, name):
    config = replace(SAFE, **setting)
    assert private_recipe(config) == SAFE
    (note,) = changes(config)
    assert name in note
    with pytest.raises(ConfigError, match=f"{name}.*private_recipe"):
        check_recipe(config)


def test_another_initialisation_is_changed_but_not_refused():
    config = with_init(SAFE, Init.HE)
    check_recipe(config)
    assert private_recipe(config) == SAFE
    (note,) = changes(config)
    assert "DCGAN" in note


def test_smoothed_labels_are_kept():
    config = replace(SAFE, loss=LossConfig(kind=LossKind.BCE))
    assert (private_recipe(config), changes(config)) == (config, ())


def test_an_adaptation_changes_only_its_precision():
    config = replace(TINY, adapt=True, matching_side=32, flip=False, start_sha256="ab" * 32)
    assert (private_recipe(replace(config, bf16=True)), changes(config)) == (config, ())


@pytest.mark.parametrize("function", [private_recipe, check_recipe])
@pytest.mark.parametrize(
    "config, names",
    [
        (R3_ATTN_32, "discriminator.*ppsa-plus"),
        (replace(SAFE, start_sha256="ab" * 32), "weights.*ppsa-adapt"),
    ],
)
def test_other_discriminators_and_trained_weights_are_refused_with_a_preset_that_works(
    function, config, names
):
    with pytest.raises(ConfigError, match=names) as caught:
        function(config)
    assert ("pretrained weights" if config.start_sha256 else config.discriminator.family) in str(caught.value)
