"""Clusterings whose every number a test can work out by hand."""

import numpy as np

from facechain.gan.producing.clusters.clustering import WITHHELD, Clustering


def clustering_of(points, labels, **fields):
    """Return a clustering of the given points, with each centroid at the mean of its members."""
    points, labels = np.array(points, np.float32), np.array(labels)
    return Clustering(
        labels=labels,
        centroids=np.array([points[labels == label].mean(axis=0) for label in range(labels.max() + 1)]),
        mean=np.arange(5, dtype=np.float32),
        basis=np.eye(points.shape[1], 5, dtype=np.float32),
        points=points,
        explained=0.75,
        **fields,
    )


def two_clusters(**fields):
    """Return clusters around x = 3 and x = 23, with the medoids 3 and 5. The withheld image 1 is on a centroid."""
    places = (0, 23, 7, 2, 20, 22, 25, 25)
    return clustering_of([(x, 1, 2) for x in places], [0, WITHHELD, 0, 0, 1, 1, 1, 1], **fields)
