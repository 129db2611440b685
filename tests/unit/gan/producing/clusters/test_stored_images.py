"""Images that are read from files one at a time give the clusters of the same images in memory."""

import numpy as np
import pytest

from facechain.gan.base.errors import DatasetError
from facechain.gan.producing.clusters import stored_images
from facechain.gan.producing.clusters.clustering import ClusteringOptions, cluster_images
from facechain.gan.producing.clusters.image_features import ClusterBy
from facechain.gan.producing.clusters.stored_images import open_stored_images
from support.faces import made_faces, png, write_folder

FACES = made_faces(people=4, per_person=1, side=72)
SEED = bytes(range(32))


@pytest.mark.parametrize("by, described", [(ClusterBy.PIXELS, 0), (ClusterBy.FACE, 4)])
def test_a_folder_and_an_array_give_the_clusters_of_their_images(tmp_path, by, described):
    options, progress = ClusteringOptions(clusters=2, by=by).for_portraits(), []
    expected = cluster_images(FACES.images, options=options, seed=SEED)
    np.save(tmp_path / "faces.npy", FACES.images)
    for path in (write_folder(FACES, tmp_path / "faces"), tmp_path / "faces.npy"):
        stored = open_stored_images(path, advance=progress.append)
        found = stored.cluster(options, seed=SEED, advance=progress.append)
        assert (found.encode(), found.labels.tolist()) == (expected.encode(), expected.labels.tolist())
        np.testing.assert_equal(stored.previews([3, 1]), {1: FACES.images[1], 3: FACES.images[3]})
    assert progress == [1] * (len(FACES) + described)


def test_previews_are_shrunk_and_a_removed_file_is_not_replaced_by_the_next(tmp_path, monkeypatch):
    monkeypatch.setattr(stored_images, "PREVIEW_SIDE", 10)
    (tmp_path / ".DS_Store").touch()
    stored = open_stored_images(write_folder(FACES, tmp_path))
    (tmp_path / FACES.names[1]).unlink()
    assert stored.previews([2])[2].shape == (10, 10, 3)
    with pytest.raises(DatasetError, match=FACES.names[1]):
        stored.previews([1])


@pytest.mark.parametrize("position, shape", [(1, (72, 70)), (3, (70, 72))])
def test_the_image_of_another_width_or_height_is_named(tmp_path, position, shape):
    write_folder(FACES, tmp_path)
    (tmp_path / FACES.names[position]).write_bytes(png(np.zeros((*shape, 3), np.uint8)))
    with pytest.raises(DatasetError, match=f"^{FACES.names[position]}") as caught:
        open_stored_images(tmp_path)
    assert caught.value.advice
