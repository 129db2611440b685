"""Pictures that `mark` gave watermarks keep their seed and numbers, wherever in their folder the batch begins."""

import pytest

from facechain.client.batch.batch_reader import read_batch, read_images
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.media.watermark.registration_code import NUMBERING_FILE, Numbering
from support.pictures import make_picture

SEED = bytes(range(32))


@pytest.fixture
def folder(tmp_path):
    """Two numbered pictures, and one that came later."""
    (tmp_path / "marked" / "more").mkdir(parents=True)
    for number, name in enumerate(("a.png", "b.png", "more/c.png")):
        (tmp_path / "marked" / name).write_bytes(make_picture(number).data)
    numbering = Numbering(seed=SEED, numbers={}).renumbering(["x.png", "a.png", "more/c.png"])
    (tmp_path / "marked" / NUMBERING_FILE).write_bytes(numbering.encode())
    return tmp_path / "marked"


@pytest.mark.parametrize(
    "chosen, expected",
    [
        (".", {"a.png": 1, "b.png": 3, "more/c.png": 2}),
        ("..", {"marked/a.png": 1, "marked/b.png": 3, "marked/more/c.png": 2}),
        ("more", {"c.png": 2}),
        ("more/c.png", {"00000000.png": 2}),
    ],
)
def test_a_batch_has_the_seed_and_the_numbers_of_its_watermarks(folder, chosen, expected):
    batch = read_batch(folder / chosen)
    assert batch.seed == SEED
    indices = [record.generator_index for record in batch.records]
    assert dict(zip(batch.names, indices, strict=True)) == expected
    assert batch.left_out == ()


def test_listed_files_have_them_too_but_bytes_do_not(folder):
    elsewhere = folder.parent / "a.png"
    elsewhere.write_bytes(make_picture(9).data)
    batch = read_images([folder / "more" / "c.png", (folder / "a.png").read_bytes(), elsewhere])
    assert batch.seed == SEED
    assert [record.generator_index for record in batch.records] == [2, 3, 4]


def test_pictures_without_a_watermark_have_no_seed(folder):
    assert read_batch(folder / "b.png").seed is None


def test_each_image_has_the_seed_of_its_nearest_sidecar(folder):
    other = Numbering(seed=bytes(32), numbers={"c.png": 7})
    (folder / "more" / NUMBERING_FILE).write_bytes(other.encode())
    batch = read_batch(folder)
    assert batch.names == ("more/c.png", "a.png", "b.png")
    assert batch.seeds == ((1, other.seed), (1, SEED), (1, None))
    assert [record.generator_index for record in batch.records] == [7, 1, 8]


def test_a_damaged_numbering_is_refused(folder):
    for damaged in (b"{", b"[]", b'{"format": "facechain-watermarks-1", "seed": "00", "numbers": {}}'):
        (folder / NUMBERING_FILE).write_bytes(damaged)
        with pytest.raises(BatchRejected, match="a number for each image"):
            read_batch(folder)
