"""Transparent, 16-bit and animated images: their samples, and what their pixel hash does and does not depend on."""

import io

import numpy as np
import pytest
from PIL import Image

from facechain.media.pixels import full_depth_frame as samples_module
from facechain.media.pixels.frames import read_frames
from facechain.media.pixels.pixel_hashing import (
    ImageRejected,
    decode_as_displayed,
    decode_if_rotated,
    decode_image,
    is_lossy,
    pixel_hash,
)
from support.image_files import apng_of, png_of, tiff_of


@pytest.fixture(autouse=True)
def several_strips(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(samples_module, "STRIP_PIXELS", 70)


def noise(channels: int, dtype: type = np.uint8, seed: int = 1) -> np.ndarray:
    return np.random.default_rng(seed).integers(1, np.iinfo(dtype).max, (10, 22, channels), dtype=dtype)


def saved(coding: str, *frames: np.ndarray, **options: object) -> bytes:
    first, *others = map(Image.fromarray, frames)
    file = io.BytesIO()
    first.save(file, coding, save_all=bool(others), append_images=others, lossless=True, **options)
    return file.getvalue()


def hash_of(data: bytes) -> bytes:
    return pixel_hash(decode_image(data))


def frames_of(data: bytes) -> list[list]:
    return [frame.samples().tolist() for frame in read_frames(data)]


def as_colour(samples: np.ndarray) -> np.ndarray:
    return samples if samples.shape[2] > 2 else samples[..., [0, 0, *range(samples.shape[2])]]


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
@pytest.mark.parametrize("channels", [1, 2, 3, 4])
def test_every_bit_of_a_png_is_read_and_hashed(channels: int, dtype: type) -> None:
    samples = noise(channels, dtype)
    assert frames_of(png_of(samples)) == [as_colour(samples).tolist()]
    hashes = {hash_of(png_of(samples)), hash_of(png_of(as_colour(samples)))}
    assert len(hashes) == 1
    for channel in range(channels):
        changed = samples.copy()
        changed[-1, -1, channel] ^= 1
        hashes.add(hash_of(png_of(changed)))
    assert len(hashes) == 1 + channels


@pytest.mark.parametrize("deflate", [False, True])
@pytest.mark.parametrize("order", ["<", ">"])
@pytest.mark.parametrize("channels", [3, 4])
def test_a_tiff_of_16_bits_has_the_hash_of_its_png(channels: int, order: str, deflate: bool) -> None:
    samples = noise(channels, np.uint16)
    assert hash_of(tiff_of(samples, order=order, deflate=deflate)) == hash_of(png_of(samples))
    lying = tiff_of(np.rot90(samples), order=order, deflate=deflate, tags={274: 6})
    assert hash_of(lying) == hash_of(png_of(samples))


def test_premultiplied_alpha_is_undone() -> None:
    data = tiff_of(np.array([[[1_000, 0, 13_107, 13_107]]]), tags={338: 1})
    assert frames_of(data) == [[[[5_000, 0, 65_535, 13_107]]]]


def test_16_bits_in_planes_are_refused_rather_than_cut() -> None:
    with pytest.raises(ImageRejected, match="image-depth"):
        decode_image(tiff_of(noise(3, np.uint16), deflate=True, tags={284: 2}))


def test_a_cut_out_keeps_its_hash_when_hidden_colours_are_rewritten() -> None:
    cut_out = noise(4)
    cut_out[:5, :, 3] = 0
    cleaned = cut_out.copy()
    cleaned[:5] = 0
    files = [png_of(cut_out), png_of(cleaned), saved("WEBP", cut_out), saved("TIFF", cut_out)]
    files += [png_of(cut_out.astype(np.uint16) * 257), png_of(cut_out.astype(np.uint16) << 8)]
    found = {(pixel_hash(pixels), pixels.rgb) for pixels in map(decode_image, files)}
    assert len(found) == 1
    assert frames_of(png_of(cut_out)) == [cut_out.tolist()]


def test_rgb_is_the_image_on_white_but_the_hash_is_not() -> None:
    on_white = Image.new("RGB", (22, 10), "white")
    on_white.paste(Image.fromarray(noise(4)), mask=Image.fromarray(noise(4)))
    data = png_of(noise(4))
    assert decode_image(data).rgb == decode_as_displayed(data).rgb == on_white.tobytes()
    assert hash_of(data) != hash_of(png_of(np.asarray(on_white)))


@pytest.mark.parametrize("depth", [1, 2, 4, 8, 16])
def test_the_colour_key_of_grey_is_transparent_at_every_depth(depth: int) -> None:
    dtype = np.uint16 if depth == 16 else np.uint8
    grey, full = np.array([[[0], [1], [2**depth - 1]]], dtype), np.iinfo(dtype).max
    alpha = np.where(grey == 1, 0, full).astype(dtype)
    expected = np.dstack([grey * (full // (2**depth - 1)), alpha])
    assert hash_of(png_of(grey, depth=depth, key=[1])) == hash_of(png_of(expected))


def test_a_colour_key_of_16_bits_must_match_in_all_of_them() -> None:
    data = png_of(np.array([[[256, 2, 3], [257, 2, 3]]], np.uint16), key=[257, 2, 3])
    assert frames_of(data) == [[[[256, 2, 3, 65_535], [257, 2, 3, 0]]]]


@pytest.mark.parametrize("coding", ["PNG", "GIF"])
def test_a_transparent_palette_entry_is_alpha(coding: str) -> None:
    picture, file = Image.fromarray(noise(3)).quantize(8), io.BytesIO()
    picture.info["transparency"] = 3
    picture.save(file, coding)
    assert hash_of(file.getvalue()) == hash_of(png_of(np.asarray(picture.convert("RGBA"))))
    assert decode_image(file.getvalue()).samples_hash is not None


@pytest.mark.parametrize("coding", ["PNG", "WEBP", "GIF", "TIFF"])
def test_an_animation_has_one_hash_in_every_lossless_format(coding: str) -> None:
    first, second, third = (noise(3, seed=seed) & 0xC0 for seed in range(3))
    expected = hash_of(apng_of([(frame, {}) for frame in (first, second, second, third)]))
    data = saved(coding, first, second, third, duration=70)
    assert hash_of(data) == expected
    assert decode_image(data).rgb == first.tobytes()
    assert [frame.duration_ms for frame in read_frames(data)] == [None if coding == "TIFF" else 70] * 3
    assert not is_lossy(data)
    others = [(first,), (first, second), (first, third, second), (first, second, third ^ 0x40)]
    assert len({expected, *(hash_of(saved(coding, *frames)) for frames in others)}) == 5


def test_an_animation_in_which_nothing_moves_is_a_still() -> None:
    assert hash_of(apng_of([(noise(3), {})] * 2)) == hash_of(png_of(noise(3)))


def test_later_frames_and_alpha_of_an_avif_count() -> None:
    files = [saved("AVIF", noise(4), noise(4, seed=seed)) for seed in (2, 3)]
    assert hash_of(files[0]) != hash_of(files[1])
    assert [frame.samples().shape for frame in read_frames(files[0])] == [(10, 22, 4)] * 2


def test_a_thumbnail_page_of_a_tiff_does_not_count() -> None:
    picture, small, file = Image.fromarray(noise(3)), Image.new("RGB", (2, 2)), io.BytesIO()
    small.encoderinfo = {"tiffinfo": {254: 1}}
    picture.save(file, "TIFF", save_all=True, append_images=[small])
    assert hash_of(file.getvalue()) == hash_of(png_of(noise(3)))


@pytest.mark.parametrize("dtype, scale", [(np.uint8, 1), (np.uint16, 257)])
def test_frames_of_a_png_are_composed_as_its_specification_says(dtype: type, scale: int) -> None:
    def row(*pixels: list[int]) -> np.ndarray:
        return np.array([pixels], dtype) * dtype(scale)

    red, clear, faint_blue, green = [255, 0, 0, 255], [0] * 4, [0, 0, 255, 51], [0, 255, 0, 255]
    frames = [
        (row(red, clear), {}),
        (row(faint_blue, faint_blue), {"blend": 1, "dispose": 2}),
        (row(green), {"left": 1, "dispose": 1}),
        (row(faint_blue), {}),
    ]
    expected = [row(green, green), row(red, clear), row([204, 0, 51, 255], faint_blue), row(red, green)]
    expected.append(row(faint_blue, clear))
    data = apng_of(frames, default=row(green, green))
    assert frames_of(data) == [frame.tolist() for frame in expected]
    assert [frame.duration_ms for frame in read_frames(data)] == [None, 40, 40, 40, 40]


def test_a_damaged_later_frame_is_refused() -> None:
    data = apng_of([(noise(3), {}), (noise(3, seed=2), {})])
    outside = apng_of([(noise(3), {}), (noise(3), {"left": 1})])
    for damaged in (data[:-100], data[: data.rindex(b"fcTL") - 4], outside):
        with pytest.raises(ImageRejected, match="image-damaged"):
            decode_image(damaged)


@pytest.mark.parametrize("coding", ["PNG", "WEBP"])
@pytest.mark.parametrize("orientation", range(1, 9))
def test_every_orientation_is_turned_as_pillow_turns_it(orientation: int, coding: str) -> None:
    from PIL.ImageOps import exif_transpose

    exif = Image.Exif()
    exif[0x0112] = orientation
    data = saved(coding, noise(3), exif=exif)
    shown = decode_as_displayed(data)
    assert shown.rgb == exif_transpose(Image.open(io.BytesIO(data))).tobytes()
    assert decode_if_rotated(data) == (None if orientation == 1 else shown)
