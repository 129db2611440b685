"""Measures how bright the faces of portraits are."""

import numpy as np

LUMA = np.array([0.299, 0.587, 0.114])


def face_levels(images):
    """Return the mean highlights and the mean median of the faces in (N, 128, 128, 3) images, as levels of 255.

    A face is an ellipse of 80 by 110 pixels, and its highlights are the level that 0.5% of its pixels exceed.
    """
    y, x = np.indices((128, 128))
    levels = np.asarray(images)[:, np.hypot((x - 63.5) / 40, (y - 60) / 55) < 1] @ LUMA
    return np.quantile(levels, 0.995, axis=1).mean(), np.median(levels, axis=1).mean()
