"""The training step of the facial expression classifier.

A step's random choices depend only on the seed and the step's number. A run that was killed and resumed
therefore takes exactly the same steps as an uninterrupted one.
"""

import dataclasses
import hashlib
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.device import Device
from facechain.gan.base.errors import CheckpointError, DatasetError, TrainingDivergedError
from facechain.gan.models.checkpoints import state_tensors
from facechain.gan.models.config import differences
from facechain.gan.models.ema import AveragedModel
from facechain.gan.models.expression.augment import augment, standardize
from facechain.gan.models.expression.checkpoints import LoadedClassifier
from facechain.gan.models.expression.config import ExpressionConfig, Optimizer, from_json, to_json
from facechain.gan.models.expression.dataset import UNLABELLED, LabelledFaces
from facechain.gan.models.expression.network import ExpressionClassifier, ResNetTrunk
from facechain.gan.models.resnet_weights import WEIGHTS as RESNET_WEIGHTS
from facechain.gan.training.batch_order import batch_indices

BETA2 = 0.99
EMA_RAMP = 0.1
"""Limits the half-life of the weights' moving average to this share of the images trained on so far.

The average thus forgets the random initial weights quickly.
"""


class ExpressionTrainer:
    """Holds the expression classifier, its optimiser and its weight average, and runs training steps.

    Args:
        config: the architecture and training settings.
        faces: training images, every one labelled, of the configured resolution.
        device: where to compute.
    """

    def __init__(self, config: ExpressionConfig, faces: LabelledFaces, device: Device) -> None:
        if len(faces) < config.batch:
            raise DatasetError(
                f"the data set ({len(faces)} images) is smaller than a batch of {config.batch}"
            )
        if bool((faces.labels == UNLABELLED).any()):
            raise DatasetError("the training set has images without a class")
        self.config = config
        self.device = device
        self.step = 0
        self.inherited_images = 0
        torch.manual_seed(_derive(config.seed, "init", 0))
        where = device.torch_device
        self.network = ExpressionClassifier(config.classifier).to(where).to(memory_format=torch.channels_last)
        self.average = AveragedModel(
            self.network, half_life_images=config.ema_half_life_images, ramp=EMA_RAMP
        )
        self._optimizer = self._make_optimizer()
        self._images = torch.from_numpy(np.ascontiguousarray(faces.images)).unsqueeze(1).to(where)
        self._labels = torch.from_numpy(faces.labels).to(where)
        self._loss = torch.zeros((), device=where)
        self._right = torch.zeros((), device=where)
        self._counted = 0

    def start_trunk(self, weights: Path | None) -> None:
        """If the classifier is based on ResNet-18, load its ImageNet weights. Call this before the first step.

        `weights` is the file to load. With None, the weights come from huggingface.co or its local cache.
        """
        trunk = self.network.trunk[0]
        if isinstance(trunk, ResNetTrunk):
            trunk.take(RESNET_WEIGHTS.load(weights))
            self.average.module.load_state_dict(self.network.state_dict())

    def start_from(self, parent: LoadedClassifier) -> None:
        """Initialise all weights from the trained classifier `parent`. Call this before the first training step.

        Raises:
            CheckpointError: `parent` is an ensemble, or has a different architecture.
        """
        shapes = [member.config for member in parent.module.members]
        if shapes != [self.config.classifier]:
            raise CheckpointError(
                f"cannot start from {parent.path}: it has {len(shapes)} network(s) of preset "
                f"{parent.config.preset}, but the run needs one network of preset {self.config.preset}"
            )
        for module in (self.network, self.average.module):
            module.load_state_dict(parent.module.state_dict())
        self.inherited_images = parent.images_seen

    def _make_optimizer(self) -> torch.optim.Optimizer:
        """Create the optimiser. Weight decay applies only to matrices and convolution kernels."""
        config, weights = self.config, list(self.network.parameters())
        groups = [
            {"params": [p for p in weights if p.ndim > 1], "weight_decay": config.weight_decay},
            {"params": [p for p in weights if p.ndim <= 1], "weight_decay": 0.0},
        ]
        if config.optimizer is Optimizer.ADAMW:
            return torch.optim.AdamW(groups, lr=config.learning_rate, betas=(config.momentum, BETA2))
        return torch.optim.SGD(groups, lr=config.learning_rate, momentum=config.momentum, nesterov=True)

    @property
    def images_seen(self) -> int:
        """The number of training images shown so far, counting repetitions."""
        return self.step * self.config.batch

    def run_step(self) -> None:
        """Train the classifier on one batch, and update the moving average of its weights."""
        config = self.config
        for group in self._optimizer.param_groups:
            group["lr"] = config.rate_at(self.images_seen)
        draw = torch.Generator().manual_seed(_derive(config.seed, "step", self.step))
        torch.manual_seed(_derive(config.seed, "dropout", self.step))
        images, labels = self._batch(draw)
        self.network.train()
        with self.device.autocast():
            logits = self.network(images)
        loss = functional.cross_entropy(logits, labels, label_smoothing=config.label_smoothing)
        self._optimizer.zero_grad(set_to_none=True)
        loss.backward()  # type: ignore[no-untyped-call]
        self._optimizer.step()
        self.step += 1
        self.average.update(self.network, images_seen=self.images_seen, batch=config.batch)
        self._loss += loss.detach()
        self._right += (logits.detach().argmax(1) == labels).float().mean()
        self._counted += 1

    def _batch(self, draw: torch.Generator) -> tuple[Tensor, Tensor]:
        seed_of = partial(_derive, self.config.seed, "epoch")
        indices = batch_indices(self.step, images=len(self._images), batch=self.config.batch, seed_of=seed_of)
        chosen = torch.from_numpy(indices).to(self.device.torch_device)
        side = self.config.side_at(self.images_seen)
        images = augment(standardize(self._images[chosen].float()), self.config, draw, side=side)
        return images.contiguous(memory_format=torch.channels_last), self._labels[chosen]

    def take_mean_losses(self) -> dict[str, float]:
        """Return the mean loss and accuracy on augmented training images since the last call.

        Raises:
            TrainingDivergedError: the loss is not finite.
        """
        steps = max(1, self._counted)
        values = {"loss": float(self._loss) / steps, "training_accuracy": float(self._right) / steps}
        if not np.isfinite(values["loss"]):
            raise TrainingDivergedError(
                f"training diverged at image {self.images_seen}: the loss is {values['loss']}",
                advice="start again with a lower --learning-rate",
            )
        self._loss.zero_()
        self._right.zero_()
        self._counted = 0
        return values

    def state(self) -> dict[str, object]:
        """Return the training state that is needed to resume, as tensors and plain values."""
        return {
            "config": to_json(self.config),
            "step": self.step,
            "inherited_images": self.inherited_images,
            "network": self.network.state_dict(),
            "average": self.average.module.state_dict(),
            self.config.optimizer.value: self._optimizer.state_dict(),
        }

    def restore(self, state: Mapping[str, object]) -> None:
        """Resume training from a saved training state.

        The learning rate falls to 0 during a final part of the run. The length of the run and of that part
        (`decay_share`) may differ from the saved ones, as long as the fall has not begun under either
        configuration. Up to that point both take the same steps.

        Raises:
            CheckpointError: the state belongs to another configuration.
        """
        step = int(str(state["step"]))
        self._check_same(from_json(str(state.get("config"))), step * self.config.batch)
        self.network.load_state_dict(state_tensors(state, "network"))
        self.average.module.load_state_dict(state_tensors(state, "average"))
        self._optimizer.load_state_dict(state_tensors(state, self.config.optimizer.value))
        self.step = step
        self.inherited_images = int(str(state.get("inherited_images", 0)))

    def _check_same(self, before: ExpressionConfig, images_seen: int) -> None:
        if before == self.config:
            return
        rescheduled = dataclasses.replace(
            before, total_images=self.config.total_images, decay_share=self.config.decay_share
        )
        if rescheduled != self.config:
            raise CheckpointError(
                "the training state was saved with a different configuration "
                f"({differences(before, self.config)})",
                advice="use a new run folder, or remove the options that changed",
            )
        limit = min(before.decay_start_images, self.config.decay_start_images)
        if images_seen > limit:
            raise CheckpointError(
                "cannot change the length of the run once the learning rate has started to decay, which "
                f"happens after {limit} images; the run is at {images_seen}",
                advice=f"resume with --images {before.total_images} --decay-share {before.decay_share}",
            )


def _derive(seed: int, purpose: str, counter: int) -> int:
    digest = hashlib.sha256(f"facechain/expression/{purpose}/{seed}/{counter}".encode()).digest()
    return int.from_bytes(digest[:8], "big") >> 1
