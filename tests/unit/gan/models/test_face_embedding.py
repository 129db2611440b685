import numpy as np
import torch

from facechain.gan.models.face_embedding import CELEBA_CROP, FaceEmbedding
from support.faces import made_faces

IMAGES = made_faces(people=3, per_person=1, side=64).images


def test_the_celeba_framing_embeds_the_face_and_ignores_hair_and_background():
    framed = FaceEmbedding(CELEBA_CROP)
    points = framed.embed(IMAGES)
    whole = FaceEmbedding()
    from_crop = np.linalg.norm(points - whole.embed(IMAGES[:, 19:64, 10:55]), axis=1)
    from_whole = np.linalg.norm(points - whole.embed(IMAGES), axis=1)
    assert from_crop.max() < 0.2 * from_whole.min()
    other_hair = IMAGES.copy()
    other_hair[:, :16] = other_hair[:, :, :7] = other_hair[:, :, 58:] = 0
    assert np.array_equal(framed.embed(other_hair), points)


def test_pixels_and_tensors_give_the_same_points():
    network = FaceEmbedding()
    mirrored = IMAGES[:, :, ::-1]
    expected = network(torch.from_numpy(mirrored.copy()).permute(0, 3, 1, 2) / 127.5 - 1)
    np.testing.assert_allclose(network.embed(mirrored), expected.numpy(), atol=1e-5)
    assert network.embed(IMAGES[:0]).shape == (0, 128)
