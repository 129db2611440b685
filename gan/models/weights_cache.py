"""Locate pretrained weights in torch's cache folder, which `TORCH_HOME` can change."""

from pathlib import Path

import torch


def cached_weights_path(name: str) -> Path:
    """Return the path of a weights file in torch's cache, whether or not it exists."""
    return Path(torch.hub.get_dir()) / "checkpoints" / name
