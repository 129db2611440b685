"""The attributes of faces are read from every table whose identities are read."""

import numpy as np
import pytest

from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.research.anonymizer_training.training_data import open_split, read_attributes
from facechain.media.anonymization import ALIGNED
from support.faces import made_faces, png

TABLE = "file,identity,Smiling,Male,Eyeglasses,Young\nf/a.png,ann,1,0,-1,1\nf/b.png,bob,,,,\n"


@pytest.mark.parametrize(
    "name, text",
    [
        ("labels.csv", TABLE),
        ("labels.csv", TABLE.replace("1,0,-1,1", "1.0,0.0,-1.0,1.0")),
        ("labels.csv", TABLE.replace("1,0,-1,1", "True,False,FALSE,TRUE")),
        ("labels.csv", TABLE.replace(",", ";").replace("1;0;-1;1", "1,0;0,0;-1,0;1,00")),
        ("labels.csv", TABLE.replace("f/", "C:\\faces\\f\\")),
        ("labels.csv", TABLE.replace("f/", "")),
        ("labels.tsv", TABLE.replace(",", "\t")),
    ],
)
def test_tables_as_pandas_and_windows_write_them_give_the_same_attributes(name, text, tmp_path):
    (tmp_path / "f").mkdir()
    for file, image in zip("ab", made_faces(people=2, per_person=1).images, strict=True):
        (tmp_path / "f" / f"{file}.png").write_bytes(png(image))
    (tmp_path / name).write_text(text)
    attributes = read_attributes(tmp_path, open_dataset(tmp_path, resolution=16))
    np.testing.assert_array_equal(attributes, [[1, 0, 0, 0], [np.nan] * 4])


def test_celebas_images_are_cut_as_the_anonymizer_cuts_them(tmp_path):
    image = np.random.default_rng(0).integers(0, 256, (218, 178, 3), np.uint8)
    (tmp_path / "000001.png").write_bytes(png(image))
    split = open_split(tmp_path)
    (crop,) = np.concatenate([split.training.images, split.validation.images, split.held_out.images])
    assert np.array_equal(crop, ALIGNED.find(image)[0].placement.cut(image, 64))
