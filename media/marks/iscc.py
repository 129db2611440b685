"""Computes an image's ISCC code (ISO 24138), a standard fingerprint of its content.

A C2PA manifest includes the code, so that the manifest can be found again after it was stripped from the
file. C2PA calls this a soft binding.

The values equal those of ISCC's own tools. The image is preprocessed here, because iscc-sdk would also
install tools for video, audio and office documents; only the codes themselves come from a library.

Source: IEP-0020 and IEP-0004 of the ISCC Foundation; the border trim of iscc-sdk 0.9.7.
"""

import base64
from contextlib import suppress
from typing import Any, Final

from PIL import Image, ImageOps

from facechain.media.pixels.open_image import open_with_pillow
from facechain.media.pixels.pixel_hashing import Pixels

from .iscc_parser import is_featureless

FINGERPRINT_BITS: Final = 256
FINGERPRINT_SIDE: Final = 32
SPECIFICATION: Final = "https://ieps.iscc.codes/iep-0020/"

BORDER_TOLERANCE: Final = 16
"""When plain borders are trimmed off an image, how far a border pixel may differ from the top left pixel.

The limit applies to each colour channel, on a scale of 0 to 255.
"""
BORDERS_MAX: Final = 16
_PADDING_BYTES: Final = 8
"""Spare bytes in a C2PA manifest's fingerprint entry, so that it can later be re-encoded at the same length."""


def describe_binding(
    pixels: Pixels, file: bytes | None, *, shown: Image.Image | None = None
) -> dict[str, Any]:
    """Return the C2PA manifest entry ("soft binding") that holds an image's ISCC fingerprints.

    The caller adds the field `alg`, which names the algorithm. `file` is the image file that will receive the
    manifest. Without it, only the pixels are fingerprinted, and not the file's bytes. `shown` is that file
    decoded to RGB, which saves decoding it again.
    """
    from facechain import __version__

    if file is None:
        value = fingerprint(pixels)
    else:
        value = soft_binding(file) if shown is None else _joined(_image_code(shown), file)
    return {
        # C2PA's library takes JSON, which has no bytes. `finish_manifest` converts the two lists.
        "blocks": [{"scope": {}, "value": list(value)}],
        "pad": [0] * _PADDING_BYTES,
        "bindingMetadata": {
            "informationalUrl": SPECIFICATION,
            "io.iscc.generator": {"name": "facechain", "version": __version__},
        },
    }


def soft_binding(file: bytes) -> bytes:
    """Return the three ISCC fingerprints of an image file, concatenated.

    They match similar-looking images (Image-Code), similar bytes (Data-Code) and identical bytes
    (Instance-Code). The first is omitted if the image is too plain to be told from others.
    """
    with open_with_pillow(file) as image:
        return _joined(_image_code(_as_displayed(image)), file)


def _joined(image_code: bytes, file: bytes) -> bytes:
    import iscc_lib

    units = (
        image_code,
        _unit(iscc_lib.gen_data_code_v0(file, FINGERPRINT_BITS)["iscc"]),
        _unit(iscc_lib.gen_instance_code_v0(file, FINGERPRINT_BITS)["iscc"]),
    )
    return b"".join(unit for unit in units if not is_featureless(unit))


def fingerprint(pixels: Pixels) -> bytes:
    """Return an image's perceptual fingerprint in the ISCC standard (its Image-Code): a 2-byte header and 256 bits.

    Any EXIF rotation must already have been applied to the pixels.
    """
    return _image_code(pixels.to_pillow())


def _as_displayed(image: Image.Image) -> Image.Image:
    """Apply the EXIF orientation and convert to RGB, flattening any transparency onto white."""
    image.load()
    with suppress(Exception):  # damaged EXIF leaves the image unrotated
        ImageOps.exif_transpose(image, in_place=True)
    if image.mode not in {"RGBA", "LA"} and not (image.mode == "P" and image.has_transparency_data):
        image.info.pop("transparency", None)  # iscc-sdk ignores a colour key
        return image if image.mode == "RGB" else image.convert("RGB")
    layer = image.convert("RGBA")
    page = Image.new("RGB", image.size, "white")
    page.paste(layer, mask=layer)
    return page


def _image_code(image: Image.Image) -> bytes:
    import iscc_lib

    grey = _without_borders(image).convert("L").resize((FINGERPRINT_SIDE,) * 2, Image.Resampling.BICUBIC)
    return _unit(iscc_lib.gen_image_code_v0(grey.tobytes(), FINGERPRINT_BITS)["iscc"])


def _without_borders(image: Image.Image) -> Image.Image:
    """Repeatedly crop away nearly uniform borders, as iscc-sdk does."""
    for _ in range(BORDERS_MAX):
        box = _content_box(image, BORDER_TOLERANCE)
        if box is None:
            break
        sides_cut = sum(edge != outer for edge, outer in zip(box, (0, 0, *image.size), strict=True))
        # A band on one side alone may be a sky. It is a border only if half the tolerance finds the same band.
        if sides_cut == 0 or (sides_cut == 1 and box != _content_box(image, BORDER_TOLERANCE // 2)):
            break
        image = image.crop(box)
    return image


def _content_box(image: Image.Image, tolerance: int) -> tuple[int, int, int, int] | None:
    """Return the bounding box of the pixels that differ from the top left one by more than `tolerance`, if any do."""
    corner = image.crop((0, 0, 1, 1)).tobytes()
    differs = [abs(level - own) > tolerance for own in corner for level in range(256)]
    width, height = image.size
    edges = (
        (0, 0, width, 1),
        (0, 0, 1, height),
        (width - 1, 0, width, height),
        (0, height - 1, width, height),
    )
    if all(
        image.crop(edge).point(differs).getbbox() for edge in edges
    ):  # most images have no border, so the interior need not be read
        return 0, 0, width, height
    return image.point(differs).getbbox()


def _unit(code: str) -> bytes:
    letters = code.removeprefix("ISCC:")
    return base64.b32decode(letters + "=" * (-len(letters) % 8))
