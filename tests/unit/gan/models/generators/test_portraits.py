import json
import pickle
import subprocess
import sys

import numpy as np
import pytest
from PIL import Image
from torch.utils.data import DataLoader

from facechain.cli.main import run
from facechain.gan import Portraits
from facechain.gan.base.errors import ConfigError
from facechain.gan.producing.duplicates import unique_images
from facechain.media.portraits.options import ATTRIBUTES
from support.portrait_light import face_levels


@pytest.mark.parametrize("variety", ["studio", "low", "normal", "high"])
def test_images_and_labels_equal_those_of_the_command(tmp_path, variety):
    command = f"generate --generator portraits --seed 7 --count 4 --per-person 2 --with sex=male --variety {variety}"
    assert run([*command.split(), "--out", str(tmp_path / "faces")]) == 0
    rows = map(json.loads, (tmp_path / "faces/metadata.jsonl").read_text().splitlines())
    portraits = Portraits(7, count=4, per_person=2, restrictions="sex=male", variety=variety)
    for (image, labels), row in zip(portraits, rows, strict=True):
        with Image.open(tmp_path / "faces" / row.pop("file_name")) as written:
            assert np.array_equal(image, written)
        assert labels == row


def test_workers_of_a_data_loader_give_the_same_images():
    portraits = Portraits("loader", count=4, per_person=2)
    expected = [image for image, _ in portraits]
    batches = list(DataLoader(pickle.loads(pickle.dumps(portraits)), batch_size=2, num_workers=2))
    assert np.array_equal(np.concatenate([images for images, _ in batches]), expected)
    assert [labels["person"].tolist() for _, labels in batches] == [[0, 0], [1, 1]]


def test_it_needs_no_extra():
    blocked = "import sys; sys.modules.update(torch=None, sklearn=None, scipy=None, safetensors=None)"
    program = (
        f"{blocked}; from facechain.gan import Portraits; print(Portraits('a', count=2**32)[-1][0].shape)"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "(128, 128, 3)\n"


def test_indices_work_as_in_a_list():
    portraits = Portraits(bytes(32), count=3)
    assert portraits.labels(-1) == portraits.labels(np.int64(2)) != portraits.labels(1)
    with pytest.raises(IndexError, match=r"index 3 .* 3 portraits"):
        portraits[3]


@pytest.mark.parametrize(
    "wrong, message",
    [
        ({"seed": b"short"}, "5 bytes"),
        ({"count": -1}, "number of images"),
        ({"variety": "wild"}, "low, normal, high"),
    ],
)
def test_a_wrong_argument_is_refused_at_once(wrong, message):
    with pytest.raises(ConfigError, match=message):
        Portraits(**{"seed": "a", "count": 1} | wrong)


def test_studio_lights_every_skin_tone_and_keeps_the_tones_apart():
    levels = [
        face_levels(
            [
                image
                for image, _ in Portraits(
                    tone, count=16, variety="studio", restrictions=["age=adult", f"skin={tone}"]
                )
            ]
        )
        for tone in ATTRIBUTES["skin"]
    ]
    highlights, medians = np.transpose(levels)
    assert highlights.min() >= 135
    assert medians[0] <= 90
    assert np.diff(medians).min() >= 10


def test_studio_dark_faces_have_highlights_without_teeth():
    portraits = Portraits(
        "dark", count=64, variety="studio", restrictions=["age=adult", "skin=dark", "smile=no"]
    )
    highlights, _ = face_levels([image for image, _ in portraits])
    assert highlights >= 135


def test_studio_images_of_one_person_with_equal_labels_are_not_duplicates():
    """A batch drops a person who has a duplicate. Young, dark faces have the smallest pixel differences."""
    labels = ["age=20-29", "skin=dark", "yaw=front", "smile=no", "glasses=no"]
    portraits = Portraits("one", count=96, per_person=48, variety="studio", restrictions=labels)
    images = np.stack([image for image, _ in portraits])
    assert unique_images(images).all()
