"""Plan the next training run after one has diverged, collapsed, run out of memory or finished.

A resumed run keeps its settings, so changing them requires a new run. The new run starts from the last
checkpoint that looks healthy. A differentially private run starts from its original weights again, because
the weights that it has trained are not public.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from facechain.gan.base.json_files import read_document
from facechain.gan.models.checkpoints import CHECKPOINTS, GENERATOR_FILE, newest_state
from facechain.gan.models.config import Family, TrainingConfig, to_json
from facechain.gan.models.generators.lineage import FEW_FACES_KEY, VARIETY_FILE
from facechain.gan.models.json_fields import flat_fields
from facechain.gan.models.presets import PRESETS

from .collapse import GRACE_IMAGES
from .run_verdict import LOW_VARIETY
from .step import LOSS_NAMES
from .train_generator import read_stats

HEALTHY_LOSS_MAX: Final = 100.0
"""The largest magnitude of a loss or score that counts as healthy.

Checkpoints written after this was first exceeded are not used to start a new run.
"""
LEAD_IMAGES: Final = 15_000
"""The number of images for which a new discriminator trains alone, capped at a tenth of the run."""
_NOT_ASSIGNED: Final = frozenset({"preset", "total_images", "seed", "start_sha256", "start_parts", "people"})
"""The configuration fields that `facechain train` sets with dedicated options instead of `--set`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NextRun:
    """The settings and the starting weights of a new run."""

    config: TrainingConfig
    start: Path | None = None
    """The earlier run's folder or checkpoint from which the new run starts.

    With None, the new run has the same starting weights as the earlier run had.
    """

    def assignments(self) -> list[str]:
        """Return the arguments of `--set` that turn the preset into `config`."""
        preset, own = (flat_fields(json.loads(to_json(item))) for item in (_preset(self.config), self.config))
        return [
            f"{name}={value if isinstance(value, str) else json.dumps(value, separators=(',', ':'))}"
            for name, value in own.items()
            if name not in _NOT_ASSIGNED and value != preset[name]
        ]


def after_divergence(run: Path, config: TrainingConfig) -> NextRun:
    """Plan a run with a lower learning rate."""
    plan = _from_sound_checkpoint(run, config)
    return replace(
        plan, config=_slower(plan.config if plan.start else _with_preset_recipe(config), than=config)
    )


def after_collapse(run: Path, config: TrainingConfig) -> NextRun:
    """Plan the run that follows a mode collapse, normally with a lower learning rate.

    If there is no healthy checkpoint and the user changed the preset's recipe, the plan restores that recipe
    instead.
    """
    plan = _from_sound_checkpoint(run, config)
    if plan.start is None and _with_preset_recipe(config) != config:
        return NextRun(config=_with_preset_recipe(config))
    return replace(plan, config=_slower(plan.config, than=config))


def after_lack_of_memory(run: Path, config: TrainingConfig, *, processes: int) -> NextRun | None:
    """Plan a run with a smaller batch size, or return None if it cannot be reduced.

    The new size is a multiple of `processes`, so that each process gets an equal share.
    """
    batch = min(config.batch // 2, _preset(config).batch) // processes * processes
    if not batch:
        return None
    newest = newest_state(run)
    smaller = replace(config, batch=batch)
    if newest is None or config.privacy.active:
        return NextRun(config=_with_noise_unset(smaller))
    return _continued(run, smaller, newest.parent)


def after_end(run: Path, config: TrainingConfig) -> NextRun | None:
    """Plan further training after a run has finished.

    The new run is as long as the finished one, or covers the rest of the preset's length if that is more.
    Returns None for a differentially private run, which has spent its privacy budget.
    """
    if config.privacy.active:
        return None
    length = max(config.total_images, _preset(config).total_images - config.total_images)
    return NextRun(config=replace(config, total_images=length, discriminator_lead_images=0), start=run)


def repeated(config: TrainingConfig) -> NextRun:
    """Plan the same run on data that has changed."""
    return NextRun(config=_with_noise_unset(config))


def is_too_young(config: TrainingConfig, images_seen: int) -> bool:
    """Return whether a generator has seen so few images that faces which are all alike are no sign of a collapse."""
    return not config.start_sha256 and images_seen <= GRACE_IMAGES


def last_distinct_checkpoint(run: Path, config: TrainingConfig) -> Path | None:
    """Return the folder of the last healthy checkpoint that is known to draw more than a few faces."""
    passed = (
        folder for folder, checks in _sound_checkpoints(run, config) if checks.get(FEW_FACES_KEY) is False
    )
    return next(passed, None)


def after_few_faces(run: Path, config: TrainingConfig) -> NextRun:
    """Plan the run that follows a finished one whose generator draws only a few faces."""
    if is_too_young(config, config.total_images):
        length = max(_preset(config).total_images, 2 * config.total_images)
        return NextRun(config=_with_noise_unset(replace(config, total_images=length)))
    slower = _slower(config, than=config)
    if not config.privacy.active and (start := last_distinct_checkpoint(run, config)):
        return _continued(run, slower, start)
    return NextRun(config=slower if _with_preset_recipe(config) == config else _with_preset_recipe(config))


def _preset(config: TrainingConfig) -> TrainingConfig:
    return PRESETS.get(config.preset, config)


def _with_noise_unset(config: TrainingConfig) -> TrainingConfig:
    """Return `config` with the noise multiplier of differential privacy unset.

    The multiplier depends on the batch size, so the new run must compute it again.
    """
    return replace(config, privacy=replace(config.privacy, noise_multiplier=0.0))


def _with_preset_recipe(config: TrainingConfig) -> TrainingConfig:
    """Return `config` with the preset's training settings. The networks' architectures are unchanged."""
    preset = _preset(config)
    fits = preset.discriminator.family is config.discriminator.family and not config.privacy.active
    return replace(
        config,
        optimizer=preset.optimizer,
        loss=preset.loss if fits else config.loss,
        ema_half_life_images=preset.ema_half_life_images,
        ema_ramp=preset.ema_ramp,
        discriminator_lead_images=config.discriminator_lead_images if config.start_sha256 else 0,
    )


def _slower(config: TrainingConfig, *, than: TrainingConfig) -> TrainingConfig:
    """Return `config` with half the learning rates of `than`, capped at the preset's rates."""
    failed, usual = than.optimizer, _preset(config).optimizer
    optimizer = replace(
        config.optimizer,
        learning_rate=min(failed.learning_rate / 2, usual.learning_rate),
        learning_rate_end=min(failed.learning_rate_end / 2, usual.learning_rate_end),
    )
    return replace(config, optimizer=optimizer)


def _from_sound_checkpoint(run: Path, config: TrainingConfig) -> NextRun:
    """Plan to continue from the last checkpoint that has moderate losses and varied faces.

    If there is none, or the run is differentially private, plan the whole run again.
    """
    if config.privacy.active:
        return NextRun(config=config)
    for folder, checks in _sound_checkpoints(run, config):
        if not checks.get(FEW_FACES_KEY) or is_too_young(config, int(folder.name)):
            return _continued(run, config, folder)
    return NextRun(config=config)


def _sound_checkpoints(run: Path, config: TrainingConfig) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield the checkpoints with moderate losses and enough variety, newest first, each with its `variety.json`."""
    wild = (
        row for row in read_stats(run) if any(abs(row.get(name, 0)) > HEALTHY_LOSS_MAX for name in LOSS_NAMES)
    )
    limit = min((row["images_seen"] for row in wild), default=config.total_images)
    for file in sorted((run / CHECKPOINTS).glob(f"[0-9]*/{GENERATOR_FILE}"), reverse=True):
        if not file.parent.name.isdecimal() or int(file.parent.name) >= limit:
            continue
        variety = read_document(file.with_name(VARIETY_FILE)) or {}
        if variety.get("share_of_real_faces", 0) >= LOW_VARIETY:
            yield file.parent, variety


def _continued(run: Path, config: TrainingConfig, checkpoint: Path) -> NextRun:
    """Plan a run that starts from `checkpoint` and trains for the remaining number of images.

    The discriminator is carried over only if this is the run's newest checkpoint.
    """
    length = max(config.total_images - int(checkpoint.name), config.batch)
    newest = newest_state(run)
    is_newest = newest is not None and newest.parent == checkpoint
    needs_lead = not (is_newest or config.matching_side or config.generator.family is Family.PORTRAIT)
    lead = min(LEAD_IMAGES, length // 10) if needs_lead else 0
    return NextRun(
        config=replace(config, total_images=length, discriminator_lead_images=lead),
        start=run if is_newest else checkpoint,
    )
