"""Copy tensors to a GPU without waiting for it.

A plain copy returns only when the GPU has finished all the work before it, so the GPU is idle while the host prepares
the next operation. A copy from page-locked ("pinned") memory is queued like any other operation.
"""

import torch
from torch import Tensor


def upload(tensor: Tensor, device: torch.device) -> Tensor:
    """Return a tensor of the host on `device`. If it is pinned already, the caller must not change it afterwards."""
    if device.type != "cuda":
        return tensor.to(device)
    return tensor.contiguous().pin_memory().to(device, non_blocking=True)
