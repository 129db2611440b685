"""One step of adversarial training, in the base class of all trainers.

Every random choice of step *k* is drawn from (seed, k), so a run that was killed and resumed
takes exactly the steps an uninterrupted one takes.

A step has two halves. The host makes all random choices (`_draw`), and the device then computes with them (`_learn`).
The second half reads nothing back, so the host can prepare the next step while a GPU is still busy with this one.
"""

import hashlib
from collections.abc import Callable, Mapping
from functools import partial

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.device import Device
from facechain.gan.base.errors import CheckpointError, ConfigError, DatasetError, TrainingDivergedError
from facechain.gan.base.malloc_tuning import keep_large_blocks
from facechain.gan.base.uploads import upload
from facechain.gan.models.checkpoints import state_tensors
from facechain.gan.models.config import Family, LossKind, TrainingConfig, differences, from_json, to_json
from facechain.gan.models.ema import AveragedModel
from facechain.gan.models.losses import discriminator_loss, generator_loss, generator_share, gradient_penalty
from facechain.gan.models.matrix_convolutions import use_fast_cpu_layers
from facechain.gan.models.networks import make_discriminator, make_generator
from facechain.gan.models.schedule import StepHyperparameters, settings_at
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels

from .batch_order import ClusterBatches, batch_indices
from .distributed import ALONE, ProcessGroup
from .starting_weights import StartingWeights

Network = Callable[[Tensor], Tensor]
Draws = dict[str, Tensor]
"""The random choices of one step, by name."""

LOSS_NAMES = ("d_loss", "g_loss", "d_real", "d_fake", "penalty")
MOMENT_MAX = 1e4
"""Training counts as diverged if a mean loss or discriminator score exceeds this. Healthy runs stay far below it."""
FLIPPED = 0.5


class Trainer:
    """Holds the generator and the discriminator with their optimisers, and runs training steps.

    It also keeps a moving average of the generator's weights.

    Args:
        config: the architecture and training settings.
        images: (N, R, R, 3) uint8; moved to the device as a whole.
        device: where to compute.
        group: the processes that train together; the batch is shared among them.
        compiled: run the networks through `torch.compile`. This is refused if the loss has the R1 and R2
            gradient penalties, which need second derivatives.
    """

    def __init__(
        self,
        config: TrainingConfig,
        images: Pixels,
        device: Device,
        *,
        group: ProcessGroup = ALONE,
        compiled: bool = False,
    ) -> None:
        if len(images) < config.batch:
            raise DatasetError(
                f"the data set ({len(images)} images) is smaller than a batch of {config.batch}"
            )
        self.config = config
        self.device = device
        self.group = group
        self.step = 0
        self._share = group.share(config.batch)
        torch.manual_seed(derive(config.seed, "init", 0))
        where = device.torch_device
        self.generator = make_generator(config.generator).to(where).to(memory_format=torch.channels_last)
        self.discriminator = (
            make_discriminator(config.discriminator).to(where).to(memory_format=torch.channels_last)
        )
        self.average = AveragedModel(
            self.generator, half_life_images=config.ema_half_life_images, ramp=config.ema_ramp
        )
        clips_gradients = config.privacy.active and not config.adapt
        if where.type == "cpu" and not (device.bf16 or compiled or clips_gradients):
            keep_large_blocks()
            use_fast_cpu_layers(self.generator, tiled=True)
            use_fast_cpu_layers(self.discriminator, tiled=True)
        self._generate, self._score = self._compile_networks(compiled=compiled)
        self._settings = settings_at(config, 0)
        self._g_adam = self._make_adam(self.generator)
        self._d_adam = self._make_adam(self.discriminator)
        self._images = torch.from_numpy(np.ascontiguousarray(images.transpose(0, 3, 1, 2))).to(where)
        self._batch_order: Callable[..., NDArray[np.int64]] = partial(batch_indices, images=len(images))
        self._sums = {name: torch.zeros((), device=where) for name in LOSS_NAMES}
        self._counted = 0
        self._penalties = 0

    def _compile_networks(self, *, compiled: bool) -> tuple[Network, Network]:
        if not compiled:
            return self.generator, self.discriminator
        if self.config.loss.penalised:
            raise ConfigError(
                f"cannot compile the loss of {self.config.preset}: its R1 and R2 penalties need second "
                "derivatives",
                advice="omit --compile",
            )
        return torch.compile(self.generator), torch.compile(self.discriminator)

    def start_from(self, start: StartingWeights | None) -> None:
        """Load the pretrained weights `start` before the first training step. None keeps the random weights.

        Raises:
            ConfigError: the configuration names other weights or another architecture, or requires weights
                while `start` is None.
        """
        if start is None:
            if self.config.start_sha256:
                raise ConfigError(
                    "start_sha256 is set, but there are no weights to start from",
                    advice="use --from, which sets it",
                )
            return
        start.check(self.config)
        averaged = start.generator.module.state_dict()
        self.average.module.load_state_dict(averaged)
        if start.state is None:
            self.generator.load_state_dict(averaged)
            return
        self.generator.load_state_dict(state_tensors(start.state, "generator"))
        self.discriminator.load_state_dict(state_tensors(start.state, "discriminator"))

    def draw_within(self, clusters: NDArray[np.int64]) -> None:
        """Take each batch of real images from one cluster. `clusters` has the cluster of each training image.

        No checkpoint records this, so call it again after resuming.
        """
        self._batch_order = ClusterBatches(np.repeat(clusters, len(self._images) // len(clusters)))

    def _make_adam(self, module: torch.nn.Module) -> torch.optim.Adam:
        return torch.optim.Adam(
            module.parameters(), lr=self._settings.learning_rate, betas=self._settings.betas
        )

    @property
    def images_seen(self) -> int:
        """The number of real images shown so far, counting repetitions."""
        return self.step * self.config.batch

    @property
    def last_step(self) -> int:
        """The step at which training ends."""
        return self.config.steps

    def privacy_facts(self) -> dict[str, object]:
        """Return what the run's provenance record says about differential privacy. This trainer provides none."""
        return {"privacy": "none"}

    def run_step(self) -> None:
        """Run one update of the discriminator and one of the generator."""
        config = self.config
        self._settings = settings_at(config, self.images_seen)
        _apply(self._settings, self._g_adam, share=config.optimizer.generator_share)
        _apply(self._settings, self._d_adam)
        self._learn({name: upload(part, self.device.torch_device) for name, part in self._draw().items()})
        self._penalties += self._is_penalised
        self._end_step()

    @property
    def _generator_learns(self) -> bool:
        return self.images_seen >= self.config.discriminator_lead_images

    @property
    def _is_penalised(self) -> bool:
        return self._settings.penalty_weight > 0 and self.step % self.config.loss.penalty_interval == 0

    def _draw(self) -> Draws:
        """Make this step's random choices on the host, and return this process's share of them."""
        config, share = self.config, self._share
        draw = torch.Generator().manual_seed(derive(config.seed, "step", self.step))
        of_real = self._draw_real(draw)
        draws = {
            "latents": torch.randn(config.batch, config.generator.latent_dimension, generator=draw)[share],
            "smoothing": torch.rand(2, config.batch, generator=draw)[:, share],
        }
        if config.shift:
            moves = torch.randint(2 * config.shift + 1, (2, config.batch, 2), generator=draw)
            draws["real_moves"], draws["fake_moves"] = moves[:, share]
        return draws | of_real

    def _draw_real(self, draw: torch.Generator) -> Draws:
        """Choose this step's real images. The result takes precedence over the step's other draws."""
        seed_of = partial(derive, self.config.seed, "epoch")
        indices = self._batch_order(self.step, batch=self.config.batch, seed_of=seed_of)
        return {
            "rows": torch.from_numpy(indices[self._share]),
            "flips": (torch.rand(self.config.batch, generator=draw) < FLIPPED)[self._share],
        }

    def _learn(self, draws: Draws) -> None:
        """Update both networks with this step's `draws`, which are on the device."""
        config, real = self.config, self._real_batch(draws)
        with self.device.autocast(), torch.set_grad_enabled(self._generator_learns):
            fake = self._generate(draws["latents"])
            if config.shift:
                real = shifted(real, draws["real_moves"], reach=config.shift)
                fake = shifted(fake, draws["fake_moves"], reach=config.shift)
        if self._generator_learns and config.loss.single_pass:
            self._update_both(real, fake, draws)
        else:
            self._update_discriminator(real, fake.detach(), draws)
            if self._generator_learns:
                self._update_generator(real, fake)

    def _end_step(self) -> None:
        self.step += 1
        self.average.update(self.generator, images_seen=self.images_seen, batch=self.config.batch)
        self._counted += 1

    def _update_both(self, real: Tensor, fake: Tensor, draws: Draws) -> None:
        """Update the generator and the discriminator from a single discriminator pass.

        The generator's gradient is based on the discriminator's weights from before the update.
        """
        points = fake.detach().requires_grad_()
        on_real, on_fake = self._pass_discriminator(real, points, draws)
        if points.grad is None:
            raise RuntimeError("the discriminator's loss does not depend on the generated images")
        share = generator_share(on_real, on_fake)[:, None, None, None]
        self._step_generator(fake, points.grad * share)
        self._sums["g_loss"] += generator_loss(self.config.loss, on_real, on_fake)

    def _update_discriminator(self, real: Tensor, fake: Tensor, draws: Draws) -> None:
        self._pass_discriminator(real, fake, draws)

    def _pass_discriminator(self, real: Tensor, fake: Tensor, draws: Draws) -> tuple[Tensor, Tensor]:
        """Update the discriminator, and return its scores for the `real` and the `fake` images.

        If `fake` requires a gradient, this also fills `fake.grad`.
        """
        loss_config, noise = self.config.loss, draws["smoothing"]
        with self.device.autocast():
            if self.config.discriminator.family is Family.PERCEPTUAL:
                # Score them separately, because its batch norm would mix real and fake images.
                on_real, on_fake = self._score(real), self._score(fake)
            else:
                on_real, on_fake = self._score(torch.cat([real, fake])).chunk(2)
        loss = discriminator_loss(loss_config, on_real, on_fake, real_noise=noise[0], fake_noise=noise[1])
        total = loss
        if self._is_penalised:
            both = gradient_penalty(self.discriminator, torch.cat([real, fake])) * 2.0
            total = loss + 0.5 * self._settings.penalty_weight * loss_config.penalty_interval * both
            self._sums["penalty"] += both.detach()
        self._d_adam.zero_grad(set_to_none=True)
        total.backward()  # type: ignore[no-untyped-call]
        self.group.average_gradients(self.discriminator.parameters())
        self._d_adam.step()
        self._sums["d_loss"] += loss.detach()
        self._sums["d_real"] += on_real.detach().mean()
        self._sums["d_fake"] += on_fake.detach().mean()
        return on_real.detach(), on_fake.detach()

    def _update_generator(self, real: Tensor, fake: Tensor) -> None:
        self.discriminator.requires_grad_(requires_grad=False)
        with self.device.autocast():
            on_fake = self._score(fake)
            if self.config.loss.kind is LossKind.RPGAN:
                with torch.no_grad():
                    on_real = self._score(real)
            else:
                on_real = on_fake
        loss = generator_loss(self.config.loss, on_real, on_fake)
        self._step_generator(loss)
        self.discriminator.requires_grad_(requires_grad=True)
        self._sums["g_loss"] += loss.detach()

    def _step_generator(self, output: Tensor, gradient: Tensor | None = None) -> None:
        """Backpropagate and update the generator. `output` is a loss, or generated images with their `gradient`."""
        self._g_adam.zero_grad(set_to_none=True)
        output.backward(gradient)  # type: ignore[no-untyped-call]
        self.group.average_gradients(self.generator.parameters())
        self._g_adam.step()

    def _real_batch(self, draws: Draws) -> Tensor:
        batch = self._images[draws["rows"]].float().div_(HALF_RANGE).sub_(1.0)
        if self.config.flip:
            batch = torch.where(draws["flips"][:, None, None, None], batch.flip(3), batch)
        return batch.contiguous(memory_format=torch.channels_last)

    def take_mean_losses(self) -> dict[str, float]:
        """Return the mean losses and scores since the last call, over all processes, and reset them.

        Raises:
            TrainingDivergedError: one of them is not finite, or beyond `MOMENT_MAX`.
        """
        self.group.average(list(self._sums.values()))
        counts = {name: self._penalties if name == "penalty" else self._counted for name in LOSS_NAMES}
        values = {n: float(self._sums[n]) / max(1, counts[n]) for n in LOSS_NAMES}
        broken = [f"{name}={value}" for name, value in values.items() if not abs(value) <= MOMENT_MAX]
        if broken:
            raise TrainingDivergedError(
                f"training diverged at image {self.images_seen}: {', '.join(broken)}, "
                f"but losses must be finite and at most {MOMENT_MAX:g}",
                advice="start a new run with a lower learning rate",
            )
        for total in self._sums.values():
            total.zero_()
        self._counted = self._penalties = 0
        return values

    def state(self) -> dict[str, object]:
        """Return the training state that is needed to resume, as tensors and plain values."""
        return {
            "config": to_json(self.config),
            "step": self.step,
            "generator": self.generator.state_dict(),
            "discriminator": self.discriminator.state_dict(),
            "average": self.average.module.state_dict(),
            "g_adam": self._g_adam.state_dict(),
            "d_adam": self._d_adam.state_dict(),
        }

    def restore(self, state: Mapping[str, object]) -> None:
        """Resume from a saved training state. Raise `CheckpointError` if it belongs to another configuration."""
        before = from_json(str(state.get("config")))
        if before != self.config:
            raise CheckpointError(
                "the training state was saved with a different configuration "
                f"({differences(before, self.config)})",
                advice="use a new run folder, or remove the options that changed",
            )
        self.generator.load_state_dict(state_tensors(state, "generator"))
        self.discriminator.load_state_dict(state_tensors(state, "discriminator"))
        self.average.module.load_state_dict(state_tensors(state, "average"))
        self._g_adam.load_state_dict(state_tensors(state, "g_adam"))
        self._d_adam.load_state_dict(state_tensors(state, "d_adam"))
        self.step = int(str(state["step"]))


def shifted(images: Tensor, by: Tensor, *, reach: int) -> Tensor:
    """Shift each of the images (N, C, R, R) by up to `reach` pixels, repeating the edge pixels to fill the gap.

    `by` (N, 2) has each image's row and column offset, from 0 to 2 * `reach`. An offset of `reach` means no
    shift.
    """
    count, channels, _, side = images.shape
    padded = functional.pad(images, (reach,) * 4, mode="replicate")
    rows, columns = (by[:, :, None] + torch.arange(side, device=by.device)).unbind(1)
    moved = padded.gather(2, rows[:, None, :, None].expand(count, channels, side, side + 2 * reach))
    moved = moved.gather(3, columns[:, None, None, :].expand(count, channels, side, side))
    return moved.contiguous(memory_format=torch.channels_last)


def _apply(settings: StepHyperparameters, adam: torch.optim.Adam, *, share: float = 1.0) -> None:
    for group in adam.param_groups:
        group["lr"], group["betas"] = settings.learning_rate * share, settings.betas


def derive(seed: int, purpose: str, counter: int) -> int:
    """Derive a seed for one random choice in training, such as a shuffle, from the run's public `seed`.

    `purpose` names the choice, and `counter` is the step or epoch. The same arguments always give the same
    seed.
    """
    digest = hashlib.sha256(f"facechain/train/{purpose}/{seed}/{counter}".encode()).digest()
    return int.from_bytes(digest[:8], "big") >> 1
