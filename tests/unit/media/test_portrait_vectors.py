"""A reader that has only the section "Portraits" of docs/protocol.md gets from each vector's seed to its pixel hash."""

import hashlib
import math
import re
from pathlib import Path

import numpy as np
import pytest

from facechain.consensus.base.hashing import tagged_hash
from facechain.consensus.latent_vectors import latent_integers
from facechain.media.portraits.codes import portrait_codes
from facechain.media.portraits.options import PortraitOptions
from facechain.media.regeneration import load_portraits
from support.vectors import load

PAGE = (Path(__file__).parents[3] / "docs/protocol.md").read_text(encoding="utf-8")
SECTION = PAGE.partition("\n## Portraits\n")[2].partition("\n## ")[0]
ROWS = [
    line.strip("| ").replace("−", "-").split(" | ")
    for line in SECTION.splitlines()
    if re.match(r"\| \d", line)
]
WEIGHTS, ATTRIBUTES = ROWS[:4], ROWS[4:]
VALUES = {row[1].strip("`"): re.findall(r"`(.+?)`", row[2]) for row in ATTRIBUTES}
VARIETIES = re.findall(r"`(facechain-portrait-sampling-\S+)`", SECTION)


def numbers(cell):
    return [int(number) for number in re.findall(r"-?\d+", cell)]


def labels_of(seed, index, details):
    def draw(text):
        return int.from_bytes(
            hashlib.sha256(f"facechain-portrait-sampling-1/{text}/".encode() + seed).digest()[:8]
        )

    given = dict(item.split("=") for item in details.get("with", "").split())
    allowed = VALUES | {name: values.split(",") for name, values in given.items()}
    labels, c = {"person": index // int(details["per_person"])}, 1
    r, q = divmod(labels["person"], math.prod(len(allowed[name]) for name in ("age", "sex", "skin")))
    for name in ("age", "sex", "skin"):
        order, n = (
            sorted((draw(f"round/{r}/{name}/{value}"), value) for value in allowed[name]),
            len(allowed[name]),
        )
        labels[name] = order[(q + q % (c * n) // math.lcm(c, n)) % n][1]
        c *= n
    for name in ("yaw", "smile", "glasses"):
        labels[name] = allowed[name][draw(f"image/{index}/{name}") % len(allowed[name])]
    if "glasses" not in given:
        labels["glasses"] = (
            "yes" if draw(f"image/{index}/glasses") % 7 == 0 and labels["age"] != "0-2" else "no"
        )
    return labels


def adjust_for_studio(x, labels):
    *limits, shared = numbers(re.search(rf"^\|[^|\n]*`{labels['skin']}`(.+)", SECTION, re.MULTILINE)[1])
    assert f"| L_0 to L_{len(limits) - 1} | L_{len(limits)} to L_55 |" in SECTION
    for k in range(56):
        limit = 4096 * (limits[k] if k < len(limits) else shared)
        x[k] = max(-limit, min(limit, x[k]))
    for label in ("any", *(f"`{name}={value}`" for name, value in labels.items())):
        for row in re.findall(rf"^\| {re.escape(label)} \|(.+)", SECTION, re.MULTILINE):
            for k, s in re.findall(r"(\d+): (-?\d+)", row.replace("−", "-")):
                x[int(k)] += 4096 * int(s)


def input_of(seed, index, labels, variety):
    person, image, x = latent_integers(seed, labels["person"], 122), latent_integers(seed, index, 224), []
    for row in WEIGHTS:
        (first, last), (a, b) = numbers(row[0]), numbers(row[2 + variety])
        x += [(a * person[k] + b * image[k + 128 if k < 96 else k]) // 16 for k in range(first, last + 1)]
    if variety == 1:
        for sign, columns in zip((1, -1), re.findall(r"40960 at k = ([\d, and]+)", SECTION), strict=True):
            for k in numbers(columns):
                x[k] += sign * 40960
    if variety == 3:
        adjust_for_studio(x, labels)
    for row, (name, values) in zip(ATTRIBUTES, VALUES.items(), strict=True):
        v = numbers(row[(3, 4, 3, 5)[variety]])[values.index(labels[name])]
        j = int(row[6]) if variety == 2 else 0
        x.append(4096 * v + max(-28672, min(28672, j * image[int(row[0])] // 16)))
    return x


@pytest.mark.parametrize("case", load("portraits")["cases"])
def test_the_page_gives_the_labels_the_input_and_the_pixel_hash(case):
    seed, index, details = bytes.fromhex(case["seed"]), case["index"], case["details"]
    assert labels_of(seed, index, details) == case["labels"]
    assert input_of(seed, index, case["labels"], VARIETIES.index(details["sampling"])) == case["integers"]
    (planes,) = load_portraits()(code=np.float32([case["integers"]]) / 65536)
    levels = np.rint((planes + np.float32(1)) * np.float32(127.5)).clip(0, 255).astype(np.uint8)
    pixels = (128).to_bytes(4) * 2 + levels.transpose(1, 2, 0).tobytes()
    assert tagged_hash("facechain/pixels/v1", pixels).hex() == case["pixel_hash"]


@pytest.mark.parametrize("sampling", VARIETIES)
def test_the_page_gives_the_input_for_every_age_sex_and_skin_tone(sampling):
    """The vectors are too few to reach every number of the page's tables."""
    seed, details = bytes(32), {"sampling": sampling, "per_person": "1"}
    codes, _ = portrait_codes(seed, range(140), PortraitOptions.from_details(details))
    for index, code in enumerate(codes):
        expected = input_of(seed, index, labels_of(seed, index, details), VARIETIES.index(sampling))
        assert (code * 65536).tolist() == expected
