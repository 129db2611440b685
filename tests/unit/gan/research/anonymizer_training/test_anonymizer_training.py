"""Training of the anonymizer: labels, checkpoints, and the exported networks against those in torch."""

import dataclasses
import json
import shutil
import signal
import sys
from types import SimpleNamespace

import numpy as np
import onnx
import pytest
import torch
from PIL import Image

from facechain.cli.main import run
from facechain.gan.base.errors import ConfigError, DatasetError, MissingPackageError
from facechain.gan.models.checkpoints import newest_state
from facechain.gan.research.anonymizer_training import train_and_export, training
from facechain.gan.research.anonymizer_training.batches import (
    draw_faces,
    draw_for_probe,
    painter_chances,
    prior_chances,
    probe_chances,
)
from facechain.gan.research.anonymizer_training.export import FaceSampler
from facechain.gan.research.anonymizer_training.latent_prior import FITTING_BATCH, CodePrior, fitting_steps
from facechain.gan.research.anonymizer_training.networks import (
    CONDITIONS,
    OUTSIDE,
    PAINT_WIDTHS,
    Encoder,
    Enlarger,
)
from facechain.gan.research.anonymizer_training.train_and_export import RECORD_FILE, train_anonymizer
from facechain.gan.research.anonymizer_training.training import Plan, Training, estimate
from facechain.gan.research.anonymizer_training.training_data import (
    label,
    open_split,
    open_training_data,
    read_attributes,
)
from facechain.gan.training.muon_optimizer import Muon
from facechain.media.anonymization.model_v2 import CODE
from facechain.media.anonymization.painter import FacePainter
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    MARGIN,
    POSE,
    TEMPLATE,
    TONE,
    VALUES,
    YAW,
    mirrored,
    padded,
    rounded,
)
from facechain.media.onnx_network import PAINTER_FILE, OnnxNetwork
from support.commands import failure, output
from support.known_images import known
from support.photographs import YUNET, needs_yunet

PEOPLE = 40
STEPS = {"steps": 2, "probe_steps": 2, "enlarger_steps": 4}


class Interrupted(Exception):
    pass


def detector(image):
    """Finds a face on the template, whose nose is further right in brighter images."""
    landmarks = TEMPLATE * 1.5 + 16
    landmarks[2, 0] += image.mean() / 10
    return np.array([[0, 0, 1, 1, *landmarks.flatten(), 1]], dtype=np.float32)


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    """One synthetic face of each person; every fifth has no attributes."""
    folder, rng = tmp_path_factory.mktemp("faces"), np.random.default_rng(0)
    bits = rng.integers(2, size=(PEOPLE, 4))
    values = np.column_stack([np.tile((0, 0, 0, 200, 150, 125), (PEOPLE, 1)), bits]).astype(np.float32)
    lines = ["file,identity,Smiling,Male,Eyeglasses,Young"]
    for number, crop in enumerate(FacePainter().synthesize(values, rng=rng)):
        Image.fromarray(crop).save(folder / f"{number:02}.png")
        labels = ",".join(map(str, bits[number] ^ (0, 0, 0, 1))) if number % 5 else ",,,"
        lines.append(f"{number:02}.png,person {number},{labels}")
    (folder / "labels.csv").write_text("\n".join(lines))
    return folder


@pytest.fixture(scope="module")
def split(data):
    return open_split(data)


@pytest.fixture(scope="module")
def finished(cpu, data, tmp_path_factory):
    """The folder of a run, and its record."""
    out = tmp_path_factory.mktemp("run")
    return out, train_anonymizer(data, out, detector, **STEPS)


def plan_of(record):
    return Plan(**{field.name: record[field.name] for field in dataclasses.fields(Plan)})


def test_a_run_leaves_a_model_and_its_record(finished, split):
    out, record = finished
    assert json.loads((out / RECORD_FILE).read_text()) == record
    assert record["model_digest"] == FacePainter(out).digest
    parts = (split.training, split.validation, split.held_out)
    assert [record[f"{name}_faces"] for name in ("training", "validation", "held_out")] == list(
        map(len, parts)
    )
    assert sum(len(set(part.identities)) for part in parts) == PEOPLE
    assert FacePainter(out).synthesize(np.zeros((2, len(VALUES)), np.float32)).shape == (2, 64, 64, 3)


def test_the_exported_networks_equal_those_in_torch(finished, data, split):
    out, record = finished
    trained, exported = Training(plan_of(record), out, newest_state(out)), FacePainter(out)
    examples = trained.train_probe(open_training_data(data, detector).training, print)
    crops = split.training.images[:6]
    both_ways = estimate(trained.probe, padded(crops)) + mirrored(
        estimate(trained.probe, padded(crops[:, :, ::-1]))
    )
    described, expected = (
        np.delete(item, TONE, axis=1) for item in (exported.describe(crops), rounded(both_ways / 2))
    )
    assert np.array_equal(described, expected)

    shapes = {"values": (1, len(VALUES)), "code": (1, CODE), "background": (1, 3, 64, 56)}
    given = {
        name: np.random.default_rng(5).standard_normal(shape, np.float32) for name, shape in shapes.items()
    }
    expected = FaceSampler(trained, examples)(*map(torch.from_numpy, given.values())).numpy()
    assert expected.std() > 0.05  # flat images would be equal too easily
    assert np.abs(OnnxNetwork((out / PAINTER_FILE).read_bytes())(**given) - expected).max() < 0.01


def test_the_surroundings_shape_the_rim_of_a_face_and_not_its_middle():
    torch.manual_seed(0)
    enlarger, face, opaque = Enlarger(), torch.randn(1, 3, 48, 40), torch.ones(1, 1, 48, 40)
    torch.nn.init.normal_(enlarger.rim.finish[-1].weight)
    features = torch.randn(1, PAINT_WIDTHS[-1], 24, 20)
    one, other = (enlarger.joined(torch.randn(1, 3, 64, 56), face, opaque, features)[0] for _ in range(2))
    difference = (one - other).abs().amax(dim=(0, 1))
    assert difference[OUTSIDE == 0].max() < 1e-5
    assert difference[(OUTSIDE > 2) & (enlarger.fade[0, 0] == 1)].min() > 1e-3


def test_the_pretrained_networks_change_the_model_and_are_not_saved(finished, data, tmp_path):
    record = train_anonymizer(data, tmp_path, detector, **STEPS, perceptual=True)
    assert record["perceptual"]
    assert record["model_digest"] != finished[1]["model_digest"]
    growth = newest_state(tmp_path).stat().st_size - newest_state(finished[0]).stat().st_size
    assert growth < 5e6  # the frozen networks have 15 and 22 MB
    weights = {item.name: item for item in onnx.load(tmp_path / PAINTER_FILE).graph.initializer}
    gains = np.linalg.eigvalsh(onnx.numpy_helper.to_array(weights["codes.gains.half"]).astype(float))
    assert gains.min() < 0.9
    assert gains.max() > 1.1


def test_muon_takes_equal_steps_along_strong_and_weak_directions():
    kernel = torch.nn.Parameter(torch.zeros(24, 24, 1, 1))
    kernel.grad = torch.linspace(1, 10, 24).diag()[..., None, None]
    optimizer = Muon([kernel], decay=0)
    optimizer.param_groups[0]["lr"] = 1
    optimizer.step()
    assert torch.allclose(kernel[..., 0, 0], -torch.eye(24), atol=0.35)


def test_a_resumed_run_ends_with_the_same_model(finished, data, tmp_path, monkeypatch):
    monkeypatch.setattr(training, "CHECKPOINT_STEPS", 1)
    monkeypatch.setattr(train_and_export, "_preview", lambda *_: None)  # takes a second at each checkpoint

    def stop_at(step):
        def progress(done, _losses):
            if done == step:
                raise Interrupted

        return progress

    for step in (1, 3, 5, 6):  # within each stage, and after the steps that train only the rim
        with pytest.raises(Interrupted):
            train_anonymizer(data, tmp_path, detector, **STEPS, resume=step > 1, progress=stop_at(step))
    record = train_anonymizer(data, tmp_path, detector, **STEPS, resume=True)
    assert record["model_digest"] == finished[1]["model_digest"]


def test_a_run_is_neither_overwritten_nor_continued_with_other_options(finished, data):
    with pytest.raises(ConfigError, match="add --resume"):
        train_anonymizer(data, finished[0], detector, **STEPS)
    with pytest.raises(ConfigError, match="different data or options"):
        train_anonymizer(data, finished[0], detector, **STEPS, seed=1, resume=True)


def test_auto_resume_does_not_overwrite_a_model_without_checkpoints(finished, data, tmp_path):
    shutil.copytree(finished[0], tmp_path / "model", ignore=shutil.ignore_patterns("checkpoints"))
    with pytest.raises(ConfigError, match="no training state"):
        train_anonymizer(data, tmp_path / "model", detector, **STEPS, auto_resume=True)


def test_attributes_are_read_as_celeba_writes_them(split, tmp_path):
    faces = split.training.subset(np.arange(len(split.training)) < 3)
    for name, image in zip(faces.names, faces.images, strict=True):
        Image.fromarray(image).save(tmp_path / name)
    rows = [f"{name},{labels}" for name, labels in zip(faces.names, ("1,-1,0,1", ",1,1,-1"), strict=False)]
    (tmp_path / "labels.csv").write_text("\n".join(["file,Smiling,Male,Eyeglasses,Young", *rows]))
    expected = [[1, 0, 0, 0], [np.nan, 1, 1, 1], [np.nan] * 4]
    assert np.array_equal(read_attributes(tmp_path, faces), expected, equal_nan=True)
    (tmp_path / "labels.csv").write_text("file,identity\n")
    with pytest.raises(DatasetError, match="attribute labels"):
        read_attributes(tmp_path, faces)


def test_pose_comes_from_the_landmarks(split):
    crops, attributes = split.training.images, np.zeros((len(split.training), 4))
    pose = label(crops, attributes, detector).values[:, POSE]
    assert np.corrcoef(pose[:, 0], crops.mean(axis=(1, 2, 3)))[0, 1] > 0.99
    assert np.allclose(pose[:, 1], 0, atol=1e-4)
    with pytest.raises(DatasetError, match=r"no face .* 100%"):
        label(crops, attributes, lambda _: np.empty((0, 15)))


@pytest.fixture
def lit_from_the_right():
    """Two faces that look left, a young adult's and a baby's."""
    crops = np.full((2, 64, 64, 3), (120, 90, 70), np.uint8)
    crops[:, :, 32:] *= 2
    examples = label(crops, np.array([[0, 0, 0, 0], [0, 0, 0, -1.5]]), detector)
    examples.values[:, YAW], examples.sharpness[:] = -2, 1
    return examples


def test_the_probe_sees_rare_ages_more_often_and_mirrored_values(lit_from_the_right):
    chances, rng = probe_chances(lit_from_the_right), np.random.default_rng(0)
    faces, values = draw_for_probe(lit_from_the_right, chances, 200, rng, blind=0)
    assert (values[:, AGE] < 0).mean() > 0.6
    left, right = (half.mean(dim=(1, 2, 3)) for half in faces.chunk(2, dim=3))
    assert np.array_equal(values[:, YAW], np.where(right > left, -2, 2))


def test_the_painter_sees_every_turned_face_look_right(lit_from_the_right):
    batch = draw_faces(lit_from_the_right, painter_chances(lit_from_the_right), 8, np.random.default_rng(0))
    assert (batch.values[:, YAW] == 2).all()
    for faces in (batch.real, batch.detailed(lit_from_the_right)):
        left, right = faces.chunk(2, dim=3)
        assert left.mean() > right.mean() + 0.3


def test_the_encoder_sees_the_mouth_but_neither_hair_nor_background():
    torch.manual_seed(0)
    encoder, conditions, face = Encoder(), torch.zeros(1, CONDITIONS), torch.zeros(1, 3, 48, 40)
    plain = encoder(face, conditions)[0]
    face[:, :, :8] = face[..., :7] = face[..., 34:] = face[:, :, 40:, :10] = 1
    assert torch.equal(encoder(face, conditions)[0], plain)
    face[:, :, 32, 15:25] = 1
    assert not torch.equal(encoder(face, conditions)[0], plain)


def test_light_backgrounds_are_favoured_and_the_prior_avoids_fringes():
    crops = np.full((3, 64, 64, 3), 40, np.uint8)
    crops[1] = 250
    crops[:, 18:62, 16:48] = 200, 150, 125
    crops[2, :28] = 40
    examples = label(crops, np.zeros((3, 4)), detector)
    examples.values[:], examples.sharpness[:] = examples.values[0], 1
    plain, light, fringe = painter_chances(examples)
    assert (light / plain, fringe / plain) == pytest.approx((3, 1))
    plain, _, fringe = prior_chances(examples)
    assert fringe < plain / 20


def test_a_face_at_the_edge_of_its_photograph_can_be_drawn_without_what_lies_beyond(split):
    """The mask reaches the crop's last row, so the rows that repeat it would show the real chin."""
    examples = label(split.training.images[:1], np.zeros((1, 4)), detector)
    examples.values[:, YAW] = 2

    def draw(share):
        return draw_faces(examples, np.ones(1), 1, np.random.default_rng(0), cut_off_share=share)

    whole, cut_off = draw(0), draw(1)
    examples.crops[0, -MARGIN - 1 :, 36:40] = 0, 255, 0
    assert not torch.equal(draw(0).context, whole.context)
    assert torch.equal(draw(1).context, cut_off.context)
    assert whole.shown.all()
    assert cut_off.shown[0, 0, :-MARGIN].all()
    assert not cut_off.shown[0, 0, -MARGIN:].any()


@pytest.mark.usefixtures("cpu")
def test_the_prior_learns_latent_vectors_that_no_gaussian_describes(lit_from_the_right):
    """The numbers of the first half are all -1 or all 1, and those of the second half follow the face's age."""
    rng, half = np.random.default_rng(0), CODE // 2

    def encode(batch):
        signs = torch.from_numpy(rng.choice(np.float32([-1, 1]), len(batch.values)))
        means = torch.stack([signs, batch.conditions[:, AGE]], 1).repeat_interleave(half, 1)
        return means, torch.zeros_like(means)

    torch.manual_seed(0)
    prior = CodePrior()
    batch = draw_faces(lit_from_the_right, np.full(2, 0.5), 200, rng)
    noise = torch.randn(200, CODE)
    assert torch.allclose(prior(batch.conditions, noise), noise, atol=0.05)
    prior.fit(encode, lit_from_the_right, rng, 200)
    signs, ages = prior(batch.conditions, noise).unflatten(1, (2, half)).mean(dim=2).T
    assert (signs.abs() > 0.5).float().mean() > 0.8  # a Gaussian of this spread has 0.62
    assert 0.25 < (signs > 0).float().mean() < 0.75
    assert (ages - batch.conditions[:, AGE]).abs().mean() < 0.3


@pytest.mark.parametrize("faces", [100, 2_000, 36_248, 1_000_000])
def test_the_prior_sees_no_face_of_a_small_data_set_more_often_than_those_of_fairface(faces):
    assert 0 < fitting_steps(faces) * FITTING_BATCH / faces < 30


def test_too_few_people_are_refused(split, tmp_path):
    Image.fromarray(split.training.images[0]).save(tmp_path / "only.png")
    with pytest.raises(DatasetError, match="too few people"):
        train_anonymizer(tmp_path, tmp_path / "run", detector, **STEPS)
    assert known(tmp_path / "only.png").is_real


def test_a_missing_exporter_is_reported_before_training(data, tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "onnx", None)
    with pytest.raises(MissingPackageError, match="'onnx' extra"):
        train_anonymizer(data, tmp_path / "run", detector, **STEPS)
    assert not (tmp_path / "run").exists()


def test_the_command_checks_the_detector_first(data, tmp_path, capsys):
    other = str(data / "labels.csv")
    _, line = failure(
        capsys, "train-anonymizer", str(data), "--out", str(tmp_path / "run"), "--detector", other
    )
    assert "is not the YuNet" in line
    assert not (tmp_path / "run").exists()


@needs_yunet
def test_the_command_trains_a_model_that_anonymize_accepts(data, tmp_path, capsys):
    model, options = str(tmp_path / "model"), ("--steps", "1", "--probe-steps", "2", "--detector", str(YUNET))
    record = output(capsys, "train-anonymizer", str(data), "--out", model, *options)
    assert (record["painter_steps"], record["probe_steps"]) == (1, 2)
    output(
        capsys,
        "anonymize",
        str(data / "00.png"),
        "--aligned",
        "--weights",
        model,
        "--out",
        str(tmp_path / "out"),
    )
    assert (tmp_path / "out" / "00.png").exists()


def test_sigterm_writes_a_checkpoint_after_the_current_step(data, tmp_path, monkeypatch):
    step = training.ProbeTrainer.step
    monkeypatch.setattr(
        "facechain.media.anonymization.open_detector", lambda _: SimpleNamespace(network=detector)
    )
    monkeypatch.setattr(
        training.ProbeTrainer, "step", lambda *given: signal.raise_signal(signal.SIGTERM) or step(*given)
    )
    for done, options in enumerate([("--auto-resume",), ("--resume",), ("--auto-resume",)], 1):
        assert run(["train-anonymizer", str(data), f"--out={tmp_path}", *options]) == 130
        assert int(newest_state(tmp_path).parent.name) == done
