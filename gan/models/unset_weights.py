"""Builds a network without random weights, for when all of them are about to be loaded from a file.

Drawing them takes up to half of the time of loading. PyTorch's meta device would avoid that too, but imports its
compiler, which takes seconds.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, override

from torch import Tensor, nn
from torch.overrides import TorchFunctionMode

_DRAWS: Final = (Tensor.normal_, Tensor.uniform_, nn.init.normal_, nn.init.uniform_, nn.init.kaiming_uniform_)


class UnsetWeights(TorchFunctionMode):
    """A context in which this thread leaves new parameters uninitialised. `load_state_dict` must follow."""

    @override
    def __torch_function__(
        self,
        func: Callable[..., Any],
        types: object,
        args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
    ) -> Any:
        options = kwargs or {}
        if func in _DRAWS and isinstance(target := args[0] if args else options["tensor"], nn.Parameter):
            return target
        return func(*args, **options)
