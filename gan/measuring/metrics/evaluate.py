"""Evaluate a generator against real faces with every metric of this package, and write `evaluation.json`."""

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

import numpy as np

from facechain.consensus.audit.privacy_claims import DATA_DIGEST
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device, full_precision
from facechain.gan.base.errors import CheckpointError, DatasetError
from facechain.gan.base.json_files import canonical_json
from facechain.gan.base.plots import histogram_comparison, roc_curve
from facechain.gan.base.provenance_records import find_label, make_details
from facechain.gan.models.checkpoints import STATE_FILE, checkpoint_folder, load_state, state_tensors
from facechain.gan.models.config import LossKind, from_json
from facechain.gan.models.generators.generation import AnyGenerator
from facechain.gan.models.generators.onnx_generator import OnnxGenerator
from facechain.gan.models.networks import make_discriminator
from facechain.gan.real_faces.datasets import FaceSet, Pixels, split_by_identity
from facechain.gan.real_faces.decode_image import RESIZER
from facechain.gan.real_faces.framing_check import framing_difference
from facechain.gan.training.train_generator import DEFAULT_HOLDOUT_SHARE
from facechain.gan.training.training_data import TrainingData
from facechain.media.dataset.stage_records import StageRecord
from facechain.system.files.atomic_write import write_atomically
from facechain.system.files.synced import make_folders

from .discriminator import DiscriminatorMetrics, discriminator_scores, evaluate_discriminator
from .evaluated_faces import SALT_ID, EvaluatedFaces, secret_of_this_process
from .extractors import FeatureNetwork
from .feature_metrics import Sample, compare, inception_scores
from .pixel_statistics import compare_pairs, compare_statistics
from .png_timing import CodecTimes, measure_codec
from .record_run_quality import evenly_spaced
from .rendering import Speed, measure_speed, open_renderer
from .results_and_intervals import MetricResult

LEAST_IMAGES = 10
REPORT_FILE = "evaluation.json"
ROC_FILE = "evaluation-roc.png"
HISTOGRAM_FILE = "evaluation-histogram.png"
SEED_LABEL = b"facechain/evaluation"
RECORDED_METRICS = (
    "fid",
    "fd_",
    "kid",
    "kd_",
    "inception_score",
    "is_",
    "precision",
    "recall",
    "density",
    "coverage",
)
"""The name prefixes of the metrics that are included in an evaluation's provenance record."""
REAL_FACES = "real_faces"
TRAINING_FACES = "baseline_faces"
"""The fields with the number of held-out faces, and of the training faces that were compared with them too."""
GENERATED, HELD_OUT, TRAINING = "generated", "held-out people", "training faces"
"""The names of the three sets of images, with which a metric's `left` and `right` begin."""
SPLIT = "held-out people, share "
"""In `evaluation.json`, the field `split` has this text and then the share."""
NO_DISCRIMINATOR = "no training state beside the generator"

OnProgress = Callable[[str, int, int], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class EvaluationOptions:
    """The settings of an evaluation, apart from the generator and the data set."""

    count: int
    seed: int = 0
    rounds: int = 5
    """How often the images are resampled (bootstrap) to estimate the confidence interval of a Fréchet distance.

    If this is less than 2, no interval is computed.
    """
    holdout_share: float = DEFAULT_HOLDOUT_SHARE
    """The share of people to treat as held out. The default is lowered to the run's; any other value is used as it is."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evaluation:
    """All results of evaluating a generator, with the images on which they were measured."""

    facts: dict[str, object]
    measures: tuple[MetricResult, ...]
    judgement: DiscriminatorMetrics | None
    speed: tuple[Speed, ...]
    codec: CodecTimes
    generated: Pixels = field(repr=False)
    unseen: Pixels = field(repr=False)
    plain_digest: str = field(default="", repr=False)
    """The digest of the real faces. It is not saved, because the faces may be private."""
    faces: EvaluatedFaces | None = field(default=None, repr=False)
    """The names of the real faces, by which an earlier evaluation of the same faces is recognised."""

    def to_json(self) -> dict[str, object]:
        """Return the content of `evaluation.json`."""
        salt_id = None if self.faces is None else self.faces.salt_id
        return {
            **self.facts,
            **({} if salt_id is None else {SALT_ID: salt_id}),
            "measures": [measure.to_json() for measure in self.measures],
            "discriminator": NO_DISCRIMINATOR if self.judgement is None else self.judgement.to_json(),
            "speed": [asdict(item) for item in self.speed],
            "codec": self.codec.to_json(),
        }

    def value(self, name: str) -> float:
        """Return the value of the metric `name` for the generated faces."""
        return next(measure.value for measure in self.measures if measure.name == name)


def evaluate(
    loaded: AnyGenerator,
    faces: FaceSet,
    networks: Sequence[FeatureNetwork],
    *,
    options: EvaluationOptions,
    device: Device,
    on_progress: OnProgress = lambda *_: None,
    open_secret: Callable[[], bytes] = secret_of_this_process,
) -> Evaluation:
    """Generate faces and compare them with real faces of people who were left out of training.

    Training faces are compared too, as a baseline. If `faces` is not the generator's own training data, its digest is
    salted with the secret from `open_secret`. Only evaluations with the same secret can tell that they had the same faces.

    Raises:
        DatasetError: too few faces, or the faces have another resolution than the generator.
    """
    data, asked = TrainingData.of(loaded), options.holdout_share
    if asked == DEFAULT_HOLDOUT_SHARE:
        options = replace(options, holdout_share=data.share_to_hold_out(faces, asked, default=asked))
    _check_size(faces, loaded)
    unseen, seen = real_samples(faces.named_by(loaded.people), options)
    seed = hashlib.sha256(SEED_LABEL + options.seed.to_bytes(8, "big")).digest()
    renderer = open_renderer(loaded, device, seed=seed)
    generated = np.stack([pixels for _, pixels in renderer.render(range(options.count))])
    measures = measure_images((generated, unseen, seen), networks, options, on_progress)
    names = EvaluatedFaces.of(faces, data, open_secret)
    facts = _generator_facts(loaded) | sample_facts(names, options, device, unseen=unseen, seen=seen)
    if renderer.facts["device"] != device.torch_device.type:
        facts["generator_device"] = renderer.facts["device"]
    return Evaluation(
        facts=facts,
        plain_digest=faces.digest,
        faces=names,
        measures=tuple(measures),
        judgement=_judge(loaded, generated, unseen, device),
        speed=tuple(measure_speed(loaded, device)),
        codec=measure_codec(generated),
        generated=generated,
        unseen=unseen,
    )


def measure_images(
    images: tuple[Pixels, Pixels, Pixels],
    networks: Sequence[FeatureNetwork],
    options: EvaluationOptions,
    on_progress: OnProgress,
) -> list[MetricResult]:
    """Measure every metric that needs only the `images`: the generated, the held-out and the training faces."""
    generated, unseen, _ = images
    measures = [
        measure for network in networks for measure in _in_space(network, images, options, on_progress)
    ]
    return [
        *measures,
        *compare_statistics(generated, unseen),
        *compare_pairs(generated, unseen, seed=options.seed),
    ]


def framing_warning(generated: Pixels, loaded: AnyGenerator, faces: FaceSet) -> str | None:
    """Return a warning if the distances of an evaluation are mostly due to how the real `faces` are framed."""
    data = TrainingData.of(loaded)
    is_training_data = data.digest is not None and not data.is_other(faces)
    return warning_of_framing(
        framing_difference([faces.images], generated, is_training_data=is_training_data)
    )


def warning_of_framing(difference: str | None) -> str | None:
    """Return the warning for what `framing_difference` found, or None if it found nothing."""
    return difference and (
        f"these figures may reflect the framing more than the quality of the faces: {difference}. Use real faces that "
        "are cropped like the generated ones. `facechain crop PHOTOS --out FACES` does that for the built-in generators"
    )


def write_evaluation(evaluation: Evaluation, folder: Path) -> bytes:
    """Write `evaluation.json` and its charts into `folder`, and return the JSON file's SHA-256."""
    make_folders(folder)
    document = canonical_json(evaluation.to_json())
    write_atomically(folder / REPORT_FILE, lambda path: path.write_bytes(document))
    histogram_comparison(evaluation.generated, evaluation.unseen, folder / HISTOGRAM_FILE)
    if evaluation.judgement is not None:
        roc_curve(evaluation.judgement.roc, evaluation.judgement.auc, folder / ROC_FILE)
    return hashlib.sha256(document).digest()


def evaluation_record(
    evaluation: Evaluation, document: bytes, before: tuple[StageRecord, ...]
) -> StageRecord:
    """Return the record that adds this evaluation, with its main metrics, to the generator's documented history.

    `document` is the SHA-256 of `evaluation.json`. `before` has the records of the earlier steps in that
    history, such as the training.
    """
    model = find_label(before, StageType.TRAINING)
    distances = {
        measure.name: round(measure.value, 4)
        for measure in reversed(evaluation.measures)
        if measure.name.startswith(RECORDED_METRICS)
    }
    samples = {  # each network has its own, because `--beside` merges evaluations of different sizes
        f"sample_of_{measure.name}": "; ".join(
            filter(None, (f"{measure.left} against {measure.right}", measure.stamp))
        )
        for measure in reversed(evaluation.measures)
        if measure.name.startswith(("fid", "fd_"))
    }
    labels = {record.label for record in before}
    return StageRecord(
        label=next(
            f"evaluation{n or ''}" for n in range(len(labels) + 1) if f"evaluation{n or ''}" not in labels
        ),
        stage_type=StageType.EVALUATION,
        artifact=document,
        inputs=(model,) if model else (),
        name="evaluation",
        details=make_details({**evaluation.facts, **distances, **samples}),
    )


def _check_size(faces: FaceSet, loaded: AnyGenerator) -> None:
    side = loaded.width
    if loaded.height != side:
        raise CheckpointError(
            f"only square images can be evaluated, but {loaded.path} produces {side}x{loaded.height}"
        )
    if faces.resolution != side:
        raise DatasetError(
            f"the faces do not match the generator's image size: {faces.resolution} pixels instead of {side}"
        )


def real_samples(faces: FaceSet, options: EvaluationOptions) -> tuple[Pixels, Pixels]:
    """Return the held-out faces and the training faces to compare, at most `options.count` of each.

    Raises:
        DatasetError: there are too few of either, or `options.count` is too small.
    """
    training, held_out = split_by_identity(faces, holdout_share=options.holdout_share)
    least = min(len(training), len(held_out), options.count)
    if least < LEAST_IMAGES:
        raise DatasetError(
            f"too few faces for an evaluation: {options.count} generated, {len(held_out)} held-out and "
            f"{len(training)} training faces; at least {LEAST_IMAGES} of each are needed"
        )
    return _at_most(held_out.images, options.count), _at_most(training.images, options.count)


def _in_space(
    network: FeatureNetwork,
    images: tuple[Pixels, Pixels, Pixels],
    options: EvaluationOptions,
    on_progress: OnProgress,
) -> list[MetricResult]:
    total = sum(len(part) for part in images)
    done = 0

    def advance(count: int) -> None:
        nonlocal done
        done += count
        on_progress(network.name, done, total)

    names = (GENERATED, HELD_OUT, TRAINING)
    ours, unseen, seen = (
        Sample(name=name, features=network.features(part, advance))
        for name, part in zip(names, images, strict=True)
    )
    measures = compare(ours, unseen, network, seed=options.seed, rounds=options.rounds)
    measures += compare(seen, unseen, network, seed=options.seed, rounds=options.rounds)
    if ours.features.logits is not None:
        measures += inception_scores((ours, unseen), network, seed=options.seed)
    return measures


def _judge(
    loaded: AnyGenerator, generated: Pixels, unseen: Pixels, device: Device
) -> DiscriminatorMetrics | None:
    if isinstance(loaded, OnnxGenerator):
        return None
    # A resumed run has later checkpoints than its generator, and their discriminators never met it.
    folders = (loaded.path.parent, checkpoint_folder(loaded.path.parent, loaded.images_seen))
    path = next(filter(Path.is_file, (folder / STATE_FILE for folder in folders)), None)
    if path is None or loaded.config.adapt:
        return None
    state = load_state(path)
    config = from_json(str(state.get("config")))
    if config != loaded.config:
        raise CheckpointError(f"the training state {path} and the generator come from different runs")
    discriminator = make_discriminator(config.discriminator)
    discriminator.load_state_dict(state_tensors(state, "discriminator"))
    discriminator.eval().to(device.torch_device)
    with full_precision(device.torch_device):
        on_real, on_fake = (
            discriminator_scores(discriminator, images, device) for images in (unseen, generated)
        )
    return evaluate_discriminator(on_real, on_fake, relativistic=config.loss.kind is LossKind.RPGAN)


def _generator_facts(loaded: AnyGenerator) -> dict[str, object]:
    training: dict[str, object] = {}
    if not isinstance(loaded, OnnxGenerator):
        training = {"images_seen": loaded.images_seen, "preset": loaded.config.preset}
    return {"generator_sha256": loaded.digest.hex(), **training}


def sample_facts(
    faces: EvaluatedFaces, options: EvaluationOptions, device: Device, *, unseen: Pixels, seen: Pixels
) -> dict[str, object]:
    """Return the fields of `evaluation.json` that say which images were compared, and how many."""
    return {
        DATA_DIGEST: faces.public_name,
        REAL_FACES: len(unseen),
        TRAINING_FACES: len(seen),
        "split": f"{SPLIT}{options.holdout_share}",
        "resizer": RESIZER,
        "count": options.count,
        "seed": options.seed,
        "device": device.name,
    }


def _at_most(images: Pixels, count: int) -> Pixels:
    return evenly_spaced(images, min(count, len(images)))
