"""Subclasses of `FaceSearch` and `FacePainter` decide what the anonymiser finds and paints."""

import numpy as np

from facechain.media.anonymization import ALIGNED, FacePainter, anonymize_files, anonymize_image
from facechain.media.faces.detection.detector_interface import Face
from facechain.media.faces.detection.search import FaceSearch
from support.photographs import DETECTOR, drawn_faces, file_of, opened, scene

PHOTO = scene(240, 160, (150, 50, 48))
PHOTO[30:50, 30:70:2] = 255


def test_the_find_of_a_subclass_adds_and_removes_what_is_hidden(tmp_path) -> None:
    class OnlyTheBadge(FaceSearch):
        def find(self, image):
            assert len(super().find(image)) == 1
            return [Face(box=(20, 20, 80, 60), placement=None)]

    (tmp_path / "a.png").write_bytes(file_of(PHOTO))
    (file,) = anonymize_files(
        tmp_path / "a.png", tmp_path / "out", OnlyTheBadge(drawn_faces, name="own")
    ).files
    result = np.asarray(opened(file.result.read_bytes()))
    assert result[30:50, 30:70].max() < 255
    assert np.array_equal(result[:, 100:], PHOTO[:, 100:])


def test_the_paint_of_a_subclass_is_used() -> None:
    class Black(FacePainter):
        def paint(self, crops, values, *, rng=None):
            return np.zeros_like(crops)

    painter, checking = Black(), FaceSearch(DETECTOR.network, name="", checks_results=True)
    for image, detector, middle in ((scene(64, 64), ALIGNED, (38, 32)), (PHOTO, checking, (76, 168))):
        result = anonymize_image(file_of(image), detector, painter=painter)
        assert np.asarray(opened(result.data))[middle].max() == 0
