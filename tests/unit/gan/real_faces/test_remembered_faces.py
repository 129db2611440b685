"""Each real face of a data set is remembered by its file and by its whole pixels."""

import pytest

from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.remembered_faces import split_keys
from facechain.media.privacy.facts import KEY_BYTES
from facechain.media.privacy.image_hashes import ImageHashes, hashes_of
from support.folder_trees import image, write_tree


@pytest.mark.parametrize("side", [100, 128, 200])
def test_every_face_has_both_keys_and_a_perceptual_hash(tmp_path, side):
    files = {f"{number}.png": image(number, side=side) for number in range(11)}
    faces = open_dataset(write_tree(tmp_path / "faces", files), resolution=32, as_real=True)
    expected = {digest[:KEY_BYTES] for data in files.values() for digest in hashes_of(data)}
    assert set(split_keys(faces.real_keys)) == expected
    hashes = map(ImageHashes.of_file, files.values())
    assert all(keys[0][:KEY_BYTES] + fingerprint in faces.real_fingerprints for keys, fingerprint in hashes)
    assert len(faces.real_fingerprints) == 11 * (KEY_BYTES + 32)
