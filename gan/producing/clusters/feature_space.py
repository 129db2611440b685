"""Project faces onto the leading principal components of their features, the space in which they are clustered.

The components are fitted to the images being clustered, or to a sample if there are many. This needs no
downloaded weights and no real face. For pixels, Euclidean distance in this space is pixel distance without the
components that are mostly noise.
"""

import math
import tempfile
from typing import Any, Protocol

import numpy as np
from numpy.typing import DTypeLike, NDArray

from facechain.gan.real_faces.datasets import Pixels

FIT_SAMPLE = 20_000
CHUNK_IMAGES = 8_192
POINTS_IN_MEMORY_BYTES = 256 * 2**20
"""Size limit for keeping the images' features or PCA coordinates in memory. Larger arrays go to a temporary file."""

MIN_ROWS_PER_COMPONENT = 4
"""PCA uses SciPy's partial eigensolver only if its matrix has at least this many rows per wanted component.

That solver computes only the wanted components, which pays off when they are few.
"""

Floats = NDArray[np.float32]


class SlicedImages(Protocol):
    """Images (N, H, W, 3) that are read a slice at a time, such as an array or a reader of a file."""

    def __len__(self) -> int: ...

    def __getitem__(self, wanted: slice, /) -> Pixels: ...


def project(images: SlicedImages, mean: Floats, basis: Floats) -> Floats:
    """Project images onto the principal components, reading them in chunks. The result has shape (N, C)."""
    points: Floats = allocate((len(images), len(basis)), np.float32)
    for start in range(0, len(images), CHUNK_IMAGES):
        centred = pixel_rows(images[start : start + CHUNK_IMAGES])
        centred -= mean
        points[start : start + len(centred)] = centred @ basis.T
    return points


def pixel_rows(images: Pixels) -> Floats:
    """Return a new array (N, D) with one row of pixel values per image, scaled to [0, 1].

    The array can be huge, so callers modify it in place.
    """
    flat: Floats = np.divide(images.reshape(len(images), -1), np.float32(255), dtype=np.float32)
    return flat


def allocate(shape: tuple[int, ...], dtype: DTypeLike) -> NDArray[Any]:
    """Return an uninitialised array, which is backed by a temporary file if it is large."""
    if (size_bytes := math.prod(shape) * np.dtype(dtype).itemsize) <= POINTS_IN_MEMORY_BYTES:
        return np.empty(shape, dtype=dtype)
    with tempfile.TemporaryFile(buffering=0) as file:  # the mapping keeps the nameless file alive
        # Claim the space now. If the disk filled up under a sparse mapping, SIGBUS would end the process.
        try:
            while (left_bytes := size_bytes - file.tell()) > 0:
                file.write(bytes(min(left_bytes, 2**20)))
        except OSError as error:
            raise OSError(error.errno, error.strerror, tempfile.gettempdir()) from error
        return np.memmap(file, dtype=dtype, mode="r+", shape=shape)


def principal_components(images: SlicedImages, components: int) -> tuple[Floats, Floats, float]:
    """Fit PCA to at most `FIT_SAMPLE` images. Return mean (D,), basis (C, D) and the share of variance explained."""
    step = max(1, -(-len(images) // FIT_SAMPLE))
    return fit_components(pixel_rows(images[::step]), components)


def fit_components(centred: Floats, components: int) -> tuple[Floats, Floats, float]:
    """Fit PCA to rows (N, D), which are centred in place. The result is that of `principal_components`."""
    mean = centred.mean(axis=0, dtype=np.float64).astype(np.float32)
    centred -= mean
    kept = min(components, *centred.shape)
    wide = centred.shape[0] <= centred.shape[1]
    products = centred @ centred.T if wide else centred.T @ centred
    variances, directions = _leading_eigenvectors(products.astype(np.float64), kept)
    if wide:
        directions = (centred.T @ directions.astype(np.float32)).astype(np.float64)
        directions /= np.maximum(np.linalg.norm(directions, axis=0), 1e-12)
        rounding = len(products) * np.finfo(np.float32).eps * variances[0]
        directions[:, variances <= rounding] = 0
    basis = directions.T
    signs = np.sign(basis[np.arange(kept), np.abs(basis).argmax(axis=1)])
    oriented = basis * np.where(signs == 0, 1, signs)[:, None]
    total = float(np.trace(products))
    explained = float(variances.clip(min=0).sum() / total) if total > 0 else 1.0
    return mean, oriented.astype(np.float32), explained


def _leading_eigenvectors(
    products: NDArray[np.float64], count: int
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return a symmetric matrix's `count` largest eigenvalues (C,), descending, and their eigenvectors (D, C).

    If they are few, computing only these takes a fifth of the time of a full decomposition.
    """
    if count * MIN_ROWS_PER_COMPONENT > len(products) or not products.any():
        values, vectors = np.linalg.eigh(products)
    else:
        from scipy.sparse.linalg import eigsh

        start = np.random.Generator(np.random.Philox(0)).standard_normal(len(products))
        values, vectors = eigsh(products, k=count, which="LA", v0=start)
    order = np.argsort(values)[::-1][:count]
    return values[order], vectors[:, order]
