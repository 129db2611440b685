"""Train an expression classifier in a run folder, and select the checkpoint with the best validation accuracy.

RUN/config.json              the resolved configuration
RUN/dataset.json             a description of the training and validation images
RUN/stats.jsonl              one row per checkpoint
RUN/checkpoints/N/           expression.safetensors and train_state.pt after N training images
RUN/expression.safetensors   the checkpoint with the best accuracy on the validation images
"""

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError, DatasetError
from facechain.gan.base.json_files import canonical_json, read_document, read_rows, write_rows
from facechain.gan.models.checkpoints import (
    STATE_FILE,
    checkpoint_folder,
    drop_old_states,
    load_state,
    newest_state,
    save_state,
    state_to_resume,
)
from facechain.gan.models.expression.checkpoints import EXPRESSION_FILE, load_classifier, save_classifier
from facechain.gan.models.expression.config import ExpressionConfig, to_json
from facechain.gan.models.expression.dataset import PREPARATION, SELECTION, TRAINING, LabelledFaces
from facechain.gan.models.expression.inference import predict
from facechain.gan.real_faces.dataset_comparison import FILES, differences
from facechain.gan.real_faces.reading_rules import READING_RULES
from facechain.system.files.atomic_write import write_atomically
from facechain.system.files.synced import make_private_folder, sync_files

from .accuracy_metrics import Confusion, class_accuracies, confusion_matrix, macro_f1, only_answer
from .training_step import ExpressionTrainer

CONFIG_FILE: Final = "config.json"
DATASET_FILE: Final = "dataset.json"
PARENT_FILE: Final = "parent.json"
STATS_FILE: Final = "stats.jsonl"
DEFAULT_CHECKPOINT_IMAGES: Final = 50_000


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpressionResult:
    """The result of a finished or stopped training run of the expression classifier."""

    classifier: Path
    images_seen: int
    finished: bool
    best_images_seen: int
    """Number of training images after which the best checkpoint was taken."""
    selection_accuracy: float
    """Accuracy of the chosen checkpoint on the validation images that selected it."""
    checkpoints: int
    """Number of checkpoints among which the best one was chosen."""
    class_accuracies: Mapping[str, float] = field(default_factory=dict)
    """The accuracy for each class that occurs among the validation images."""
    only_answer: str | None = None
    """The class that the chosen checkpoint predicts for all validation images, if it predicts no other."""


class ExpressionRun:
    """A new or resumed training run of the expression classifier, with its folder.

    Args:
        folder: the run folder; holds no checkpoint unless `resume`.
        config: the architecture and training settings.
        faces: the whole data set. The split named Training is trained on. The split named PublicTest is the
            validation set, on which the best checkpoint is chosen.
        device: where to compute.
        resume: continue from the newest checkpoint in `folder`.
        resnet_weights: the weights file for a new run with a ResNet-18 backbone. None downloads it.
        parent: classifier or run folder whose weights a new run begins with.
    """

    def __init__(
        self,
        folder: Path,
        *,
        config: ExpressionConfig,
        faces: LabelledFaces,
        device: Device,
        resume: bool,
        resnet_weights: Path | None = None,
        parent: Path | None = None,
    ) -> None:
        newest = state_to_resume(folder, resume=resume)
        self.folder = folder
        self.config = config
        self._faces = faces
        self.training = faces.of_usage(TRAINING)
        self.selection = faces.of_usage(SELECTION)
        for part, usage in ((self.training, TRAINING), (self.selection, SELECTION)):
            if len(part) == 0:
                raise DatasetError(
                    f"the data set has no images with the usage {usage}; it has only {faces.usage_counts()}",
                    advice=f"add a labels.csv whose `usage` column includes both {TRAINING} and {SELECTION}",
                )
        self.trainer = ExpressionTrainer(config, self.training, device)
        if newest is None and parent is not None:
            earlier = load_classifier(parent)
            earlier.require_data(faces.digest, of="this run")
            self.trainer.start_from(earlier)
            self._write(PARENT_FILE, canonical_json({"sha256": earlier.digest.hex()}))
        elif newest is None:
            self.trainer.start_trunk(resnet_weights)
        self._since = time.monotonic()
        self._since_step = 0
        self._confusions: dict[Path, Confusion] = {}
        self._prepare(newest)

    def _prepare(self, newest: Path | None) -> None:
        facts = self._dataset_facts()
        if newest is None:
            make_private_folder(self.folder)
            files = self._faces.census.facts() | {READING_RULES: int(self._faces.rules)}
            self._write(DATASET_FILE, canonical_json({**facts, FILES: files}))
            self._write(STATS_FILE, b"")
        else:
            expected, got = differences(read_document(self.folder / DATASET_FILE) or {}, facts)
            if expected:
                raise ConfigError(
                    f"the run was started on different data: it had {expected}, but now has {got}"
                )
            self.trainer.restore(load_state(newest))
            rows = [r for r in read_stats(self.folder) if r["images_seen"] <= self.trainer.images_seen]
            write_rows(self.folder / STATS_FILE, rows)
        self._write(CONFIG_FILE, (to_json(self.config) + "\n").encode())

    def _write(self, name: str, data: bytes) -> None:
        write_atomically(self.folder / name, lambda path: path.write_bytes(data))

    def _dataset_facts(self) -> dict[str, object]:
        return {
            "digest": self._faces.digest,
            "source": self._faces.source,
            "images": len(self._faces),
            "training": self.training.class_counts(),
            "selection": self.selection.class_counts(),
            "resolution": self.config.classifier.resolution,
            "preparation": PREPARATION,
        }

    def run(
        self,
        *,
        on_step: Callable[[int], object] = lambda _: None,
        stop: Callable[[], bool] = lambda: False,
        checkpoint_images: int = DEFAULT_CHECKPOINT_IMAGES,
    ) -> ExpressionResult:
        """Train for all configured steps, or until `stop()` returns true. A checkpoint is written in both cases.

        Raises:
            TrainingDivergedError: the loss is not finite; the last good checkpoint is intact.
        """
        every = max(1, checkpoint_images // self.config.batch)
        rows = read_stats(self.folder)
        saved = rows[-1]["step"] if rows else -1
        self._since, self._since_step = time.monotonic(), self.trainer.step
        if self.trainer.step and not rows:  # the run was killed while it wrote its first checkpoint
            self._checkpoint()
            saved = self.trainer.step
        while self.trainer.step < self.config.steps and not stop():
            self.trainer.run_step()
            on_step(self.config.batch)
            if self.trainer.step % every == 0:
                self._checkpoint()
                saved = self.trainer.step
        if saved != self.trainer.step:
            self._checkpoint()
        return self._finish()

    def _checkpoint(self) -> None:
        trainer = self.trainer
        seconds = time.monotonic() - self._since
        mean_losses = trainer.take_mean_losses()
        folder = checkpoint_folder(self.folder, trainer.images_seen)
        if newest_state(self.folder) is None:  # so that no kill leaves a classifier without a state
            save_state(folder / STATE_FILE, trainer.state())
        save_classifier(
            folder / EXPRESSION_FILE,
            trainer.average.module,
            self.config,
            images_seen=trainer.inherited_images + trainer.images_seen,
            training_digest=self._faces.digest,
        )
        row = {
            "step": trainer.step,
            "images_seen": trainer.images_seen,
            "images_per_second": round((trainer.step - self._since_step) * self.config.batch / seconds, 1),
            **mean_losses,
            **self._select(folder / EXPRESSION_FILE),
        }
        with (self.folder / STATS_FILE).open("a") as file:
            file.write(json.dumps(row) + "\n")
        sync_files([self.folder / STATS_FILE])
        save_state(folder / STATE_FILE, trainer.state())
        drop_old_states(self.folder)
        self._since, self._since_step = time.monotonic(), trainer.step

    def _select(self, path: Path) -> dict[str, float]:
        """Return the accuracy and macro-F1 of a saved classifier on the validation images."""
        confusion = self._confusions[path] = self._confusion(path)
        return {
            "selection_accuracy": float(confusion.trace() / confusion.sum()),
            "selection_macro_f1": macro_f1(confusion),
        }

    def _confusion(self, path: Path) -> Confusion:
        predicted = predict(load_classifier(path).module, self.selection.images, self.trainer.device).argmax(
            1
        )
        return confusion_matrix(self.selection.labels, predicted)

    def _finish(self) -> ExpressionResult:
        rows = read_stats(self.folder)
        best = max(rows, key=lambda row: (row["selection_accuracy"], row["images_seen"]))
        source = checkpoint_folder(self.folder, best["images_seen"]) / EXPRESSION_FILE
        self._write(EXPRESSION_FILE, source.read_bytes())
        confusion = self._confusions[source] if source in self._confusions else self._confusion(source)
        return ExpressionResult(
            classifier=self.folder / EXPRESSION_FILE,
            images_seen=self.trainer.images_seen,
            finished=self.trainer.step >= self.config.steps,
            best_images_seen=best["images_seen"],
            selection_accuracy=best["selection_accuracy"],
            checkpoints=len(rows),
            class_accuracies=class_accuracies(confusion),
            only_answer=only_answer(confusion),
        )


def read_stats(folder: Path) -> list[dict[str, Any]]:
    """Return the rows of a run's `stats.jsonl`."""
    return read_rows(folder / STATS_FILE)
