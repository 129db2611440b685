"""`submit` asks before it registers a file whose EXIF says that a camera took it."""

import io

import pytest
from PIL import ExifTags, Image

from facechain.media.marks.source_type_writer import COMPOSITE, TRAINED, with_source
from facechain.media.metadata.exif import states_camera
from support.folder_trees import image, write_tree

Tag = ExifTags.Base
SUBMIT = ("submit", "--batch", "outputs", "--key", "sam", "--wait", "1")
EXPOSURE = {Tag.ExposureTime: 0.008, Tag.FNumber: 4.0}


def with_exif(details, file_format="JPEG", **texts):
    exif = Image.Exif()
    exif.update({Tag[name]: text for name, text in texts.items()})
    exif.get_ifd(ExifTags.IFD.Exif).update(details)
    Image.open(io.BytesIO(image(1))).save(file := io.BytesIO(), file_format, exif=exif.tobytes())
    return file.getvalue()


@pytest.mark.parametrize("file_format", ["JPEG", "PNG", "WEBP"])
def test_photograph_needs_a_yes(typed, file_format):
    write_tree("outputs", {f"a.{file_format.lower()}": with_exif(EXPOSURE, file_format, Make="Canon")})
    assert "a camera took them" in " ".join(typed(*SUBMIT, code=5).split())
    typed(*SUBMIT, "--yes")


@pytest.mark.parametrize("source", [TRAINED, COMPOSITE])
def test_marked_file_with_the_exif_of_its_input_passes(typed, source):
    write_tree("outputs", {"a.jpg": with_source(with_exif(EXPOSURE), source).data})
    assert "camera" not in typed(*SUBMIT)


def test_file_with_the_label_of_a_generator_passes(typed):
    settings = b"ASCII\0\0\0a face\nSteps: 20, Sampler: Euler a, CFG scale: 7, Seed: 1"
    write_tree("outputs", {"a.jpg": with_exif(EXPOSURE | {Tag.UserComment: settings})})
    assert "camera" not in typed(*SUBMIT, "--private")


@pytest.mark.parametrize(
    "details, is_camera",
    [
        ({Tag.FileSource: b"\x03"}, True),
        ({Tag.SceneType: b"\x01"}, True),
        ({Tag.FocalLength: 50.0}, True),
        ({Tag.FileSource: b"\x00"}, False),
        ({Tag.DateTimeOriginal: "2026:05:01 12:00:00", Tag.ColorSpace: 1}, False),
    ],
)
def test_only_the_fields_of_a_camera_count(details, is_camera):
    assert states_camera(with_exif(details, Make="Example Studio", Software="An editor")) is is_camera
