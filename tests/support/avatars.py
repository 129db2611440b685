"""Copies of a portrait as people meet them: cut round, aligned for face recognition, or on a page."""

import io

import cv2
import numpy as np
from PIL import Image, ImageDraw, ImageFont, ImageOps

from facechain.media.pixels.pixel_hashing import Pixels


def pixels(image):
    """Return an image as it is decoded, with transparent areas on white."""
    flat = Image.new("RGB", image.size, "white")
    flat.paste(image, mask=image if image.mode == "RGBA" else None)
    return Pixels(width=flat.width, height=flat.height, rgb=flat.tobytes(), media_type="")


def jpeg(image, quality=80):
    file = io.BytesIO()
    image.save(file, "JPEG", quality=quality)
    return Image.open(file).convert("RGB")


def rounded(face, radius=0.5, colour=None, side=128):
    """Cut off the corners, which become transparent unless a colour is given."""
    mask, cut = Image.new("L", (4 * side,) * 2), face.resize((side, side), Image.Resampling.LANCZOS)
    ImageDraw.Draw(mask).rounded_rectangle((0, 0, 4 * side - 1, 4 * side - 1), 4 * side * radius, 255)
    if colour is not None:
        return Image.composite(cut, Image.new("RGB", cut.size, colour), mask.reduce(4))
    cut.putalpha(mask.reduce(4))
    return cut


def aligned(face, step=0.73 - 0.04j, origin=8 + 30j, border=cv2.BORDER_CONSTANT):
    """Return a crop of 112 pixels that has the face's point z = x + iy at `step * z + origin`."""
    matrix = np.array([[step.real, -step.imag, origin.real], [step.imag, step.real, origin.imag]])
    return Image.fromarray(cv2.warpAffine(np.asarray(face), matrix, (112, 112), borderMode=border))


def profile(avatar, photographs, *, top=200, ring=0, colours=("#f0f2f5", "white")):
    """Return a page with a banner, text and two further images. With `top` below 180, the avatar overlaps the banner."""
    page = Image.new("RGB", (720, 560), colours[0])
    page.paste(colours[1], (60, 0, 660, 560))
    page.paste(ImageOps.fit(photographs[0], (600, 180)), (60, 0))
    page.paste(ImageOps.fit(photographs[1], (240, 160)), (170, 380))
    other = rounded(photographs[2], side=56)
    page.paste(other, (90, 380), other)
    pen = ImageDraw.Draw(page)
    for line in (210, 240, 270):
        pen.text((270, line), "Joined in May. Writes about trains.", "grey", ImageFont.load_default(18))
    if ring:
        pen.ellipse(
            (90 - ring, top - ring, 89 + avatar.width + ring, top - 1 + avatar.height + ring), colours[1]
        )
    page.paste(avatar, (90, top), avatar.convert("RGBA"))
    return page


def sheet(faces, gap, columns=3):
    pitch = 128 + gap
    page = Image.new("RGB", (columns * pitch + gap, len(faces) // columns * pitch + gap), "white")
    for at, face in enumerate(faces):
        page.paste(face.resize((128, 128)), (gap + at % columns * pitch, gap + at // columns * pitch))
    return page
