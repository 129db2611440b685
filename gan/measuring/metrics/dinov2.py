"""Load the pretrained network DINOv2-small (Oquab et al. 2023), whose features are used to evaluate generators.

No generator may be trained against this network, so that it stays an independent judge. It is therefore
exposed only as a function without gradients, and import rules keep training code from importing this package.
Its files are checked against their published hashes.
"""

import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

import torch
from torch import Tensor

from facechain.gan.base.device import CPU
from facechain.gan.base.errors import CheckpointError, MissingPackageError
from facechain.gan.models.efficientnet import normalized
from facechain.system.files.hub_download import download_once, raise_if_disk_is_full
from facechain.system.install_advice import install_advice

REPOSITORY: Final = "facebook/dinov2-small"
"""The model's repository at huggingface.co. Its licence is Apache-2.0."""
REVISION: Final = "ed25f3a31f01632728cabb09d1542f84ab7b0056"
WEIGHTS_FILE: Final = "model.safetensors"
SHA256: Final = {
    "config.json": "1809f83e3bdb1609a501a610ad4a742f4fd8ae44d72ca4aa0df52d1f2ac8628d",
    WEIGHTS_FILE: "ae1e99fcefd534ed978cdeb8326f08030c96e28b7a81ffcbc98a857c84d14be1",
}
_BY_HAND: Final = (
    f"download {' and '.join(SHA256)} from huggingface.co/{REPOSITORY} into a folder, and pass that "
    "folder with --dinov2-weights"
)


def open_dinov2(folder: Path | None, device: torch.device = CPU) -> Callable[[Tensor], Tensor]:
    """Load the network DINOv2, and return a function that computes images' feature vectors without gradients.

    The function maps images (N, 3, S, S) in [0, 1] on `device` to the network's class tokens (N, 384), each of which
    summarises one image. If `folder` is None, the model's files come from huggingface.co or from its cache on
    this machine.

    Raises:
        MissingPackageError: transformers is not installed.
        CheckpointError: the files cannot be downloaded, are missing, or are not the published ones.
    """
    try:
        import transformers
    except ImportError as error:
        raise MissingPackageError(
            "DINOv2 requires the `transformers` package, which is not installed",
            advice=install_advice("dinov2"),
        ) from error
    folder = folder or _download()
    for name, expected in SHA256.items():
        _check_file(folder / name, expected)
    transformers.logging.disable_progress_bar()
    network = (
        transformers.Dinov2Model.from_pretrained(folder, use_safetensors=True, local_files_only=True)
        .to(device)
        .eval()
    )

    @torch.inference_mode()
    def class_tokens(images: Tensor) -> Tensor:
        tokens: Tensor = network(pixel_values=normalized(images)).pooler_output
        return tokens

    return class_tokens


def _check_file(path: Path, expected: str) -> None:
    try:
        with path.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise CheckpointError(f"cannot read {path}: {error.strerror}", advice=_BY_HAND) from error
    if digest != expected:
        raise CheckpointError(
            f"{path} does not match {path.name} from {REPOSITORY}: its SHA-256 is {digest}, not {expected}",
            advice=_BY_HAND,
        )


def _download() -> Path:
    try:
        paths = [download_once(REPOSITORY, name, revision=REVISION) for name in SHA256]
    except ImportError:
        raise
    except Exception as error:  # errors pass through from its HTTP library, which changes between releases
        raise_if_disk_is_full(error)
        raise CheckpointError(f"cannot download DINOv2-small: {error!s:.300}", advice=_BY_HAND) from error
    return paths[0].parent
