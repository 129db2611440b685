"""The real and the generated faces that the benchmark compares."""

import hashlib
from dataclasses import dataclass
from functools import cache

import numpy as np
from anonymize.cache import cached

from facechain.gan.base.device import open_device
from facechain.gan.measuring.portraits.labels import (
    KEPT_SHARE,
    TIGHT_FRAMING,
    attributes_of,
    choose_photographs,
    read_labels,
)
from facechain.gan.measuring.portraits.measurements import measure_faces
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.generators.onnx_generator import OnnxRenderer
from facechain.gan.models.portrait_code import SIDE
from facechain.gan.real_faces.datasets import FaceSet, open_dataset, split_by_identity
from facechain.gan.real_faces.decode_image import decode_image
from facechain.gan.real_faces.fairface import find_landmarks, read_fairface
from facechain.gan.research.portrait_training.run import open_labels
from facechain.gan.training.train_generator import DEFAULT_HOLDOUT_SHARE
from facechain.media.anonymization import open_detector
from facechain.media.faces.alignment import LANDMARKS
from facechain.media.portraits.codes import portrait_codes
from facechain.media.portraits.options import PortraitOptions

SEED = hashlib.sha256(b"facechain/bench-portraits").digest()


@dataclass(frozen=True)
class RealFaces:
    images: np.ndarray
    attributes: np.ndarray
    published: list


class Faces:
    """Reads, selects and generates faces when a part first asks for them."""

    def __init__(self, options):
        self.options = options
        self.generator = open_any_generator(options.generator)[0]
        self.detector = open_detector(options.detector).network
        self.key = (options.fairface.resolve(), options.validation)
        self.draw_one = OnnxRenderer(self.generator, "cpu", micro_batch=1)
        for name in ("labels", "unseen", "batch", "published"):
            setattr(self, name, cache(getattr(self, name)))

    def published(self, part):
        return {image.name: image for image in read_fairface(self.options.fairface, part)}

    def labels(self):
        """Return the labels of the chosen photographs of `train`, from `--run` or computed as training does."""
        options = self.options

        def compute():
            faces, cpu = open_dataset(options.fairface, resolution=SIDE), open_device("cpu", bf16=False)
            return open_labels(options.fairface, options.fairface, faces, lambda: self.detector, device=cpu)

        return (options.run and read_labels(options.run)) or cached(options, "labels", self.key[0], compute)

    def is_held_out(self):
        """Return which rows of `labels` training leaves out."""
        names = tuple(self.labels().names.tolist())
        named = FaceSet(
            images=np.arange(len(names)), names=names, identities=("",) * len(names), digest="", source=""
        )
        return np.isin(named.images, split_by_identity(named, holdout_share=DEFAULT_HOLDOUT_SHARE)[1].images)

    def unseen(self):
        """Return the good photographs of `val`, or with `--validation` those of `train` that are held out."""
        if self.options.validation:
            rows = np.flatnonzero(self.is_held_out())
            published = [
                self.published("train")["/".join(name.split("/")[-2:])] for name in self.labels().names[rows]
            ]
            images, attributes = decoded(published), self.labels().attributes[rows]
        else:
            published = list(self.published("val").values())
            images = decoded(published)
            measured = cached(self.options, "val", self.key, lambda: measure_faces(images, self.detector))
            attributes = attributes_of(measured, published)
            rows = np.flatnonzero(choose_photographs(measured, attributes, KEPT_SHARE))
            images, attributes, published = images[rows], attributes[rows], [published[row] for row in rows]
        order = np.random.default_rng(0).permutation(len(images))
        return RealFaces(images[order], attributes[order], [published[row] for row in order])

    def batch(self, count, per_person=1):
        """Return the first images of a batch without `--with`, and their codes."""
        asked = PortraitOptions(per_person=per_person, variety=self.options.variety)
        codes = portrait_codes(SEED, range(count), asked)[0]
        return self.draw(codes), codes

    def draw(self, codes):
        return np.concatenate([self.draw_one(code[None]) for code in codes])

    def with_landmarks(self, images):
        """Yield each image with its face's five landmarks. Where the detector finds none, they are the typical ones."""
        for image in images:
            found = find_landmarks(image, self.detector)
            yield image, found[0] if found else TIGHT_FRAMING.to_image(LANDMARKS) * len(image)


def decoded(published):
    return np.stack([decode_image(image.name, image.data, SIDE) for image in published])
