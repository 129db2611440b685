"""A picture counts once, also where it was saved again."""

import numpy as np
import pytest
from PIL import Image, PngImagePlugin

from facechain.gan.real_faces.dataset_comparison import describe_split_fault
from facechain.gan.real_faces.datasets import open_dataset


def photograph(seed):
    coarse = np.random.default_rng(seed).integers(0, 256, (6, 6, 3), np.uint8)
    return Image.fromarray(coarse).resize((96, 96), Image.Resampling.BICUBIC)


def save(picture, path, **options):
    path.parent.mkdir(parents=True, exist_ok=True)
    picture.save(path, **options)


def tagged():
    info = PngImagePlugin.PngInfo()
    info.add_text("Title", "holiday")
    return info


@pytest.mark.parametrize(
    "name, side, options",
    [
        ("z/other {}.bmp", 96, {}),
        ("z/other {}.png", 96, {"pnginfo": tagged()}),
        ("a/{}.jpg", 96, {}),
        ("z/{}.JPG", 48, {"quality": 90}),
    ],
)
def test_a_picture_that_was_saved_again_is_a_copy(name, side, options, tmp_path):
    for number in range(5):
        save(photograph(number), tmp_path / f"a/{number}.png")
        save(photograph(number).resize((side, side)), tmp_path / name.format(number), **options)
    faces = open_dataset(tmp_path, resolution=16)
    assert len(faces) == 5
    assert faces.census.left_out == {"copies of other pictures": 5}
    assert "counted 5 copies as separate images" in describe_split_fault(
        {"digest": faces.former_digest}, faces
    )


def test_copies_are_found_where_many_people_have_files_of_one_name(tmp_path):
    for person in range(12):
        for ending in ("jpg", "png"):
            save(photograph(person), tmp_path / f"{ending}/n{person:02d}/1.{ending}")
    faces = open_dataset(tmp_path, resolution=16)
    assert faces.identities == tuple(f"n{person:02d}" for person in range(12))


def test_namesakes_with_little_contrast_stay_apart(tmp_path):
    for level in (100, 101):
        save(Image.new("RGB", (16, 16), (level, 0, 200)), tmp_path / f"{level}/1.png")
    assert len(open_dataset(tmp_path, resolution=16)) == 2
