"""The random parts of a portrait that the judging networks see."""

import numpy as np
import torch

from facechain.gan.models.portrait_code import SIDE
from facechain.gan.research.portrait_training.views import VIEW_SIDE, View, random_view


def test_a_view_shows_its_square():
    images = torch.rand(2, 3, SIDE, SIDE, generator=torch.Generator().manual_seed(0))
    square = images[..., 3 : 3 + VIEW_SIDE, 5 : 5 + VIEW_SIDE]
    for is_mirrored, expected in ((False, square), (True, square.flip(3))):
        view = View(top=3, left=5, side=VIEW_SIDE, is_mirrored=is_mirrored)
        torch.testing.assert_close(view.of(images), expected)


def test_a_small_view_is_enlarged_and_teaches_only_its_pixels():
    images = torch.zeros(1, 3, SIDE, SIDE, requires_grad=True)
    shown = View(top=0, left=SIDE - 80, side=80, is_mirrored=True).of(images)
    shown.sum().backward()
    assert shown.shape == (1, 3, VIEW_SIDE, VIEW_SIDE)
    assert images.grad[..., :80, -80:].all()
    assert images.grad.count_nonzero() == 3 * 80 * 80


def test_views_stay_inside_the_image_and_often_reach_each_corner():
    rng, seen = np.random.default_rng(0), np.zeros((SIDE, SIDE))
    views = [random_view(rng, smallest=76) for _ in range(2000)]
    for view in views:
        assert 0 <= min(view.top, view.left) <= max(view.top, view.left) <= SIDE - view.side
        seen[view.top : view.top + view.side, view.left : view.left + view.side] += 1
    assert {view.side for view in views} == set(range(76, SIDE + 1))
    assert {view.is_mirrored for view in views} == {False, True}
    assert seen.min() / len(views) > 0.06
