"""Measures realism, people, attributes, closeness to training faces, the selection, and equality in two runtimes."""

from argparse import Namespace

import numpy as np
import onnx.reference
from anonymize import celeba
from anonymize.cache import cached
from anonymize.fairface import dinov2_features, fit_judges
from anonymize.fairface_faces import CHILD_YEARS
from anonymize.figures import balanced_accuracy, percent
from anonymize.judges import inner_face_features
from anonymize.recognizers import FALSE_MATCH_RATE
from scipy.spatial.distance import cdist, pdist

from facechain.gan.measuring.metrics.frechet import frechet_distance
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.recognition.onnx_recognizer import OnnxRecognizer
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE, to_pixels
from facechain.media.portraits.codes import COLUMNS
from facechain.media.portraits.options import ATTRIBUTES

PER_PERSON = 4


def realism(faces, count):
    """Return Fréchet distances in DINOv2 to `count` real faces: of as many other real ones, and of generated ones.

    A default batch has more children and old people than FairFace. `matched` has the attributes of the other real faces.
    """
    real = faces.unseen()
    if len(real.images) < 2 * count:
        raise SystemExit(
            f"The Fréchet distance needs {2 * count} real faces, and there are {len(real.images)}."
        )
    features = cached(
        faces.options, "dinov2", (faces.key, count), lambda: dinov2_features(real.images, 2 * count)
    )
    images, codes = faces.batch(count)
    matched = codes.copy()
    for column, (name, values) in enumerate(ATTRIBUTES.items()):
        matched[:, COLUMNS[name]] = np.rint(real.attributes[:count, column]).clip(
            min(values.values()), max(values.values())
        )
    sides = {
        "real": features[:count],
        "generated": dinov2_features(images, count),
        "matched": dinov2_features(faces.draw(matched), count),
    }
    figures = {name: round(frechet_distance(rows, features[count:]), 1) for name, rows in sides.items()}
    return figures | {
        f"ratio_{name}": round(figures[name] / figures["real"], 2) for name in ("generated", "matched")
    }


def people(faces, count):
    """Return how often a recogniser finds a person again, and how often it takes two generated people for one."""
    recognizer = OnnxRecognizer(faces.options.recognizer)
    key = (faces.key, count, recognizer.digest)
    real = cached(
        faces.options,
        "strangers",
        key,
        lambda: recognizer.embed(faces.with_landmarks(faces.unseen().images[:count])),
    )
    threshold = np.quantile(pdist(real), FALSE_MATCH_RATE)
    rows, person = (
        recognizer.embed(faces.with_landmarks(faces.batch(count, PER_PERSON)[0])),
        np.arange(count) // PER_PERSON,
    )
    distances, same = cdist(rows, rows) + np.diag(np.full(count, np.inf)), person[:, None] == person
    return {
        "nearest_is_same_person": percent(person[distances.argmin(axis=1)] == person),
        "strangers_matched": percent(distances[~same] < threshold),
    }


def attributes(faces, count):
    """Return the balanced accuracy of the anonymiser's judges on generated and on real faces."""
    options, real = faces.options, faces.unseen()
    for_judges = Namespace(
        fairface=options.fairface, detector=options.detector, judge_faces=options.judge_faces
    )
    key = (options.fairface.resolve(), options.judge_faces)
    child, male = cached(options, "fairface-judges", key, lambda: fit_judges(for_judges))
    images, codes = faces.batch(count)
    crops, real_crops = (
        np.stack([Placement.fit(points).cut(image, SIDE) for image, points in faces.with_landmarks(side)])
        for side in (images, real.images)
    )
    rows, real_rows = inner_face_features(crops), inner_face_features(real_crops)
    ages, sexes = np.array([(image.first_age, image.male) for image in real.published]).T
    figures = {
        "sex": {
            "generated": balanced_accuracy(male.predict(rows), codes[:, COLUMNS["sex"]]),
            "real": balanced_accuracy(male.predict(real_rows), sexes),
        },
        "under_10": {
            "generated": balanced_accuracy(
                child.predict(rows), codes[:, COLUMNS["age"]] < ATTRIBUTES["age"]["10-19"]
            ),
            "real": balanced_accuracy(child.predict(real_rows), ages < CHILD_YEARS),
        },
    }
    if options.data:
        data = options.data.resolve()
        judges, *parts = cached(options, "celeba", data, lambda: celeba.read_split(data))
        requested = codes[:, [COLUMNS[name] for name in ("smile", "sex", "glasses", "sex")]]
        figures["smile"] = {
            "generated": judges.judge(crops, requested)["smile"],
            "real": judges.judge(*parts[0 if options.validation else 1][:2])["smile"],
        }
    return figures


def closeness(faces, count):
    """Return the distance in dlib's embedding to the nearest training face, of generated and of unseen real people.

    Training used this embedding, so copied people would show in it first.
    """
    training, recognizer = faces.labels().embeddings[~faces.is_held_out()], FaceEmbedding()
    real = cached(
        faces.options, "dlib", (faces.key, count), lambda: recognizer.embed(faces.unseen().images[:count])
    )
    figures = {}
    for name, rows in (("generated", recognizer.embed(faces.batch(count)[0])), ("real", real)):
        low, middle = np.quantile(cdist(rows, training).min(axis=1), [0.01, 0.5])
        figures[name] = {"1_percent": round(float(low), 2), "median": round(float(middle), 2)}
    return figures


def selection(faces, _count):
    """Return the share of FairFace's folder `train` that is chosen for training, by its own labels."""
    published = list(faces.published("train").values())
    chosen = {"/".join(name.split("/")[-2:]) for name in faces.labels().names}
    kept = np.array([image.name in chosen for image in published])
    groups = {name: np.array([getattr(image, name) for image in published]) for name in ("race", "first_age")}
    return {"all": percent(kept)} | {
        name: {str(value): percent(kept[values == value]) for value in np.unique(values)}
        for name, values in groups.items()
    }


def runtimes(faces, count):
    """Return how many images differ between ONNX Runtime and ONNX's reference implementation in NumPy."""
    images, codes = faces.batch(count)
    other = onnx.reference.ReferenceEvaluator(str(faces.generator.path))
    differ = [
        not np.array_equal(to_pixels(other.run(None, {"code": code[None]})[0])[0], image)
        for code, image in zip(codes, images, strict=True)
    ]
    return {"images": count, "different": sum(differ)}


def goals(figures):
    """Yield the name, the value, the relation and the limit of each goal that was measured."""
    if found := figures.get("realism"):
        yield "Fréchet distance over that of real faces", found["ratio_generated"], "at most", 3
    if found := figures.get("people"):
        yield "nearest image shows the same person", found["nearest_is_same_person"], "at least", 90
        yield "pairs of generated strangers that match", found["strangers_matched"], "at most", 1
    for name, found in figures.get("attributes", {}).items():
        yield f"points lost for {name}", found["real"] - found["generated"], "at most", 5
    if found := figures.get("closeness"):
        for name, real in found["real"].items():
            yield f"distance to the nearest training face, {name}", found["generated"][name], "at least", real
    if found := figures.get("runtimes"):
        yield "images that differ in another runtime", found["different"], "at most", 0
