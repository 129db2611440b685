"""Spreads the training of one model over the processes that `torchrun` starts (data parallelism).

Every process draws the same random numbers for the whole batch, and then works on its own slice of that
batch. The gradients are averaged with one all-reduce per network.

The result equals that of a single process, with two exceptions. Sums are rounded in a different order. And
batch normalisation sees only one process's slice, as in PyTorch's own data parallelism.
"""

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module

import torch
from torch import Tensor
from torch import distributed as dist

from facechain.gan.base.device import select_gpu
from facechain.gan.base.errors import ConfigError, LostProcessError

LAUNCHED = ("RANK", "WORLD_SIZE", "LOCAL_RANK")
"""The environment variables that `torchrun` sets for each process."""
_LOST_CONNECTION = re.compile(
    r"gloo/transport/tcp/\S+\] "
    r"(?P<detail>(Connection closed|Read error|writev|Socket|Timed out|(Read|Write) timeout).*?)(\. |$)",
    re.MULTILINE,
)
"""How gloo says that another process is gone. PyTorch raises a plain RuntimeError, so only its text identifies it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessGroup:
    """This process's rank among the processes that train together. The default is a single process."""

    rank: int = 0
    size: int = 1
    local_rank: int = 0
    """This process's rank among those on the same host. It is also the index of the GPU that the process uses."""

    @property
    def leads(self) -> bool:
        """Whether this is rank 0, which writes the run folder and prints progress."""
        return self.rank == 0

    def share(self, batch: int) -> slice:
        """Return this process's slice of a global batch of size `batch`."""
        if batch % self.size:
            raise ConfigError(
                f"a batch of {batch} cannot be divided evenly among the processes",
                advice=f"use a multiple of {self.size}",
            )
        part = batch // self.size
        return slice(self.rank * part, (self.rank + 1) * part)

    def average(self, tensors: Sequence[Tensor]) -> None:
        """Overwrite each of `tensors` with its mean over all training processes, using a single all-reduce."""
        if self.size == 1 or not tensors:
            return
        flat = torch.cat([tensor.flatten() for tensor in tensors])
        dist.all_reduce(flat)
        flat /= self.size
        means = torch.split(flat, [tensor.numel() for tensor in tensors])
        for kept, mean in zip(tensors, means, strict=True):
            kept.copy_(mean.view_as(kept))

    def average_gradients(self, weights: Iterable[Tensor]) -> None:
        """Replace the gradients of `weights` with their means over all processes."""
        self.average([weight.grad for weight in weights if weight.grad is not None])

    def agree(self, value: bool, device: torch.device) -> bool:  # noqa: FBT001 - a vote, not an option
        """Return True in every training process if any of them passed a true `value`, so that all decide alike."""
        if self.size == 1:
            return value
        vote = torch.tensor([float(value)], device=device)
        dist.all_reduce(vote, op=dist.ReduceOp.MAX)
        return bool(vote.item() > 0)

    def follow_leader(self, value: bool) -> bool:  # noqa: FBT001 - a vote, not an option
        """Return the `value` of the first process in every process. The others wait for it."""
        if self.size == 1:
            return value
        values = [value]
        dist.broadcast_object_list(values, src=0)
        return values[0]

    def differing(self, value: str) -> list[int]:
        """Return in every process the ranks of those whose `value` is not that of the first process."""
        if self.size == 1:
            return []
        values: list[str | None] = [None] * self.size
        dist.all_gather_object(values, value)
        return [rank for rank, other in enumerate(values) if other != values[0]]

    def wait(self) -> None:
        """Block until every process has reached this call."""
        if self.size > 1:
            dist.barrier()


ALONE = ProcessGroup()


@contextmanager
def open_group(*, cuda: bool) -> Iterator[ProcessGroup]:
    """Join the process group that `torchrun` started. Without `torchrun`, yield a group of one.

    With `cuda`, each process on a machine with GPUs takes the one that has its local rank. It does not fall back
    to another device, because the other processes would then wait for it.

    Raises:
        ConfigError: one of RANK, WORLD_SIZE and LOCAL_RANK is set, but not all are set to integers, and WORLD_SIZE
            is not 1. Or there are more processes than GPUs.
        DeviceError: this process's GPU cannot compute.
        LostProcessError: training runs on CPUs, and the connection to another process was lost.
    """
    # Kubernetes' training operators and some job scripts set only part of the variables for a single process.
    if os.environ.get("WORLD_SIZE") == "1" or not any(name in os.environ for name in LAUNCHED):
        yield ALONE
        return
    try:
        rank, size, local = (int(os.environ[name]) for name in LAUNCHED)
    except (KeyError, ValueError) as error:
        raise ConfigError(
            f"the environment for multi-process training is incomplete ({error})",
            advice=f"use torchrun, which sets {', '.join(LAUNCHED)}",
        ) from error
    if size == 1:
        yield ALONE
        return
    # Creating an optimiser imports torch.distributed.nn, whose functions take the current group as a default argument.
    # Unless that import comes first, the group outlives destroy_process_group, and gloo's threads can abort the
    # process while Python exits.
    import_module("torch.distributed.nn")
    if cuda and torch.cuda.is_available():
        dist.init_process_group("nccl", device_id=select_gpu(local))
    else:
        dist.init_process_group("gloo")
    try:
        yield ProcessGroup(rank=rank, size=size, local_rank=local)
    except RuntimeError as error:
        if (lost := _LOST_CONNECTION.search(str(error))) is None:
            raise
        raise LostProcessError(
            f"another training process has ended or stopped responding ({lost['detail']})",
            advice="look for the cause in the output of the other processes",
        ) from error
    finally:
        dist.destroy_process_group()
