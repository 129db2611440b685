"""Exports the anonymizer model from the last checkpoint of a training run of format 1.

Such a run has other networks, and has a model only if it reached its end. It cannot be
trained further, but what it has learned can be exported in format 1, which `anonymize --weights` runs.

The networks here are only loaded and exported, never trained. The names and order of their layers are those of the
checkpoints, and so cannot change.
"""

import io
import logging
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, cast

import cv2
import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.base.errors import CheckpointError, DatasetError
from facechain.gan.models.checkpoints import state_tensors
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_generator
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.reading_rules import ReadingRules
from facechain.media.anonymization import model_v1
from facechain.media.anonymization.model_v1 import CODE, MASK, WINDOW
from facechain.media.anonymization.painter import FacePainter
from facechain.media.faces.crop_geometry_and_attributes import (
    ATTRIBUTES,
    SIDE,
    TONE,
    VALUES,
    Crops,
    Floats,
    enlarged,
    to_planes,
)
from facechain.media.onnx_network import PAINTER_FILE, PROBE_FILE
from facechain.system.files.atomic_write import write_file

from .export import to_onnx
from .training_data import read_attributes, split_faces

BACKDROPS: Final = 320
"""How many synthetic images of hair and background a model has."""
FITTED_FACES: Final = 2048
"""The largest number of faces from which the distribution of latent vectors is estimated."""
_BATCH: Final = 64
_PLAN_FIELDS: Final = {"probe_steps", "painter_steps", "seed", "data_digest"}
_log: Final = logging.getLogger(__name__)

_STYLE: Final = 256
_CONDITIONS: Final = 128 + len(VALUES)
"""Length of the vector that holds a summary of a face's surroundings, followed by the face's attributes."""
_INSIDE: Final = torch.from_numpy(MASK[WINDOW]).float()[None, None]


def is_format1_run(state: Mapping[str, object]) -> bool:
    """Return whether the content of a checkpoint belongs to a run of format 1."""
    plan = state.get("plan")
    return isinstance(plan, dict) and plan.keys() == _PLAN_FIELDS


def export_format1_run(state: Mapping[str, Any], data: Path, out: Path) -> dict[str, object]:
    """Write the model of the checkpoint `state` into the folder `out`, and return the summary of its run.

    `data` is the data set that the run was started on. The summary has the fields of format 1, and
    `steps_done`.

    Raises:
        CheckpointError: the checkpoint is damaged, or is from before the painter's training began.
        DatasetError: the data cannot be read, has too few people, or lacks attribute labels.
    """
    plan, done = state["plan"], state["done"]
    if done <= plan["probe_steps"]:
        raise CheckpointError(
            f"the run in {out} is from release 0.3.0 and cannot be continued. It has no model to export, "
            f"because it stopped at step {done:,}, before it started learning to paint faces",
            advice="train into a new folder",
        )
    split = split_faces(open_dataset(data, resolution=SIDE, rules=ReadingRules.FIRST))
    if not len(split.training) or not len(split.validation):
        raise DatasetError(
            f"{data} has too few people", advice="specify the data set that the run was started on"
        )
    labels = read_attributes(data, split.validation)
    _export_networks(state, split.training.images, out)
    painter = FacePainter(out)
    is_right = painter.describe(split.validation.images)[:, ATTRIBUTES].round() == labels
    shares = is_right.sum(axis=0) / np.isfinite(labels).sum(axis=0)
    record = plan | {
        "steps_done": done,
        "training_faces": len(split.training),
        "validation_faces": len(split.validation),
        "held_out_faces": len(split.held_out),
        "processor_seconds": round(state["processor_seconds"]),
        **{
            f"{name}_accuracy": round(float(share), 3)
            for name, share in zip(VALUES[ATTRIBUTES], shares, strict=True)
        },
        "model_digest": painter.digest,
    }
    if split.training.digest != plan["data_digest"]:
        # This is no error, because the run may have read some of the same files differently.
        record["export_data_digest"] = split.training.digest
        _log.warning(
            "warning: the faces in %s differ from those that the run was started on, and will determine how "
            "new faces vary. If this is the wrong data set, run the command again with the right one",
            data,
        )
    if done < (planned := plan["probe_steps"] + plan["painter_steps"]):
        _log.warning(
            "warning: a run from release 0.3.0 cannot be trained further. Its model was exported as it was "
            "at step %s of %s. For a fully trained model, train into a new folder",
            f"{done:,}",
            f"{planned:,}",
        )
    return dict(record)


def _export_networks(state: Mapping[str, object], crops: Crops, out: Path) -> None:
    probe, averaged = _load(Probe(), state, "probe"), _load(Painter(), state, "average")
    chosen = crops[np.random.default_rng(0).permutation(len(crops))[:FITTED_FACES]]
    averaged.transform_codes(*_fit_codes(state, chosen, _describe(probe, chosen)))
    inputs = _painter_inputs(crops[:1], np.zeros((1, len(VALUES)), np.float32))
    write_file(out / PROBE_FILE, to_onnx(probe, crops=torch.zeros(1, 3, SIDE, SIDE)))
    write_file(out / PAINTER_FILE, to_onnx(averaged, **inputs, code=torch.zeros(1, model_v1.CODE)))
    write_file(out / model_v1.BACKDROPS_FILE, _backdrops(probe))


def _load[NetworkT: nn.Module](network: NetworkT, state: Mapping[str, object], name: str) -> NetworkT:
    try:
        network.load_state_dict(state_tensors(state, name))
    except RuntimeError as error:
        raise CheckpointError(
            f"the training state is damaged: its {name} part does not have the expected layers"
        ) from error
    return network.eval().requires_grad_(requires_grad=False)


def _painter_inputs(crops: Crops, values: Floats) -> dict[str, torch.Tensor]:
    return {name: torch.from_numpy(part) for name, part in model_v1.painter_inputs(crops, values).items()}


def _describe(probe: Probe, crops: Crops) -> Floats:
    """Return the attributes (N, 10) of face crops, without rounding."""
    batches = (to_planes(crops[at : at + _BATCH]) for at in range(0, len(crops), _BATCH))
    values = model_v1.read_estimates(torch.cat([probe(torch.from_numpy(part)) for part in batches]).numpy())
    values[:, TONE] = [model_v1.measure_tone(crop) for crop in crops]
    return values


def _fit_codes(
    state: Mapping[str, object], crops: Crops, values: Floats
) -> tuple[torch.Tensor, torch.Tensor]:
    """Fit a Gaussian to the latent vectors of real faces, and return the arguments of `Painter.transform_codes`.

    Its mean is linear in the attributes. Without it, random vectors fall where the painter gives speckled faces.
    """
    painter, encoder = _load(Painter(), state, "painter"), _load(Encoder(), state, "encoder")
    parts = []
    for at in range(0, len(crops), _BATCH):
        inputs = _painter_inputs(crops[at : at + _BATCH], values[at : at + _BATCH])
        faces = torch.from_numpy(to_planes(crops[at : at + _BATCH, *model_v1.WINDOW]))
        codes = encoder(faces, inputs["skin"], painter.encode_surroundings(**inputs)[1])
        parts.append((functional.pad(inputs["values"], (0, 1), value=1), *codes))
    given, means, log_variances = map(torch.cat, zip(*parts, strict=True))
    centre = torch.linalg.solve(given.T @ given + torch.eye(given.shape[1]), given.T @ means)
    covariance = (means - given @ centre).T.cov(correction=0) + log_variances.exp().mean(dim=0).diag()
    return torch.linalg.cholesky(covariance), centre.T


def _backdrops(probe: Probe) -> bytes:
    """Return the file with images of the generator `celeba-32`, without their faces, and their attributes."""
    renderer = Renderer(open_generator(None)[0], seed=bytes(32), device="cpu")
    images = np.stack([image for _, image in renderer.render(range(2 * BACKDROPS))])
    # The generator's failures have green or magenta patches.
    tint = np.quantile(np.abs(images @ np.array([1.0, -2.0, 1.0])), 0.95, axis=(1, 2))
    images = images[tint.argsort()[:BACKDROPS]]
    values = _describe(probe, np.stack([enlarged(image) for image in images]))
    # The rim of the face stays, because enlarging would spread the grey beyond the replaced area.
    step = SIDE // images.shape[1]
    images[:, cv2.erode(model_v1.MASK.astype(np.uint8), np.ones((9, 9), np.uint8))[::step, ::step] > 0] = 128
    file = io.BytesIO()
    np.savez_compressed(file, images=images, values=values)
    return file.getvalue()


def _activated(layer: nn.Module) -> nn.Sequential:
    return nn.Sequential(layer, nn.LeakyReLU(0.2))


def _downsampling() -> nn.Sequential:
    return nn.Sequential(*(_activated(nn.Conv2d(a, b, 4, 2, 1)) for a, b in pairwise((3, 24, 48, 64, 64))))


class Probe(nn.Module):
    """Estimates the attributes (N, 10) of face crops (N, 3, 64, 64), in the form that `read_estimates` takes."""

    def __init__(self) -> None:
        super().__init__()
        self.body = nn.Sequential()
        for (a, b), stride in zip(pairwise((3, 16, 32, 32, 64, 64, 96)), (2, 2, 1, 2, 1, 2), strict=True):
            self.body += nn.Sequential(
                nn.Conv2d(a, b, 3, stride, 1, bias=False), nn.BatchNorm2d(b), nn.ReLU()
            )
        self.head = nn.Sequential(nn.Flatten(), nn.Linear(96 * 16, 96), nn.ReLU(), nn.Linear(96, len(VALUES)))

    def forward(self, crops: Tensor) -> Tensor:
        return cast("Tensor", self.head(self.body(crops)))


class _Level(nn.Module):
    def __init__(self, width: int, context_width: int, side: int) -> None:
        super().__init__()
        self.context = nn.Conv2d(context_width, width, 1)
        self.position = nn.Parameter(torch.zeros(1, width, side, side))
        self.gain, self.shift = nn.Linear(_STYLE, width), nn.Linear(_STYLE, width)
        self.first, self.second = (_activated(nn.Conv2d(width, width, 3, 1, 1)) for _ in range(2))

    def forward(self, state: Tensor, context: Tensor, style: Tensor) -> Tensor:
        state = self.first(state + self.context(context) + self.position)
        gain, shift = (layer(style)[:, :, None, None] for layer in (self.gain, self.shift))
        return cast("Tensor", state + 0.5 * self.second(state * (1 + gain) + shift))


class Painter(nn.Module):
    """Paints a face (N, 3, 48, 48) from the result of `painter_inputs` and a latent vector `code` (N, 32)."""

    def __init__(self) -> None:
        super().__init__()
        self.down = _downsampling()
        self.summary = _activated(nn.Linear(64 * 9, 128))
        self.style = nn.Sequential(
            _activated(nn.Linear(_CONDITIONS + CODE, _STYLE)), _activated(nn.Linear(_STYLE, _STYLE))
        )
        self.start = nn.Linear(_STYLE, 64 * 36)
        self.widen = nn.ModuleList(nn.Conv2d(a, b, 1) for a, b in pairwise((64, 128, 80, 48)))
        self.levels = nn.ModuleList(map(_Level, (128, 80, 48), (64, 48, 24), (6, 12, 24), strict=True))
        self.finish = nn.Sequential(nn.Conv2d(48, 12, 3, 1, 1), nn.PixelShuffle(2))

    def encode_surroundings(
        self, surroundings: Tensor, skin: Tensor, values: Tensor
    ) -> tuple[list[Tensor], Tensor]:
        """Return feature maps of the surroundings from coarse to fine, and the vector of conditions."""
        maps = [2 * (surroundings - skin) * (1 - _INSIDE)]
        for layer in self.down:
            maps.append(layer(maps[-1]))
        return maps[-2:0:-1], torch.cat([self.summary(maps[-1].flatten(1)), values], 1)

    def forward(self, surroundings: Tensor, skin: Tensor, values: Tensor, code: Tensor) -> Tensor:
        maps, conditions = self.encode_surroundings(surroundings, skin, values)
        style = self.style(torch.cat([conditions, code], 1))
        state = self.start(style).reshape(-1, 64, 6, 6)
        for number, (widen, level) in enumerate(zip(self.widen, self.levels, strict=True)):
            state = widen(state)
            if number:
                state = functional.interpolate(state, scale_factor=2.0)
            state = level(state, maps[number], style)
        return cast("Tensor", skin + 0.25 * self.finish(state))

    @torch.no_grad()
    def transform_codes(self, mixing: Tensor, centre: Tensor) -> None:
        """Change the weights so that `code` paints what `mixing @ code + centre @ (values, 1)` painted before."""
        layer = cast("nn.Linear", self.style.get_submodule("0.0"))
        of_values, of_code = layer.weight[:, -CODE - len(VALUES) : -CODE], layer.weight[:, -CODE:]
        of_values += of_code @ centre[:, :-1]
        layer.bias.add_(of_code @ centre[:, -1])
        of_code.copy_(of_code @ mixing)


class Encoder(nn.Module):
    """Computes the mean and the log variance of the latent vectors of real faces (N, 3, 48, 48)."""

    def __init__(self) -> None:
        super().__init__()
        self.body = _downsampling()
        self.head = nn.Sequential(_activated(nn.Linear(64 * 9 + _CONDITIONS, 256)), nn.Linear(256, 2 * CODE))

    def forward(self, faces: Tensor, skin: Tensor, conditions: Tensor) -> tuple[Tensor, ...]:
        features = self.body(2 * (faces - skin) * _INSIDE).flatten(1)
        return tuple(self.head(torch.cat([features, conditions], 1)).chunk(2, dim=1))
