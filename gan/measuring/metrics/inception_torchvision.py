"""Load Inception-v3 with torchvision's ImageNet weights, for a Fréchet distance and an Inception score.

FID is defined with the TensorFlow weights of 2015, which are not on huggingface.co. Torchvision's weights
give similar but not identical results, so the metrics computed with them have different names.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import torch
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.device import CPU
from facechain.gan.models.published_weights import FILE, PublishedWeights

REPOSITORY: Final = "timm/inception_v3.tv_in1k"
"""The model's repository at huggingface.co, a copy of torchvision's weights."""
WEIGHTS: Final = PublishedWeights(
    network="Inception-v3",
    repository=REPOSITORY,
    revision="393d84cc85c467d8fbc0dc81a65c04e87a32572c",
    sha256="9c452c63a67fd03a38a78c401ba12d4be0e926df63c93403de3a29f6df20fefb",
    by_hand=f"download {FILE} from huggingface.co/{REPOSITORY} and pass it with --torchvision-weights",
)
SIDE: Final = 299
RESIZER: Final = f"torch-bilinear-{SIDE}"


def open_inception(
    path: Path | None, device: torch.device = CPU
) -> Callable[[Tensor], tuple[Tensor, Tensor]]:
    """Return a function that maps uint8 images (N, 3, H, W) to features (N, 2048) and class logits (N, 1000).

    With None as `path`, the weights come from huggingface.co or its local cache. Raises the errors of
    `PublishedWeights.load`.
    """
    from torchvision.models import inception_v3

    weights = WEIGHTS.load(path)
    # The weights expect values from -1 to 1. `transform_input` would compute those from ImageNet's normalisation.
    network = inception_v3(aux_logits=False, transform_input=False, init_weights=False)
    network.load_state_dict(weights)
    network.eval().to(device).to(memory_format=torch.channels_last)
    classifier, network.fc = network.fc, torch.nn.Identity()

    @torch.inference_mode()
    def features_and_logits(images: Tensor) -> tuple[Tensor, Tensor]:
        large = functional.interpolate(
            images.float() / 127.5 - 1,
            size=(SIDE, SIDE),
            mode="bilinear",
            antialias=max(images.shape[2:]) > SIDE,
        )
        pooled: Tensor = network(large)
        return pooled, classifier(pooled)

    return features_and_logits
