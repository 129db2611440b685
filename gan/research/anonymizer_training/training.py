"""Trains the face anonymizer's three networks in turn, saving checkpoints and sheets of sample faces.

The *probe* estimates a real face's attributes, such as pose and age. The *painter* draws a small new face
with those attributes, and the *enlarger* adds detail.

The random numbers of a step depend only on the seed and the step's number, so a resumed run gives the same
result as an uninterrupted one.
"""

import math
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean
from typing import Final

import numpy as np
import torch

from facechain.gan.base.errors import ConfigError, TrainingDivergedError
from facechain.gan.models.checkpoints import (
    STATE_FILE,
    checkpoint_folder,
    drop_old_states,
    load_state,
    save_state,
    state_tensors,
)
from facechain.gan.real_faces.reading_rules import LATEST_RULES, READING_RULES, ReadingRules
from facechain.gan.training.stopping import Stopping, never_stopping
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    FACE,
    MALE,
    POSE,
    TONE,
    Crops,
    Floats,
    mirrored,
    read_estimates,
    to_planes,
)

from .batches import Chances, as_tensor, painter_chances, probe_chances
from .networks import Probe
from .training_data import Examples
from .training_steps import EnlargerTrainer, PainterTrainer, ProbeTrainer

CHECKPOINT_STEPS: Final = 500
ENLARGER_SHARPNESS_MIN: Final = -0.2
"""The network that upscales new faces learns from real faces that are sharper than this.

Sharpness is a face's rank in the data set, scaled from -1 to 1, so this selects the sharpest 60%.
"""

Progress = Callable[[int, Mapping[str, float]], None]
"""Called at each checkpoint with the number of steps done and the mean losses since the previous checkpoint."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The step counts, seed and data set hash that determine the result of training the face anonymizer."""

    probe_steps: int
    painter_steps: int
    enlarger_steps: int
    seed: int
    data_digest: str
    perceptual: bool = False
    """Whether the last stage also judges faces by the features of an ImageNet network and of dlib's face recogniser."""


class Training:
    """One training run of the face anonymizer: its networks, and the number of steps done so far.

    `state` is the path of a checkpoint to continue from, or None to start afresh. `on_step` is called after each step
    with the number of steps done.

    Raises:
        ConfigError: the checkpoint was made with other step counts, seed or data than `plan` has.
    """

    def __init__(
        self,
        plan: Plan,
        folder: Path,
        state: Path | None = None,
        *,
        stopping: Stopping = never_stopping,
        rules: ReadingRules = LATEST_RULES,
        on_step: Callable[[int], object] = lambda _: None,
    ) -> None:
        self._on_step = on_step
        self.plan, self._folder, self._stopping, self._rules = plan, folder, stopping, rules
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(plan.seed)
            self._probing = ProbeTrainer()
            self.painting = PainterTrainer(self._probing.probe)
            self.enlarging = EnlargerTrainer(self.painting, perceptual=plan.perceptual)
        self.probe = self._probing.probe
        self._parts = self._probing.parts | self.painting.parts | self.enlarging.parts
        self.done = 0
        self.processor_seconds = 0.0
        if state is not None:
            self._restore(load_state(state))

    def train_probe(self, examples: Examples, progress: Progress) -> Examples:
        """Finish training the probe, the network that estimates a face's attributes, such as pose and age.

        Return `examples` with their labels completed by the probe's estimates.

        Raises:
            TrainingDivergedError: a loss is no longer finite.
        """
        for losses in self._stage(self._probing, examples, probe_chances(examples), 0, self.plan.probe_steps):
            progress(self.done, losses)
        self.probe.eval().requires_grad_(requires_grad=False)
        return replace(examples, values=complete(self.probe, examples.crops, examples.values))

    def train_painter(self, examples: Examples, progress: Progress) -> None:
        """Finish training the network that draws small faces (painter), then the one that upscales them.

        `examples` must be the labelled faces that `train_probe` returned.

        Raises:
            TrainingDivergedError: a loss is no longer finite.
        """
        plan, sharp = self.plan, painter_chances(examples, sharpness_min=ENLARGER_SHARPNESS_MIN)
        for stage in (
            self._stage(
                self.painting, examples, painter_chances(examples), plan.probe_steps, plan.painter_steps
            ),
            self._stage(
                self.enlarging, examples, sharp, plan.probe_steps + plan.painter_steps, plan.enlarger_steps
            ),
        ):
            for losses in stage:
                progress(self.done, losses)

    def _stage(
        self,
        trainer: ProbeTrainer | PainterTrainer | EnlargerTrainer,
        examples: Examples,
        chances: Chances,
        start: int,
        steps: int,
    ) -> Iterator[dict[str, float]]:
        """Train one network until the whole run has done `start + steps` steps.

        Checkpoints are saved at intervals. After each, yield the mean losses since the previous one.
        """
        while self.done < start + steps:
            with self._stopping() as stopped:
                started, history = time.process_time(), []
                for _ in range(min(CHECKPOINT_STEPS, start + steps - self.done)):
                    rng = np.random.default_rng([self.plan.seed, self.done])
                    history.append(trainer.step(examples, chances, rng, self.done - start, steps))
                    self.done += 1
                    if not math.isfinite(sum(history[-1].values())):
                        raise TrainingDivergedError(
                            f"training diverged at step {self.done}", advice="try another --seed"
                        )
                    self._on_step(self.done)
                    if stopped():
                        break
                self.processor_seconds += time.process_time() - started
                state = {
                    "plan": asdict(self.plan),
                    READING_RULES: int(self._rules),
                    "done": self.done,
                    "processor_seconds": self.processor_seconds,
                }
                parts = {name: part.state_dict() for name, part in self._parts.items()}
                save_state(checkpoint_folder(self._folder, self.done) / STATE_FILE, state | parts)
                drop_old_states(self._folder)
            if stopped():
                raise KeyboardInterrupt
            yield {name: fmean(row[name] for row in history if name in row) for name in history[-1]}

    def _restore(self, state: Mapping[str, object]) -> None:
        if state.get("plan") != asdict(self.plan):
            raise ConfigError(
                f"the run in {self._folder} was started with different data or options: {state.get('plan')}",
                advice="use the original data and options, or train into a new folder",
            )
        for name, part in self._parts.items():
            part.load_state_dict(state_tensors(state, name))
        self.done, self.processor_seconds = int(str(state["done"])), float(str(state["processor_seconds"]))


@torch.no_grad()
def estimate(probe: Probe, crops: Crops) -> Floats:
    """Estimate ten attributes, such as pose and smile, of N padded face crops with the network `probe`.

    The result has the shape (N, 10). Yes-or-no attributes are left as probabilities.
    """
    parts = (to_planes(crops[start : start + 64, *FACE]) for start in range(0, len(crops), 64))
    return read_estimates(np.concatenate([probe(as_tensor(part)).numpy() for part in parts]))


def complete(probe: Probe, crops: Crops, values: Floats) -> Floats:
    """Return the face attributes on which the face-drawing network is trained.

    They combine the data set's labels, `values`, with the estimates of the network `probe`. Pose, sex and age
    are the mean of both, which makes coarse labels gradual and evens out noise. Smile and glasses come from
    the network alone, and skin tone from `values` alone.
    """
    result: Floats = np.mean([estimate(probe, crops), mirrored(estimate(probe, crops[:, :, ::-1]))], axis=0)
    columns = np.r_[POSE, MALE, AGE]
    result[:, columns] = np.nanmean([result[:, columns], values[:, columns]], axis=0)
    result[:, TONE] = values[:, TONE]
    return result
