"""Says where the ImageNet weights of ResNet-18 are published, and which hash they have."""

from typing import Final

from .published_weights import FILE, PublishedWeights

REPOSITORY: Final = "timm/resnet18.a1_in1k"
"""The model's repository at huggingface.co (Wightman et al. 2021, Apache-2.0)."""
WEIGHTS: Final = PublishedWeights(
    network="ResNet-18",
    repository=REPOSITORY,
    revision="491b427b45c94c7fb0e78b5474cc919aff584bbf",
    sha256="80c49dee3da4822c009c5a7fe591e9223c5a2cfcf95a4067ca4dfb5a7b89c612",
    by_hand=f"download {FILE} from huggingface.co/{REPOSITORY} and pass it with --resnet-weights",
)
