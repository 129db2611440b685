"""Load the pretrained weights that a new run starts from (`facechain train --from`).

A generator file provides only the generator, and the discriminator starts from random weights. A run folder
provides both networks and the weight average of its newest checkpoint, but no optimiser state or schedule.
Several generators that were fine-tuned from each other can be averaged. Their mean is usually better than
each of them, because the noise of their last batches cancels out (Wortsman et al. 2022).
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import torch

from facechain.consensus.audit.model_terms import TRAINED_FROM, trained_from
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import ConfigError, PrivacyError
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.models.checkpoints import (
    CHECKPOINTS,
    GENERATOR_FILE,
    LoadedGenerator,
    load_generator,
    load_state,
    newest_state,
)
from facechain.gan.models.config import TrainingConfig, differences, hash_of_parts
from facechain.gan.models.generators.lineage import trained_sets
from facechain.gan.models.generators.load_generator import (
    BUILT_IN,
    built_in_ancestor,
    file_digest,
    run_folder,
)
from facechain.gan.models.generators.onnx_generator import ONNX_FILE
from facechain.gan.models.portrait_file import load_portrait_weights
from facechain.gan.real_faces.data_record import TrainedSet, plain_digest
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.training_files import LIST_FILE, count_trained_on
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.layout import STAGE_FILE
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file

ANCESTOR_FILE = "ancestor.json"
ANCESTOR_FORMAT = "facechain-ancestor-1"


@dataclass(frozen=True, slots=True, kw_only=True)
class StartingWeights:
    """The pretrained weights that a new run starts from."""

    generator: LoadedGenerator
    """The pretrained generator. Its weights are the moving average that was kept during its training."""
    state: Mapping[str, object] | None
    """The rest of the training checkpoint that the generator came from. None if it did not come from one."""
    parts: str = ""
    """Space-separated hashes of the files that were averaged into `generator`. Empty if it comes from one file."""
    folders: tuple[Path, ...] = ()
    """The folders that the weights came from. Files in them may say which data set the weights were trained on."""
    ancestor: str | None = None
    """The built-in generator from which these weights descend, if any."""
    sources: tuple[LoadedGenerator, ...] = ()
    """The generators that were averaged into `generator`, or that one alone."""

    @property
    def sha256(self) -> str:
        """The hash that identifies these pretrained weights in the configuration of a run that uses them."""
        return hash_of_parts(self.parts) if self.parts else self.generator.digest.hex()

    def of(self, config: TrainingConfig) -> TrainingConfig:
        """Return a copy of `config` that records the hashes of these pretrained weights as its starting point."""
        return replace(config, start_sha256=self.sha256, start_parts=self.parts)

    def trained_sets(self) -> tuple[TrainedSet, ...]:
        """Return the data sets that these weights learned without differential privacy."""
        return tuple(each for source in self.sources or (self.generator,) for each in trained_sets(source))

    def check_public(self, private_digest: str) -> None:
        """Check that these pretrained weights did not come from the data set that a private run is meant to protect.

        `private_digest` is that data set's hash. `check_overlap` compares the images themselves.

        Raises:
            PrivacyError: the weights were trained on that data set.
        """
        for folder in self.folders:
            stages = read_stages(folder / STAGE_FILE)
            digests = [stage.artifact.hex() for stage in stages if stage.stage_type is StageType.DATASET]
            if private_digest in (*digests, plain_digest(folder)):
                raise PrivacyError(
                    f"the generator in {folder} was trained on this data set, so the stated ε would not "
                    "protect the data",
                    advice="start from a generator that was trained on a different, public data set",
                )

    def check_overlap(self, faces: FaceSet) -> tuple[str, ...]:
        """Compare a private run's `faces` with the training images of these weights, and return any warnings.

        Raises:
            PrivacyError: a run without differential privacy has trained on some of them.
        """
        return tuple(
            text for source in self.sources or (self.generator,) for text in _check_overlap(source, faces)
        )

    def check(self, config: TrainingConfig) -> None:
        """Check that a run with the configuration `config` can start from these pretrained weights.

        Raises:
            ConfigError: `config` has the hash of other weights, or its networks have another shape.
        """
        if config.start_sha256 != self.sha256:
            raise ConfigError(
                f"start_sha256 is {config.start_sha256 or 'empty'}, but the hash of the starting weights is "
                f"{self.sha256}"
            )
        if config.generator != self.generator.config.generator:
            raise ConfigError(
                "cannot start from this generator: its architecture differs from the run's "
                f"({differences(self.generator.config.generator, config.generator)})",
                advice="use the preset that the generator was trained with",
            )
        if self.state is not None and config.discriminator != self.generator.config.discriminator:
            raise ConfigError(
                "cannot start from this discriminator: its architecture differs from the run's "
                f"({differences(self.generator.config.discriminator, config.discriminator)})",
                advice="start from that run's generator.safetensors instead, which trains the discriminator "
                "from scratch",
            )


def _check_overlap(generator: LoadedGenerator, faces: FaceSet) -> Iterator[str]:
    unchecked = (
        "could not check for overlap with the training images of {}, because {}. The stated ε does not protect any "
        "image that is among them"
    )
    if (built_in := built_in_generator(generator.digest)) is not None:
        yield unchecked.format(built_in.name, "facechain has no list of them")
        return
    run, config = run_folder(generator.path), generator.config
    shared = count_trained_on(faces, run)
    if shared is None:
        yield unchecked.format(generator.path, f"{run / LIST_FILE} is missing or damaged")
    elif not _is_of_run(generator, run):
        yield unchecked.format(generator.path, f"the list in {run} belongs to a different run")
    elif shared and not config.privacy.active:
        raise PrivacyError(
            f"the generator in {run} was trained without privacy on {shared:,} of these images, so the stated ε "
            "would not protect them",
            advice="start from a generator that was trained on a different, public data set, or remove "
            "those images",
        )
    elif shared:
        yield (
            f"the private run in {run} was also trained on {shared:,} of these images. For those images, "
            "its ε adds to the ε stated for this run"
        )
    if config.start_sha256:
        yield unchecked.format(
            f"the generator from which {generator.path} started", "its training run is unknown"
        )


def _is_of_run(generator: LoadedGenerator, run: Path) -> bool:
    """Return False for a generator that was only copied into the folder of a run."""
    if generator.path.resolve().name in {GENERATOR_FILE, ONNX_FILE}:
        return True
    own = (run / GENERATOR_FILE, run / ONNX_FILE, *run.glob(f"{CHECKPOINTS}/*/{GENERATOR_FILE}"))
    return any(path.is_file() and file_digest(path) == generator.digest for path in own)


def open_start(*names: str) -> StartingWeights:
    """Load starting weights. If several names are given, the weights of their generators are averaged.

    Each name is a generator file, a run folder, or the name of a built-in generator.

    Raises:
        CheckpointError: the weights are missing or damaged.
        ConfigError: the generators to average have different architectures.
    """
    starts = [_open(name) for name in names]
    start = starts[0] if len(starts) == 1 else _mean([start.generator for start in starts])
    return replace(
        start,
        sources=tuple(each.generator for each in starts),
        folders=tuple(run_folder(each.generator.path) for each in starts),
        ancestor=min(filter(None, (_ancestor_of(each.generator) for each in starts)), default=None),
    )


def keep_ancestor(run: Path, start: StartingWeights | None) -> None:
    """Save the name of the built-in generator from which a new run's starting weights descend.

    A resumed run needs this file, because it no longer has the starting weights.
    """
    if start is not None and start.ancestor is not None:
        content = {"format": ANCESTOR_FORMAT, "start_sha256": start.sha256, TRAINED_FROM: start.ancestor}
        write_file(run / ANCESTOR_FILE, canonical_json(content))


def kept_ancestor(run: Path, config: TrainingConfig) -> str | None:
    """Return the generator name that `keep_ancestor` saved, or None.

    A name that was saved for other starting weights than those in `config` is ignored.
    """
    kept = read_document(run / ANCESTOR_FILE) or {}
    return kept.get(TRAINED_FROM) if kept.get("start_sha256") == config.start_sha256 else None


def _ancestor_of(generator: LoadedGenerator) -> str | None:
    folder, found = run_folder(generator.path), built_in_ancestor(generator)
    with suppress(ExplainedError, OSError):  # a file of this name may be another program's
        for stage in read_stages(folder / STAGE_FILE):
            if stage.artifact == generator.digest:
                found = found or trained_from(stage.artifact.hex(), dict(stage.details))
    return found


def _mean(generators: Sequence[LoadedGenerator]) -> StartingWeights:
    first = generators[0]
    for other in generators[1:]:
        if other.config.generator != first.config.generator:
            raise ConfigError(
                f"cannot average {first.path} and {other.path}: the generators have different architectures"
            )
    weights = [generator.module.state_dict() for generator in generators]
    mean = {name: torch.stack([part[name].float() for part in weights]).mean(dim=0) for name in weights[0]}
    first.module.load_state_dict(mean)
    return StartingWeights(
        generator=first, state=None, parts=" ".join(each.digest.hex() for each in generators)
    )


def _open(name: str) -> StartingWeights:
    path = Path(name)
    if not path.exists():  # a file or folder of the user goes before a built-in name
        path = BUILT_IN.get(name, path)
    newest = newest_state(path) if path.is_dir() else None
    if newest is not None:
        return StartingWeights(
            generator=load_generator(newest.with_name(GENERATOR_FILE)), state=load_state(newest)
        )
    if path.is_dir():
        path /= (
            GENERATOR_FILE
            if (path / GENERATOR_FILE).exists() or not (path / ONNX_FILE).exists()
            else ONNX_FILE
        )
    load = load_portrait_weights if path.suffix.lower() == ".onnx" else load_generator
    return StartingWeights(generator=load(path), state=None)
