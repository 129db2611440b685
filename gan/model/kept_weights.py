"""Where people keep the weights of published networks: torch's own folder, which `TORCH_HOME` moves."""

from __future__ import annotations

from pathlib import Path

import torch


def kept_weights(name: str) -> Path:
    """Where a file of that name is, or would be."""
    return Path(torch.hub.get_dir()) / "checkpoints" / name
