"""Train a generator, and keep everything that the run produces in one folder.

RUN/config.json      the resolved configuration
RUN/dataset.json     the training data's counts and, unless the run is private, its digest; never a name or a face
RUN/stats.jsonl      one row of losses and speed per progress report
RUN/losses.png       charts of those rows
RUN/samples/*.png    grids of images from the weight-averaged generator, for fixed latents
RUN/samples/stage.json   whether the grids may show training faces
RUN/checkpoints/N/   generator.safetensors, train_state.pt and variety.json after N images
RUN/tensorboard/     the same rows and grids as TensorBoard events
RUN/generator.safetensors, RUN/stage.json   the trained generator and its provenance records
RUN/ancestor.json    the built-in generator behind the starting weights, if those are another run's
RUN/operator-only/training-images.bin   the hashes of the training images, for the release filter and later private runs
RUN/operator-only/real-faces.bin        the index's keys of all the real faces that the run has read
RUN/operator-only/weak-for-people       exists if a private run's ε for a person is above the limit
RUN/operator-only/training-data.json    where the training data is, and its digest
RUN/run.lock, RUN/run.hosts.lock   held by the process that trains into the folder
RUN/secret/          with differential privacy: the noise, until the run is over, and the data set's salt
"""

import hashlib
import io
import json
import math
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray
from PIL import Image

from facechain.consensus.audit.model_terms import TRAINED_FROM
from facechain.consensus.audit.privacy_claims import ARTIFACT_KIND, SALTED_COMMITMENT
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError, PrivacyError
from facechain.gan.base.json_files import canonical_json, read_document, read_rows, write_rows
from facechain.gan.base.plots import loss_curves
from facechain.gan.base.provenance_records import make_record, read_stages, stages_document, write_stages
from facechain.gan.models.checkpoints import (
    CHECKPOINTS,
    GENERATOR_FILE,
    NAME_DIGITS,
    STATE_FILE,
    checkpoint_folder,
    drop_early_states,
    drop_old_states,
    load_generator,
    load_state,
    save_generator,
    save_state,
    state_to_resume,
)
from facechain.gan.models.config import EPSILON_MAX, Family, Init, PrivacyUnit, TrainingConfig, to_json
from facechain.gan.models.efficientnet import weights_file
from facechain.gan.models.generators.checkpoint_records import CONFIG_FILE, model_name
from facechain.gan.models.generators.contact_sheets import sample_grid
from facechain.gan.models.generators.generation import quantize
from facechain.gan.models.generators.lineage import (
    FEW_FACES_KEY,
    VARIETY_FILE,
    generator_rows,
    is_weak_for_people,
    trained_sets,
)
from facechain.gan.models.generators.load_generator import file_digest
from facechain.gan.models.latents import latent_batch
from facechain.gan.models.networks import parameter_count
from facechain.gan.real_faces.data_name import DataName, rename_data, stored_data_name
from facechain.gan.real_faces.data_record import DataRecord, read_data_facts, read_data_record
from facechain.gan.real_faces.dataset_comparison import FILES, as_run_read, describe_split_fault, differences
from facechain.gan.real_faces.datasets import FaceSet, Pixels, split_by_identity
from facechain.gan.real_faces.decode_image import RESIZER
from facechain.gan.real_faces.identities import PeopleRule, PeopleSource
from facechain.gan.real_faces.person_folders import check_folders_are_people
from facechain.gan.real_faces.reading_rules import READING_RULES
from facechain.gan.real_faces.training_files import DATASET_FILE as DATASET_FILE  # noqa: PLC0414 - part of this folder's layout
from facechain.gan.real_faces.training_files import (
    WEAK_FILE,
    note_weak_for_people,
    write_real_faces,
    write_training_list,
)
from facechain.gan.training.dp.adjust_config import with_init
from facechain.gan.training.dp.person_guarantee import (
    PersonGuarantee,
    guess_warnings,
    person_guarantee,
    private_people_rule,
    with_people_source,
)
from facechain.gan.training.dp.secret_noise import SecretFolder
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.generator_verdict import UNKNOWN_DATA, VERDICT_FIELD, GeneratorVerdict
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.privacy.facts import unfiltered_rows
from facechain.media.privacy.image_hashes import hashes_of
from facechain.media.privacy.known_images import KnownImages
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_atomically, write_file
from facechain.system.files.file_names import SAMPLES
from facechain.system.files.synced import make_folders, sync_files

from .collapse import GRACE_IMAGES, TYPICAL_VARIETY, CollapseWatch, Distinctness, variety
from .distributed import ALONE, ProcessGroup
from .fine_tune_on_feature_sums import AdaptingTrainer
from .loop import Tick, train
from .moment_matching import MatchingTrainer
from .run_verdict import RunVerdict
from .starting_weights import StartingWeights, keep_ancestor, kept_ancestor
from .step import Trainer
from .tensorboard_log import FOLDER as EVENTS
from .tensorboard_log import EventLog

STATS_FILE = "stats.jsonl"
LOSSES_FILE = "losses.png"
SAMPLE_COLUMNS = 8
VARIETY_IMAGES = 1_000
"""Number of real faces whose pixel variation is the baseline for detecting mode collapse."""
SAMPLE_SEED = hashlib.sha256(b"facechain/samples").digest()
DEFAULT_CHECKPOINT_IMAGES = 50_000
DEFAULT_HOLDOUT_SHARE = 0.125
ATTEMPT_OUTPUTS = (
    f"{EVENTS}/events.out.tfevents.*",
    f"{SAMPLES}/[0-9]*.png",
    f"{CHECKPOINTS}/[0-9]*",
    LOSSES_FILE,
)
"""Glob patterns for the files that remain if a training run is killed before its first checkpoint.

A new run in the same folder would not necessarily overwrite them.
"""
PRIVATE_DATA: Final = "dp_data"
"""The key in a private run's training state of a salted hash of its training images' names and people."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """The result of a finished or stopped training run."""

    folder: Path
    generator: Path
    images_seen: int
    images_per_second: float
    """Mean training speed since this process started or resumed the run, excluding checkpoints."""
    finished: bool


class TrainingRun:
    """A new or resumed training run of a generator, with its folder.

    Args:
        folder: the run folder; holds no checkpoint unless `resume`.
        config: the architecture and training settings.
        faces: the whole data set, including the people who are left out of training.
        device: where to compute.
        holdout_share: the share of people who are left out of training.
        resume: continue from the newest checkpoint in `folder`.
        group: the processes that train together. All of them read `folder`, and the first one writes it.
        compiled: speed up training with `torch.compile`.
        grace_images: number of initial training images during which mode collapse is ignored.
        start: trained weights that a new run begins with; a resumed one has its own.
        data_name: the public name of the data. By default, a new run uses a neutral one, and a resumed run keeps its own.
    """

    result_file = GENERATOR_FILE
    """The name of the generator's file in the run folder, whose hash the provenance records state."""

    def __init__(
        self,
        folder: Path,
        *,
        config: TrainingConfig,
        faces: FaceSet,
        device: Device,
        holdout_share: float = DEFAULT_HOLDOUT_SHARE,
        resume: bool = False,
        group: ProcessGroup = ALONE,
        compiled: bool = False,
        grace_images: int = GRACE_IMAGES,
        start: StartingWeights | None = None,
        data_name: str | None = None,
    ) -> None:
        chosen = None if data_name is None else DataName.chosen(data_name)
        newest, real_keys = state_to_resume(folder, resume=resume), faces.real_keys
        if newest is not None:
            faces = as_run_read(faces, folder)
        self.start_warnings: tuple[str, ...] = ()
        """What a differentially private run could not rule out about the training data of its starting weights."""
        if start is not None and config.privacy.active:
            start.check_public(faces.digest)
            self.start_warnings = start.check_overlap(faces)
        self.folder = folder
        self.group = group
        config = replace(config, people=self._people_rule(config, faces, resume=newest is not None))
        if (
            newest is not None and config.privacy.active
        ):  # a stored private run may have the preset's initialisation
            saved = (read_document(folder / CONFIG_FILE) or {}).get("discriminator", {})
            config = with_init(config, Init(saved.get("init", config.discriminator.init)))
        self._as_read, self._faces = faces, faces.named_by(config.people)
        is_declared = self._faces.people_source is PeopleSource.FOLDERS
        if not resume and (is_declared or config.privacy.unit is PrivacyUnit.IDENTITY):
            check_folders_are_people(self._faces)
        self.has_discarded_attempt = False
        """Whether this differentially private run deleted the files of an earlier attempt in the same folder.

        The privacy that the earlier attempt spent is not included in this run's ε.
        """
        self.holdout_share = holdout_share
        self.training, self.held_out = split_by_identity(self._faces, holdout_share=holdout_share)
        self._check_same_data_everywhere()
        self.training_images = len(self.training)
        self.heldout_images = len(self.held_out)
        self.trainer = self._make_trainer(config, device, compiled=compiled)
        self.config = self.trainer.config
        self._collapse = CollapseWatch(self._real_variety(), grace_images=grace_images)
        self._variety, self._has_few_faces = 0.0, False
        # A private run is judged by its generated faces alone, so that the verdict reveals nothing more.
        self._real_distinctness = None if config.privacy.active else Distinctness.of(self.training.images)
        if newest is None:
            self.trainer.start_from(start)
        self._data_name = chosen or (DataName() if newest is None else stored_data_name(folder))
        self._prepare(newest)
        if chosen is not None and newest is not None and group.leads:
            rename_data(folder, chosen)
        self._has_state = newest is not None
        if group.leads:
            write_training_list(folder, self.training)
            write_real_faces(folder, real_keys)
            if start is not None and any(map(is_weak_for_people, start.sources)):
                note_weak_for_people(folder)
            self._save_data_record(start, is_new=newest is None)
            keep_ancestor(folder, start if newest is None else None)
        self._rates: list[tuple[int, float]] = []
        self._events = EventLog(folder, images_seen=self.trainer.images_seen) if group.leads else None

    def _save_data_record(self, start: StartingWeights | None, *, is_new: bool) -> None:
        """Remember where the data is now, and what the starting weights had learned."""
        record = None if is_new else read_data_record(self.folder)
        record = record or DataRecord(digest=self._faces.digest, path=None, inherited=None)
        if start is not None and start.sha256 == self.config.start_sha256:
            record = replace(record, inherited=start.trained_sets())
        if self._faces.path is not None:
            record = replace(record, path=str(self._faces.path.resolve()))
        record.save(self.folder)

    def _people_rule(self, config: TrainingConfig, faces: FaceSet, *, resume: bool) -> PeopleRule:
        """Return the rule by which this run decides who is in each image.

        A resumed run keeps the rule that it started with, so that the same people stay held out of training.
        """
        if config.people not in {PeopleRule.TABLES_OR_GUESS, PeopleRule.TABLES_OR_FOLDERS}:
            return config.people
        if resume:
            return PeopleRule((read_document(self.folder / CONFIG_FILE) or {}).get("people", config.people))
        return (
            private_people_rule(faces, config.privacy.unit, config.people)
            if config.privacy.active
            else config.people
        )

    def _check_same_data_everywhere(self) -> None:
        """Raise `ConfigError` if the processes that train together have different faces. The hashes are not kept."""
        if ranks := self.group.differing(self._training_digest()):
            raise ConfigError(
                "the processes that train together have different data: the images, their people or the held-out "
                f"share differ between rank 0 and rank {', '.join(map(str, ranks))}",
                advice="give every host the same copy of the data set, and the same options",
            )

    def privacy_facts(self) -> dict[str, object]:
        """Return the run's differential privacy guarantee so far, as its training record states it."""
        return with_people_source(self.trainer.privacy_facts(), self._faces.people_source)

    @property
    def is_cut_short_by_budget(self) -> bool:
        """Whether the privacy budget allows fewer steps than the run was asked for."""
        return self.trainer.last_step < self.config.steps

    def people_warnings(self) -> tuple[str, ...]:
        """Return a differentially private run's warnings about duplicate images and about people guessed from folders."""
        guessed = guess_warnings(self.config.privacy.unit, self._as_read, self.training)
        return (*guessed, *self.training.record_warnings)

    def person_guarantee(self) -> PersonGuarantee:
        """Return what the run's differential privacy guarantee so far means for a whole person."""
        return person_guarantee(self.privacy_facts(), self._as_read, self.training)

    def _make_trainer(self, config: TrainingConfig, device: Device, *, compiled: bool) -> Trainer:
        if not config.privacy.active:
            images = self.training.images
            if 0 < len(images) < config.batch:
                images = images.repeat(math.ceil(config.batch / len(images)), axis=0)
            kind = AdaptingTrainer if config.adapt else MatchingTrainer if config.matching_side else Trainer
            return kind(config, images, device, group=self.group, compiled=compiled)
        from facechain.gan.training.dp.private_fine_tuning import PrivateAdaptingTrainer
        from facechain.gan.training.dp.step import open_private_trainer, open_secret, with_noise_multiplier

        if config.adapt:
            secret = open_secret(self.folder, group=self.group, compiled=compiled)
            return PrivateAdaptingTrainer(config, self.training, device, secret=secret)
        return open_private_trainer(
            self.folder,
            config=with_noise_multiplier(config, self.training),
            training=self.training,
            device=device,
            group=self.group,
            compiled=compiled,
        )

    def _real_variety(self) -> float:
        """Measure how much real faces differ from each other, as the baseline for detecting mode collapse.

        A differentially private run takes a typical value, because its result may be published.
        """
        return (
            TYPICAL_VARIETY if self.config.privacy.active else variety(self.training.images[:VARIETY_IMAGES])
        )

    def _prepare(self, newest: Path | None) -> None:
        self.group.wait()
        if newest is None:
            if not self.group.leads:
                return
            if self.config.privacy.active:
                self._discard_attempt()
            make_folders(self.folder / SAMPLES)
            write_rows(self.folder / STATS_FILE, ())
            write_file(self.folder / CONFIG_FILE, f"{to_json(self.config)}\n".encode())
            facts = {
                **self._dataset_facts(),
                FILES: self._faces.census.facts() | {READING_RULES: int(self._faces.rules)},
            }
            if self.config.privacy.active:
                del facts["digest"]
            write_file(self.folder / DATASET_FILE, canonical_json(self._data_name.added_to(facts)))
            return
        self._check_data()
        state = load_state(newest)
        self.trainer.restore(state)
        if PRIVATE_DATA in state and state[PRIVATE_DATA] != self._private_data():
            raise PrivacyError(
                "the run was started with other images, or other people assigned to them, and its noise must not be used "
                "with different data",
                advice="restore the original table of names and the run's secret folder, or start a new run",
            )
        if not self.group.leads:
            return
        rows = [row for row in read_stats(self.folder) if row["images_seen"] <= self.trainer.images_seen]
        write_rows(self.folder / STATS_FILE, rows)

    def _discard_attempt(self) -> None:
        """Delete the statistics and samples that an aborted earlier run left in this folder.

        They would reveal information about the training data that this run's privacy loss ε does not include.
        """
        if not (self.folder / STATS_FILE).exists():
            return
        self.has_discarded_attempt = (self.folder / STATS_FILE).stat().st_size > 0
        for path in [path for pattern in ATTEMPT_OUTPUTS for path in self.folder.glob(pattern)]:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()

    def _check_data(self) -> None:
        """Raise `ConfigError` if the data set differs from the one with which the run was started."""
        known = read_data_facts(self.folder) or {}
        if (
            known and self.config.privacy.active
        ):  # without `operator-only/`, the training state vouches for the data
            known.setdefault("digest", self._faces.digest)
        expected, got = differences(known, self._dataset_facts())
        if expected:
            fault = describe_split_fault(known, self._faces)
            raise ConfigError(
                f"the run was started on different data: it had {expected}, but now has {got}",
                advice=f"{fault}; start a new run" if fault else "",
            )

    def _private_data(self) -> str:
        """Commit to who is in each training image, which the data set's digest does not cover."""
        return SecretFolder.of(self.folder).commit(self._training_digest()).hex()

    def _training_digest(self) -> str:
        listed = json.dumps([self._faces.digest, list(self.training.names), list(self.training.identities)])
        return hashlib.sha256(listed.encode()).hexdigest()

    def _dataset_facts(self) -> dict[str, object]:
        return {
            "digest": self._faces.digest,
            "images": len(self._faces),
            "identities": len(set(self._faces.identities) - {""}),
            "training_images": self.training_images,
            "heldout_images": self.heldout_images,
            "heldout_share": self.holdout_share,
            "resolution": self._faces.resolution,
            "resizer": RESIZER,
        }

    def run(
        self,
        *,
        on_tick: Callable[[Tick], None] = lambda _: None,
        stop: Callable[[], bool] = lambda: False,
        checkpoint_images: int = DEFAULT_CHECKPOINT_IMAGES,
    ) -> RunResult:
        """Train for all configured steps, or until `stop()` returns true.

        Raises:
            TrainingDivergedError: a loss is not finite; the last good checkpoint is intact.
        """

        def record(tick: Tick) -> None:
            if self.config.privacy.active and not self._has_state:
                self._save_state()  # after this report, a new start would spend the privacy budget again
            self._write_tick(tick)
            on_tick(tick)

        train(
            self.trainer,
            on_tick=record,
            on_checkpoint=self._save,
            checkpoint_images=checkpoint_images,
            stop=stop,
        )
        return self._finish()

    def close(self) -> None:
        """Close the TensorBoard event files."""
        if self._events is not None:
            self._events.close()

    def _write_tick(self, tick: Tick) -> None:
        seconds = tick.seconds
        self._rates.append((round(tick.images_per_second * seconds), seconds))
        row = {
            "step": tick.step,
            "images_seen": tick.images_seen,
            "images_per_second": round(tick.images_per_second, 2),
            **tick.values,
        }
        if self._events is not None:
            with (self.folder / STATS_FILE).open("a") as file:
                file.write(json.dumps(row) + "\n")
            self._events.write_row(row)

    def _save(self) -> None:
        if self._events is not None:
            self._write_checkpoint(self._events)
        self.group.wait()

    def _save_state(self) -> None:
        state = self.trainer.state()
        if self.config.privacy.active:
            state[PRIVATE_DATA] = self._private_data()
        save_state(checkpoint_folder(self.folder, self.trainer.images_seen) / STATE_FILE, state)
        self._has_state = True

    def _write_checkpoint(self, events: EventLog) -> None:
        seen = self.trainer.images_seen
        folder = checkpoint_folder(self.folder, seen)
        average = self.trainer.average.module
        ancestor = kept_ancestor(self.folder, self.config)
        sync_files([self.folder / STATS_FILE])
        if not self._has_state:
            self._save_state()  # so that no kill leaves a generator without a state
        self._note_weak_privacy()
        save_generator(folder / GENERATOR_FILE, average, self.config, images_seen=seen, ancestor=ancestor)
        if not (folder / STATE_FILE).exists():
            self._save_state()
        drop_early_states(self.folder)
        drop_old_states(self.folder)
        samples = self._samples()
        grid = sample_grid(samples, columns=SAMPLE_COLUMNS)
        make_folders(self.folder / SAMPLES)  # the user may have deleted it
        grid = self._judge_grid(grid, folder / GENERATOR_FILE)
        write_file(self.folder / SAMPLES / f"{seen:0{NAME_DIGITS}d}.png", grid)
        events.write_grid(np.asarray(Image.open(io.BytesIO(grid))), images_seen=seen)
        loss_curves(read_stats(self.folder), self.folder / LOSSES_FILE)
        self._variety = round(self._collapse.check_samples(samples, images_seen=seen), 4)
        self._has_few_faces = Distinctness.of(samples).is_low(self._real_distinctness)
        checks = {"share_of_real_faces": self._variety, FEW_FACES_KEY: self._has_few_faces}
        write_file(folder / VARIETY_FILE, canonical_json(checks))

    def _note_weak_privacy(self) -> None:
        """Flag a private run before it saves a generator whose ε for a person is above the limit for an image."""
        if self.config.privacy.active and not (self.folder / WEAK_FILE).exists():
            epsilon = self.person_guarantee().facts.get("dp_person_epsilon", 0)
            if float(str(epsilon)) > EPSILON_MAX:
                note_weak_for_people(self.folder)

    def _judge_grid(self, grid: bytes, generator: Path) -> bytes:
        """Say in the index, in the samples' record and in the returned grid whether it may show training faces.

        The record may be published, so it names no data.
        """
        loaded = load_generator(generator)
        verdict = GeneratorVerdict(unfiltered_data=(UNKNOWN_DATA,) if trained_sets(loaded) else ())
        KnownImages().add(
            generator_rows(loaded.digest, self.folder), unfiltered_rows(hashes_of(grid)[:1], verdict)
        )
        grid = OriginLabel.UNFILTERED.written_into(grid) if verdict.unfiltered_data else grid
        path, record = self.folder / SAMPLES / STAGE_FILE, stages_document(())
        with suppress(ExplainedError):  # a damaged file is replaced
            if read_stages(path):  # another command wrote images there, so both verdicts count
                record = read_document(path) or record
                verdict = GeneratorVerdict.of_all([GeneratorVerdict.of_record(path.read_bytes()), verdict])
        write_file(path, canonical_json(record | {VERDICT_FIELD: verdict.to_json()}))
        return grid

    def verdict(self) -> RunVerdict:
        """Judge the run by its last checkpoint and its statistics.

        Call this after `run`. If several processes train together, call it only in the first.
        """
        return RunVerdict.of(self._variety, read_stats(self.folder), has_few_faces=self._has_few_faces)

    def _samples(self) -> Pixels:
        latents = torch.from_numpy(self._sample_latents())
        with torch.inference_mode():
            return quantize(self.trainer.average.module(latents.to(self.trainer.device.torch_device)))

    def _sample_latents(self) -> NDArray[np.float32]:
        return latent_batch(SAMPLE_SEED, range(SAMPLE_COLUMNS**2), self.config.generator.latent_dimension)

    def _write_result(self) -> bytes:
        """Write `result_file` from the newest checkpoint, and return its SHA-256."""
        written = (checkpoint_folder(self.folder, self.trainer.images_seen) / GENERATOR_FILE).read_bytes()
        write_atomically(self.folder / GENERATOR_FILE, lambda path: path.write_bytes(written))
        return hashlib.sha256(written).digest()

    def _finish(self) -> RunResult:
        seen = self.trainer.images_seen
        finished = self.trainer.step >= self.trainer.last_step
        if self.group.leads:
            stages = self._stages(digest := self._write_result())
            KnownImages().add(generator_rows(digest, self.folder))
            write_stages(self.folder, (*stages, *self._measurements(stages)))
            if finished and self.config.privacy.active:
                SecretFolder.of(self.folder).end()
        return RunResult(
            folder=self.folder,
            generator=self.folder / self.result_file,
            images_seen=seen,
            images_per_second=self.images_per_second,
            finished=finished,
        )

    def _measurements(self, stages: tuple[StageRecord, ...]) -> tuple[StageRecord, ...]:
        """Return the records that followed `stages` for the very same generator, such as a finished run's evaluation."""
        with suppress(ExplainedError):  # a damaged file is replaced
            saved = read_stages(self.folder / STAGE_FILE)
            own, later = saved[: len(stages)], saved[len(stages) :]
            if [(item.label, item.artifact) for item in own] == [
                (item.label, item.artifact) for item in stages
            ]:
                return later
        return ()

    @property
    def images_per_second(self) -> float:
        """The mean training speed since this process started or resumed the run."""
        seconds = sum(duration for _, duration in self._rates)
        return sum(images for images, _ in self._rates) / seconds if seconds > 0 else 0.0

    def _stages(self, model: bytes) -> tuple[StageRecord, ...]:
        facts = self._dataset_facts()
        digest = str(facts.pop("digest"))
        artifact = bytes.fromhex(digest)
        facts |= self._faces.rules.stage_facts() | self._data_name.details()
        if self.config.privacy.active:
            artifact = SecretFolder.of(self.folder).commit(digest)
            facts[ARTIFACT_KIND] = SALTED_COMMITMENT
        dataset = make_record(StageType.DATASET, self._data_name.text, facts, source=None, artifact=artifact)
        start = {
            "start_sha256": self.config.start_sha256,
            "start_parts": self.config.start_parts,
            TRAINED_FROM: kept_ancestor(self.folder, self.config),
        }
        facts = {
            "preset": self.config.preset,
            "images_seen": self.trainer.images_seen,
            "steps": self.trainer.step,
            "batch": self.config.batch,
            "seed": self.config.seed,
            **{key: value for key, value in start.items() if value},
            "config_sha256": hashlib.sha256(to_json(self.config).encode()).hexdigest(),
            "generator_parameters": parameter_count(self.trainer.generator),
            "discriminator_parameters": parameter_count(self.trainer.discriminator),
            **self.privacy_facts(),
        }
        if self.config.matching_side or self.config.discriminator.family in {
            Family.PERCEPTUAL,
            Family.PORTRAIT,
        }:
            facts["feature_weights_sha256"] = file_digest(weights_file(1)).hex()
        training = make_record(
            StageType.TRAINING, model_name(self.config.preset), facts, source=dataset.label, artifact=model
        )
        return (dataset, training)


def read_stats(folder: Path) -> list[dict[str, float]]:
    """Return the rows of a run's `stats.jsonl`."""
    return read_rows(folder / STATS_FILE)
