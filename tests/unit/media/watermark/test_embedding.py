"""Watermarks are set where a picture can carry one, and hardly change it."""

import numpy as np
import pytest
from PIL import Image, ImageDraw

from facechain.media.errors import AlreadyWatermarkedError, MarkError
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed, embed_unchecked, without_watermark
from facechain.media.watermark.embedding_v1 import embed_v1
from facechain.media.watermark.reading import read_unmoved
from support.portrait import make_portrait, picture_of, pixels_of, saved_as_jpeg

CODE = bytes.fromhex("fedcba9876543210")


@pytest.mark.slow
@pytest.mark.parametrize("size", [(256, 256), (500, 300)])
def test_a_watermark_is_hardly_there_and_outlasts_a_jpeg_copy(size):
    before = make_portrait(*size)
    after = embed(before, CODE)
    change = np.frombuffer(after.rgb, np.uint8).astype(int) - np.frombuffer(before.rgb, np.uint8)
    assert np.mean(change**2) < 255**2 / 10 ** (41.5 / 10)
    assert read(saved_as_jpeg(picture_of(after), 50)).code == CODE
    assert embed(before, CODE) == after
    with pytest.raises(MarkError, match=f"already has a watermark .{CODE.hex()}"):
        embed(after, CODE)


def _change(before):
    after = embed(pixels_of(before), CODE)
    assert read(saved_as_jpeg(picture_of(after), 30)).code == CODE
    assert read(saved_as_jpeg(picture_of(after).crop((205, 154, 819, 614)), 75)).code == CODE
    return np.asarray(picture_of(after), int) - np.asarray(before)


@pytest.mark.slow
def test_it_is_weaker_in_a_sky():
    sky = np.linspace((70, 120, 210), (190, 215, 240), 768)[:, None].repeat(1024, axis=1)
    assert _change(Image.fromarray(sky.astype(np.uint8))).std() < 0.8, "1.2 at the full strength"


@pytest.mark.slow
def test_it_is_no_stronger_beside_a_line_than_elsewhere():
    drawing = Image.new("RGB", (1024, 768), (200, 200, 200))
    ImageDraw.Draw(drawing).line((0, 400, 1024, 400), "black", 3)
    change = _change(drawing)
    assert change[404:412].std() < 1.3 * change[:300].std()


@pytest.mark.parametrize("size", [(255, 300), (2600, 300)])
def test_pictures_that_are_too_small_or_too_long_are_refused(size):
    with pytest.raises(MarkError, match=f"{size[0]} x {size[1]}"):
        embed(make_portrait(*size), CODE)


def test_a_dense_texture_gets_a_watermark_that_is_strong_enough():
    noise = np.random.default_rng(1).integers(0, 2, (400, 400, 1), np.uint8).repeat(3, axis=2) * 255
    assert read(embed(pixels_of(Image.fromarray(noise)), CODE)).code == CODE


def test_line_art_on_white_paper_is_watermarked():
    drawing = Image.new("RGB", (512, 512), "white")
    for x, y, radius in np.random.default_rng(2).integers((0, 0, 5), (512, 512, 60), (120, 3)).tolist():
        ImageDraw.Draw(drawing).circle((x, y), radius, outline="black", width=3)
    assert read(saved_as_jpeg(picture_of(embed(pixels_of(drawing), CODE)), 75)).code == CODE


@pytest.mark.slow
def test_a_new_watermark_replaces_the_named_one_in_an_enlarged_crop_and_no_other():
    new, marked = bytes(8), embed_v1(picture_of(make_portrait(512)), CODE)
    with pytest.raises(AlreadyWatermarkedError) as caught:
        embed(pixels_of(marked), new, replaces=bytes(range(8)))
    assert caught.value.code == CODE
    cleared = without_watermark(pixels_of(marked.crop((40, 60, 460, 480)).resize((640, 640))), CODE)
    assert read(cleared) is None
    assert read(saved_as_jpeg(picture_of(embed(cleared, new)).crop((90, 20, 560, 490)), 75)).code == new


def _texture(seed, size):
    random = np.random.default_rng(seed)
    layers = (
        share
        * np.asarray(
            Image.fromarray(random.integers(256, size=(cells, cells, 3), dtype=np.uint8)).resize(size)
        )
        for cells, share in {4: 0.55, 12: 0.3, 48: 0.15}.items()
    )
    return Image.fromarray(sum(layers).astype(np.uint8))


@pytest.mark.slow
def test_trace_of_a_replaced_watermark_does_not_stop_an_edit():
    old = bytes([2]) * 8
    edit = embed_unchecked(_texture(11, (640, 448)), old)
    edit.paste(_texture(12, (260, 200)), (330, 60))
    assert read_unmoved(picture_of(without_watermark(pixels_of(edit), old)).convert("L")).code == old
    assert read(saved_as_jpeg(embed_unchecked(edit, CODE, replaces=old), 75)).code == CODE
