"""A folder's images are shown as a few groups, and a plain set of faces is one."""

import random
from string import ascii_letters, ascii_lowercase, ascii_uppercase, digits

import pytest

from facechain.media.dataset.image_groups import counted_patterns, describe_groups, group_images


def files(*patterns, count=20):
    return [pattern.format(number) for pattern in patterns for number in range(count)]


@pytest.mark.parametrize(
    "paths, expected",
    [
        (files("{}.png"), "*.png (20)"),
        (files("{}.jpg", "{}.JPEG"), "* (40)"),
        (files("faces/id_{}/0.jpg", "faces/id_{}/1.jpg"), "faces/*/*.jpg (40)"),
        (files("anna/{}.jpg", "bert/{}.jpg"), "anna/*.jpg (20), bert/*.jpg (20)"),
        ([f"{name}_Lee/1.jpg" for name in (*"ABCDEFGHIJKLM", "Real")], "*/1.jpg (14)"),
        (files("train/{}/1.png", "test/{}/1.png"), "*/*/1.png (40)"),
        (files("{0}/front.png", "{0}/left.png", "{0}/smile.png"), "*/*.png (60)"),
        (files("a photo of a man {}.png", "an old woman smiling {}.png"), "*.png (40)"),
        (
            files("photo_old_woman_smiling_{}.png", "young_man_with_mask_{}.png", "old_man_{}.png"),
            "*.png (60)",
        ),
        (["face.png", *files("face ({}).png")], "*.png (21)"),
        (["deadbeef.png", *files("a{}bcdef.png")], "*.png (21)"),
        (files("real_esrgan_{}.png"), "real_esrgan_*.png (20)"),
    ],
)
def test_plain_set_is_one_group(paths, expected):
    groups = group_images(paths)
    assert (len(groups), describe_groups(counted_patterns(groups))) == (1, expected)


@pytest.mark.parametrize(
    "paths, expected",
    [
        (files("fake/{}.jpg", "real/{}.jpg", "masks/{}.png"), ["fake/*.jpg", "masks/*.png", "real/*.jpg"]),
        (files("generated/{}.jpg", "people/{}.jpg"), ["generated/*.jpg", "people/*.jpg"]),
        (files("{0}/{0}.png", "{0}/{0}_seg.png"), ["*/*.png", "*/*_seg.png"]),
        ([*files("{}/1.png"), "misc/1.png"], ["*/1.png", "misc/1.png"]),
        ([*files("{}.png"), "overview.png"], ["*.png", "overview.png"]),
        (["set_age.jpg", "set_hair.jpg", "mix_real_cfp_fp.jpg"], ["set_*.jpg", "mix_real_cfp_fp.jpg"]),
        (
            files("samples/style/{}.png", "first_generation/aligned/{}.png"),
            ["first_generation/aligned/*.png", "samples/style/*.png"],
        ),
        ([*files("images/{}.png"), "1.png"], ["images/*.png", "1.png"]),
        ([*files("images/{}.png"), "Assets/[1].png"], ["images/*.png", "Assets/[[]1].png"]),
    ],
)
def test_other_images_are_groups_of_their_own(paths, expected):
    assert [group.pattern for group in group_images(paths)] == expected


def random_ids(alphabet, length, count=3_000):
    chance = random.Random(1)
    return ["".join(chance.choices(alphabet, k=length)) for _ in range(count)]


@pytest.mark.parametrize(
    "letters, length", [(ascii_uppercase, 10), (ascii_lowercase, 8), (ascii_letters, 12)]
)
def test_random_names_are_one_group_although_some_lack_digits_or_contain_a_keyword(letters, length):
    names = random_ids(letters + digits, length)
    assert any(map(str.isalpha, names))
    assert len(group_images([f"{name}.jpg" for name in names])) == 1


def test_keyword_with_the_length_and_letters_of_the_random_names_sets_its_image_apart():
    paths = [f"{name}.png" for name in (*random_ids(ascii_lowercase + digits, 8), "original")]
    assert [len(group.paths) for group in group_images(paths)] == [3_000, 1]


def test_words_beside_random_names_still_set_images_apart():
    ids = random_ids(ascii_uppercase + digits, 8, count=200)
    paths = [*(f"{name}{end}.png" for name in ids for end in ("", "_mask")), "overview.png"]
    assert [group.pattern for group in group_images(paths)] == ["*.png", "*_mask.png", "overview.png"]


def test_many_groups_are_cut_short():
    assert describe_groups([("a", 1_000)] * 10).endswith("a (1,000) and 2,000 more")
