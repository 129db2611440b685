"""Download and verify the published ImageNet weights of ResNet-18."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

from safetensors.torch import load_file
from torch import Tensor

from ...media.files.hub_download import download_once
from ...media.system.install_hints import install_hint
from ..errors import CheckpointError, MissingPackageError

REPOSITORY: Final = "timm/resnet18.a1_in1k"
"""The model's repository at huggingface.co (Wightman et al. 2021, Apache-2.0)."""
REVISION: Final = "491b427b45c94c7fb0e78b5474cc919aff584bbf"
FILE: Final = "model.safetensors"
SHA256: Final = "80c49dee3da4822c009c5a7fe591e9223c5a2cfcf95a4067ca4dfb5a7b89c612"


def open_resnet_weights(path: Path | None) -> dict[str, Tensor]:
    """Load ResNet-18's weights from `path`. With None, they come from huggingface.co or its local cache.

    Raises:
        MissingPackageError: no file is named, and nothing is installed to download it with.
        CheckpointError: the download failed, or the file has the wrong hash.
    """
    path = path or _download()
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    if digest != SHA256:
        raise CheckpointError(
            f"{path} is not {FILE} of {REPOSITORY}: its SHA-256 is {digest}, not {SHA256}"
        ).with_values(expected=SHA256, got=digest)
    return load_file(path)


def _download() -> Path:
    by_hand = f"name {FILE} of huggingface.co/{REPOSITORY} with --resnet-weights"
    try:
        return download_once(REPOSITORY, FILE, revision=REVISION)
    except ImportError as error:
        raise MissingPackageError(
            f"cannot download ResNet-18 without the package huggingface-hub ({error})",
            hint=f"{by_hand}, or {install_hint('pretrained')}",
        ).with_values(expected="the package huggingface-hub", got=str(error)) from error
    except Exception as error:  # errors pass through from its HTTP library, which changes between releases
        raise CheckpointError(f"cannot download ResNet-18: {error!s:.300}", hint=by_hand).with_values(
            got=str(error)
        ) from error
