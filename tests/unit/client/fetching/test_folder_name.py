"""A title gives a harmless name for a folder."""

import pytest

from facechain.client.fetching.folder_name import folder_names


@pytest.mark.parametrize(
    "title, name",
    [
        ("Test people", "test-people"),
        ("Müller's Gesichter, 2026", "müller-s-gesichter-2026"),
        ("चेहरे", "चेहरे"),
        ("../../.ssh", "ssh"),
        ("C:\\Windows\uff0fx", "c-windows-x"),
        ("--help $(id)", "help-id"),
        ("顔" * 100, "顔" * 50),
        ("..", "batch-000000000000"),
        (None, "batch-000000000000"),
        ("abcdefabcdef", "abcdefabcdef-000000000000"),
    ],
)
def test_a_folder_is_named_after_the_words_of_the_title(title, name):
    assert next(folder_names(title, bytes(32))) == name
