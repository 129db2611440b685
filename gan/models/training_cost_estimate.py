"""Count the parameters, operations and memory that training a GAN would need, without training it."""

from typing import Any

import torch
from torch import Tensor, nn
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils.flop_counter import flop_registry

from .config import Family, LossKind, TrainingConfig
from .efficientnet import PooledFeatures
from .face_embedding import FaceEmbedding
from .losses import gradient_penalty
from .networks import make_discriminator, make_generator, parameter_count

BYTES_PER_WEIGHT = 16
"""Memory per parameter in training: the float32 weight, its gradient and both Adam moments."""


def training_cost(config: TrainingConfig) -> dict[str, Any]:
    """Return a configuration's numbers of parameters and steps, and its measured floating-point operations per image.

    In the result, `gflop_per_image` covers the updates of both networks, with gradient penalties averaged
    over the steps. `weights_bytes` excludes activations, which grow with the batch size.
    """
    generator, discriminator = make_generator(config.generator), make_discriminator(config.discriminator)
    weights = (parameter_count(generator), parameter_count(discriminator))
    latents = torch.randn(2, config.generator.latent_dimension)
    with _FlopCounter() as update:
        fake = generator(latents)
        if config.adapt:
            PooledFeatures(config.matching_side)(fake).sum().backward()
        elif config.matching_side:
            discriminator(torch.cat([fake, fake]).detach()).sum().backward()
            (PooledFeatures(config.matching_side)(fake).sum() + FaceEmbedding()(fake).sum()).backward()
        elif config.generator.family is Family.PORTRAIT:  # the recogniser sees about half of the images
            scores = discriminator(fake).sum() + discriminator(fake.detach()).sum()
            (scores + FaceEmbedding()(fake[:1]).sum()).backward()
        elif config.loss.single_pass:
            discriminator(torch.cat([fake.detach(), fake])).sum().backward()
        else:
            _separate_updates(config, discriminator, fake)
    flops = float(update.total)
    if config.loss.penalised:
        with _FlopCounter() as penalty:
            gradient_penalty(discriminator, torch.cat([fake, fake])).backward()  # type: ignore[no-untyped-call]
        flops += penalty.total / config.loss.penalty_interval
    return {
        "generator_parameters": weights[0],
        "discriminator_parameters": weights[1],
        "steps": config.steps,
        "gflop_per_image": round(flops / len(latents) / 1e9, 4),
        "exaflop_in_all": round(flops / len(latents) * config.total_images / 1e18, 4),
        "weights_bytes": BYTES_PER_WEIGHT * sum(weights),
    }


def _separate_updates(config: TrainingConfig, discriminator: nn.Module, fake: Tensor) -> None:
    discriminator(torch.cat([fake, fake]).detach()).sum().backward()
    discriminator.requires_grad_(requires_grad=False)
    if config.loss.kind is LossKind.RPGAN:
        with torch.no_grad():
            discriminator(fake.detach())
    discriminator(fake).sum().backward()
    discriminator.requires_grad_(requires_grad=True)


class _FlopCounter(TorchDispatchMode):  # type: ignore[no-untyped-call]
    """Counts the floating-point operations that run inside this context, with torch's formulas.

    `FlopCounterMode` cannot be used, because its per-module tracking fails on second-order gradients.
    """

    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.total = 0

    def __torch_dispatch__(
        self, func: Any, types: Any, args: tuple[Any, ...] = (), kwargs: dict[str, Any] | None = None
    ) -> Any:
        result = func(*args, **(kwargs or {}))
        formula = flop_registry.get(func._overloadpacket)  # noqa: SLF001 - torch has no public equivalent
        if formula is not None:
            self.total += formula(*args, **(kwargs or {}), out_val=result)
        return result
