"""The auditor's way of running `portraits` against the producer's."""

import pytest

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.media.portraits.options import PortraitOptions
from facechain.media.portraits.recipe import PortraitRecipe
from facechain.media.regeneration import render_portrait_group

RECIPE = PortraitRecipe(seed=bytes(range(32)), options=PortraitOptions.parse(["sex=male"], per_person=3))


@pytest.mark.parametrize("unoptimized", [0, 2**30])
def test_auditor_gets_the_producers_pixels_in_the_requested_order(monkeypatch, unoptimized):
    monkeypatch.setattr("facechain.media.regeneration.UNOPTIMIZED_IMAGES", unoptimized)
    indices = [70, 2, 2**32 - 1, 2]
    loaded, _ = open_any_generator("portraits")
    renderer = Renderer(loaded, seed=RECIPE.seed, device="cpu", portraits=RECIPE.options)
    produced = dict(renderer.render(sorted(set(indices))))
    assert [pixels.rgb for pixels in render_portrait_group(RECIPE, indices)] == [
        produced[index].tobytes() for index in indices
    ]
