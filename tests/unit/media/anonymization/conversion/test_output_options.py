"""Results get the size, format and quality that are asked for."""

import numpy as np
import pytest

from facechain.media.anonymization import anonymize_files, anonymize_image
from facechain.media.anonymization.strip_metadata import read_bare
from facechain.media.faces.credit_and_panorama_metadata import Credit, Projection, xmp_packet
from facechain.system.errors import ConfigError
from support.photographs import DETECTOR, file_of, opened, scene

PHOTO = scene(400, 300, (40, 50, 120), (300, 200, 16))


def test_faces_are_found_at_the_full_size_and_hidden_at_the_final_one():
    done = anonymize_image(file_of(PHOTO), DETECTOR, max_size=200, replace=False)
    result = np.asarray(opened(done.data))
    assert (result.shape, len(done.faces)) == ((150, 200, 3), 2)
    assert len(DETECTOR.find(np.asarray(opened(file_of(PHOTO)).reduce(2)))) == 1
    assert np.ptp(result[32:80, 25:60], axis=2).max() == np.ptp(result[102:107, 151:155], axis=2).max() == 0
    full, small = (anonymize_image(file_of(PHOTO), DETECTOR, max_size=size).faces[0] for size in (999, 200))
    assert small.is_replaced
    assert np.abs(np.divide(full.box, 2) - small.box).max() <= 1


@pytest.mark.parametrize(
    "form, suffix", [("jpeg", "jpg"), ("webp", "webp"), ("avif", "avif"), ("png", "png")]
)
def test_a_transparent_heic_is_converted_and_counts_as_finished(tmp_path, form, suffix):
    pytest.importorskip("pillow_heif").register_heif_opener()
    alpha = np.full((100, 140), 255, np.uint8)
    alpha[:, 110:] = 0
    (tmp_path / "IMG.HEIC").write_bytes(file_of(np.dstack((scene(140, 100), alpha)), "HEIF"))
    options = {"file_format": form, "max_size": 100, "quality": None if form == "png" else 30}
    for is_second in (False, True):
        (file,) = anonymize_files(tmp_path / "IMG.HEIC", tmp_path / "out", DETECTOR, **options).files
        assert (file.result.name, file.is_from_earlier_run) == (f"IMG.{suffix}", is_second)
    result = opened(file.result.read_bytes())
    assert (result.format.lower(), result.size, result.has_transparency_data) == (
        form,
        (100, 71),
        form != "jpeg",
    )


def test_a_lower_quality_gives_a_smaller_file():
    low, high = (
        anonymize_image(file_of(scene(), "JPEG"), DETECTOR, quality=value).data for value in (30, None)
    )
    assert len(low) < len(high) / 2


def test_a_reduced_panorama_keeps_its_levelling_and_its_proportions():
    levelling = {"PosePitchDegrees": 12.5, "PoseRollDegrees": -90.0}
    stated = Projection(
        kind="cylindrical",
        sizes={"FullPanoWidthPixels": 800},
        levelling=levelling | {"PoseHeadingDegrees": 7},
    )
    data = anonymize_image(
        file_of(scene(), "JPEG", xmp=xmp_packet(Credit(), stated)), DETECTOR, max_size=100
    ).data
    assert read_bare(data).projection == Projection(
        kind="cylindrical", sizes={"FullPanoWidthPixels": 200}, levelling=levelling
    )
    assert b"Heading" not in data


@pytest.mark.parametrize(
    "options",
    [{"max_size": 0}, {"file_format": "gif"}, {"quality": 0}, {"file_format": "png", "quality": 80}],
)
def test_impossible_options_are_refused(options):
    with pytest.raises(ConfigError):
        anonymize_image(file_of(PHOTO), DETECTOR, **options)
