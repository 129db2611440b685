"""A stand-in for NVIDIA GPUs. It computes on the CPU, and refuses what a real GPU refuses.

    with pretend_cuda(A100) as machine:
        assert run(["generate", "--device", "cuda", ...]) == 0
    assert machine.convolutions["cpu"] == 0

Any command can also be run as `python -m support.pretend_cuda ARGUMENTS`, with `tests` on PYTHONPATH.

Every tensor really lives in main memory. A table notes on which device its storage is supposed to be, and two of
PyTorch's extension points consult it: a function mode answers the calls that name a device, and a dispatch mode
checks the operands of each operator, also in backward passes. This finds misplaced tensors and wrong settings. It
says nothing about real kernels, their rounding, NCCL, `--compile`, memory or speed. It relies on private parts of
PyTorch, so an upgrade may need a repair here.

`machine.waits` counts the calls that would make the host wait until a real card has finished its queued work.
"""

import sys
import threading
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from weakref import WeakKeyDictionary, WeakSet

import pytest
import torch
import torch._dynamo  # optimisers import it late, and it would remember the patched torch.cuda
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

HOST = torch.device("cpu")
COPIES = {"copy_", "_foreach_copy_", "_has_compatible_shallow_copy_type"}
"""The operators that work across devices."""
INDEXED = {"index", "index_put", "index_put_", "_index_put_impl_"}
"""The operators whose second argument, the indices, may stay on the host."""
COMPOSITE = {"conv2d", "conv_transpose2d", "linear"}
"""The operators that inference mode hands to a dispatch mode before they are decomposed."""
WAITING = {
    *("_local_scalar_dense", "is_nonzero", "equal", "allclose"),
    *("nonzero", "masked_select", "_unique2", "unique_consecutive", "bincount"),
    *("_linalg_eigh", "_linalg_svd", "_linalg_check_errors"),
}
"""The operators that wait for a card: for a value, for the size of their result, or to report an error."""


@dataclass(frozen=True, kw_only=True)
class Card:
    name: str
    major: int
    """The compute capability. TF32 and native bfloat16 begin with 8."""
    has_kernels: bool = True
    free_bytes: int = 2**40
    """The largest tensor that fits."""


A100 = Card(name="A100", major=8)
T4 = Card(name="T4", major=7)
TOO_OLD = Card(name="GTX 1080", major=6, has_kernels=False)
FULL = Card(name="full A100", major=8, free_bytes=0)
NEARLY_FULL = Card(name="nearly full A100", major=8, free_bytes=1024)


def _dense(*trees):
    leaves = tree_leaves(trees)
    return [leaf for leaf in leaves if isinstance(leaf, torch.Tensor) and leaf.layout is torch.strided]


def _storage(tensor):
    with torch._C.DisableTorchFunction():
        return tensor.untyped_storage()


class Machine:
    """The cards, where each tensor is, and counts of what was computed where."""

    def __init__(self, cards):
        self.cards = cards
        self.current = 0
        self.convolutions = Counter()
        """By device, such as "cuda:0" or "cpu"."""
        self.precisions = Counter()
        """The convolutions on cards, by "float32", "tf32" or "bfloat16"."""
        self.waits = Counter()
        """By the name of the call."""
        self._devices = WeakKeyDictionary()
        self._pinned = WeakSet()

    def pin(self, tensor):
        self._pinned.add(_storage(tensor))
        return tensor

    def is_pinned(self, tensor):
        return _storage(tensor) in self._pinned

    def note_copy(self, tensor, source, target, *, non_blocking):
        """Count a copy between the host and a card as a wait, unless it is queued and the host's memory is pinned."""
        is_queued = non_blocking and (source != HOST or self.is_pinned(tensor))
        if source != target and HOST in {source, target} and not is_queued:
            self.waits["copy"] += 1

    def device_of(self, tensor):
        """Return a tensor's device. None means that PyTorch made it internally, so that it fits anywhere."""
        return self._devices.get(_storage(tensor), HOST) if tensor.layout is torch.strided else HOST

    def card_of(self, tensor):
        device = self.device_of(tensor)
        return None if device == HOST else device

    def resolve(self, named):
        device = torch.device("cuda", named) if isinstance(named, int) else torch.device(named)
        if device.type != "cuda":
            return device
        index = self.current if device.index is None else device.index
        if index >= len(self.cards):
            raise RuntimeError("CUDA error: invalid device ordinal")
        return torch.device("cuda", index)

    def allocate(self, result, device, operands=()):
        """Note that the tensors in `result` are on `device`, except for views of the `operands`."""
        shared = {id(_storage(tensor)) for tensor in _dense(operands)}
        for storage in map(_storage, _dense(result)):
            if id(storage) in shared:
                continue
            if device and device.type == "cuda" and storage.nbytes() > self.cards[device.index].free_bytes:
                raise torch.cuda.OutOfMemoryError(
                    f"CUDA out of memory. Tried to allocate {storage.nbytes()} bytes."
                )
            self._devices[storage] = device
        return result

    def set_device(self, named):
        self.current = self.resolve(named).index

    def properties(self, named=None):
        card = self.cards[self.resolve("cuda" if named is None else named).index]
        return SimpleNamespace(name=f"pretended {card.name}", major=card.major, minor=0)


class _DeviceArguments(TorchFunctionMode):
    def __init__(self, machine):
        super().__init__()
        self.machine = machine

    def __torch_function__(self, function, _, args=(), kwargs=None):
        machine, kwargs, name = self.machine, dict(kwargs or {}), getattr(function, "__name__", "")
        card = machine.card_of(args[0]) if args and isinstance(args[0], torch.Tensor) else None
        if name == "__get__":
            answers = {"device": card, "is_cuda": True, "is_cpu": False} if card else {}
            attribute = getattr(function.__self__, "__name__", "")
            return answers[attribute] if attribute in answers else function(*args)
        if card and name in {"numpy", "__array__"}:
            raise TypeError(f"can't convert {card} device type tensor to numpy. Use Tensor.cpu() first.")
        if name == "pin_memory":
            return args[0] if machine.is_pinned(args[0]) else machine.pin(args[0].clone())
        if kwargs.pop("pin_memory", False):
            return machine.pin(self._create(function, args, kwargs, None))
        if (card and name in {"tolist", "new_tensor"}) or (
            name in {"tensor", "as_tensor"} and _names_card(kwargs)
        ):
            machine.waits[name] += 1
        if function is torch.Tensor.to:
            return self._move(*args, **kwargs)
        if function in {torch.Tensor.cpu, torch.Tensor.cuda}:
            return self._move(args[0], *(args[1:] or [name]))
        if name == "_parse_to":
            return function(*args, **kwargs)
        if name == "__deepcopy__":
            return machine.allocate(function(*args, **kwargs), card or HOST)
        return self._create(function, args, kwargs, card if name.startswith("new_") else None)

    def _create(self, function, args, kwargs, device):
        if kwargs.get("device") is not None:
            device = self.machine.resolve(kwargs["device"])
            if device.type == "cuda":
                _check_generator(kwargs)
                kwargs["device"] = HOST
        elif not _dense(args, kwargs):
            device = HOST
        result = function(*args, **kwargs)
        return (
            result if device is None or device.type == "meta" else self.machine.allocate(result, device, args)
        )

    def _move(self, tensor, *args, copy=False, **kwargs):
        named, dtype, non_blocking, layout = torch._C._nn._parse_to(*args, **kwargs)
        if args and isinstance(args[0], torch.Tensor):
            named = self.machine.card_of(args[0]) or HOST
        source = self.machine.card_of(tensor) or HOST
        target = source if named is None else self.machine.resolve(named)
        form = {"dtype": dtype or tensor.dtype, "memory_format": layout or torch.preserve_format}
        if target.type == "meta":
            return tensor.to(target, **form)
        self.machine.note_copy(tensor, source, target, non_blocking=non_blocking)
        return self.machine.allocate(tensor.to(copy=copy or target != source, **form), target, tensor)


class _Operators(TorchDispatchMode):
    def __init__(self, machine):
        super().__init__()
        self.machine = machine

    def __torch_dispatch__(self, operator, _, args=(), kwargs=None):
        machine, kwargs, name = self.machine, kwargs or {}, operator.overloadpacket.__name__
        if name in COMPOSITE:
            with self:
                return operator._op_dk(torch._C.DispatchKey.CompositeImplicitAutograd, *args, **kwargs)
        operands = _dense(args, kwargs)
        device = next(filter(None, map(machine.card_of, operands)), None)
        if device and name not in COPIES:
            self._check(name, device, args, kwargs)
        if device:
            self._count_waits(name, args, kwargs)
        if name == "convolution":
            machine.convolutions[str(device or HOST)] += 1
            args = self._at_precision(machine.cards[device.index], args) if device else args
        if device is None and any(tensor.dim() and machine.device_of(tensor) for tensor in operands):
            device = HOST
        return machine.allocate(operator(*args, **kwargs), device, operands)

    def _count_waits(self, name, args, kwargs):
        machine = self.machine
        indices = _dense(args[1]) if name in INDEXED else []
        if name in WAITING or any(
            own.dtype is torch.bool or machine.device_of(own) == HOST for own in indices
        ):
            machine.waits[name] += 1
        elif name == "copy_" and args[1].dim():
            target, source = map(machine.device_of, args[:2])
            machine.note_copy(
                args[1], source, target, non_blocking=any(args[2:]) or kwargs.get("non_blocking")
            )

    def _check(self, name, device, args, kwargs):
        changed = _dense(args[0]) if name.endswith("_") else []
        for tensor in _dense(args[0], args[2:]) if name in INDEXED else _dense(args, kwargs):
            other = self.machine.device_of(tensor)
            is_scalar = other == HOST and not tensor.dim() and not any(tensor is own for own in changed)
            if other not in {None, device} and not is_scalar:
                raise RuntimeError(
                    f"Expected all tensors to be on the same device, but found {device} and {other} ({name})"
                )
        _check_generator(kwargs)
        if not self.machine.cards[device.index].has_kernels and name in {"addmm", "mm", "convolution"}:
            raise RuntimeError("CUDA error: no kernel image is available for execution on the device")

    def _at_precision(self, card, args):
        """Drop the 13 bits that TF32 lacks from a convolution's input and weights, if cuDNN would use it."""
        precision = str(args[0].dtype).removeprefix("torch.")
        if precision == "float32" and card.major >= 8 and _allows_tf32():
            precision = "tf32"
            args = (
                *((tensor.view(torch.int32) & -(2**13)).view(torch.float32) for tensor in args[:2]),
                *args[2:],
            )
        self.machine.precisions[precision] += 1
        return args


def _names_card(kwargs):
    return str(kwargs.get("device")).startswith("cuda")


def _allows_tf32():
    cudnn = torch.backends.cudnn
    return cudnn.conv.fp32_precision == "tf32"


def _check_generator(kwargs):
    if kwargs.get("generator") is not None:
        raise RuntimeError("Expected a 'cuda' device type for generator but found 'cpu'")


@contextmanager
def pretend_cuda(*cards):
    """Make PyTorch see these cards in a `with` block, in this thread and in those that start in it."""
    machine = Machine(cards or (A100,))
    start_thread, autocast = threading.Thread._bootstrap_inner, torch.autocast

    def start_with_modes(thread):
        with _DeviceArguments(machine), _Operators(machine):
            start_thread(thread)

    answers = {
        "is_available": lambda: True,
        "device_count": lambda: len(machine.cards),
        "current_device": lambda: machine.current,
        "set_device": machine.set_device,
        "get_device_properties": machine.properties,
        "synchronize": lambda *_: machine.waits.update(["synchronize"]),
        "is_current_stream_capturing": lambda: False,
        "_check_bf16_tensor_supported": lambda _: True,  # every card can store bfloat16
    }
    with pytest.MonkeyPatch.context() as patch:
        for name, answer in answers.items():
            patch.setattr(torch.cuda, name, answer)
        stream = partial(SimpleNamespace, is_capturing=lambda: False)
        patch.setattr("torch.accelerator.current_stream", lambda *_: stream())
        patch.setattr(torch, "autocast", lambda _, **options: autocast("cpu", **options))
        patch.setattr(threading.Thread, "_bootstrap_inner", start_with_modes)
        with _DeviceArguments(machine), _Operators(machine):
            yield machine


if __name__ == "__main__":
    from facechain.cli.main import run

    with pretend_cuda() as pretended:
        code = run(sys.argv[1:])
    sys.stderr.write(
        f"convolutions: {dict(pretended.convolutions)}, on cards: {dict(pretended.precisions)}\n"
    )
    sys.exit(code)
