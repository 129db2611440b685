"""The training loop, which runs the steps and decides when to report progress, save a checkpoint and stop."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from .step import Trainer

TICK_STEPS = 50
TICK_SECONDS = 20.0
"""Progress is reported every `TICK_STEPS` steps, and after this long if the steps are slow."""
MIN_SECONDS = 1e-9


@dataclass(frozen=True, slots=True, kw_only=True)
class Tick:
    """A progress report, with the mean losses and speed since the previous report."""

    step: int
    images_seen: int
    seconds: float
    """Wall time spent training since the previous progress report."""
    images_per_second: float
    values: Mapping[str, float]
    is_checkpoint: bool = False
    """Whether a checkpoint is written right after this report."""


def train(
    trainer: Trainer,
    *,
    on_tick: Callable[[Tick], None],
    on_checkpoint: Callable[[], None],
    checkpoint_images: int,
    stop: Callable[[], bool] = lambda: False,
) -> None:
    """Run training steps until the last one, or until `stop()` returns true.

    `on_tick` receives progress reports. `on_checkpoint` is called every `checkpoint_images` training images,
    and when training ends for either reason.
    """
    every = max(1, checkpoint_images // trainer.config.batch)
    meter = _Meter(trainer, on_tick)
    saved_step = -1
    where = trainer.device.torch_device
    while trainer.step < trainer.last_step and not trainer.group.agree(stop(), where):
        trainer.run_step()
        if trainer.step % every == 0:
            meter.tick(is_checkpoint=True)
            on_checkpoint()
            saved_step = trainer.step
            meter.restart()
        elif trainer.step % TICK_STEPS == 0 or trainer.group.agree(meter.is_due(), where):
            meter.tick()
    if saved_step != trainer.step:
        meter.tick(is_checkpoint=True)
        on_checkpoint()


class _Meter:
    """Measures training speed between progress reports, excluding the time spent on checkpoints."""

    def __init__(self, trainer: Trainer, on_tick: Callable[[Tick], None]) -> None:
        self._trainer = trainer
        self._on_tick = on_tick
        self.restart()

    def restart(self) -> None:
        self._step, self._time = self._trainer.step, time.monotonic()

    def is_due(self) -> bool:
        return time.monotonic() - self._time >= TICK_SECONDS

    def tick(self, *, is_checkpoint: bool = False) -> None:
        """Report the steps since the last report, if there were any. This may raise `TrainingDivergedError`."""
        trainer = self._trainer
        steps = trainer.step - self._step
        if steps == 0:
            return
        values = trainer.take_mean_losses()
        trainer.device.synchronize()
        seconds = time.monotonic() - self._time
        self._on_tick(
            Tick(
                step=trainer.step,
                images_seen=trainer.images_seen,
                seconds=seconds,
                images_per_second=steps * trainer.config.batch / max(seconds, MIN_SECONDS),
                values=values,
                is_checkpoint=is_checkpoint,
            )
        )
        self.restart()
