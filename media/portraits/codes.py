"""Derives the input of a portrait generator from a seed, an image's index and the user's options.

A registered image is reproduced with this module, so its results must never change. Other rules need another
sampling name. docs/protocol.md specifies them, and `gan.model.portrait_code` explains the parts of a code.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ...consensus.latent_vectors import OFFSET, SCALE, UNIFORMS_PER_VALUE, latent_stream
from .labels import PortraitRequest, portrait_request
from .options import ATTRIBUTES, PortraitOptions

PERSON: Final = slice(0, 96)
SCENE: Final = slice(PERSON.stop, 122)
REQUESTED: Final = slice(SCENE.stop, SCENE.stop + len(ATTRIBUTES))
DIMENSION: Final = REQUESTED.stop
COLUMNS: Final = {name: column for column, name in enumerate(ATTRIBUTES, REQUESTED.start)}
"""The column of each attribute in a code."""


def latent_batch(seed: bytes, indices: Sequence[int], dimension: int) -> NDArray[np.float32]:
    """Derive from `seed` the generator's input vector for each image number in `indices`.

    The result is float32 with the shape (len(indices), dimension). It matches the reference implementation,
    `consensus.latent_vectors`, bit for bit.

    Raises:
        ValueError: the seed is not 32 bytes, or an index or the dimension is out of range.
    """
    streams = b"".join(latent_stream(seed, index, dimension) for index in indices)
    uniforms = np.frombuffer(streams, dtype=">u2").astype(np.int32)
    sums = uniforms.reshape(len(indices), dimension, UNIFORMS_PER_VALUE).sum(axis=2) - OFFSET
    latents: NDArray[np.float32] = sums.astype(np.float32) / np.float32(SCALE)
    return latents


def portrait_codes(
    seed: bytes, indices: Sequence[int], options: PortraitOptions
) -> tuple[NDArray[np.float32], list[PortraitRequest]]:
    """Return the generator's input (N, DIMENSION) for the images `indices`, and what each row requests.

    The scene comes from the latent vector of the image's index, and the person from that of the person's number.
    """
    requests = [portrait_request(seed, index, options) for index in indices]
    codes = latent_batch(seed, indices, DIMENSION)
    codes[:, PERSON] = latent_batch(seed, [request.person for request in requests], DIMENSION)[:, PERSON]
    for name, column in COLUMNS.items():
        codes[:, column] = [ATTRIBUTES[name][request.attributes[name]] for request in requests]
    return codes, requests
