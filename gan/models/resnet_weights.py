"""Download and verify the published ImageNet weights of ResNet-18."""

from pathlib import Path
from typing import Final

from torch import Tensor

from . import published_weights

REPOSITORY: Final = "timm/resnet18.a1_in1k"
"""The model's repository at huggingface.co (Wightman et al. 2021, Apache-2.0)."""
REVISION: Final = "491b427b45c94c7fb0e78b5474cc919aff584bbf"
FILE: Final = published_weights.FILE
SHA256: Final = "80c49dee3da4822c009c5a7fe591e9223c5a2cfcf95a4067ca4dfb5a7b89c612"
WEIGHTS: Final = published_weights.PublishedWeights(
    network="ResNet-18",
    repository=REPOSITORY,
    revision=REVISION,
    sha256=SHA256,
    by_hand=f"download {FILE} from huggingface.co/{REPOSITORY} and pass it with --resnet-weights",
)


def open_resnet_weights(path: Path | None) -> dict[str, Tensor]:
    """Load ResNet-18's weights from `path`. With None, they come from huggingface.co or its local cache.

    Raises:
        MissingPackageError: no file is named, and nothing is installed to download it with.
        CheckpointError: the download failed, or the file has the wrong hash.
    """
    return WEIGHTS.load(path)
