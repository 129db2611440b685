import hashlib
from pathlib import Path

import dlib
import numpy as np
import pytest
import torch
from PIL import Image
from safetensors.torch import load_file
from torch_fidelity.feature_extractor_inceptionv3 import FeatureExtractorInceptionV3
from torchvision.models import Inception_V3_Weights, ResNet18_Weights, inception_v3, resnet18
from torchvision.transforms import InterpolationMode

from facechain.gan.base.errors import CheckpointError, ConfigError
from facechain.gan.measuring.metrics import inception_torchvision
from facechain.gan.measuring.metrics.extractors import INCEPTION_FILE, DlibFace, InceptionV3, open_network
from facechain.gan.models import face_embedding
from support.faces import made_faces

IMAGES = made_faces(people=3, per_person=1, side=32).images


class Untrained(FeatureExtractorInceptionV3):  # type: ignore[misc]
    """The network without weights, to make a file of its shape."""

    def load_state_dict(self, *_: object, **__: object) -> None:
        """Keep what was drawn."""


@pytest.fixture(scope="module")
def drawn_weights(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("inception") / "drawn.pth"
    torch.save({}, path)
    torch.manual_seed(0)
    torch.save(Untrained("x", ["2048"], feature_extractor_weights_path=str(path)).state_dict(), path)
    return path


def test_inception_of_other_weights_bears_their_hash_and_not_the_canonical_name(drawn_weights: Path) -> None:
    network = InceptionV3(drawn_weights)
    assert not network.canonical
    assert network.name == f"inception_{network.weights_sha256[:8]}"
    seen: list[int] = []
    found = network.features(IMAGES, seen.append)
    assert found.pooled.shape == (3, 2048)
    assert found.logits is not None
    assert found.logits.shape == (3, 1008)
    assert seen == [3]
    assert np.array_equal(found.pooled, network.features(IMAGES).pooled)


def test_canonical_weights_are_taken_from_the_cache_and_never_downloaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TORCH_HOME", str(tmp_path))
    with pytest.raises(
        ConfigError, match=f"does not download them.*https://.*{INCEPTION_FILE}.*inception-torchvision"
    ):
        open_network("inception")
    cached = tmp_path / "hub/checkpoints" / INCEPTION_FILE
    cached.parent.mkdir(parents=True)
    cached.write_bytes(b"no weights")
    with pytest.raises(ConfigError, match="not contain Inception weights"):
        open_network("inception")


def test_only_the_standard_weights_may_have_the_format_that_torch_cannot_restrict(
    drawn_weights, tmp_path, monkeypatch
) -> None:
    old = tmp_path / "old.pth"
    torch.save(torch.load(drawn_weights), old, _use_new_zipfile_serialization=False)
    with pytest.raises(ConfigError, match="not contain Inception weights"):
        InceptionV3(old)
    digest = hashlib.sha256(old.read_bytes()).hexdigest()
    monkeypatch.setattr("facechain.gan.measuring.metrics.extractors.CANONICAL_INCEPTION", digest)
    assert InceptionV3(old).name == "inception"


def test_weights_that_would_run_code_are_refused(tmp_path: Path) -> None:
    class Runs:
        def __reduce__(self) -> tuple[object, ...]:
            return (Path.touch, (tmp_path / "ran",))

    torch.save({"fc.weight": Runs()}, tmp_path / "bad.pth")
    with pytest.raises(ConfigError, match="not contain Inception weights"):
        InceptionV3(tmp_path / "bad.pth")
    assert not (tmp_path / "ran").exists()


def test_the_face_embedding_is_nearer_for_an_image_than_for_another() -> None:
    network = DlibFace()
    darker = (IMAGES[:1] * 0.9).astype(np.uint8)
    found = network.features(np.concatenate([IMAGES, darker])).pooled
    assert found.shape == (4, 128)
    assert np.linalg.norm(found[0] - found[3]) < np.linalg.norm(found[0] - found[1])
    assert (network.name, network.canonical) == ("dlib_face", False)


def test_the_face_embedding_is_what_dlib_computes() -> None:
    own = dlib.face_recognition_model_v1(str(face_embedding.weights_path()))
    large = [
        np.array(Image.fromarray(image).resize((150, 150), Image.Resampling.BICUBIC)) for image in IMAGES
    ]
    assert np.allclose(DlibFace().features(IMAGES).pooled, own.compute_face_descriptor(large), atol=1e-5)


def test_another_file_of_dlib_is_not_taken_for_the_embedding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(face_embedding, "FILE", "models/mmod_human_face_detector.dat")
    with pytest.raises(CheckpointError, match="not dlib's face embedding"):
        DlibFace()


def test_resnet_gives_the_features_that_its_classes_are_read_from(resnet_file: Path) -> None:
    whole = resnet18().eval().requires_grad_(False)
    whole.load_state_dict(load_file(resnet_file))
    prepare = ResNet18_Weights.DEFAULT.transforms(resize_size=224, interpolation=InterpolationMode.BICUBIC)
    expected = whole(torch.stack([prepare(Image.fromarray(image)) for image in IMAGES]))
    found = open_network("resnet18", resnet_weights=resnet_file).features(IMAGES).pooled
    torch.testing.assert_close(whole.fc(torch.from_numpy(found).float()), expected, atol=1e-3, rtol=1e-3)


@pytest.mark.slow
def test_inception_torchvision_gives_the_classes_that_torchvision_computes() -> None:
    try:
        weights = inception_torchvision.WEIGHTS.download()
    except CheckpointError as error:
        pytest.skip(str(error))
    whole = inception_v3(aux_logits=False, transform_input=True, init_weights=False).eval()
    whole.requires_grad_(False).load_state_dict(load_file(weights))
    prepare = Inception_V3_Weights.DEFAULT.transforms(resize_size=299)
    expected = whole(prepare(torch.from_numpy(IMAGES).permute(0, 3, 1, 2) / 255))
    network = open_network("inception-torchvision")
    found = network.features(IMAGES)
    torch.testing.assert_close(torch.from_numpy(found.logits).float(), expected, atol=1e-2, rtol=1e-2)
    torch.testing.assert_close(
        whole.fc(torch.from_numpy(found.pooled).float()), expected, atol=1e-2, rtol=1e-2
    )
    assert (network.name, network.canonical) == ("inception_torchvision", False)


def test_other_weights_are_not_taken_for_torchvisions(tmp_path: Path) -> None:
    (tmp_path / "other.safetensors").write_bytes(b"other")
    with pytest.raises(CheckpointError, match=r"its SHA-256 is .*--torchvision-weights"):
        open_network("inception-torchvision", torchvision_weights=tmp_path / "other.safetensors")


def test_an_unknown_network_is_refused() -> None:
    with pytest.raises(ConfigError, match="efficientnet-lite0, inception, dlib-face"):
        open_network("vgg")
