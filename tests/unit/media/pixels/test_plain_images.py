import io
import random

import numpy as np
import pytest
from PIL import Image

from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.pixels.plain_images import pixel_hashes
from facechain.media.pixels.plain_jpeg import decode_plain_jpeg
from facechain.media.verdict.examine_group import hash_group
from facechain.media.verdict.examine_image import AuditedImage, examine_image


def encoded(size=(21, 13), mode="RGB", kind="JPEG", seed=0, **options):
    samples, file = (
        np.random.default_rng(seed).integers(256, size=(*size[::-1], 3), dtype=np.uint8),
        io.BytesIO(),
    )
    Image.fromarray(samples).convert(mode).save(file, kind, **options)
    return file.getvalue()


def rotated():
    exif = Image.Exif()
    exif[0x0112] = 6
    return encoded(exif=exif)


@pytest.mark.parametrize(
    "options", [{}, {"mode": "L"}, {"optimize": True}, {"subsampling": 0}, {"restart_marker_blocks": 1}]
)
def test_plain_jpeg_has_the_pixels_of_the_general_decoder(options):
    data = encoded(**options)
    assert decode_plain_jpeg(data).tobytes() == decode_image(data).rgb


def test_jpeg_with_anything_unusual_is_left_to_the_general_decoder():
    plain = encoded()
    files = [rotated(), encoded(comment="a prompt"), encoded(progressive=True), encoded(mode="CMYK")]
    files += [encoded(size=(257, 256)), encoded(size=(16_385, 1)), plain + plain, plain + b"x", plain[:-9]]
    files += [plain[:-2] + b"\xff\xfe\0\4hi\xff\xd9", plain[:20] + b"stray" + plain[20:], b""]
    assert list(map(decode_plain_jpeg, files)) == [None] * len(files)


def test_damaged_jpeg_is_accepted_only_with_the_pixels_of_the_general_decoder():
    chance, original, accepted = random.Random(1), encoded(), 0
    for _ in range(400):
        at = chance.randrange(len(original))
        data = original[:at] + chance.choice([b"", b"\0", b"\xff", chance.randbytes(1)]) + original[at + 1 :]
        if (image := decode_plain_jpeg(data)) is not None:
            accepted += 1
            assert image.tobytes() == decode_image(data).rgb
    assert 50 < accepted < 350


def test_group_has_the_results_of_single_files_and_leaves_invalid_ones_out():
    files = [encoded(size, seed=seed) for seed in range(6) for size in ((112, 112), (64, 32), (130, 7))]
    files += [rotated(), encoded(kind="WEBP"), encoded(kind="PNG", mode="RGBA")]
    expected = {position: examine_image(data, "name") for position, data in enumerate(files)}
    files += [files[0][:900], b""]
    found = hash_group([("name", data) for data in files])
    assert {position: AuditedImage(**values) for position, values in found.items()} == expected
    assert pixel_hashes(files) == {position: image.pixel_hash for position, image in expected.items()}
