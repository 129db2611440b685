"""Measures on FairFace whether new faces keep age and sex, can train a classifier, and look real.

The first `--faces` faces are replaced. As many others stay real: they test the classifiers that learn from the first, and are
the reference of the Fréchet distance. Every classifier sees only the inner face. A face that gets a cover is counted as
`covered`, and left out of the other figures.
"""

from functools import cache
from itertools import islice

import cv2
import numpy as np
import torch

from facechain.gan.measuring.metrics.dinov2 import open_dinov2
from facechain.gan.measuring.metrics.frechet import frechet_distance
from facechain.media.anonymization.painter import FacePainter
from facechain.media.faces.crop_geometry_and_attributes import AGE, AGE_GROUPS, MALE

from .cache import cached
from .fairface_faces import CHILD_YEARS, from_plain, labels, to_plain, training_faces, unseen_faces
from .figures import balanced_accuracy, percent, show
from .judges import KernelClassifier, inner_face_features

AGE_CLASSES = (AGE_GROUPS[10], AGE_GROUPS[30], AGE_GROUPS[50])
"""The steering values that divide the four ages which a classifier learns: under 10, 10 to 29, 30 to 49, and older."""
FEW_LABELS, DRAWS = 100, 8
"""The size of a small set of real labelled faces, and the number of such sets whose results are averaged."""
FRECHET_SIDE = 128
DINOV2_BATCH = 8
_dinov2 = cache(lambda: open_dinov2(None))


def fit_judges(options):
    """Return classifiers for "is a child" and "is male", fitted to real faces."""
    faces = training_faces(options, options.judge_faces)
    rows = inner_face_features([face.crop() for face in faces])
    # Children keep their smaller weight, so that few adults are taken for children.
    child = KernelClassifier(rows, labels(faces, "first_age") < CHILD_YEARS, balanced=False)
    return child, KernelClassifier(rows, labels(faces, "male"))


def open_judges(options):
    key = (options.fairface.resolve(), options.judge_faces)
    return cached(options, "fairface-judges", key, lambda: fit_judges(options))


def kept_by_group(judges, faces, is_replaced, before, after):
    """Return what the judges see before and after replacement: for everyone, by age group and by FairFace's race groups."""
    ages, races = labels(faces, "first_age"), labels(faces, "race")
    is_child, male = ages[is_replaced] < CHILD_YEARS, labels(faces, "male")[is_replaced]
    (child_before, child_after), (male_before, male_after) = (
        (judge.predict(before), judge.predict(after)) for judge in judges
    )

    def figures(members):
        group = members[is_replaced]
        recognised = group & is_child & child_before
        result = {
            "faces": int(members.sum()),
            "covered": percent(~is_replaced[members]),
            "sex_unchanged": percent((male_before == male)[group]),
            "sex": percent((male_after == male)[group]),
            "children": int((group & is_child).sum()),
            "children_recognised": percent(child_before[group & is_child]),
            "others_taken_for_children_unchanged": percent(child_before[group & ~is_child]),
            "others_taken_for_children": percent(child_after[group & ~is_child]),
        }
        result = {name: value for name, value in result.items() if value is not None}
        return result | {"still_children": percent(child_after[recognised])}

    return {
        "all": figures(np.ones(len(faces), bool)),
        "by_age": {f"from_{age}": figures(ages == age) for age in np.unique(ages)},
        "by_race": {str(race): figures(races == race) for race in np.unique(races)},
    }


def tasks(male, older):
    return {"age": np.digitize(older, AGE_CLASSES), "sex": male > 0.5}


def learning(faces, before, after, steering, others):
    """Return the balanced accuracy, on other real faces, of classifiers that learn from different faces.

    Anonymised faces keep the labels of their originals. The painted faces that are added to a few real ones are labelled
    by their steering values instead, so that they need no further human labels.
    """
    known, truth = (tasks(labels(group, "male"), labels(group, "older")) for group in (faces, others))
    others_rows = inner_face_features([face.crop() for face in others])
    steered, figures = tasks(steering[:, MALE], steering[:, AGE]), {}
    draws = [np.random.default_rng(seed).permutation(len(faces)) for seed in range(DRAWS)]
    for task, real in known.items():
        few = [(order[:FEW_LABELS], order[FEW_LABELS:]) for order in draws]
        sets = {
            "originals": [(before, real)],
            "anonymised": [(after, real)],
            f"{FEW_LABELS}_real": [(before[own], real[own]) for own, _ in few],
            f"{FEW_LABELS}_real_and_painted": [
                (np.vstack([before[own], after[rest]]), np.hstack([real[own], steered[task][rest]]))
                for own, rest in few
            ],
        }
        figures[task] = {
            name: _mean_accuracy(items, others_rows, truth[task]) for name, items in sets.items()
        }
    return figures


def _mean_accuracy(training_sets, rows, truth):
    scores = [balanced_accuracy(KernelClassifier(*items).predict(rows), truth) for items in training_sets]
    return round(float(np.mean(scores)), 2)


def dinov2_features(images, count):
    """Return the class tokens of the first images, shrunk to `FRECHET_SIDE`. DINOv2's patches fill 126 pixels of that."""
    size = (FRECHET_SIDE, FRECHET_SIDE)
    small = np.stack(
        [cv2.resize(image, size, interpolation=cv2.INTER_AREA) for image in islice(images, count)]
    )
    planes = torch.from_numpy(small[:, 1:-1, 1:-1]).permute(0, 3, 1, 2)
    return torch.cat([_dinov2()(batch / 255) for batch in planes.split(DINOV2_BATCH)]).double().numpy()


def replaced_images(options, faces, painter):
    rng = np.random.default_rng(options.seed)
    return (face.replaced(painter, rng) for face in faces)


def frechet(options, faces, others, painter, results):
    """Return Fréchet distances to the other real faces.

    Two samples of real faces of this size are already far apart. `ratio_above_real` subtracts that distance from both
    models' before it divides them.
    """
    count = options.frechet_faces
    key = (options.fairface.resolve(), options.validation, options.faces, count)
    originals, reference = cached(
        options,
        "fairface-dinov2",
        key,
        lambda: [dinov2_features((face.pixels() for face in group), count) for group in (faces, others)],
    )

    def distance(images):
        features = dinov2_features((image for image in images if image is not None), count)
        return round(frechet_distance(features, reference), 1)

    real = round(frechet_distance(originals, reference), 1)
    figures = {"faces": len(reference), "real": real, "replaced": distance(results)}
    if not options.baseline_model:
        print("The Fréchet distance is not compared with another model's: name one with --baseline-model.")
        return figures
    old = FacePainter(options.baseline_model)
    baseline = cached(
        options,
        "fairface-baseline",
        (*key, old.digest, options.seed),
        lambda: (
            figures["replaced"]
            if old.digest == painter.digest
            else distance(replaced_images(options, faces, old))
        ),
    )
    return figures | {
        "baseline": baseline,
        "ratio": round(figures["replaced"] / baseline, 3),
        "ratio_above_real": round((figures["replaced"] - real) / (baseline - real), 3),
    }


def measure(options, painter):
    key = (options.fairface.resolve(), options.validation, options.faces)
    judges = open_judges(options)
    unseen = from_plain(
        cached(options, "fairface", key, lambda: to_plain(unseen_faces(options, 2 * options.faces)))
    )
    faces, others = unseen[: len(unseen) // 2], unseen[len(unseen) // 2 :]
    crops = np.stack([face.crop() for face in faces])
    results = list(replaced_images(options, faces, painter))
    is_replaced = np.array([result is not None for result in results])
    pairs = [(face, result) for face, result in zip(faces, results, strict=True) if result is not None]
    if len(pairs) < 2:
        raise SystemExit(
            "Nearly all faces of FairFace were covered instead of replaced, so none can be judged."
        )
    before = inner_face_features(crops[is_replaced])
    after = inner_face_features([face.crop(result) for face, result in pairs])
    figures = kept_by_group(judges, faces, is_replaced, before, after)
    steering = painter.describe(crops[is_replaced])
    figures["learning"] = learning([face for face, _ in pairs], before, after, steering, others)
    show("fairface", figures)
    figures["frechet"] = frechet(options, faces, others, painter, results)
    show("fairface frechet", figures["frechet"])
    return {"fairface": figures}
