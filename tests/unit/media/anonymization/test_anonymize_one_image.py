"""Files as cameras and editors write them: the result shows the same, without faces and without anything else."""

import itertools
import json
import shutil
import struct
import subprocess

import numpy as np
import pytest
from PIL import Image, ImageCms, PngImagePlugin, features

from facechain.media.anonymization import anonymize_image
from facechain.media.anonymization.strip_metadata import PROFILE_UNUSABLE, REDUCED
from facechain.media.formats.identification import format_of
from facechain.media.marks.origin_label import PROPERTY, OriginLabel, read_origin_label
from facechain.media.metadata.blocks import find_packets
from facechain.media.metadata.xmp import properties
from facechain.media.pixels.limits import ImageRejected
from support.image_files import png_of
from support.photographs import DETECTOR, SKIN, file_of, opened, scene

SECRET = "Erika Mustermann"
PHOTO = scene(240, 180, (90, 50, 60))
FORMS = ["JPEG", "MPO", "PNG", "WEBP", "TIFF", "BMP", "GIF", *(["AVIF"] if features.check("avif") else [])]


def shown(data):
    return np.asarray(opened(data).convert("RGB")).astype(int)


def srgb_profile():
    return ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()


def with_everything(form):
    """Return the photograph with all metadata that the format takes, a second image and a trailer."""
    exif, text = Image.Exif(), PngImagePlugin.PngInfo()
    exif[0x013B] = SECRET
    exif.get_ifd(0x8825).update({1: "N", 2: (52.0, 31.0, 12.0)})
    text.add_text("Author", SECRET)
    xmp = f'<x:xmpmeta xmlns:x="adobe:ns:meta/"><mwg-rs:Name>{SECRET}</mwg-rs:Name></x:xmpmeta>'.encode()
    options = {
        "exif": exif.tobytes(),
        "xmp": xmp,
        "comment": SECRET,
        "pnginfo": text,
        "icc_profile": srgb_profile(),
    }
    if form == "MPO":
        options |= {"exif": exif, "save_all": True, "append_images": [Image.fromarray(PHOTO)]}
    trailer = b"" if form == "AVIF" else b"\0\0\0\x18ftypmp42" + SECRET.encode() + file_of(PHOTO, "JPEG")
    return file_of(PHOTO, form, **options) + trailer


@pytest.mark.parametrize("form", FORMS)
def test_only_the_pixels_around_the_face_pass_into_the_result(form):
    data = with_everything(form)
    done = anonymize_image(data, DETECTOR, steer=False)
    assert format_of(done.data) is format_of(data)
    assert [face.is_replaced for face in done.faces] == [True]
    assert SECRET.encode() in data
    assert SECRET.encode() not in done.data
    assert done.data.count(b"\xff\xd8\xff\xe0") == (form in {"JPEG", "MPO"})
    result = opened(done.data)
    assert not result.info.keys() & {"exif", "comment", "icc_profile", "mp", "Author"}
    assert {item.name for packet in find_packets(done.data) for item in properties(packet)} <= {PROPERTY}
    assert np.abs(shown(done.data) - PHOTO)[:, :60].mean() < 4
    assert np.abs(shown(done.data) - PHOTO)[65:105, 95:130].mean() > 10


@pytest.mark.parametrize("form", FORMS)
def test_result_says_that_it_is_anonymised(form):
    done = anonymize_image(file_of(PHOTO, form), DETECTOR, replace=False)
    assert read_origin_label(done.data) is OriginLabel.COVERED_FACES


@pytest.mark.skipif(not shutil.which("exiftool"), reason="exiftool is not installed")
def test_exiftool_finds_no_metadata(tmp_path):
    for form in FORMS:
        (tmp_path / f"in.{form}").write_bytes(with_everything(form))
        (tmp_path / f"out.{form}").write_bytes(anonymize_image(with_everything(form), DETECTOR).data)
    found = subprocess.run(
        ["exiftool", "-j", "-G1", "-a", "-ee", *tmp_path.iterdir()], capture_output=True, check=True
    )
    groups = {"in": set(), "out": set()}
    for file in json.loads(found.stdout):
        tags = file.keys() - {f"XMP-facechain:{PROPERTY}"}
        groups[file["System:FileName"].partition(".")[0]] |= {tag.partition(":")[0] for tag in tags}
    assert groups["in"] >= {"GPS", "ICC_Profile", "MPImage2"}
    structure = {
        "SourceFile",
        "ExifTool",
        "System",
        "File",
        "Composite",
        "JFIF",
        "PNG",
        "RIFF",
        "GIF",
        "IFD0",
    }
    assert groups["out"] <= structure | {"QuickTime", "Meta"}


@pytest.mark.parametrize("form", ["JPEG", "PNG", "WEBP", "TIFF"])
def test_the_orientation_is_applied_to_the_pixels(form):
    exif = Image.Exif()
    exif[0x0112] = 6
    done = anonymize_image(file_of(np.rot90(PHOTO), form, exif=exif.tobytes()), DETECTOR)
    assert (done.width, done.height, len(done.faces)) == (240, 180, 1)
    assert np.abs(shown(done.data) - PHOTO)[:, :60].mean() < 4


def profile(space, connection, tag, content):
    """Return an ICC profile with one tag (ICC.1:2001-04, section 6)."""
    head = struct.pack(
        ">I4xI4s4s4s12x4s28x3I",
        144 + len(content),
        0x2100000,
        b"scnr",
        space,
        connection,
        b"acsp",
        63190,
        65536,
        54061,
    )
    return head.ljust(128, b"\0") + struct.pack(">I4sII", 1, tag, 144, len(content)) + content


def test_colour_profiles_are_applied_and_dropped():
    swapped = srgb_profile().replace(b"rXYZ", b"_XYZ").replace(b"bXYZ", b"rXYZ").replace(b"_XYZ", b"bXYZ")
    linear = profile(b"GRAY", b"XYZ ", b"kTRC", b"curv" + bytes(8))
    ramp, identity = bytes(range(256)), struct.pack(">9i", *(65536 * np.eye(3, dtype=int).ravel()))
    corners = b"".join(
        bytes((0 if inks[3] else 255, 128, 128)) for inks in itertools.product((0, 1), repeat=4)
    )
    only_black = profile(
        b"CMYK", b"Lab ", b"A2B0", b"mft1\0\0\0\0\4\3\2\0" + identity + 4 * ramp + corners + 3 * ramp
    )
    for image, form, icc, expected in (
        (Image.new("RGB", (40, 30), (200, 100, 50)), "PNG", swapped, (50, 100, 200)),
        (Image.new("L", (40, 30), 128), "PNG", linear, (188, 188, 188)),
        (Image.new("CMYK", (40, 30), (255, 0, 0, 128)), "JPEG", only_black, (118, 118, 118)),
        (Image.new("CMYK", (40, 30), (255, 0, 0, 0)), "TIFF", None, (0, 255, 255)),
    ):
        done = anonymize_image(file_of(image, form, icc_profile=icc), DETECTOR)
        assert shown(done.data)[0, 0] == pytest.approx(expected, abs=3)
        assert (opened(done.data).info.get("icc_profile"), done.notes) == (None, ())
    assert anonymize_image(file_of(PHOTO, icc_profile=b"none"), DETECTOR).notes == (PROFILE_UNUSABLE,)


def test_grey_stays_grey_and_16_bits_become_8():
    small = PHOTO[40:120, 60:170]
    grey = anonymize_image(png_of(small[..., :1].astype(np.uint16) * 256 + 7), DETECTOR)
    assert (opened(grey.data).mode, grey.notes) == ("L", (REDUCED,))
    assert np.array_equal(opened(grey.data), small[..., 0])
    colour = anonymize_image(png_of(small.astype(np.uint16) * 256 + 7), DETECTOR)
    assert len(colour.faces) == 1
    assert np.array_equal(shown(colour.data)[:, :15], small[:, :15])


@pytest.mark.parametrize("form", ["PNG", "WEBP", "TIFF"])
def test_no_face_stays_under_or_in_the_transparency(form):
    image = scene(240, 180, (10, 50, 60), (90, 50, 60), (170, 50, 60))
    alpha = np.full((180, 240), 255, np.uint8)
    alpha[:, :70], alpha[:, 160:] = 0, 1
    alpha[80:90, 100:120] = 250
    done = anonymize_image(file_of(np.dstack((image, alpha)), form, lossless=True, exact=True), DETECTOR)
    result = np.asarray(opened(done.data))
    assert len(done.faces) == 2
    assert not (result[65:105, ..., :3] == SKIN).all(axis=2)[:, :60].any()
    assert (result[80:90, 100:120, 3] == 255).all()
    assert np.array_equal(result[:30, :, 3], alpha[:30])


@pytest.mark.parametrize("form", ["GIF", "PNG", "WEBP", "TIFF"])
def test_several_frames_or_pages_are_refused(form):
    data = file_of(scene(240, 180), form, save_all=True, append_images=[Image.fromarray(PHOTO)])
    with pytest.raises(ImageRejected, match="several frames or pages"):
        anonymize_image(data, DETECTOR)


def test_every_call_draws_another_face():
    assert anonymize_image(file_of(PHOTO), DETECTOR).data != anonymize_image(file_of(PHOTO), DETECTOR).data
