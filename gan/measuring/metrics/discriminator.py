"""Measure how well the discriminator tells held-out real faces from newly generated ones.

The figures are reported because the PPSA-GAN paper reports them. A discriminator that is fooled half of the
time shows only that the generator has caught up with it, not that the faces are realistic.

A relativistic loss trains only on differences of scores, so no fixed score separates real from fake. Half of
the images are then used to find the threshold at which both kinds of errors are equally frequent. The
confusion matrix is counted on the other half.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import torch
from numpy.typing import NDArray

from facechain.gan.base.device import Device
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels

from .results_and_intervals import normal_interval, wilson

BATCH = 256
ROC_POINTS = 101
AT_ZERO = "score 0"
AT_EQUAL_ERRORS = "equal errors on the other half of the images: the loss is relativistic"

Scores = NDArray[np.float64]


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscriminatorMetrics:
    """The discriminator's confusion matrix at `threshold`, and its ROC curve. Real is the positive class."""

    true_real: int
    false_fake: int
    """Number of real faces that the discriminator classified as fake."""
    false_real: int
    """Number of generated faces that the discriminator classified as real."""
    true_fake: int
    auc: float
    auc_interval: tuple[float, float]
    """The 95% confidence interval of the AUC (Hanley and McNeil 1982)."""
    scored: tuple[int, int]
    """The numbers of real and generated images from which `auc` and `roc` were computed."""
    threshold: float
    threshold_method: str
    roc: tuple[tuple[float, float], ...]
    """False and true positive rates at `ROC_POINTS` thresholds."""

    def to_json(self) -> dict[str, object]:
        """Return the confusion matrix and the metrics derived from it, with 95% Wilson intervals."""
        real, fake = self.true_real + self.false_fake, self.false_real + self.true_fake
        predicted_real, right = self.true_real + self.false_real, self.true_real + self.true_fake
        precision, recall = _share(self.true_real, predicted_real), _share(self.true_real, real)
        return {
            "held_out_real": real,
            "fresh_fakes": fake,
            "confusion": {
                "real": {"real": self.true_real, "fake": self.false_fake},
                "fake": {"real": self.false_real, "fake": self.true_fake},
            },
            "accuracy": _with_interval(right, real + fake),
            "precision": _with_interval(self.true_real, predicted_real),
            "recall": _with_interval(self.true_real, real),
            "f1": round(2 * precision * recall / (precision + recall), 4) if precision + recall > 0 else 0.0,
            "auc": {
                "value": round(self.auc, 4),
                "interval": [round(bound, 4) for bound in self.auc_interval],
                "real": self.scored[0],
                "fakes": self.scored[1],
            },
            "threshold": round(self.threshold, 4),
            "threshold_method": self.threshold_method,
            "roc": [[round(x, 4), round(y, 4)] for x, y in self.roc],
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse the output of `to_json`. Other input raises KeyError, TypeError or ValueError."""
        matrix = value["confusion"]
        return cls(
            true_real=int(matrix["real"]["real"]),
            false_fake=int(matrix["real"]["fake"]),
            false_real=int(matrix["fake"]["real"]),
            true_fake=int(matrix["fake"]["fake"]),
            auc=float(value["auc"]["value"]),
            auc_interval=(float(value["auc"]["interval"][0]), float(value["auc"]["interval"][1])),
            scored=(int(value["auc"]["real"]), int(value["auc"]["fakes"])),
            threshold=float(value["threshold"]),
            threshold_method=str(value["threshold_method"]),
            roc=tuple((float(x), float(y)) for x, y in value["roc"]),
        )


def evaluate_discriminator(
    on_real: Scores, on_fake: Scores, *, relativistic: bool = False
) -> DiscriminatorMetrics:
    """Compute the confusion matrix and ROC curve from the discriminator's scores of real and generated faces.

    By default, a score above 0 counts as real. A discriminator trained with a `relativistic` loss has no such
    fixed threshold. Half of the images are then used to choose one, and the confusion matrix is computed on
    the other half. The ROC curve and its area always use all images.
    """
    from sklearn.metrics import roc_auc_score, roc_curve

    truth = np.concatenate([np.ones(len(on_real)), np.zeros(len(on_fake))])
    scores = np.concatenate([on_real, on_fake])
    false_rate, true_rate, _ = roc_curve(truth, scores)
    grid = np.linspace(0, 1, ROC_POINTS)
    at = np.searchsorted(false_rate, grid, side="right") - 1
    auc = float(roc_auc_score(truth, scores))
    threshold, method = 0.0, AT_ZERO
    counted = (on_real, on_fake)
    if relativistic:
        threshold, method = equal_errors(on_real[::2], on_fake[::2]), AT_EQUAL_ERRORS
        counted = (on_real[1::2], on_fake[1::2])
    real, fake = (int((values > threshold).sum()) for values in counted)
    return DiscriminatorMetrics(
        true_real=real,
        false_fake=len(counted[0]) - real,
        false_real=fake,
        true_fake=len(counted[1]) - fake,
        auc=auc,
        auc_interval=_auc_interval(auc, len(on_real), len(on_fake)),
        scored=(len(on_real), len(on_fake)),
        threshold=threshold,
        threshold_method=method,
        roc=tuple(zip(grid.tolist(), true_rate[at].tolist(), strict=True)),
    )


def equal_errors(on_real: Scores, on_fake: Scores) -> float:
    """Return the discriminator score at which real and generated faces are misclassified equally often.

    `on_real` and `on_fake` are the discriminator's scores for the two kinds of faces.
    """
    candidates = np.unique(np.concatenate([on_real, on_fake]))
    missed = np.searchsorted(np.sort(on_real), candidates, side="right") / len(on_real)
    passed = 1 - np.searchsorted(np.sort(on_fake), candidates, side="right") / len(on_fake)
    return float(candidates[np.abs(missed - passed).argmin()])


def _auc_interval(area: float, real: int, fakes: int) -> tuple[float, float]:
    """Return Hanley and McNeil's 95% interval for an AUC, given the sizes of both classes."""
    above, below = area / (2 - area), 2 * area**2 / (1 + area)
    spread = (area * (1 - area) + (real - 1) * (above - area**2) + (fakes - 1) * (below - area**2)) / (
        real * fakes
    )
    low, high = normal_interval(area, math.sqrt(max(spread, 0.0)))
    return max(0.0, low), min(1.0, high)


@torch.inference_mode()
def discriminator_scores(discriminator: torch.nn.Module, images: Pixels, device: Device) -> Scores:
    """Return the discriminator's scores (N,) of (N, H, W, 3) uint8 images; positive means real."""
    batches = []
    for start in range(0, len(images), BATCH):
        batch = torch.from_numpy(np.ascontiguousarray(images[start : start + BATCH].transpose(0, 3, 1, 2)))
        scaled = batch.to(device.torch_device).float().div_(HALF_RANGE).sub_(1.0)
        batches.append(discriminator(scaled).double().cpu().numpy())
    return np.concatenate(batches)


def _share(part: int, whole: int) -> float:
    return part / whole if whole else 0.0


def _with_interval(part: int, whole: int) -> dict[str, object]:
    low, high = wilson(part, whole)
    return {"value": round(_share(part, whole), 4), "interval": [round(low, 4), round(high, 4)]}
