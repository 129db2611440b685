"""Finds the weights of pretrained networks in torch's cache, or downloads and verifies them from huggingface.co."""

import hashlib
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import torch
from safetensors.torch import load_file
from torch import Tensor

from facechain.consensus.base.steps import Step
from facechain.gan.base.errors import CheckpointError, MissingPackageError
from facechain.system.files.hub_download import download_once, raise_if_disk_is_full
from facechain.system.install_advice import install_advice

FILE: Final = "model.safetensors"


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedWeights:
    """The file `FILE` of a repository at one commit."""

    network: str
    """What messages call the network."""
    repository: str
    revision: str
    sha256: str
    by_hand: str
    """Tells the user how to supply the file without a download."""

    def load(self, path: Path | None) -> dict[str, Tensor]:
        """Load the weights from `path`. With None, they come from huggingface.co or its local cache.

        Raises:
            MissingPackageError: no file is named, and nothing is installed to download it with.
            CheckpointError: the download failed, or the file has the wrong hash.
        """
        path = path or self.download()
        with path.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        if digest != self.sha256:
            raise CheckpointError(
                f"{path} does not match {FILE} from {self.repository}: its SHA-256 is {digest}, not "
                f"{self.sha256}",
                advice=self.by_hand,
            )
        return load_file(path)

    def download(self) -> Path:
        """Return the cached file, and download it first if there is none. Its hash is not checked.

        Raises:
            MissingPackageError: nothing is installed to download the file with.
            CheckpointError: the download failed.
        """
        try:
            return download_once(self.repository, FILE, revision=self.revision)
        except ImportError as error:
            raise MissingPackageError(
                f"cannot download {self.network} without the `huggingface-hub` package ({error})",
                advice=Step(self.by_hand, ", or ", install_advice("pretrained")),
            ) from error
        except (
            Exception
        ) as error:  # errors pass through from its HTTP library, which changes between releases
            raise_if_disk_is_full(error)
            raise CheckpointError(
                f"cannot download {self.network}: {error!s:.300}", advice=self.by_hand
            ) from error


def cached_weights_path(name: str) -> Path:
    """Return the path of a weights file in torch's cache, whether or not it exists. `TORCH_HOME` moves the cache."""
    return Path(torch.hub.get_dir()) / "checkpoints" / name
