"""The release filter compares with every face that a generator may have learned, as that generator saw it."""

import numpy as np
import pytest
from PIL import Image

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.face_framing import framed_like_portraits
from support.faces import made_faces, write_folder
from support.reference_filters import reference_filter

OPTIONS = {"holdout_share": 0.5, "false_match_rate": 1e-4}
SIDE = 24
"""The size at which portraits are compared. The time to fit a filter grows with its sixth power."""


def test_a_portrait_that_copies_a_wider_crop_is_rejected(tmp_path):
    renderer = Renderer(open_any_generator("celeba-32")[0], seed=bytes(32), device="cpu")
    for index, pixels in renderer.render(range(256)):
        Image.fromarray(pixels).resize((64, 64), Image.Resampling.BICUBIC).save(tmp_path / f"{index}.png")
    wide = open_dataset(tmp_path, resolution=64)
    copies = np.stack([Image.fromarray(face[20:, 10:54]).resize((128, 128)) for face in wide.images])
    release_filter = reference_filter(tmp_path, resolution=SIDE, is_for_portraits=True, **OPTIONS)
    assert release_filter.check(copies).accepted.mean() < 0.2
    assert reference_filter(tmp_path, resolution=SIDE, **OPTIONS).check(copies).accepted.mean() > 0.9
    assert framed_like_portraits(tmp_path, wide).digest == wide.digest


def test_faces_that_an_earlier_release_split_by_a_placeholder_are_all_compared(tmp_path):
    folder = write_folder(made_faces(people=256, per_person=1), tmp_path / "faces")
    header, *rows = (folder / "labels.csv").read_text().splitlines()
    (folder / "labels.csv").write_text("\n".join([header, *(f"{row.split(',')[0]},unknown" for row in rows)]))
    release_filter = reference_filter(folder, resolution=16, **OPTIONS)
    assert not release_filter.check(open_dataset(folder, resolution=16).images).accepted.any()


@pytest.mark.parametrize("share", [0, 0.125, 0.5])
def test_every_reference_face_is_rejected_whatever_is_held_out(tmp_path, share):
    faces = made_faces(people=200, per_person=2)
    folder = write_folder(faces, tmp_path)
    release_filter = reference_filter(folder, resolution=16, holdout_share=share, false_match_rate=1e-4)
    assert not release_filter.check(faces.images).accepted.any()
    assert not release_filter.check(faces.images[:, :, ::-1]).accepted.any()
    assert release_filter.facts()["references"] == len(faces)
    assert release_filter.check(made_faces(people=50, per_person=1, seed=1).images).accepted.mean() > 0.3
