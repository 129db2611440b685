"""A training run of the anonymizer: first the probe, then the painter, with checkpoints and sample sheets.

The random numbers of a step depend on the seed and the step's number alone, so a resumed run ends as an unbroken one does.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

import numpy as np
import torch

from ...media.anonymization.face_crop import (
    ATTRIBUTES,
    MASK,
    POSE,
    VALUES,
    WINDOW,
    Crops,
    Floats,
    painter_inputs,
    read_estimates,
    rounded,
    to_pixels,
    to_planes,
)
from ...media.anonymization.painter import CODE
from ...media.files.writing import write_file
from ..errors import ConfigError, TrainingDivergedError
from ..faces.sheets import sample_grid
from ..model.checkpoints import (
    STATE_FILE,
    checkpoint_folder,
    drop_old_states,
    load_state,
    save_state,
    state_tensors,
)
from .examples import Examples, balanced
from .networks import Painter, Probe
from .steps import PainterTrainer, ProbeTrainer

CHECKPOINT_STEPS: Final = 500
SAMPLES_FILE: Final = "samples.png"
SAMPLE_FACES: Final = 24
UNLABELLED_SHARE: Final = 0.12
"""How often the probe sees a face without attributes, compared with a labelled one."""

Progress = Callable[[int, Mapping[str, float]], None]
"""Called at each checkpoint with the steps done and the mean losses since the last one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """All that decides the result of a run."""

    probe_steps: int
    painter_steps: int
    seed: int
    data_digest: str


class Training:
    """The networks of a run and how far they have come. `state` is a checkpoint to go on from.

    Raises:
        ConfigError: the checkpoint is of another plan.
    """

    def __init__(self, plan: Plan, folder: Path, state: Path | None = None) -> None:
        self._plan, self._folder = plan, folder
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(plan.seed)
            self._first = ProbeTrainer()
            self._second = PainterTrainer(self._first.probe)
        self.probe = self._first.probe
        self._parts = self._first.parts | self._second.parts
        self.done = 0
        self.processor_seconds = 0.0
        if state is not None:
            self._restore(load_state(state))

    def run(self, crops: Crops, values: Floats, shown: tuple[Crops, Floats], progress: Progress) -> Painter:
        """Take the remaining steps on labelled crops and return the painter; `shown` are for the sample sheets.

        Raises:
            TrainingDivergedError: a loss is no longer finite.
        """
        first, second = self._plan.probe_steps, self._plan.painter_steps
        examples = balanced(crops, values, unlabelled=UNLABELLED_SHARE)
        for _ in self._stages(first):
            progress(*self._advance(first, lambda rng: self._first.step(examples, rng, self.done / first)))
        self.probe.eval().requires_grad_(requires_grad=False)
        examples = balanced(crops, complete(self.probe, crops, values))
        sample = shown[0][:SAMPLE_FACES], rounded(complete(self.probe, *shown)[:SAMPLE_FACES])
        for _ in self._stages(first + second):
            reached = self._advance(
                first + second, lambda rng: self._second.step(examples, rng, self.done - first, second)
            )
            write_file(self._folder / SAMPLES_FILE, _sample_sheet(self._painter(examples), *sample))
            progress(*reached)
        return self._painter(examples)

    def _painter(self, examples: Examples) -> Painter:
        return self._second.result(examples, np.random.default_rng([self._plan.seed, self.done]))

    def _stages(self, end: int) -> range:
        return range(self.done, end, CHECKPOINT_STEPS)

    def _advance(
        self, end: int, step: Callable[[np.random.Generator], dict[str, float]]
    ) -> tuple[int, dict[str, float]]:
        """Take the steps up to the next checkpoint and write it."""
        started, history = time.process_time(), []
        for _ in range(min(CHECKPOINT_STEPS, end - self.done)):
            history.append(step(np.random.default_rng([self._plan.seed, self.done])))
            self.done += 1
            if not math.isfinite(sum(history[-1].values())):
                raise TrainingDivergedError(
                    f"training diverged at step {self.done}", hint="try another --seed"
                )
        self.processor_seconds += time.process_time() - started
        state = {"plan": asdict(self._plan), "done": self.done, "processor_seconds": self.processor_seconds}
        parts = {name: part.state_dict() for name, part in self._parts.items()}
        save_state(checkpoint_folder(self._folder, self.done) / STATE_FILE, state | parts)
        drop_old_states(self._folder)
        return self.done, {name: sum(row[name] for row in history) / len(history) for name in history[0]}

    def _restore(self, state: Mapping[str, object]) -> None:
        if state.get("plan") != asdict(self._plan):
            raise ConfigError(
                f"the run in {self._folder} was started with other data or options",
                expected=str(state.get("plan")),
                got=str(asdict(self._plan)),
                hint="repeat them, or train into a new folder",
            )
        for name, part in self._parts.items():
            part.load_state_dict(state_tensors(state, name))
        self.done, self.processor_seconds = int(str(state["done"])), float(str(state["processor_seconds"]))


@torch.no_grad()
def estimate(probe: Probe, crops: Crops) -> Floats:
    """The probe's steering values (N, 10) for crops, not rounded."""
    parts = (to_planes(crops[start : start + 64]) for start in range(0, len(crops), 64))
    return read_estimates(np.concatenate([probe(torch.from_numpy(part)).numpy() for part in parts]))


def complete(probe: Probe, crops: Crops, values: Floats) -> Floats:
    """The values with the probe's estimate wherever they are unknown.

    The probe also grades each smile, and halves the noise of the detector's pose.
    """
    estimates = estimate(probe, crops)
    guesses = estimates.copy()
    guesses[:, ATTRIBUTES] = estimates[:, ATTRIBUTES].round()
    filled = np.where(np.isnan(values), guesses, values)
    filled[:, POSE] = (filled[:, POSE] + estimates[:, POSE]) / 2
    filled[:, VALUES.index("smile")] = estimates[:, VALUES.index("smile")]
    return filled


@torch.no_grad()
def _sample_sheet(painter: Painter, crops: Crops, values: Floats) -> bytes:
    """Each row of real faces, followed by two rows of replacements."""
    given = {name: torch.from_numpy(part) for name, part in painter_inputs(crops, values).items()}
    versions = [crops]
    for code in np.random.default_rng(0).standard_normal((2, len(crops), CODE), dtype=np.float32):
        painted = crops.copy()
        painted[:, *WINDOW] = to_pixels(painter(**given, code=torch.from_numpy(code)).numpy())
        versions.append(np.where(MASK[..., None], painted, crops))
    columns = math.gcd(len(crops), SAMPLE_FACES // 2)
    rows = [
        version[start : start + columns] for start in range(0, len(crops), columns) for version in versions
    ]
    return sample_grid(np.concatenate(rows), columns=columns)
