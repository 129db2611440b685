"""The release filter makes the CPU's decisions when it searches on a GPU. The GPU is simulated."""

import numpy as np
import pytest
import torch

from facechain.gan.models.recognition.similarity import unit_rows
from facechain.gan.producing.filtering.gpu_search import GpuSearch
from facechain.gan.producing.filtering.release_filter import ReferenceFilter
from facechain.gan.real_faces.datasets import FaceSet, split_by_identity
from support.framed_faces import crops, surrounded
from support.pretend_cuda import A100, NEARLY_FULL, pretend_cuda

GPU = torch.device("cuda", 0)
GALLERY = unit_rows(np.random.default_rng(0).standard_normal((300, 128), np.float32))
PROBES = unit_rows(np.random.default_rng(1).standard_normal((9, 128), np.float32))
SCORES = PROBES @ GALLERY.T


def test_a_clear_threshold_is_decided_on_the_gpu(monkeypatch):
    monkeypatch.setattr("facechain.gan.producing.filtering.gpu_search.SCORES_AT_ONCE", 4 * len(GALLERY))
    threshold = float(np.sort(SCORES.max(axis=1))[3:5].mean())
    with pretend_cuda(A100):
        found = GpuSearch(GPU).reaches(PROBES, GALLERY, threshold)
    assert found.tolist() == (SCORES.max(axis=1) >= threshold).tolist()


@pytest.mark.parametrize("distance", [-1e-5, 0, 1e-5])
def test_a_score_near_the_threshold_is_left_to_the_cpu(distance):
    with pretend_cuda(A100):
        assert GpuSearch(GPU).reaches(PROBES, GALLERY, float(SCORES[2].max()) + distance) is None


def test_neighbours_that_tie_for_the_last_place_are_all_possible():
    ranked = np.argsort(-SCORES[0])
    with pretend_cuda(A100):
        ((rows, certain),) = GpuSearch(GPU).neighbours(
            PROBES[:1], np.vstack([GALLERY, GALLERY[ranked[3]]]), 4
        )
    assert rows[:certain].tolist() == ranked[:3].tolist()
    assert set(rows[certain:]) == {ranked[3], len(GALLERY)}


def test_too_many_ties_are_left_to_the_cpu():
    with pretend_cuda(A100):
        assert GpuSearch(GPU).neighbours(PROBES, GALLERY[[0] * 50], 4) is None


def test_a_full_gpu_is_given_up_with_one_warning(caplog):
    with pretend_cuda(NEARLY_FULL):
        search = GpuSearch(GPU)
        assert search.reaches(PROBES, GALLERY, 0.9) is None
        assert search.neighbours(PROBES, GALLERY, 4) is None
    assert caplog.text.count("continues on the CPU, because the GPU is out of memory") == 1


def test_a_gpu_that_rounds_its_factors_is_given_up(monkeypatch, caplog):
    multiply = torch.mm
    monkeypatch.setattr(torch, "mm", lambda *factors: multiply(*(each.half().float() for each in factors)))
    with pretend_cuda(A100):
        assert GpuSearch(GPU).reaches(GALLERY, GALLERY, 0.9) is None
    assert "does not compute in full precision" in caplog.text


@pytest.mark.slow
def test_the_filter_decides_as_on_the_cpu(monkeypatch):
    real, others = crops()[:210], crops()[210:230]
    names = tuple(map(str, range(len(real))))
    faces = FaceSet(images=real, names=names, identities=names, digest="", source="")
    release_filter = ReferenceFilter(*split_by_identity(faces, holdout_share=0.4), false_match_rate=1e-4)
    release_filter.add_moved_copies([real])
    release_filter.add_inner_faces([faces])
    moved = np.roll(real[:20], 2, axis=2)
    images = np.concatenate([others, real[:5], moved, moved[:, :, ::-1], surrounded(real[:10], 0)])
    expected = release_filter.check(images).accepted
    assert expected.any()
    assert (~expected & ~release_filter.finds_in_place(images)).any()
    assert (release_filter.finds_in_place(images) & ~release_filter.reaches_threshold(images)).any()
    with pretend_cuda(NEARLY_FULL):
        assert release_filter.check(images, GpuSearch(GPU)).accepted.tolist() == expected.tolist()
    monkeypatch.delattr("facechain.gan.producing.filtering.moved_copies.MovedCopies._best_correlation")
    monkeypatch.delattr("facechain.gan.producing.filtering.inner_faces.nearest")
    with pretend_cuda(A100):
        assert release_filter.check(images, GpuSearch(GPU)).accepted.tolist() == expected.tolist()
