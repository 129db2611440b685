"""Derives the input of a portrait generator from a seed, an image's index and the user's options.

A registered image is reproduced with this module, so its results must never change. Other rules need another
sampling name. docs/protocol.md specifies them.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from ...media.portraits.labels import GLASSES_ONE_IN, INFANTS, PortraitRequest, portrait_request
from ...media.portraits.options import MAX_PER_PERSON, SAMPLING, PortraitOptions
from ..model.latents import latent_batch
from ..model.portrait_code import ATTRIBUTES, COLUMNS, DIMENSION, PERSON

__all__ = [
    "GLASSES_ONE_IN",
    "INFANTS",
    "MAX_PER_PERSON",
    "SAMPLING",
    "PortraitOptions",
    "PortraitRequest",
    "portrait_codes",
    "portrait_request",
]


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
