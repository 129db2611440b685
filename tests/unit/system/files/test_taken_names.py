"""When an output's name is taken, the advice never is to delete the file, which may be somebody's only original."""

import pytest

from facechain.media.files.image_finder import each_image
from facechain.media.files.result_folder import ResultFolder
from support.pictures import make_picture


@pytest.mark.parametrize(
    "given, is_itself", [("out", True), ("out/one.png", True), ("link", True), ("other", False)]
)
def test_a_taken_name_leads_to_another_folder(tmp_path, given, is_itself):
    for folder in ("out", "other"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "one.png").write_bytes(make_picture(1).data)
    (tmp_path / "link").symlink_to("out")
    (image,) = each_image([tmp_path / given])
    error = ResultFolder(tmp_path / "out").taken_error(image)
    assert ("contains the originals" in error.message) == is_itself
    assert ("--out" in error.advice, "delete" in error.advice) == (True, False)
