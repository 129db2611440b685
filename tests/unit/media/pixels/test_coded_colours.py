"""Colour spaces that are stated by code points are converted to sRGB."""

import numpy as np
import pytest
from PIL import PngImagePlugin

from facechain.media.anonymization.strip_metadata import CODES_UNKNOWN, HDR_REDUCED, read_bare
from support.photographs import file_of

WHITE, RED, SHADOW = (250, 250, 250), (200, 40, 40), (30, 30, 30)
CASES = {
    "PQ": (9, 16, [(148, 148, 148), (122, 80, 67), (52, 52, 52)], [WHITE, RED, SHADOW]),
    "HLG": (9, 18, [(191, 191, 191), (97, 97, 97)], [WHITE, (100, 100, 100)]),
    "P3": (12, 13, [(184, 55, 49), (30, 30, 30)], [RED, SHADOW]),
}


def coded(colours, form, primaries, transfer):
    image = np.tile(np.uint8(colours).repeat(32, axis=0), (32, 1, 1))
    if form == "HEIF":
        pytest.importorskip("pillow_heif").register_heif_opener()
        return file_of(image, form, quality=95, color_primaries=primaries, transfer_characteristics=transfer)
    if form == "AVIF":
        data = file_of(image, form, quality=95, speed=10)
        return data.replace(b"nclx\0\1\0\x0d", b"nclx" + bytes((0, primaries, 0, transfer)))
    chunks = PngImagePlugin.PngInfo()
    chunks.add(b"cICP", bytes((primaries, transfer, 0, 1)))
    return file_of(image, pnginfo=chunks)


@pytest.mark.parametrize("form", ["PNG", "HEIF", "AVIF"])
@pytest.mark.parametrize("space", CASES)
def test_hdr_and_wide_gamut_colours_look_the_same_in_srgb(space, form):
    primaries, transfer, stored, shown = CASES[space]
    image = read_bare(coded(stored, form, primaries, transfer))
    assert np.abs(image.rgb[16, 16::32] - np.array(shown)).max() <= 8
    assert image.notes == (() if space == "P3" else (HDR_REDUCED,))
    assert np.abs(read_bare(image.encode()).rgb[16, 16::32] - np.array(shown)).max() <= 10


def test_an_unknown_colour_space_is_left_with_a_note():
    image = read_bare(coded([RED], "PNG", 10, 17))
    assert (tuple(image.rgb[0, 0]), image.notes) == (RED, (CODES_UNKNOWN,))
