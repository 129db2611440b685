"""Sum clipped per-image gradients for DP-SGD without materialising the gradient of any single image.

An image's gradient of a layer's weights is the product of the layer's input and its output gradient, so one
backward pass to the layers' outputs is enough. The norms come from those two tensors, through Gram matrices
where these are smaller than the weights ("ghost norms", arXiv 2110.05679). The clipped sum is then one weight
gradient with scaled output gradients ("book-keeping", arXiv 2210.00038).

Opacus, PyTorch's library for DP-SGD, has no ghost norms for convolutions. On convolutions, its ghost clipping
mode is slower than its default mode (hooks), and both are slower than this module. Sampling and noise are in
the module `step`.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.nn.grad import conv2d_weight

from facechain.gan.base.errors import ConfigError

STABLE: Final = 1e-6
"""Added to gradient norms to avoid dividing by zero, as in Opacus, PyTorch's library for private training."""

Loss = Callable[[Tensor], Tensor]


@dataclass(frozen=True, slots=True, kw_only=True)
class _LayerPass:
    """One layer's input and output gradient, recorded during a pass over N images."""

    layer: nn.Conv2d | nn.Linear
    inputs: Tensor
    gradient: Tensor
    """The gradient of the loss with respect to the layer's output."""

    def squared_norms(self) -> Tensor:
        """Return the squared norm of each image's gradient for this layer's parameters, as float64 (N,)."""
        if isinstance(self.layer, nn.Linear):
            length = self.inputs.double().square().sum(1) + float(self.layer.bias is not None)
            return self.gradient.double().square().sum(1) * length
        layer = self.layer
        gradient = self.gradient.flatten(2)
        patches = functional.unfold(
            self.inputs, layer.kernel_size, layer.dilation, _padding(layer), layer.stride
        )
        places, outputs, weights = gradient.shape[2], gradient.shape[1], patches.shape[1]
        if places * (outputs + weights) < outputs * weights:
            # In float64: large terms may cancel, and a norm that is too small clips too little.
            squares = (_gram(patches) * _gram(gradient)).sum((1, 2))
        else:
            squares = torch.bmm(gradient, patches.transpose(1, 2)).double().square().sum((1, 2))
        if layer.bias is not None:
            squares = squares + gradient.sum(2).double().square().sum(1)
        return squares

    def scaled_sum(self, factors: Tensor) -> list[Tensor]:
        """Multiply each image's gradient by its entry in `factors`, and return the sums for weight and bias."""
        layer = self.layer
        gradient = self.gradient * factors.view(-1, *[1] * (self.gradient.dim() - 1))
        if isinstance(layer, nn.Linear):
            sums = [gradient.T @ self.inputs, gradient.sum(0)]
        else:
            sums = [_weight_gradient(layer, self.inputs, gradient), gradient.sum((0, 2, 3))]
        return sums if layer.bias is not None else sums[:1]


def clipped_sum(network: nn.Module, images: Tensor, loss: Loss, *, clip: float) -> list[Tensor]:
    """Return the sum of the per-image gradients of `loss`, each clipped to a norm of at most `clip`.

    Args:
        network: only convolutions and linear layers have parameters, each layer runs once, and no image
            influences the score of another.
        images: the network's input, with shape (N, …).
        loss: maps the network's scores to the sum of the images' losses.
        clip: maximum Euclidean norm of one image's gradient.

    Returns:
        One tensor per parameter of `network`, in its order.

    Raises:
        ConfigError: per-image gradients cannot be computed for one of the parameters.
    """
    uses = _run(network, images, loss)
    norms = torch.stack([use.squared_norms() for use in uses]).sum(0).sqrt()
    factors = (clip / (norms + STABLE)).clamp(max=1.0).to(images.dtype)
    return [part for use in uses for part in use.scaled_sum(factors)]


def _run(network: nn.Module, images: Tensor, loss: Loss) -> list[_LayerPass]:
    """Run the network and record each layer's input and output gradient, without computing weight gradients."""
    seen: list[tuple[nn.Module, Tensor, Tensor]] = []

    def note(layer: nn.Module, inputs: tuple[Tensor, ...], output: Tensor) -> None:
        seen.append((layer, inputs[0].detach(), output))

    layers = [layer for layer in network.modules() if _is_supported(layer)]
    hooks = [layer.register_forward_hook(note) for layer in layers]
    try:
        total = loss(network(images))
    finally:
        for hook in hooks:
            hook.remove()
    of_layers = [id(weight) for layer, _, _ in seen for weight in layer.parameters()]
    flat = all(inputs.dim() == 2 for layer, inputs, _ in seen if isinstance(layer, nn.Linear))
    if not flat or of_layers != [id(weight) for weight in network.parameters()]:
        raise ConfigError(
            f"{type(network).__name__} cannot be trained privately: it must consist only of convolutional "
            "and linear layers that each run once, in the order of their parameters"
        )
    gradients = torch.autograd.grad(total, [output for _, _, output in seen])
    return [
        _LayerPass(layer=layer, inputs=inputs, gradient=gradient)
        for (layer, inputs, _), gradient in zip(seen, gradients, strict=True)
        if isinstance(layer, nn.Conv2d | nn.Linear)
    ]


def _is_supported(layer: nn.Module) -> bool:
    if isinstance(layer, nn.Conv2d):
        return layer.groups == 1 and layer.padding_mode == "zeros" and not isinstance(layer.padding, str)
    return isinstance(layer, nn.Linear)


def _weight_gradient(layer: nn.Conv2d, inputs: Tensor, gradient: Tensor) -> Tensor:
    """Return a convolution's weight gradient, given its input and its output gradient."""
    stride, padding = layer.stride, _padding(layer)
    if layer.kernel_size == (1, 1) and not any(padding):
        # Subsample the input instead of using a stride. With channels-last tensors of fewer than 8 or 16
        # channels, oneDNN writes past a buffer: the sum is wrong, or the process crashes or hangs (oneDNN
        # issue 6035; torch 2.14 has it).
        inputs, stride = inputs[..., :: stride[0], :: stride[1]], (1, 1)
    result: Tensor = conv2d_weight(  # type: ignore[no-untyped-call]
        inputs, layer.weight.shape, gradient, stride, padding, layer.dilation
    )
    return result


def _padding(layer: nn.Conv2d) -> tuple[int, ...]:
    """Return the layer's padding as integers. Layers with a string such as "same" were rejected earlier."""
    return tuple(int(number) for number in layer.padding)


def _gram(columns: Tensor) -> Tensor:
    """Return the dot products between all pairs of columns (Gram matrices), as float64 (N, T, T).

    `columns` has the shape (N, C, T): for each of N images, T columns of length C.
    """
    exact = columns.double()
    return torch.bmm(exact.transpose(1, 2), exact)
