"""Searches the release filter's real faces on a GPU, and answers only where the CPU is certain to agree.

A GPU adds in another order than a CPU, so their similarities differ in the last bits. That difference has a bound.
If an answer could depend on it, there is none, and the filter does the CPU's own search. The same happens if the GPU
is full or fails. A filter's decisions therefore never depend on the device.
"""

import logging
from threading import Lock
from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray

from facechain.gan.base.device import explaining_gpu_failures, full_precision
from facechain.gan.base.errors import GpuUnavailableError
from facechain.gan.models.recognition.similarity import Floats, Numbers

SCORES_AT_ONCE: Final = 2**25
"""Limits the memory that the similarities take on the GPU."""
SPARE_NEIGHBOURS: Final = 16
"""How many more neighbours are found than were asked for, because the CPU may rank the last ones differently."""

_log = logging.getLogger(__name__)


class GpuSearch:
    """Compares probes (N, D) with galleries (M, D), whose rows have a length of at most 1. It is thread-safe.

    Each gallery is copied to the GPU `where` once, and must not change afterwards.
    """

    def __init__(self, where: torch.device) -> None:
        self._where, self._lock, self._has_failed = where, Lock(), False
        self._galleries: dict[int, tuple[Floats, torch.Tensor]] = {}

    def reaches(self, probes: Floats, gallery: Floats, threshold: float) -> NDArray[np.bool_] | None:
        """Return for each probe whether a similarity reaches `threshold`, or None if the CPU must decide."""
        found = self._highest(probes, gallery, 1)
        if found is None or (np.abs(found[0] - threshold) <= _tolerance(probes)).any():
            return None
        return found[0][:, 0] >= threshold

    def neighbours(self, probes: Floats, gallery: Floats, count: int) -> list[tuple[Numbers, int]] | None:
        """Return for each probe the rows that may be among the CPU's `count` most similar, or None if too many may.

        Each array comes with the number of its leading rows that are certain to be among them.
        """
        if len(gallery) < count + SPARE_NEIGHBOURS:
            return None
        if (found := self._highest(probes, gallery, count + SPARE_NEIGHBOURS)) is None:
            return None
        (scores, rows), margin = found, 2 * _tolerance(probes)
        is_possible = scores >= scores[:, [count - 1]] - margin
        if is_possible[:, -1].any():
            return None
        certain = (scores > scores[:, [count]] + margin).sum(axis=1).tolist()
        return [(own[mask], leading) for own, mask, leading in zip(rows, is_possible, certain, strict=True)]

    def _highest(self, probes: Floats, gallery: Floats, count: int) -> tuple[Floats, Numbers] | None:
        """Return each probe's `count` highest similarities, highest first, and their rows."""
        with self._lock:
            if self._has_failed or not len(probes):
                return None
            try:
                with explaining_gpu_failures():
                    scores, rows = self._search(probes, gallery, count)
            except GpuUnavailableError as error:
                self._give_up(error.message)
                return None
            # A variable of NVIDIA's libraries can force TF32, whatever PyTorch asks for.
            if not (
                np.abs(np.vecdot(probes, gallery[rows[:, 0]]) - scores[:, 0]) <= _tolerance(probes)
            ).all():
                self._give_up("the GPU does not compute in full precision")
                return None
            return scores, rows

    def _search(self, probes: Floats, gallery: Floats, count: int) -> tuple[Floats, Numbers]:
        if id(gallery) not in self._galleries:  # the entry keeps the array, so no other one gets its id
            self._galleries[id(gallery)] = gallery, torch.from_numpy(gallery).to(self._where)
        columns = self._galleries[id(gallery)][1].T
        parts = torch.split(torch.from_numpy(probes).to(self._where), max(1, SCORES_AT_ONCE // len(gallery)))
        with full_precision(self._where):
            found = [torch.mm(part, columns).topk(count) for part in parts]
        scores, rows = (torch.cat(each).cpu().numpy() for each in zip(*found, strict=True))
        return scores, rows

    def _give_up(self, reason: str) -> None:
        self._has_failed = True
        self._galleries.clear()
        _log.warning("warning: the release filter continues on the CPU, because %s", reason)


def _tolerance(probes: Floats) -> float:
    """Return the most by which two devices can differ in the similarity of two vectors of this dimension.

    In any order, the sum of D products is off by at most about D times half of float32's epsilon (Higham 2002,
    section 3.1). Both devices may be, and a little is added for the rounding of the lengths and of the threshold.
    """
    return float((probes.shape[1] + 8) * np.finfo(np.float32).eps)
