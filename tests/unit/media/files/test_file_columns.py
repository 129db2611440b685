"""Which column of a table names the images."""

import pytest

from facechain.media.files.file_columns import file_column


@pytest.mark.parametrize(
    "headings, expected",
    [
        (["image", "image_path"], "image_path"),
        (["filename", "file"], "file"),
        (["File Name", "file_name"], "file_name"),
        (["path", "File Name"], "File Name"),
        (["name", "city"], None),
    ],
)
def test_file_column_is_chosen_by_preference(headings, expected):
    assert file_column(headings) == expected
