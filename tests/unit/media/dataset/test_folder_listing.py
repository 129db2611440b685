"""The list that an author sees before signing stays readable for large trees, and counts every file."""

from itertools import product
from string import ascii_lowercase

from facechain.media.dataset.folder_listing import ROWS_MAX, counted_files, counted_images
from facechain.media.dataset.image_groups import group_images

NAMES = [letter * 4 for letter in ascii_lowercase[:15]]


def test_many_attachments_get_one_row_for_each_subfolder():
    paths = ["LICENSE", "README.md", *(f"src/{folder}/{name}.py" for folder, name in product(NAMES, NAMES))]
    assert counted_files(paths) == (
        ("LICENSE", 1),
        ("README.md", 1),
        *((f"src/{name}/*.py", 15) for name in NAMES),
    )


def test_a_deep_tree_is_joined_from_below_and_hides_no_folder_beside_it():
    paths = [
        "data/CelebA/0.png",
        *(f"data/sdxl/{'/'.join(names)}/0.png" for names in product(NAMES, repeat=3)),
    ]
    for rows in (counted_files(paths), counted_images(group_images(paths))):
        assert len(rows) <= ROWS_MAX
        assert sum(count for _, count in rows) == len(paths)
        assert ("data/CelebA/0.png", 1) in rows
