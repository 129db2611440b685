"""Exports the trained networks that replace faces in photographs, as a folder of ONNX files for the anonymiser.

The prior turns random numbers into a latent vector, the painter network draws a small face from that and from
attributes such as age ("steering values"), and the enlarger network scales the face up.
"""

import copy
import io
import json
import warnings
from pathlib import Path
from typing import Final, cast

import numpy as np
import torch
from torch import Tensor, nn

from facechain.media.anonymization.model_v2 import CODE, FORMAT, FORMAT_FILE
from facechain.media.faces.crop_geometry_and_attributes import BINARY, VALUES
from facechain.media.onnx_network import PAINTER_FILE, PROBE_FILE
from facechain.system.files.atomic_write import write_file

from .latent_prior import CodePrior, LatentSpread, fitting_steps
from .networks import CONDITIONS, Probe
from .training import Training
from .training_data import Examples

OPSET: Final = 13
"""The ONNX operator set of the exported networks. Every supported version of ONNX Runtime reads it."""

SHARPNESS: Final = 0.3
"""The sharpness that the exported generator is asked to give every face, on a scale from -1 to 1."""
_LIMITS: Final = torch.full((CONDITIONS,), 10.0).index_fill_(0, torch.arange(CONDITIONS)[BINARY], 1)
"""The largest inputs of the prior: 1 for smile, sex and glasses, and in effect no limit for the others."""


class FaceSampler(nn.Module):
    """The exported network that generates faces (N, 3, 144, 120) for the anonymiser.

    Its inputs are scaled face attributes such as age ("steering values"), random numbers and a background.
    The output is in the anonymiser's relative colours, not in 8-bit RGB.

    Once the training is finished, the prior and its spread are fitted here, which takes a few minutes. Until
    then the latent vectors are random vectors of a fixed length.
    """

    def __init__(self, training: Training, examples: Examples) -> None:
        super().__init__()
        plan = training.plan
        last_stage_done = training.done - plan.probe_steps - plan.painter_steps
        self.painter, self.enlarger = copy.deepcopy(
            training.enlarging.networks(last_stage_done, plan.enlarger_steps)
        )
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(plan.seed)
            prior = CodePrior()
        self.codes = LatentSpread(prior)
        if last_stage_done >= plan.enlarger_steps:
            rng = np.random.default_rng([plan.seed, training.done])
            prior.fit(training.painting.encode, examples, rng, fitting_steps(len(examples.crops)))
            if plan.perceptual:
                self.codes.fit_gains(self.painter, self.enlarger, examples, rng)
            self.codes.fit_distance(examples, rng)
        self.with_sharpness, identity = nn.Linear(CONDITIONS - 1, CONDITIONS), torch.eye(CONDITIONS)
        self.with_sharpness.load_state_dict({"weight": identity[:, :-1], "bias": SHARPNESS * identity[-1]})
        self.eval().requires_grad_(requires_grad=False)

    def forward(self, values: Tensor, code: Tensor, background: Tensor) -> Tensor:
        conditions = self.with_sharpness(values)
        # The anonymiser exaggerates some values for the painter. With those, the prior would give caricatures.
        face = self.painter(conditions, self.codes(conditions.minimum(_LIMITS).maximum(-_LIMITS), code))
        return cast("Tensor", self.enlarger(background, *face)[0])


def export_networks(probe: Probe, sampler: FaceSampler, folder: Path) -> None:
    """Save the anonymiser's two networks in `folder` as ONNX files, with float16 weights and a batch size of one.

    `probe` estimates a face's attributes, such as its pose and age. `sampler` paints a new face from them.
    """
    face, context = torch.zeros(1, 3, 48, 40), torch.zeros(1, 3, 64, 56)
    write_file(folder / PROBE_FILE, to_onnx(probe, faces=face))
    write_file(
        folder / PAINTER_FILE,
        to_onnx(sampler, values=torch.zeros(1, len(VALUES)), code=torch.zeros(1, CODE), background=context),
    )
    write_file(folder / FORMAT_FILE, json.dumps({"format": FORMAT}).encode() + b"\n")


def to_onnx(network: nn.Module, **inputs: Tensor) -> bytes:
    """Return the ONNX file of a network, with float16 weights. `inputs` give the names and shapes of its inputs."""
    import onnx

    file = io.BytesIO()
    with warnings.catch_warnings():
        # The newer exporter needs more packages.
        warnings.simplefilter("ignore", DeprecationWarning)
        torch.onnx.export(
            network,
            tuple(inputs.values()),
            file,  # type: ignore[arg-type]
            input_names=list(inputs),
            opset_version=OPSET,
            dynamo=False,
        )
    model = onnx.load_from_string(file.getvalue())
    for weight in model.graph.initializer:
        if weight.data_type == onnx.TensorProto.FLOAT:
            name, half = weight.name, onnx.numpy_helper.to_array(weight).astype(np.float16)
            weight.CopyFrom(onnx.numpy_helper.from_array(half, f"{name}.half"))
            model.graph.node.insert(
                0, onnx.helper.make_node("Cast", [weight.name], [name], to=onnx.TensorProto.FLOAT)
            )
    onnx.checker.check_model(model)
    return bytes(model.SerializeToString())
