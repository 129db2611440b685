"""Derives the generator's latent vector for one image from the batch seed and the image's index.

Indices share no random number generator state, so dropping one image never changes another, and an auditor
can compute the vector of a single image. All arithmetic is on integers, and the resulting floats are exact.

Source: ``docs/protocol.md``, section "Latents". SHAKE-256 is FIPS 202; the sum of twelve uniform variables
has the Irwin-Hall distribution (mean 6, variance 1).
"""

import hashlib
import sys
from array import array

LATENT_TAG = b"facechain/latent/v1"
UNIFORMS_PER_VALUE = 12
UNIFORM_BYTES = 2
OFFSET = UNIFORMS_PER_VALUE * 0xFFFF // 2
"""Subtracted from each component of a latent vector to centre it on zero.

A component is the sum of twelve uniform 16-bit integers, and this is the mean of that sum: 393,210.
"""

SCALE = 65_536
"""Divisor that turns an integer latent component into a float. The result is exact in float32 (19 significant bits)."""

SEED_BYTES = 32
MAX_INDEX = 2**32 - 1


def latent_stream(seed: bytes, index: int, dimension: int) -> bytes:
    """Return the pseudorandom bytes from which the latent vector of image ``index`` in a batch is computed.

    They are the SHAKE-256 of the batch's seed and the index. Each of the vector's ``dimension`` components
    gets 24 bytes, which are read as twelve big-endian 16-bit integers.

    Raises:
        ValueError: the seed is not 32 bytes, the index does not fit a u32, or the dimension is below 1.
    """
    if len(seed) != SEED_BYTES:
        raise ValueError(f"seed: expected {SEED_BYTES} bytes, got {len(seed)}")
    if not 0 <= index <= MAX_INDEX:
        raise ValueError(f"generator index: expected 0 to {MAX_INDEX}, got {index}")
    if dimension < 1:
        raise ValueError(f"latent dimension: expected at least 1, got {dimension}")
    message = LATENT_TAG + seed + index.to_bytes(4, "big")
    return hashlib.shake_256(message).digest(UNIFORMS_PER_VALUE * UNIFORM_BYTES * dimension)


def latent_integers(seed: bytes, index: int, dimension: int) -> array[int]:
    """Return the generator's latent vector for image ``index`` of a batch, as ``dimension`` integers.

    Each is the sum of twelve pseudorandom 16-bit integers, minus the mean of such a sum. Divided by 65,536
    (:data:`SCALE`), the components are approximately N(0, 1) and lie within [-6, 6].
    """
    uniforms = array("H")
    uniforms.frombytes(latent_stream(seed, index, dimension))
    if sys.byteorder == "little":
        uniforms.byteswap()
    return array(
        "i",
        (
            sum(uniforms[start : start + UNIFORMS_PER_VALUE]) - OFFSET
            for start in range(0, len(uniforms), UNIFORMS_PER_VALUE)
        ),
    )
