"""Measures identification, attributes and skin tone on aligned crops of people that the model never saw.

Each person's first image is enrolled and up to three more are probes. Blur, pixelation and black fill cover the same mask.
The steered method's identification is the mean of `--runs`; all other figures come from one run.
"""

import sys
from collections import Counter
from functools import partial

import cv2
import numpy as np

from facechain.gan.models.generators.contact_sheets import sample_grid
from facechain.gan.research.anonymizer_training.training_data import open_split, read_attributes
from facechain.media.faces.alignment import LANDMARKS
from facechain.media.faces.crop_geometry_and_attributes import MASK, SIDE

from .cache import cached
from .figures import show
from .judges import AttributeJudges, still_faces
from .recognizers import identification, open_recognizers, worst_rank_1

PROBES_OF_A_PERSON = 3
SKIN_AREA = cv2.erode(MASK.astype(np.uint8), np.ones((13, 13), np.uint8), borderValue=0) > 0
"""The pixels in which skin tone is judged: more of the face than the cheeks that steer it."""
SHEET_COLUMNS = 14


def obscured(change):
    return lambda crops: np.where(MASK[..., None], np.stack([change(crop) for crop in crops]), crops)


def pixelated(crop):
    small = cv2.resize(crop, (SIDE // 4, SIDE // 4), interpolation=cv2.INTER_AREA)
    return small.repeat(4, axis=0).repeat(4, axis=1)


WITHOUT_MODEL = {
    "unchanged": lambda crops: crops,
    "blur": obscured(lambda crop: cv2.GaussianBlur(crop, (0, 0), 3)),
    "pixelation": obscured(pixelated),
    "black": obscured(np.zeros_like),
}
METHODS = (*WITHOUT_MODEL, "blind", "steered")


def skin_tones(crops):
    """Return the median colour of each inner face, in CIELAB."""
    colours = np.median(crops[:, SKIN_AREA], axis=1).astype(np.float32) / 255
    return cv2.cvtColor(colours[None], cv2.COLOR_RGB2Lab)[0]


def skin_kept(real, shown):
    """Return the mean colour difference and change of lightness, for the darkest and the lightest tenth of the faces."""
    before, after = skin_tones(real), skin_tones(shown)
    tenths, figures = np.array_split(before[:, 0].argsort(), 10), {}
    for name, group in (("dark", tenths[0]), ("light", tenths[-1])):
        change = (after - before)[group].astype(float)
        figures[f"{name}_skin_delta_e"] = round(np.linalg.norm(change, axis=1).mean(), 1)
        figures[f"{name}_skin_lightness_change"] = round(change[:, 0].mean(), 1)
    return figures


def places(people):
    """Yield how many images of the same person come before each image."""
    seen = Counter()
    for person in people:
        yield seen[person]
        seen[person] += 1


def read_split(data):
    """Return the judges, and the images, labels and people of the validation part and of the held-out part."""
    split = open_split(data)
    judges = AttributeJudges(split.training.images, read_attributes(data, split.training))
    return judges, *(
        (np.array(faces.images), read_attributes(data, faces), np.array(faces.identities))
        for faces in (split.validation, split.held_out)
    )


class Trial:
    """The faces of one part of the split, with the recognisers and judges that every method faces."""

    def __init__(self, options):
        data = options.data.resolve()
        self.judges, validation, held_out = cached(options, "celeba", data, partial(read_split, data))
        self.images, self.labels, people = validation if options.validation else held_out
        place = np.fromiter(places(people), int)
        self.enrolled, self.asked = place == 0, (place > 0) & (place <= PROBES_OF_A_PERSON)
        if not self.asked.any() or "" in people:
            sys.exit(f"{data} must name the person of each image, and have several images of some people.")
        self.same = people[self.asked][:, None] == people[self.enrolled]
        self.recognizers = open_recognizers(options)
        self.key = (data, options.validation, [(item.name, item.digest) for item in self.recognizers])
        self.galleries = cached(
            options, "celeba-gallery", self.key, lambda: self.embed(self.images[self.enrolled])
        )

    def embed(self, crops):
        """Return each recogniser's embeddings. The crops are aligned, so their landmarks are known."""
        return [recognizer.embed([(crop, LANDMARKS) for crop in crops]) for recognizer in self.recognizers]

    def judge(self, shown, more_probes=()):
        """Return the figures of one changed copy of all images. `more_probes` holds the probes of further runs."""
        runs, figures = [self.embed(crops) for crops in (shown[self.asked], *more_probes)], {}
        changed = self.galleries if shown is self.images else self.embed(shown[self.enrolled])
        for at, recognizer in enumerate(self.recognizers):
            probes, prefix = [run[at] for run in runs], recognizer.prefix
            figures |= identification(probes, self.galleries[at], self.same, prefix)
            figures |= identification(probes[:1], changed[at], self.same, f"{prefix}anonymised_gallery_")
        return {
            **worst_rank_1(figures, self.recognizers),
            **figures,
            "still_faces": still_faces(shown[self.asked]),
            **self.judges.judge(shown, self.labels),
            **skin_kept(self.images, shown),
        }


def measure(options, painter):
    trial, figures, sheet = Trial(options), {}, []
    images, asked = trial.images, trial.asked
    chosen = {"unchanged", *(options.only or (["steered"] if options.validation else METHODS))}
    for name in filter(chosen.__contains__, METHODS):
        if name in WITHOUT_MODEL:
            shown = WITHOUT_MODEL[name](images)
            figures[name] = cached(options, f"celeba-{name}", trial.key, partial(trial.judge, shown))
        else:
            rng, values = np.random.default_rng(options.seed), painter.describe(images, blind=name == "blind")
            shown, more = painter.paint(images, values, rng=rng), options.runs - 1 if name == "steered" else 0
            probes = [painter.paint(images[asked], values[asked], rng=rng) for _ in range(more)]
            figures[name] = trial.judge(shown, probes)
        show(name, figures[name])
        sheet.append(shown[np.linspace(0, len(shown) - 1, SHEET_COLUMNS, dtype=int)])
    if options.sheet:
        options.sheet.write_bytes(sample_grid(np.concatenate(sheet), columns=SHEET_COLUMNS))
    counts = {"people": trial.enrolled, "probes": asked, "labelled": np.isfinite(trial.labels).all(axis=1)}
    return {name: int(marked.sum()) for name, marked in counts.items()} | figures
