"""Faces that a panorama's flat file splits or stretches are found as a viewer shows them."""

import cv2
import numpy as np
import pytest

from facechain.media.anonymization import anonymize_image
from facechain.media.faces.credit_and_panorama_metadata import Credit, Projection, xmp_packet
from facechain.media.faces.detection.panorama import Sphere, find_sphere
from facechain.media.marks.xmp_writer import put_packet
from support.photographs import DETECTOR, HAIR, SKIN, file_of, opened

WIDTH, HEIGHT = 600, 300


def panorama(longitude, latitude):
    """Return a grey panorama with one upright face, about 20 degrees high, in the given direction."""
    face = np.full((60, 60, 3), 110, np.uint8)
    face[10:50, 15:45], face[10:18, 15:45] = SKIN, HAIR
    rows, columns = np.indices((HEIGHT, WIDTH), np.float32) + 0.5
    across, up = np.radians(columns * 0.6 - 180 - longitude), np.radians(90 - rows * 0.6)
    sine, cosine = np.sin(np.radians(latitude)), np.cos(np.radians(latitude))
    depth = np.maximum(sine * np.sin(up) + cosine * np.cos(up) * np.cos(across), 0.01)
    x, y = np.cos(up) * np.sin(across), sine * np.cos(up) * np.cos(across) - cosine * np.sin(up)
    maps = (np.float32(30 + 110 * item / depth) for item in (x, y))
    result = cv2.remap(face, *maps, cv2.INTER_NEAREST, borderMode=cv2.BORDER_REPLICATE)
    result[depth < 0.5] = 110
    return result


def anonymized(image, **sizes):
    packet = xmp_packet(Credit(), Projection(kind="equirectangular", sizes=sizes))
    done = anonymize_image(put_packet(file_of(image), packet), DETECTOR)
    is_face = np.ptp(image, axis=2) > 100
    assert is_face.any()
    assert not (np.asarray(opened(done.data)) == image).all(axis=2)[is_face].any()
    return done.faces


@pytest.mark.parametrize("place", [(180, 0), (177, 20), (20, -68), (-175, -60), (95, 55), (0, -90)], ids=str)
def test_no_pixel_of_a_split_or_stretched_face_stays(place):
    faces = anonymized(panorama(*place))
    assert {face.fill_reason for face in faces} == {"panorama"}
    assert len(faces) == (2 if abs(place[0]) > 170 else 1)


def test_a_face_near_the_horizon_is_replaced_once():
    packet = xmp_packet(Credit(), Projection(kind="equirectangular"))
    faces = anonymize_image(put_packet(file_of(panorama(155, 5)), packet), DETECTOR).faces
    assert [face.is_replaced for face in faces] == [True]


def test_a_part_of_a_sphere_is_placed_by_its_tags_even_after_shrinking():
    sizes = {"FullPanoWidthPixels": 1200, "FullPanoHeightPixels": 600, "CroppedAreaImageWidthPixels": 800}
    faces = anonymized(
        panorama(20, -68)[150:, 100:500], **sizes, CroppedAreaLeftPixels=200, CroppedAreaTopPixels=300
    )
    assert [face.fill_reason for face in faces] == ["panorama"]


def test_a_panorama_without_tags_is_recognised_by_its_matching_edges():
    image = panorama(180, 0)
    assert find_sphere(image, None) == Sphere(width=WIDTH, height=HEIGHT)
    image[:, :100] = 200
    assert find_sphere(image, None) is None


def test_a_banner_with_plain_margins_is_no_panorama():
    image = np.full((HEIGHT, WIDTH, 3), 110, np.uint8)
    image[10:70, 280:325], image[10:22, 280:325] = SKIN, HAIR
    assert [face.is_replaced for face in anonymize_image(file_of(image), DETECTOR).faces] == [True]
