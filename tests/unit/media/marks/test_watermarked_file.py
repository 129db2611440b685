"""A file keeps its format, and everything else that it holds, when it gets a watermark."""

import io
import struct
import zlib
from functools import cache

import numpy as np
import pytest
from PIL import Image, ImageCms, ImageOps, JpegImagePlugin
from PIL.PngImagePlugin import PngInfo

from facechain.media.errors import MarkError
from facechain.media.formats import chunks
from facechain.media.formats.chunks import jpeg_segment, png_chunk
from facechain.media.formats.identification import PNG_SIGNATURE, format_of
from facechain.media.marks.mark_summary import read_marks
from facechain.media.marks.marker import MARKABLE
from facechain.media.marks.xmp_writer import put_packet
from facechain.media.metadata.blocks import find_packets
from facechain.media.metadata.jpeg_mpf_index import find_index, first_image_end
from facechain.media.pixels.frames import read_frames
from facechain.media.pixels.full_depth_frame import flatten
from facechain.media.pixels.open_image import ORIENTATION, open_with_pillow
from facechain.media.pixels.pixel_hashing import Pixels, decode_as_displayed, decode_image, is_lossy
from facechain.media.reencoding.reencode import WRITERS
from facechain.media.watermark import interface
from facechain.media.watermark.add_to_file import add_watermark
from facechain.media.watermark.interface import BUILT_IN_WATERMARKS
from facechain.media.watermark.reading import read_in_file
from support.marking import marker
from support.metadata import packet, portrait, saved, with_chunks, with_extended_xmp, with_segments

pytestmark = pytest.mark.slow

CODE = bytes(range(8))
PROFILE = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
SOFTWARE, EXIF_DIRECTORY, TAKEN = 0x0131, 0x8769, 0x9003
FACE = portrait(320).crop((0, 16, 320, 304))
FORMATS = [
    ("PNG", {}),
    ("JPEG", {}),
    ("WEBP", {"lossless": True}),
    ("WEBP", {}),
    ("TIFF", {}),
    ("AVIF", {"speed": 9}),
]


def watermarked(data):
    return add_watermark(data, CODE, BUILT_IN_WATERMARKS).data


@pytest.fixture(autouse=True, scope="module")
def _embed_equal_pixels_once():
    """Many of these files differ only in their format and metadata, and get the same watermark."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(interface, "embed", cache(interface.embed))
        yield


def opened(data):
    return Image.open(io.BytesIO(data))


def frames(data):
    return [(frame.samples(), frame.duration_ms) for frame in read_frames(data)]


def code_in(samples):
    rgb = flatten(np.asarray(samples))
    return BUILT_IN_WATERMARKS.read(
        Pixels(width=rgb.shape[1], height=rgb.shape[0], rgb=rgb.tobytes(), media_type="")
    )


def distance(one, other):
    return np.abs(np.asarray(one, float) - np.asarray(other, float)).mean()


def cut_out():
    """The face with clear corners and a soft edge."""
    image = FACE.copy()
    image.putalpha(Image.radial_gradient("L").resize(FACE.size).point(lambda level: (200 - level) * 8))
    return image


def exif_with(orientation):
    exif = Image.Exif()
    exif[SOFTWARE], exif[ORIENTATION] = "a program", orientation
    exif[EXIF_DIRECTORY] = {TAKEN: "2026:05:03 12:00:00"}
    return exif


@pytest.mark.parametrize("form, options", FORMATS)
def test_every_format_keeps_its_metadata_and_stands_as_it_did(form, options):
    xmp, exif = packet(attributes='tiff:Orientation="6"'), exif_with(6)
    lying = FACE.transpose(Image.Transpose.ROTATE_90)
    before = saved(form, lying, icc_profile=PROFILE, exif=exif.tobytes(), xmp=xmp, **options)
    before = put_packet(before, xmp) if form in {"PNG", "TIFF"} else before
    after = watermarked(before)
    assert (format_of(after), is_lossy(after), next(iter(find_packets(after)), b"")) == (
        format_of(before),
        is_lossy(before),
        xmp,
    )
    assert len(after) < 1.6 * len(before) or not is_lossy(before)
    with open_with_pillow(after) as picture:
        assert picture.info["icc_profile"] == PROFILE
        assert (picture.getexif()[SOFTWARE], picture.getexif()[ORIENTATION]) == ("a program", 6)
        assert picture.getexif().get_ifd(EXIF_DIRECTORY)[TAKEN] == "2026:05:03 12:00:00"
        upright = ImageOps.exif_transpose(picture).convert("RGB")
    assert distance(upright, FACE) < 4
    assert code_in(upright) == read_in_file(after, decode_image(after), BUILT_IN_WATERMARKS.read) == CODE


@pytest.mark.parametrize("orientation", [2, 3, 4, 5, 7, 8])
def test_every_orientation_is_read_as_it_is_displayed(orientation):
    after = watermarked(saved("PNG", FACE, exif=exif_with(orientation)))
    assert distance(opened(after), FACE) < 3
    assert code_in(ImageOps.exif_transpose(opened(after))) == CODE


def test_a_watermark_that_was_set_as_stored_is_still_read():
    data = saved("PNG", opened(watermarked(saved("PNG", FACE))), exif=exif_with(6))
    assert read_in_file(data, decode_image(data), BUILT_IN_WATERMARKS.read) == CODE


def test_a_png_keeps_its_chunks_and_trailer_and_reports_the_chunk_that_it_may_not_copy():
    info = PngInfo()
    info.add_text("parameters", "a face", zip=True)
    info.add_itxt("Copyright", "Example Lab")
    early = (
        png_chunk(b"gAMA", bytes(3) + b"\1")
        + png_chunk(b"cICP", b"\x0c\x0d\0\1")
        + png_chunk(b"ownS", b"unsafe")
    )
    late = png_chunk(b"tEXt", b"workflow\0{}") + png_chunk(b"owns", b"safe")
    before = (
        with_chunks(saved("PNG", FACE, pnginfo=info, dpi=(300, 300)), early=early, late=late) + b"trailer"
    )
    with marker() as mark:
        after = mark.mark(before, CODE)
    old, new = (
        [(item.name, bytes(item.content)) for item in chunks.png_chunks(data)]
        for data in (before, after.data)
    )
    assert {name for name, content in old if (name, content) not in new} == {b"IDAT", b"ownS"}
    assert ["'ownS' chunk was removed" in note for note in after.notes] == [True]
    assert after.data.endswith(b"trailer")


def test_a_palette_becomes_rgb_with_its_profile_and_background():
    image = FACE.quantize(64)
    before = saved("PNG", image, icc_profile=PROFILE)
    at = before.index(b"IDAT") - 4
    after = add_watermark(before[:at] + png_chunk(b"bKGD", b"\2") + before[at:], CODE)
    assert (opened(after.data).mode, opened(after.data).info["icc_profile"]) == ("RGB", PROFILE)
    assert png_chunk(b"bKGD", struct.pack(">HHH", *image.getpalette()[6:9])) in after.data
    assert "palette to RGB" in after.notes[0]


@pytest.mark.parametrize(
    "form, mode",
    [("PNG", "L"), ("PNG", "LA"), ("JPEG", "L"), ("JPEG", "CMYK"), ("TIFF", "L"), ("TIFF", "CMYK")],
)
def test_grey_stays_grey_and_inks_stay_inks(form, mode):
    image = FACE.convert(mode)
    if mode == "CMYK":
        image = Image.merge(
            mode, (*image.split()[:3], Image.linear_gradient("L").resize(FACE.size).point(lambda v: v // 2))
        )
    after = add_watermark(saved(form, image, icc_profile=PROFILE, compression="tiff_lzw"), CODE)
    assert (opened(after.data).mode, opened(after.data).info["icc_profile"]) == (mode, PROFILE)
    assert distance(opened(after.data), image) < 3
    assert BUILT_IN_WATERMARKS.read(decode_image(after.data)) == CODE


@pytest.mark.parametrize("form, options", FORMATS[:1] + FORMATS[2:5])
def test_transparency_stays_exactly(form, options):
    after = watermarked(saved(form, cut_out(), **options))
    assert opened(after).getchannel("A").tobytes() == cut_out().getchannel("A").tobytes()
    assert BUILT_IN_WATERMARKS.read(decode_as_displayed(after)) == CODE


def test_a_transparent_colour_becomes_an_alpha_channel():
    image = FACE.copy()
    image.paste((0, 255, 0), (0, 0, 40, 40))
    after = add_watermark(saved("PNG", image, transparency=(0, 255, 0)), CODE)
    assert (np.asarray(opened(after.data))[..., 3] == 0).sum() == 40 * 40
    assert after.notes == ("Its transparency is now stored as an alpha channel.",)


def test_an_image_that_is_all_transparent_is_refused():
    with pytest.raises(MarkError, match="without a watermark"):
        watermarked(saved("PNG", Image.new("RGBA", FACE.size)))


def test_16_bits_stay():
    samples = np.asarray(FACE).astype(np.uint16) << 8 | np.random.default_rng(1).integers(
        0, 256, (288, 320, 3), np.uint16
    )
    rows = b"".join(b"\0" + row.astype(">u2").tobytes() for row in samples)
    header = png_chunk(b"IHDR", struct.pack(">IIBBBBB", *FACE.size, 16, 2, 0, 0, 0))
    colour = PNG_SIGNATURE + header + png_chunk(b"IDAT", zlib.compress(rows)) + png_chunk(b"IEND", b"")
    grey = Image.fromarray(samples[..., 1])
    for before in (colour, saved("PNG", grey), saved("TIFF", grey, compression="tiff_lzw")):
        ((old, _),), ((new, _),) = frames(before), frames(watermarked(before))
        assert new.dtype == np.uint16
        assert ((new.astype(int) - old) % 257 == 0).mean() > 0.98, "the fine detail is the original's"
        assert code_in(new) == CODE


@pytest.mark.parametrize("form, options", [*FORMATS[:1], ("PNG", {"default_image": True}), *FORMATS[2:]])
def test_every_frame_stays_with_its_timing_and_has_the_watermark(form, options):
    moved = FACE.copy()
    moved.paste((200, 40, 40), (101, 33, 121, 53))
    more = {
        "save_all": True,
        "append_images": [moved, ImageOps.mirror(FACE)],
        "duration": [40, 70, 250],
        "loop": 3,
    }
    before = saved(form, FACE, **more, **options)
    after = watermarked(before)
    assert opened(after).info.get("loop") == opened(before).info.get("loop")
    assert len(frames(after)) == opened(after).n_frames == 3
    for (old, old_ms), (new, new_ms) in zip(frames(before), frames(after), strict=True):
        assert (new_ms, code_in(new)) == (old_ms, CODE)
        assert distance(flatten(new), flatten(old)) < 4


@pytest.mark.parametrize(
    "options", [{"quality": 80}, {"quality": 92, "subsampling": 0, "progressive": True}, {"keep_rgb": True}]
)
def test_a_jpeg_keeps_its_quality(options):
    before = saved("JPEG", portrait(512), **options)
    after = add_watermark(before, CODE)
    old, new = opened(before), opened(after.data)
    assert (new.quantization, new.info, after.notes) == (old.quantization, old.info, ())
    assert JpegImagePlugin.get_sampling(new) == JpegImagePlugin.get_sampling(old)
    assert len(after.data) < 1.35 * len(before)


def test_a_coarse_jpeg_gets_the_finer_steps_that_the_watermark_needs():
    after = add_watermark(saved("JPEG", FACE, quality=10), CODE)
    assert BUILT_IN_WATERMARKS.read(decode_image(after.data)) == CODE
    assert "higher quality" in after.notes[0]


def test_a_jpeg_keeps_its_segments_and_trailer():
    iptc = jpeg_segment(chunks.APP13, b"Photoshop 3.0\0" + b"8BIM\4\4\0\0\0\0\0\x08\x1c\2\x74\0\3Lab")
    added = iptc + jpeg_segment(chunks.COMMENT, b"a comment") + jpeg_segment(b"\xe7", b"a maker's own")
    before = with_segments(with_extended_xmp(packet(), FACE), added) + b"trailer"
    kept = before[: before.index(b"\xff\xdb")]
    after = watermarked(before)
    assert after.startswith(kept)
    assert after.endswith(b"\xff\xd9trailer")


@pytest.mark.parametrize("code", [None, CODE])
def test_a_gain_map_is_where_the_index_of_the_signed_file_says(code):
    before = saved("MPO", FACE, save_all=True, append_images=[FACE.convert("L").reduce(4)])
    gain_map = before[first_image_end(before) :]
    with marker() as mark, marker("Other AG") as other:
        once = mark(before, code)
        twice = other(once)
    for after in (once, twice):
        first, second = opened(after).mpinfo[0xB002]
        assert first["Size"] == len(after) - len(gain_map)
        assert after[find_index(after).start + 8 + second["DataOffset"] :] == gain_map
        assert read_marks(after)["manifest"]["state"] == "valid"


def test_a_webp_keeps_unknown_chunks():
    before = saved("WEBP", FACE, xmp=packet())
    own = chunks.webp_chunk(b"OWNS", b"odd")
    with marker() as mark:
        assert own in mark(chunks.webp_file([before[12:], own]), CODE)


def test_an_avif_keeps_its_colour_space():
    before = saved("AVIF", FACE, speed=9).replace(b"nclx\0\1\0\x0d", b"nclx\0\x0c\0\x10")
    assert b"nclx\0\x0c\0\x10" in watermarked(before)


@pytest.mark.parametrize("size", [(256, 256), (480, 283)])
def test_an_opaque_alpha_channel_does_not_strengthen_the_watermark_of_a_small_image(size):
    image = FACE.resize(size)
    plain, with_alpha = (watermarked(saved("PNG", image.convert(mode))) for mode in ("RGB", "RGBA"))
    assert decode_image(with_alpha).rgb == decode_image(plain).rgb


def test_every_format_that_can_be_marked_has_an_encoder():
    assert set(WRITERS) == set(MARKABLE)
