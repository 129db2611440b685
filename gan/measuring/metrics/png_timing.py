"""Time PNG encoding, decoding and hashing.

These are the nearest equivalents of the "encode" and "decode" times in Ul Ghani et al. 2024, the paper that
facechain implements.
"""

import time
from collections.abc import Callable
from dataclasses import asdict, dataclass

from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import Record, Records
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.pixels.pixel_hashing import Pixels as DecodedImage
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.media.pixels.png_encoding import encode_png

IMAGES_MAX = 1_000
"""Maximum number of images on which PNG encoding is timed. More would not change the mean."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CodecTimes:
    """Mean CPU time per image, on one thread, for PNG encoding, decoding and hashing."""

    images: int
    png_encode_ms: float
    png_decode_ms: float
    png_bytes: int
    commit_ms: float
    """Mean milliseconds per image to compute pixel and file hashes, batch records and their Merkle root."""

    def to_json(self) -> dict[str, object]:
        return asdict(self)


def measure_codec(images: Pixels) -> CodecTimes:
    """Time PNG encoding, decoding and hashing on at most `IMAGES_MAX` uint8 images (N, H, W, 3), after a warm-up."""
    taken = images[:IMAGES_MAX]
    decode_image(encode_png(taken[0]))
    files, encode = _timed(lambda: [encode_png(image) for image in taken])
    decoded, decode = _timed(lambda: [decode_image(data) for data in files])
    _, commit = _timed(lambda: _commit(decoded, files))
    count = len(taken)
    return CodecTimes(
        images=count,
        png_encode_ms=round(encode * 1000 / count, 4),
        png_decode_ms=round(decode * 1000 / count, 4),
        png_bytes=round(sum(map(len, files)) / count),
        commit_ms=round(commit * 1000 / count, 4),
    )


def _commit(decoded: list[DecodedImage], files: list[bytes]) -> bytes:
    records = (
        Record(
            pixel_hash=pixel_hash(image),
            file_hash=sha256(data),
            generator_index=index,
            cluster=0,
        )
        for index, (image, data) in enumerate(zip(decoded, files, strict=True))
    )
    return Records.of(records).root()


def _timed[Result](work: Callable[[], Result]) -> tuple[Result, float]:
    started = time.thread_time()
    result = work()
    return result, time.thread_time() - started
