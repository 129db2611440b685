"""`train-anonymizer --resume` exports the model of a run that 4f1e3ac started.

A real checkpoint has 37 MB. The tests build one from its recorded tensor names and shapes, and fill it with the
weights of that release's model, so that the export can be compared with what the release itself exported.
"""

import json
import math
import shutil

import numpy as np
import onnx
import pytest
import torch

from facechain.gan.base.errors import CheckpointError
from facechain.gan.research.anonymizer_training import format1_export
from facechain.gan.research.anonymizer_training.train_and_export import train_anonymizer
from facechain.media.anonymization import FacePainter
from facechain.media.anonymization.model_v1 import painter_inputs
from facechain.media.onnx_network import OnnxNetwork
from released.records import RELEASES, read_record
from support.faces import made_faces, png

MODEL = RELEASES["4f1e3ac"] / "anonymizer"
RECORD = json.loads((MODEL / "training.json").read_text())
PLAN = {name: RECORD[name] for name in ("probe_steps", "painter_steps", "seed", "data_digest")}
CODE_MEAN, CODE_DEVIATION = 0.3, 0.5


def released_weights(file):
    return {
        item.name.removesuffix(".half"): torch.from_numpy(onnx.numpy_helper.to_array(item).astype(np.float32))
        for item in onnx.load(MODEL / file).graph.initializer
    }


def write_checkpoint(run, done):
    state = {
        part: {name: torch.zeros(shape) for name, shape in shapes.items()}
        for part, shapes in read_record("4f1e3ac", "anonymizer_checkpoint.json").items()
    }
    state["average"] = state["painter"] | released_weights("painter.onnx")
    probe = released_weights("probe.onnx")
    merged = iter([probe.pop(name) for name in list(probe) if "Conv" in name])
    for layer in range(0, 18, 3):  # the export merged each convolution with its batch normalisation
        probe[f"body.{layer}.weight"], probe[f"body.{layer + 1}.bias"] = next(merged), next(merged)
        for name in ("weight", "running_var"):
            state["probe"][f"body.{layer + 1}.{name}"] += 1
    state["probe"] |= probe
    state["encoder"]["head.1.bias"] = torch.tensor([CODE_MEAN] * 32 + [2 * math.log(CODE_DEVIATION)] * 32)
    folder = run / "checkpoints" / f"{done:09d}"
    folder.mkdir(parents=True)
    torch.save(state | {"plan": PLAN, "done": done, "processor_seconds": 7.2}, folder / "train_state.pt")


def resume(data, run):
    return train_anonymizer(data, run, None, steps=14_000, probe_steps=3_500, resume=True)


def test_an_interrupted_run_gives_the_model_of_its_last_checkpoint(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(format1_export, "BACKDROPS", 4)
    data, run, rows = tmp_path / "faces", tmp_path / "run", ["file,identity,Smiling,Male,Eyeglasses,Young"]
    data.mkdir()
    for number, image in enumerate(made_faces(people=120, per_person=1).images):
        (data / f"{number}.png").write_bytes(png(image))
        rows.append(f"{number}.png,person {number},1,0,0,1")
    (data / "labels.csv").write_text("\n".join(rows))
    write_checkpoint(run, 9_000)

    record = resume(data, run)
    assert record == json.loads((run / "training.json").read_text())
    assert record.keys() >= RECORD.keys()
    assert (record["steps_done"], record["model_digest"]) == (9_000, FacePainter(run).digest)
    assert "as it was at step 9,000 of 17,500" in caplog.text
    assert "differ from those that the run was started on" in caplog.text

    rng = np.random.default_rng(0)
    crops = rng.integers(100, 200, (1, 64, 64, 3), np.uint8)
    values, code = FacePainter(MODEL).describe(crops), rng.standard_normal((1, 32))
    assert np.array_equal(FacePainter(run).describe(crops), values)
    old, new = (OnnxNetwork((folder / "painter.onnx").read_bytes()) for folder in (MODEL, run))
    inputs = painter_inputs(crops, values)
    painted = new(**inputs, code=code)
    assert np.abs(painted - old(**inputs, code=CODE_MEAN + CODE_DEVIATION * code)).mean() < 0.01
    assert np.abs(painted - old(**inputs, code=code)).mean() > 0.02
    assert FacePainter(run).synthesize(values, rng=rng).shape == crops.shape


def test_a_finished_run_keeps_its_model(tmp_path):
    run = shutil.copytree(MODEL, tmp_path / "run")
    write_checkpoint(run, 17_500)
    assert resume(tmp_path, run) == RECORD
    assert FacePainter(run).digest == RECORD["model_digest"]


def test_a_run_that_has_not_begun_to_paint_says_so(tmp_path):
    write_checkpoint(tmp_path, 3_500)
    with pytest.raises(CheckpointError, match="no model to export, because it stopped at step 3,500"):
        resume(tmp_path, tmp_path)
