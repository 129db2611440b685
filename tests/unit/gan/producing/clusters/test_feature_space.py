"""The projection equals that of a singular value decomposition, however the images are sampled and chunked."""

import tempfile
from contextlib import nullcontext

import numpy as np
import pytest

from facechain.gan.producing.clusters import feature_space
from facechain.gan.producing.clusters.feature_space import (
    allocate,
    fit_components,
    principal_components,
    project,
)
from support.full_disk import file_size_limit

IMAGES = np.random.default_rng(0).integers(0, 256, (50, 2, 3, 3), dtype=np.uint8)


@pytest.mark.parametrize("shape", [(6, 20), (20, 6), (16, 20), (20, 16)])
@pytest.mark.parametrize("scale", [1e-3, 1e3])
def test_components_are_the_singular_vectors_with_their_largest_entry_positive(shape, scale):
    rows = np.random.default_rng(1).random(shape, np.float32) * scale
    _, sizes, vectors = np.linalg.svd(rows - rows.mean(axis=0))
    mean, basis, explained = fit_components(rows.copy(), 3)
    assert np.allclose(basis, [row * np.sign(max(row, key=abs)) for row in vectors[:3]], atol=1e-4)
    assert explained == pytest.approx((sizes[:3] ** 2).sum() / (sizes**2).sum(), abs=1e-5)
    assert mean.dtype == basis.dtype == np.float32


def test_identical_images_have_no_direction_and_lose_no_variance():
    _, basis, explained = principal_components(IMAGES[[0] * 8], 1)
    assert (basis.any(), explained) == (False, 1.0)


def test_the_sample_spans_all_images_and_every_chunk_is_projected(monkeypatch):
    monkeypatch.setattr(feature_space, "FIT_SAMPLE", 20)
    monkeypatch.setattr(feature_space, "CHUNK_IMAGES", 16)
    rows = IMAGES.reshape(50, -1) / 255
    mean, basis, _ = principal_components(IMAGES, 4)
    assert np.allclose(mean, rows[::3].mean(axis=0))
    points = project(IMAGES, mean, basis)
    assert np.allclose(points, (rows - mean) @ basis.T, atol=1e-5)
    assert points.dtype == np.float32


@pytest.mark.parametrize("rows, kind", [(5, np.ndarray), (6, np.memmap)])
def test_only_an_array_above_the_limit_goes_to_a_file(monkeypatch, rows, kind):
    monkeypatch.setattr(feature_space, "POINTS_IN_MEMORY_BYTES", 40)
    array = allocate((rows, 2), np.float32)
    assert (type(array), array.shape, array.dtype) == (kind, (rows, 2), np.float32)


def test_array_in_a_file_claims_its_space_at_once(monkeypatch, tmp_path):
    monkeypatch.setattr(feature_space, "POINTS_IN_MEMORY_BYTES", 40)
    with (tmp_path / "points").open("w+b") as file:
        monkeypatch.setattr(tempfile, "TemporaryFile", lambda **_: nullcontext(file))
        allocate((2**20,), np.float32)
    assert (tmp_path / "points").stat().st_blocks * 512 >= 2**22


def test_array_that_does_not_fit_on_the_disk_names_the_temporary_folder(monkeypatch):
    monkeypatch.setattr(feature_space, "POINTS_IN_MEMORY_BYTES", 40)
    with pytest.raises(OSError, match="File too large") as raised, file_size_limit(2**20):
        allocate((2**20,), np.float32)
    assert raised.value.filename == tempfile.gettempdir()
