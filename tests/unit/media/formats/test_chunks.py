"""Chunks, segments and boxes are found without a decoder, and within limits."""

import io
import zlib

import pytest
from PIL import Image, PngImagePlugin

from facechain.consensus.base.errors import DecodeError
from facechain.media.formats import chunks
from facechain.media.formats.png_text import INFLATED_BYTES_MAX, decode_profile, png_texts


def saved(form, **options):
    file = io.BytesIO()
    Image.effect_noise((64, 48), 60).convert("RGB").save(file, form, **options)
    return file.getvalue()


def with_chunks(*added):
    data = saved("PNG")
    return data[:-12] + b"".join(added) + data[-12:]


def test_a_png_is_its_chunks_and_ends_with_the_last_one():
    data = saved("PNG")
    found = list(chunks.png_chunks(data + b"a trailer of some length"))
    assert data[8:] == b"".join(chunks.png_chunk(item.name, bytes(item.content)) for item in found)
    assert found[-1].end == len(data)


def test_a_webp_is_its_chunks_with_their_padding():
    data = saved("WEBP", xmp=b"odd")
    found = list(chunks.webp_chunks(data + b"a trailer of some length"))
    assert [item.name for item in found] == [b"VP8X", b"VP8 ", b"XMP "]
    assert chunks.webp_file(chunks.webp_chunk(item.name, bytes(item.content)) for item in found) == data


def test_segments_are_found_past_scans_restarts_and_fill_bytes():
    data = saved("JPEG", progressive=True, restart_marker_blocks=1)
    late = b"\xff\xff" + chunks.jpeg_segment(chunks.COMMENT, b"\xff\xd9 late")
    found = list(chunks.jpeg_segments(data[:-2] + late + data[-2:] + data))
    assert [item.name for item in found].count(chunks.START_OF_SCAN) == 10
    assert found[-2].content == b"\xff\xd9 late"
    assert (found[-1].name, found[-1].end) == (chunks.END_OF_IMAGE, len(data) + len(late))


def test_boxes_may_have_a_long_size_or_run_to_the_end():
    data = chunks.media_box(b"ftyp", b"a") + b"\0\0\0\1long" + (17).to_bytes(8) + b"b" + b"\0\0\0\0lastc"
    found = [(item.name, bytes(item.content)) for item in chunks.media_boxes(data)]
    assert found == [(b"ftyp", b"a"), (b"long", b"b"), (b"last", b"c")]


@pytest.mark.parametrize(
    "walk, start, part",
    [
        (chunks.png_chunks, bytes(8), chunks.png_chunk(b"teSt", b"")),
        (chunks.webp_chunks, b"RIFF\xff\xff\xff\xffWEBP", chunks.webp_chunk(b"test", b"")),
        (chunks.jpeg_segments, b"\xff\xd8", chunks.jpeg_segment(chunks.COMMENT, b"")),
        (chunks.media_boxes, b"", chunks.media_box(b"free", b"")),
    ],
)
def test_too_many_parts_are_refused_and_a_cut_file_is_not(walk, start, part):
    with pytest.raises(DecodeError, match=str(chunks.CHUNKS_MAX)):
        sum(1 for _ in walk(start + part * chunks.CHUNKS_MAX))
    assert len(list(walk(start + part + part[:1]))) == 1


def test_text_of_all_three_kinds_is_read():
    info = PngImagePlugin.PngInfo()
    info.add_text("plain", "café")
    info.add_text("packed", "two", zip=True)
    info.add_itxt("international", "三", "ja", "訳")
    info.add_itxt("both", "四", zip=True)
    found = {item.keyword: item.text for item in png_texts(saved("PNG", pnginfo=info)) if item.is_complete}
    assert found == {"plain": "café", "packed": "two", "international": "三", "both": "四"}


def test_all_text_of_a_file_shares_one_limit():
    large = chunks.png_chunk(b"zTXt", b"large\0\0" + zlib.compress(bytes(INFLATED_BYTES_MAX * 3 // 4)))
    found = list(png_texts(with_chunks(large, large, large, chunks.png_chunk(b"tEXt", b"plain\0text"))))
    assert [item.is_complete for item in found] == [True, False, False, True]
    assert sum(len(item.value) for item in found[:3]) == INFLATED_BYTES_MAX


def test_a_raw_profile_is_read_from_its_hex_digits():
    chunk = chunks.png_chunk(b"tEXt", b"Raw profile type xmp\0\nxmp\n       3\n6162\n63\n")
    (found,) = png_texts(with_chunks(chunk))
    assert (found.profile_type, decode_profile(found.value)) == ("xmp", b"abc")


@pytest.mark.parametrize("lossless", [False, True])
def test_a_webp_is_bare_only_if_nothing_stands_beside_its_pixels(lossless):
    data = saved("WEBP", lossless=lossless)
    assert chunks.is_bare_webp(data)
    assert not chunks.is_bare_webp(saved("WEBP", lossless=lossless, xmp=b"odd"))
    assert not chunks.is_bare_webp(chunks.webp_file([data[12:], chunks.webp_chunk(b"XMP ", b"")]))
    assert not chunks.is_bare_webp(saved("PNG"))
