"""Measure a trained generator against held-out faces, and add the result to the run's provenance records."""

import hashlib
from collections.abc import Callable

import numpy as np

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import DatasetError
from facechain.gan.base.provenance_records import find_label, make_record, write_stages
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.generators.measurements import open_measurement_folder, with_measurements
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.decode_image import RESIZER
from facechain.gan.training.train_generator import TrainingRun

from .frechet import METRIC, extract_features, frechet_distance, open_extractor
from .frechet import RESIZER as FEATURE_RESIZER
from .rendering import open_renderer

EVALUATION_SEED = hashlib.sha256(b"facechain/evaluation").digest()
FACES_MIN = 2
"""A covariance needs this many faces."""


def evaluated_count(count: int, *, training: int, held_out: int) -> int:
    """Return how many faces `assess_run` will compare: `count`, or fewer if fewer real ones are available.

    Call this before the training, so that no run ends with an evaluation that cannot be made.

    Raises:
        DatasetError: there are too few faces for a distance.
        MissingPackageError: the feature network is not installed.
    """
    least = min(count, training, held_out)
    if least < FACES_MIN:
        raise DatasetError(
            f"too few faces for an evaluation: {count} generated, {held_out} held-out and {training} "
            f"training faces; at least {FACES_MIN} of each are needed",
            advice="raise --evaluate or --holdout-share, or omit --evaluate",
        )
    open_extractor()
    return least


def assess_run(
    run: TrainingRun, *, count: int, on_images: Callable[[int], object] = lambda _: None
) -> dict[str, object]:
    """Measure the Fréchet distance between generated faces and held-out faces.

    As a baseline, the distance between training faces and held-out faces is measured too. Each of the three
    sets has as many faces as `evaluated_count` allows, whose errors this function raises too. It appends an
    `evaluation` record to the run's measurements, and returns the figures. `on_images` is called often, also with
    0, and may raise an error to stop.
    """
    count = evaluated_count(count, training=run.training_images, held_out=run.heldout_images)
    loaded, stages = open_any_generator(run.folder / run.result_file)
    renderer = open_renderer(loaded, run.trainer.device, seed=EVALUATION_SEED)
    generated = []
    for _, pixels in renderer.render(range(count)):
        generated.append(pixels)
        on_images(0)
    extractor = open_extractor(run.trainer.device.torch_device)

    def features(images: Pixels) -> np.ndarray[tuple[int, ...], np.dtype[np.float64]]:
        return extract_features(extractor, images, on_images=on_images)

    unseen = features(evenly_spaced(run.held_out.images, count))
    real = features(evenly_spaced(run.training.images, count))
    facts: dict[str, object] = {
        METRIC: round(frechet_distance(features(np.stack(generated)), unseen), 2),
        f"{METRIC}_training_faces": round(frechet_distance(real, unseen), 2),
        "evaluated_images": count,
        "reference": "held-out identities",
        "extractor_sha256": extractor.weights_sha256,
        "resizer": f"{RESIZER}, {FEATURE_RESIZER}",
        "heldout_share": run.holdout_share,
    }
    before = with_measurements(loaded, stages)
    model = find_label(before, StageType.TRAINING)
    record = make_record(StageType.EVALUATION, METRIC, facts, source=model)
    by_label = {stage.label: stage for stage in (*before, record)}  # a finished run may be measured again
    write_stages(open_measurement_folder(run.folder, loaded), list(by_label.values()))
    return facts


def evenly_spaced(images: Pixels, count: int) -> Pixels:
    """Return `count` evenly spaced images, so that no folder or source dominates the sample."""
    return images[np.linspace(0, len(images) - 1, count).round().astype(np.int64)]
