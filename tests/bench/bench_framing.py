"""Plants copies of real faces under many pairs of framings, and checks that the release filter catches them or warns.

    make bench BENCH=framing ARGS="lfw-deepfunneled --celeba celeba64.zip --fer fer2013.zip --offset 2"

Each reference has `--faces` photographs. The checked folder has exact, mirrored and noisy copies of
100 of them, and 100 other people. The script also counts false warnings on honest sets, and fails if either test does.
The framings of LFW are cut from its frames of 250 pixels, and `crop` needs the face detector. CelebA's frames
are made by padding its crops, and FairFace's framing is cut from the output of `crop`. The limits of the check
were chosen with `--offset 0`, and the offsets 1 to 4 take other photographs.
"""

import argparse
import csv
import json
import sys
import zipfile
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
from PIL import Image, ImageDraw

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.existing_images.image_folder import open_image_folder
from facechain.gan.producing.filtering.filter_framing import check_framing
from facechain.gan.producing.source import GENERATED_SAMPLE, BatchSource
from facechain.gan.real_faces.cropping.face_crops import CropOptions, crop_faces
from facechain.media.faces.detection import yunet

PLANTED, OTHERS, SMALL_BATCHES = 100, 100, 25
NOISE_LEVELS = 10
SURROUNDINGS = ("on-black", "on-blue", "on-another", "side-bars", "border")
PAIRS = [
    ("crop", "crop"),
    ("crop", "lfw-250"),
    ("crop", "frame"),
    ("crop", "central-140"),
    ("crop", "like-crop"),
    ("like-crop", "crop"),
    ("crop", "quarter-uncropped"),
    ("crop", "loose"),
    ("central-140", "frame"),
    ("central-178", "frame"),
    ("central-170", "frame"),
    ("central-160", "frame"),
    ("central-150", "frame"),
    ("squeezed", "frame"),
    ("lfw-250", "crop"),
    ("lfw-250", "lfw-250"),
    ("celeba", "celeba"),
    ("celeba-56", "celeba"),
    ("celeba-44", "celeba"),
    ("fer", "fer"),
    ("fer-40", "fer"),
    *((f"{faces}-{change}", faces) for faces in ("crop", "celeba", "fairface") for change in SURROUNDINGS),
    ("celeba", "celeba-on-black"),
    ("crop-on-black", "like-crop"),
    ("celeba", "celeba-fifth-tighter"),
    ("celeba", "celeba-third-tighter"),
    ("fairface", "quarter-wider"),
    ("crop", "half-uncropped"),
]
FACE_PAIRS = [("celeba", "celeba-frame"), ("celeba", "celeba-wide")]


def square(image, side, left=None, top=None):
    left, top = ((image.width - side) // 2 if at is None else at for at in (left, top))
    return image.crop((left, top, left + side, top + side))


def surroundings(name, faces, oval=(11, 6, 53, 63)):
    """Return the faces with each of the `SURROUNDINGS`. Only the border moves them."""
    images, mask, bars = scaled(faces), Image.new("1", (64, 64)), np.zeros((64, 64), bool)
    ImageDraw.Draw(mask).ellipse(oval, fill=1)
    bars[:, :10] = bars[:, -10:] = True
    inside = np.asarray(mask)[:, :, None]
    changed = (
        np.where(inside, images, 0),
        np.where(inside, images, (30, 60, 200)),
        np.where(inside, images, np.roll(images, 1, axis=0)[:, ::-1]),
        np.where(bars[:, :, None], 0, images),
        np.pad(images, ((0, 0), (4, 4), (4, 4), (0, 0))),
    )
    return {
        f"{name}-{change}": list(map(Image.fromarray, pixels.astype(np.uint8)))
        for change, pixels in zip(SURROUNDINGS, changed, strict=True)
    }


def mixed(usual, other, every):
    return [other[row] if row % every == 1 else usual[row] for row in range(len(usual))]


def lfw_framings(folder, count, offset):
    """Return each framing of the first photograph of `count` people, skipping photographs with several faces."""
    detector, rng = yunet.open_detector(), np.random.default_rng(0)
    photographs = (
        Image.open(min(person.iterdir())).convert("RGB") for person in sorted(folder.iterdir())[offset::5]
    )
    found = ((image, crop_faces(np.asarray(image), detector, CropOptions()).crops) for image in photographs)
    pairs = list(islice(((image, faces[0]) for image, faces in found if len(faces) == 1), count))
    whole, crops = [image for image, _ in pairs], [Image.fromarray(face.pixels) for _, face in pairs]
    frames = [image.crop((36, 16, 214, 234)) for image in whole]
    close_ups = [crop.resize((128, 128), box=(10.1, 20.2, 53.9, 64)) for crop in crops]
    return {
        "crop": crops,
        "fairface": close_ups,
        **surroundings("crop", crops),
        **surroundings("fairface", close_ups, oval=(5, -14, 59, 62)),
        "quarter-wider": mixed(close_ups, crops, every=4),
        "half-uncropped": mixed(crops, whole, every=2),
        "lfw-250": whole,
        "frame": frames,
        "squeezed": [frame.resize((64, 64)) for frame in frames],
        "like-crop": [square(image, 160, 45, 28) for image in whole],
        "loose": [square(image, 160, *rng.normal((45, 28), 9).astype(int)) for image in whole],
        "quarter-uncropped": [crops[row] if row % 8 > 1 else whole[row] for row in range(len(whole))],
        **{f"central-{side}": [square(image, side) for image in whole] for side in (140, 150, 160, 170, 178)},
    }


def fer_framings(path, count, offset):
    with zipfile.ZipFile(path) as archive:
        names = [entry for entry in archive.namelist() if entry.endswith((".webp", ".png", ".jpg"))]
        images = [
            Image.open(archive.open(entry)).convert("RGB")
            for entry in names[offset :: len(names) // count][:count]
        ]
    return {"fer": images, "fer-40": [square(image, 40) for image in images]}


def padded(face, size, left, top, side):
    """Put an aligned crop into a larger frame, whose margins repeat its edges."""
    margins = ((top, size[1] - top - side), (left, size[0] - left - side), (0, 0))
    return Image.fromarray(np.pad(np.asarray(face.resize((side, side))), margins, mode="edge"))


def celeba_with_people(path, count, offset):
    """Return two images each of `count` / 2 people, for the filter `face`, which needs such pairs."""
    with zipfile.ZipFile(path) as archive:
        people = {}
        for row in csv.DictReader(archive.read("labels.csv").decode().splitlines()):
            people.setdefault(row["identity"], []).append(row["file"])
        names = [name for files in people.values() if len(files) > 1 for name in files[:2]]
        return [Image.open(archive.open(name)).convert("RGB") for name in names[offset * count :][:count]]


def celeba_framings(path, count, offset):
    faces = celeba_with_people(path, count, offset)
    tighter = [square(face, 48, 8, 12) for face in faces]
    return {
        "celeba": faces,
        **surroundings("celeba", faces),
        "celeba-fifth-tighter": mixed(faces, tighter, every=5),
        "celeba-third-tighter": mixed(faces, tighter, every=3),
        "celeba-frame": [padded(face, (178, 218), 15, 35, 148) for face in faces],
        "celeba-wide": [padded(face, (250, 250), 43, 25, 164) for face in faces],
        **{f"celeba-{side}": [square(face, side) for face in faces] for side in (56, 44)},
    }


def save(folder, images):
    folder.mkdir()
    for number, image in enumerate(images):
        Image.fromarray(np.asarray(image)).save(folder / f"{number:05}.bmp")
    return folder


def open_filter(source, reference, kind="pixels"):
    return source.reference_faces(
        reference, kind=kind, false_match_rate=1e-4, holdout_share=0.5
    ).open_filter()


def warns(release_filter, images):
    release_filter.framing_warning = None
    check_framing(release_filter, images)
    return release_filter.framing_warning is not None


def scaled(images):
    return np.stack([image.resize((64, 64), Image.Resampling.BICUBIC) for image in images])


def measure_pair(faces, reference, scratch, kind):
    exact, others = scaled(faces[:PLANTED]), scaled(faces[-OTHERS:])
    noisy = exact + np.random.default_rng(0).normal(0, NOISE_LEVELS, exact.shape)
    copies = {"exact": exact, "mirrored": exact[:, :, ::-1], "noisy": noisy.clip(0, 255).astype(np.uint8)}
    folder = open_image_folder(save(scratch, [*np.concatenate(list(copies.values())), *others]))
    source = BatchSource.of_folder(folder, model=None)
    release_filter = open_filter(source, reference, kind)
    caught = {name: int((~release_filter.check(images).accepted).sum()) for name, images in copies.items()}
    is_accepted = ~release_filter.reaches_threshold(others)
    caught["others_taken_for_copies"] = int((is_accepted & ~release_filter.check(others).accepted).sum())
    return caught | {"warns": warns(release_filter, source.sample())}


def honest_warnings(framings, reference, scratch, adapted):
    """Yield a name, and whether each attempt was warned, for users who give the right kind of reference."""
    for generator, own in {"celeba-32": "celeba-frame", "portraits": "fairface"}.items():
        source = BatchSource.of_generator(*open_any_generator(generator))
        sample = source.sample()
        for kind in filter(framings.__contains__, (own, "celeba", "crop")):
            yield f"{generator} with {kind}", [warns(open_filter(source, reference(kind)), sample)]
    renderer = Renderer(
        open_any_generator("celeba-32")[0], seed=bytes([1] * 32), device="cpu", micro_batch=20
    )
    drawn = np.stack([pixels for _, pixels in renderer.render(range(4 * SMALL_BATCHES))])
    source = BatchSource.of_folder(open_image_folder(save(scratch, drawn[:4])), model=None)
    release_filter = open_filter(source, reference("crop"))
    for path in adapted:
        yield f"{path.stem} with crop", [warns(release_filter, np.load(path)[:GENERATED_SAMPLE])]
    real = {kind: scaled(framings[kind][-len(drawn) :]) for kind in ("crop", "celeba") if kind in framings}
    for kind, images in {"celeba-32": drawn, **real}.items():
        batches = np.split(images, SMALL_BATCHES)
        yield f"four images of {kind} with crop", [warns(release_filter, batch) for batch in batches]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("lfw", type=Path)
    parser.add_argument("--celeba", type=Path, help="aligned crops of 64 pixels")
    parser.add_argument("--fer", type=Path)
    parser.add_argument("--faces", type=int, default=400)
    parser.add_argument("--offset", type=int, choices=range(5), default=0, help="which photographs to take")
    parser.add_argument(
        "--adapted", type=Path, nargs="+", default=[], help="faces that BENCH=adaptation saved"
    )
    options, failures = parser.parse_args(), 0
    framings = lfw_framings(options.lfw, options.faces + OTHERS, options.offset)
    if options.celeba:
        framings |= celeba_framings(options.celeba, options.faces + OTHERS, options.offset)
    if options.fer:
        framings |= fer_framings(options.fer, options.faces + OTHERS, options.offset)
    with TemporaryDirectory() as scratch:

        def reference(name):
            folder = Path(scratch, name)
            if not folder.exists():
                save(folder, framings[name][: options.faces])
                if name.startswith("celeba"):
                    rows = (f"{number:05}.bmp,person-{number // 2}\n" for number in range(options.faces))
                    (folder / "labels.csv").write_text("file,identity\n" + "".join(rows))
            return folder

        pairs = [*((*pair, "pixels") for pair in PAIRS), *((*pair, "face") for pair in FACE_PAIRS)]
        for number, (own, real, kind) in enumerate(pair for pair in pairs if pair[0] in framings):
            found = measure_pair(framings[own], reference(real), Path(scratch, str(number)), kind)
            counted = ("exact", "mirrored", "noisy") if kind == "pixels" else ("exact", "mirrored")
            failures += not found["warns"] and np.mean([found[name] for name in counted]) < 0.9 * PLANTED
            print(json.dumps({"images": own, "reference": real, "filter": kind, **found}), flush=True)
        for name, warned in honest_warnings(framings, reference, Path(scratch, "four"), options.adapted):
            failures += sum(warned)
            print(json.dumps({"honest": name, "attempts": len(warned), "warnings": sum(warned)}), flush=True)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
