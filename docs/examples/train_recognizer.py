"""Trains a face recogniser on synthetic people, then on any real ones, and tests it on LFW's pairs of real faces.

    python train_recognizer.py RUN --lfw lfw-deepfunneled/ --pairs pairs.txt --detector yunet.onnx
    python train_recognizer.py RUN --real people/ --detector yunet.onnx

The network starts from random weights, and sees only images and people's numbers. It uses a GPU if there is one.
The folder RUN keeps the images and a checkpoint, so the same command continues after a stop. With --real,
it also keeps small copies of the photographs, so protect it as you protect them.
"""

import argparse
import functools
import hashlib
import itertools
import json
import sys
from pathlib import Path

import cv2
import numpy as np
import torch
from PIL import Image, ImageOps
from torch import nn
from torch.nn import functional

from facechain.gan import Portraits

POINTS = np.float32([[40, 37], [87, 37], [63.5, 65], [43.5, 87], [83.5, 87]])
"""Where a portrait of 128 pixels has its eyes, its nose and the corners of its mouth."""
TEST_ZOOMS, TRAINING_ZOOMS = (0.45, 0.55, 0.62, 0.7), (0.45, 0.62)
"""The sizes at which the detector looks at a face. Training moves the faces anyway, so it needs less precision."""
SIDE, EMBEDDING, BATCH = 64, 128, 128
MARGIN, SCALE = 0.2, 20
"""The parameters of the CosFace loss (Wang et al. 2018)."""
RATE, DECAY = 0.06, 7
"""The highest learning rate, and the weight decay times the square root of the number of steps."""
CONTINUED_RATE, CONTINUED_IMAGES = 0.015, 3000
"""The highest learning rate of a network that has learned already. With fewer images, it is lower in proportion."""
SAVE_IMAGES, SAVE_STEPS = 2000, 100
DEVICE = "cuda" if torch.cuda.is_available() else "cpu"


def synthetic_people(people, per_person, variety):
    ages = ["age=10-19,20-29,30-49,50-69"]
    return Portraits(
        "recognizer", count=people * per_person, per_person=per_person, variety=variety, restrictions=ages
    )


class BatchFolder:
    """The images and labels of a folder that `facechain produce` or `facechain fetch` wrote."""

    def __init__(self, folder):
        self.folder = folder
        self.rows = [json.loads(line) for line in (folder / "metadata.jsonl").read_bytes().splitlines()]
        for row in self.rows:  # in joined batches, different people have the same number
            row["person"] = row.get("person_id", row["person"])

    def __len__(self):
        return len(self.rows)

    def __getitem__(self, index):
        with Image.open(self.folder / self.rows[index]["file_name"]) as image:
            return np.array(image.convert("RGB")), self.rows[index]


class PhotographFolder:
    """Photographs in a subfolder for each person, framed like portraits. The face in the middle of each is taken."""

    def __init__(self, folder, detector_file):
        self.folder, self.detector_file = folder, detector_file
        readable = {suffix for suffix, kind in Image.registered_extensions().items() if kind in Image.OPEN}
        found = (file for person in folder.iterdir() if person.is_dir() for file in person.rglob("*"))
        files = (file.relative_to(folder) for file in found if file.suffix.lower() in readable)
        self.files = sorted(file for file in files if not any(part.startswith(".") for part in file.parts))
        if len({file.parts[0] for file in self.files}) < 2:
            sys.exit(f"{folder} needs a subfolder of photographs for each person, and at least two people.")

    def digest(self):
        """Return a short hash that changes when a photograph is added, removed, renamed or changed in size."""
        listing = [(file.as_posix(), (self.folder / file).stat().st_size) for file in self.files]
        return hashlib.sha256(ascii(listing).encode()).hexdigest()[:12]

    def __len__(self):
        return len(self.files)

    def __getitem__(self, index):
        file = self.files[index]
        try:
            with Image.open(self.folder / file) as image:
                square = ImageOps.pad(ImageOps.exif_transpose(image).convert("RGB"), (250, 250))
        except OSError as error:
            raise OSError(f"Cannot read {self.folder / file}: {error}. Remove or repair it.") from error
        face = align(np.array(square), open_detector(self.detector_file), TRAINING_ZOOMS)
        return face, {"person": file.parts[0]}


def shrink(image, side):
    return torch.from_numpy(cv2.resize(np.asarray(image), (side, side), interpolation=cv2.INTER_AREA))


def save(value, path):
    torch.save(value, path.with_suffix(".part"))
    path.with_suffix(".part").replace(path)


def collect(faces, run, workers, side=SIDE):
    """Return small copies of all images, and their people. Each is generated once, since that is the slow part."""
    images, people = [], []
    for first in range(0, len(faces), SAVE_IMAGES):
        path, indices = run / f"images-{side}-{first}.pt", range(len(faces))[first : first + SAVE_IMAGES]
        if not path.exists():
            loader = torch.utils.data.DataLoader(faces, None, sampler=indices, num_workers=workers)
            # A worker's tensor keeps a file of shared memory open, so only a copy of it may stay.
            small, shown = zip(*((shrink(image, side), row["person"]) for image, row in loader), strict=True)
            save((torch.stack(small), list(shown)), path)
            print(f"{indices.stop} of {len(faces)} images", file=sys.stderr)
        small, shown = torch.load(path, weights_only=True)
        images.append(small)
        people += shown
    return torch.cat(images), torch.from_numpy(np.unique(people, return_inverse=True)[1])


class Residual(nn.Sequential):
    def forward(self, features):
        return features + super().forward(features)


def new_network(width, side=SIDE):
    def layer(before, after, stride=1):
        is_early = before <= width  # these layers normalise each image by itself, which removes its style
        return (
            nn.Conv2d(before, after, 3, stride, 1, bias=False),
            nn.GroupNorm(after, after) if is_early else nn.BatchNorm2d(after),
            nn.ReLU(inplace=True),
        )

    torch.manual_seed(0)
    layers = [*layer(3, width, 2)]
    for before, after in ((width, 2 * width), (2 * width, 4 * width), (4 * width, 6 * width)):
        layers += [*layer(before, after, 2), Residual(*layer(after, after), *layer(after, after))]
    head = nn.Flatten(), nn.Linear(6 * width * (side // 16) ** 2, EMBEDDING), nn.BatchNorm1d(EMBEDDING)
    return nn.Sequential(*layers, *head).to(DEVICE, memory_format=torch.channels_last)


def planes(images):
    return images.to(DEVICE).permute(0, 3, 1, 2) / 255


def embed(network, images):
    """Return a vector of length 1 for each image. Brightness and contrast are removed first."""
    images = functional.group_norm(images, 1).contiguous(memory_format=torch.channels_last)
    return functional.normalize(network(images))


def augment(images):
    """Add what photographs have and portraits lack: poor alignment, uneven light, blur and covered parts."""

    def normal(*shape):
        return torch.randn(len(images), *shape, device=DEVICE)

    def smooth(channels, knots):
        return functional.interpolate(
            normal(channels, knots, knots), images.shape[2:], mode="bilinear", align_corners=True
        )

    moves = torch.eye(2, 3, device=DEVICE) + 0.035 * normal(2, 3)
    moves[:, 0] *= normal(1).sign()
    grid = functional.affine_grid(moves, images.shape, align_corners=False)
    depth = (1 - 2.5 * grid[..., 0].square()).clamp(-1)
    grid[..., 0] += 0.09 * normal(1, 1) * depth  # turns the head a little
    images = functional.grid_sample(images, grid, padding_mode="border", align_corners=False)
    images = torch.where(smooth(1, 5) > 1.4, images.roll(1, 0).flip(2), images)
    blur = torch.full((3, 1, 3, 3), 1 / 9, device=DEVICE)
    blurred = functional.conv2d(functional.pad(images, (1,) * 4, "replicate"), blur, groups=3)
    images = images.lerp(blurred, (0.2 + 0.6 * normal(1, 1, 1)).clamp(max=1))
    images = images.lerp(images.mean(1, keepdim=True), 0.1 + 0.3 * normal(1, 1, 1))
    light = (0.2 * normal(1, 1, 1) + 0.25 * smooth(1, 3)).exp() * (0.07 * normal(3, 1, 1)).exp()
    return ((images * light).clamp(1e-3, 1).log() * (0.25 * normal(1, 1, 1)).exp()).exp()


class Muon(torch.optim.Optimizer):
    """Momentum with orthogonalised steps (Jordan et al. 2024). PyTorch's own Muon takes no convolutions."""

    @torch.no_grad()
    def step(self):
        (group,) = self.param_groups
        for weight in group["params"]:
            momentum = self.state[weight].setdefault("momentum", torch.zeros_like(weight))
            # An unused channel's momentum would decay to subnormal numbers, with which processors are slow.
            momentum.copy_(functional.hardshrink(momentum, 1e-20))
            update = weight.grad.lerp(momentum.lerp_(weight.grad, 0.1), 0.9).flatten(1)
            update /= update.norm() + 1e-12
            for _ in range(4):
                gram = update @ update.T
                update = 3.4445 * update + (2.0315 * gram @ gram - 4.775 * gram) @ update
            weight.sub_(update.view(weight.shape) + group["weight_decay"] * weight, alpha=group["lr"])


def train(network, images, people, epochs, checkpoint, *, continued=False):
    """Teach the network these people. If it has learned others before, `continued` keeps what it knows."""
    torch.manual_seed(0)
    centres = nn.Linear(EMBEDDING, int(people.max()) + 1, bias=False, device=DEVICE)
    if continued:  # each person's centre starts where the network sees that person already
        sums = torch.zeros_like(centres.weight).index_add(0, people.to(DEVICE), describe(network, images))
        centres.weight.data = functional.normalize(sums)
    rate = CONTINUED_RATE * min(1, len(images) / CONTINUED_IMAGES) if continued else RATE
    per_epoch = -(-len(images) // BATCH)
    done, steps = 0, epochs * per_epoch
    decay = DECAY / max(steps, 1) ** 0.5
    optimizers = (
        Muon([weight for weight in network.parameters() if weight.ndim > 1], {"weight_decay": decay}),
        torch.optim.Adam([weight for weight in network.parameters() if weight.ndim == 1]),
        torch.optim.AdamW(centres.parameters(), weight_decay=decay, fused=True),
    )
    parts = network.train(), centres, *optimizers
    if checkpoint.exists():
        done, states = torch.load(checkpoint, DEVICE, weights_only=True)
        for part, state in zip(parts, states, strict=True):
            part.load_state_dict(state)
    for step in range(done + 1, steps + 1):
        torch.manual_seed(step)
        epoch, first = divmod(step - 1, per_epoch)
        rows = np.random.default_rng(epoch).permutation(len(images))[first::per_epoch]
        shown = people[rows].to(DEVICE)
        cosines = embed(network, augment(planes(images[rows]))) @ functional.normalize(centres.weight).T
        cosines[range(len(rows)), shown] -= MARGIN
        loss = functional.cross_entropy(SCALE * cosines, shown)
        loss.backward()
        for optimizer in optimizers:
            optimizer.param_groups[0]["lr"] = rate * min(step / 40, 1 - step / (steps + 1))
            optimizer.step()
            optimizer.zero_grad()
        if step % SAVE_STEPS == 0 or step == steps:
            save((step, [part.state_dict() for part in parts]), checkpoint)
            print(f"step {step} of {steps}: loss {loss.item():.2f}", file=sys.stderr)


def frame(image, points, wanted):
    """Turn, scale and cut an image so that `points` come to lie at `wanted`. Return it with the matrix."""
    matrix = cv2.estimateAffinePartial2D(points, wanted, ransacReprojThreshold=999)[0]
    return cv2.warpAffine(image, matrix, (128, 128), None, cv2.INTER_CUBIC, cv2.BORDER_REPLICATE), matrix


def align(image, detector, zooms=TEST_ZOOMS):
    """Frame the face in the middle of a square RGB image like a portrait. If none is found, the middle is cut out.

    One detection is off by several pixels, so this takes the mean of several views, half of them mirrored.
    """
    points, estimates = ((POINTS - 64) / 256 + 0.5) * len(image), []
    for zoom, mirrored in itertools.product(zooms, (False, True)):
        view, matrix = frame(image, points, (POINTS - 64) * zoom + 64)
        found = detector.detect(view[:, :: -1 if mirrored else 1, ::-1].copy())[1]
        if found is not None:
            seen = found[np.abs(found[:, :2] + found[:, 2:4] / 2 - 64).sum(1).argmin(), 4:14].reshape(5, 2)
            if mirrored:
                seen = seen[[1, 0, 2, 4, 3]] * (-1, 1) + (127, 0)
            estimates.append(cv2.transform(seen[None], cv2.invertAffineTransform(matrix))[0])
            points = np.mean(estimates, 0)
    return frame(image, points, POINTS)[0]


@functools.cache
def open_detector(path):
    return cv2.FaceDetectorYN.create(str(path), "", (128, 128), 0.5)


def read_lfw(folder, listing, detector, side=SIDE):
    """Return the aligned faces, the two rows of each pair among them, and whether each pair shows one person."""
    lines = [line.split() for line in listing.read_text().splitlines()[1:] if line.strip()]
    named = [((line[0], line[1]), (line[0 if len(line) == 3 else 2], line[-1])) for line in lines]
    files = [f"{name}/{name}_{int(number):04}.jpg" for pair in named for name, number in pair]
    files, rows = np.unique(files, return_inverse=True)
    images = (np.array(Image.open(folder / file).convert("RGB")) for file in files)
    faces = [shrink(align(image, detector), side) for image in images]
    return torch.stack(faces), rows.reshape(-1, 2), np.array([len(line) == 3 for line in lines])


@torch.no_grad()
def describe(network, faces):
    """Return a vector of length 1 for each face, which is the mean of the face's and its mirror image's."""
    network.eval()
    vectors = [
        embed(network, part) + embed(network, part.flip(3)) for part in map(planes, faces.split(BATCH))
    ]
    return functional.normalize(torch.cat(vectors))


def similarities(network, faces, pairs):
    return describe(network, faces).cpu().numpy()[pairs].prod(1).sum(1)


def fold_accuracies(scores, same):
    """Return the accuracy in each of ten folds, in per cent, with the threshold that is best for the other nine."""
    right = ((scores > np.sort(scores)[:, None]) == same).reshape(len(scores), 10, -1).mean(2)
    return 100 * right[(right.sum(1, keepdims=True) - right).argmax(0), range(10)]


def measure(scores, same):
    """Return the accuracy, its standard error, and the share of true pairs accepted if 1% of strangers are, in per cent."""
    folds, threshold = fold_accuracies(scores, same), np.quantile(scores[~same], 0.99, method="higher")
    return folds.mean(), folds.std(ddof=1) / 10**0.5, 100 * (scores[same] > threshold).mean()


def parse_options(arguments):
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("run", type=Path, help="the folder for the images and the checkpoint")
    add("--batch", help="learn from this batch folder, instead of generating people")
    add("--people", type=int, default=2000, help="default: %(default)s")
    add("--per-person", type=int, default=8, help="default: %(default)s")
    add("--variety", default="high", help="default: %(default)s")
    add("--epochs", type=int, default=6, help="with 0, only --real is learned; default: %(default)s")
    add("--real", type=Path, help="continue on these photographs, which have a subfolder for each person")
    add("--real-epochs", type=int, default=8, help="default: %(default)s")
    add("--width", type=int, default=16, help="channels of the first layer; default: %(default)s")
    add(
        "--side",
        type=int,
        choices=range(48, 129, 16),
        default=SIDE,
        help="width and height to which faces are scaled; default: %(default)s",
    )
    add("--workers", type=int, default=torch.get_num_threads(), help="processes that generate or read images")
    add("--lfw", type=Path, help="LFW's images, in a folder for each person; without it, nothing is tested")
    add("--pairs", type=Path, help="LFW's pairs.txt")
    add("--detector", type=Path, help="YuNet's ONNX file")
    options = parser.parse_args(arguments)
    if options.lfw and not all(
        path and path.exists() for path in (options.lfw, options.pairs, options.detector)
    ):
        parser.error("the test needs --lfw, --pairs and --detector, and all three must exist")
    if options.real and not (options.real.is_dir() and options.detector and options.detector.exists()):
        parser.error("--real needs a folder, and --detector to find the faces")
    return options


def learn_synthetic(network, options, checkpoint):
    if options.batch:
        faces = BatchFolder(Path(options.batch))
    else:
        faces = synthetic_people(options.people, options.per_person, options.variety)
    source = (
        options.batch or f"{options.people} x {options.per_person} portraits of {options.variety} variety"
    )
    record = options.run / "source.pt"
    if record.exists() and (earlier := torch.load(record, weights_only=True)) != source:
        sys.exit(f"{options.run} holds the images of {earlier}. Name another folder.")
    options.run.mkdir(parents=True, exist_ok=True)
    save(source, record)
    images, people = collect(faces, options.run, options.workers, options.side)
    train(network, images, people, options.epochs, checkpoint)


def main(arguments=None):
    options = parse_options(arguments)
    real = PhotographFolder(options.real, options.detector) if options.real else None
    network = new_network(options.width, options.side)
    name = f"side-{options.side}-width-{options.width}-epochs-{options.epochs}"
    checkpoint = options.run / f"{name}.pt"
    if options.epochs or not real:
        learn_synthetic(network, options, checkpoint)
    if real:
        checkpoint = options.run / f"real-{real.digest()}" / f"{name}-then-{options.real_epochs}.pt"
        checkpoint.parent.mkdir(0o700, parents=True, exist_ok=True)
        images, people = collect(real, checkpoint.parent, options.workers, options.side)
        train(network, images, people, options.real_epochs, checkpoint, continued=options.epochs > 0)
    if checkpoint.exists():
        print(f"checkpoint: {checkpoint}")
    if options.lfw:
        tested, pairs, same = read_lfw(
            options.lfw, options.pairs, open_detector(options.detector), options.side
        )
        accuracy, error, accepted = measure(similarities(network, tested, pairs), same)
        print(f"LFW: {accuracy:.2f}%, with a standard error of {error:.2f}")
        print(f"True pairs that are accepted when 1% of strangers are: {accepted:.1f}%")


if __name__ == "__main__":
    main()
