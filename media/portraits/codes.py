"""Derives the input of a portrait generator from a seed, an image's index and the user's options.

A registered image is reproduced with this module, so its results must never change. Other rules need another
sampling name. docs/protocol.md specifies them, and `gan.models.portrait_code` explains the parts of a code.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.latent_vectors import OFFSET, SCALE, UNIFORMS_PER_VALUE, latent_stream

from .labels import PortraitRequest, portrait_request
from .options import ATTRIBUTES, PortraitOptions
from .varieties import IDENTITY_SIZES, MAX_JITTER, PART_SIZES, UNIT, VARIETIES

PERSON: Final = slice(0, 96)
IDENTITY: Final = slice(0, PART_SIZES[0])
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
    return (_latent_integers(seed, indices, dimension) / SCALE).astype(np.float32)


def portrait_codes(
    seed: bytes, indices: Sequence[int], options: PortraitOptions
) -> tuple[NDArray[np.float32], list[PortraitRequest]]:
    """Return the generator's input (N, DIMENSION) for the images `indices`, and what each row requests.

    It mixes the latent vector of the person's number with that of the image's index, as the variety says.
    """
    variety, sixteenth = VARIETIES[options.variety], SCALE // UNIT
    requests = [portrait_request(seed, index, options) for index in indices]
    person = _latent_integers(seed, [request.person for request in requests], REQUESTED.start)
    drawn = _latent_integers(seed, indices, DIMENSION + PERSON.stop)
    # The start of an image's latent vector is also the person of that number, so later values take its place.
    image = np.hstack([drawn[:, DIMENSION:], drawn[:, SCENE]])
    codes = np.empty((len(indices), DIMENSION), dtype=np.int64)
    codes[:, : REQUESTED.start] = (
        person * np.repeat(variety.person, PART_SIZES) + image * np.repeat(variety.image, PART_SIZES)
    ) // UNIT
    for code, request in zip(codes, requests, strict=True):
        if limits := variety.identity_limits.get(request.attributes["skin"]):
            largest = np.repeat(limits, IDENTITY_SIZES) * sixteenth
            code[IDENTITY] = code[IDENTITY].clip(-largest, largest)
        for label in request.attributes.items():
            for column, shift in variety.label_shifts.get(label, {}).items():
                code[column] += shift * sixteenth
    for column, shift in variety.shifts.items():
        codes[:, column] += shift * sixteenth
    for name, column in COLUMNS.items():
        numbers = {value: number * UNIT for value, number in ATTRIBUTES[name].items()}
        numbers.update(variety.values.get(name, {}))
        codes[:, column] = [numbers[request.attributes[name]] * sixteenth for request in requests]
    for name, weight in variety.jitter.items():
        jitter = drawn[:, COLUMNS[name]] * weight // UNIT
        codes[:, COLUMNS[name]] += jitter.clip(-MAX_JITTER * sixteenth, MAX_JITTER * sixteenth)
    return (codes / SCALE).astype(np.float32), requests


def _latent_integers(seed: bytes, indices: Sequence[int], dimension: int) -> NDArray[np.int64]:
    streams = b"".join(latent_stream(seed, index, dimension) for index in indices)
    uniforms = np.frombuffer(streams, dtype=">u2").reshape(len(indices), dimension, UNIFORMS_PER_VALUE)
    return np.asarray(uniforms.sum(axis=2, dtype=np.int64) - OFFSET)
