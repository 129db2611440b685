"""Judges of what a face shows. They work on gradient histograms, and had no part in training the anonymizer."""

from functools import cache

import cv2
import dlib
import numpy as np
import torch
from sklearn.svm import SVC

from facechain.media.faces.crop_geometry_and_attributes import ATTRIBUTES, MASK, VALUES

from .figures import balanced_accuracy, percent

INNER_FACE = cv2.erode(MASK.astype(np.uint8), np.ones((5, 5), np.uint8), borderValue=0) > 0
"""The pixels of a crop whose gradients depend only on pixels inside the mask."""
RIDGE = 0.3
_hog_detector = cache(dlib.get_frontal_face_detector)


def gradient_histograms(crops, weights=None):
    """Return 12 directions in cells of 4x4 pixels, for the box around the face, so that hair cannot answer for it.

    `weights` scales the gradient at each pixel of a crop.
    """
    down, across = np.gradient(crops[:, 24:64, 16:48].mean(axis=3, dtype=np.float32), axis=(1, 2))
    angle, strength = np.arctan2(down, across), np.hypot(down, across)
    if weights is not None:
        strength *= weights[24:64, 16:48]
    cells = np.stack(
        [
            (strength * np.cos(angle - direction).clip(0) ** 8).reshape(-1, 10, 4, 8, 4).sum(axis=(2, 4))
            for direction in np.linspace(0, 2 * np.pi, 12, endpoint=False, dtype=np.float32)
        ],
        axis=3,
    )
    rows = np.sqrt(cells / (cells.sum(axis=3, keepdims=True) + 100)).reshape(len(crops), -1)
    return rows - rows.mean(axis=1, keepdims=True)


def inner_face_features(crops):
    return gradient_histograms(np.stack(crops), INNER_FACE)


def gaussian_kernel(rows, training):
    width = 2 * training.var(axis=0).sum()
    return torch.cdist(torch.from_numpy(rows), torch.from_numpy(training)).square_().div_(-width).exp_()


class AttributeJudges:
    """One support vector machine for each of CelebA's attributes, fitted to real training faces."""

    def __init__(self, crops, labels):
        known = np.isfinite(labels).all(axis=1)
        self.rows = gradient_histograms(crops[known])
        kernel = gaussian_kernel(self.rows, self.rows).numpy()
        self.machines = [
            SVC(C=3, kernel="precomputed", class_weight="balanced").fit(kernel, column)
            for column in labels[known].T
        ]

    def judge(self, crops, labels):
        """Return each attribute's balanced accuracy against the labels of the real faces; 50 is guessing."""
        known = np.isfinite(labels).all(axis=1)
        kernel = gaussian_kernel(gradient_histograms(crops[known]), self.rows).numpy()
        return {
            name: balanced_accuracy(machine.predict(kernel), truth)
            for name, machine, truth in zip(VALUES[ATTRIBUTES], self.machines, labels[known].T, strict=True)
        }


class KernelClassifier:
    """Kernel ridge regression on one-hot labels. If `balanced`, every class has the same total weight."""

    def __init__(self, rows, labels, *, balanced=True):
        self.rows = rows
        self.classes, index, counts = np.unique(labels, return_inverse=True, return_counts=True)
        targets = torch.eye(len(counts))[index] - 1 / len(counts)
        kernel = gaussian_kernel(rows, rows)
        kernel.diagonal().add_(torch.from_numpy(RIDGE * counts[index] / counts.mean()) if balanced else RIDGE)
        self.weights = torch.cholesky_solve(targets, torch.linalg.cholesky(kernel)).numpy()

    def predict(self, rows):
        return self.classes[(gaussian_kernel(rows, self.rows).numpy() @ self.weights).argmax(axis=1)]


def still_faces(crops):
    """Return the share of aligned crops in which dlib's HOG detector finds a face."""
    enlarged = (cv2.resize(crop, (160, 160), interpolation=cv2.INTER_CUBIC) for crop in crops)
    return percent([len(_hog_detector()(crop)) > 0 for crop in enlarged])
