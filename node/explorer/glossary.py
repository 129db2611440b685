"""Defines the glossary that explorer pages show in pop-ups when a visitor clicks a technical term."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

TERMS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "attested": "Somebody other than the author generated exactly the same pixels with the named model.",
        "batch": "Images that an organisation registered together, under one signature.",
        "block": "A signed page of the ledger. Each one names the one before it, so nothing in between can be changed "
        "unnoticed.",
        "checkpoint": "A block that the network's administrators signed. What was registered up to there is final.",
        "claimed synthetic": "An organisation says under its name that this image is AI-generated. The ledger proves who "
        "said so and when, not that it is true.",
        "cluster": "A group of similar images, as sorted by the producer's program.",
        "confirmations": (
            "The number of blocks from this registration's block to the newest, counting both. The more "
            "there are, the harder it is to undo."
        ),
        "file hash": "A fingerprint of the file's bytes. Re-encoding the image gives another one.",
        "filter": "Leaves out generated images before release, such as those that are too close to the training data.",
        "generator index": (
            "The number from which the model generated this image. With the batch's seed, the image can "
            "be generated again."
        ),
        "most typical image": "The image whose perceptual hash has most in common with the others of its cluster.",
        "mining": "Searching for the number that completes a block. It limits how fast blocks come; nobody is paid for it.",
        "perceptual hash": "A fingerprint of 256 bits that stays nearly the same when an image is resized or re-encoded.",
        "photograph with covered faces": "A camera took this image, and the faces in it were hidden. Nothing in it is generated.",
        "photograph with replaced faces": "A camera took this image, and the faces in it were replaced with synthetic ones. "
        "Hair, bodies, clothes and the place are real.",
        "pixel hash": "A fingerprint of the image's pixels. Changing a single one gives another fingerprint.",
        "proof": "A small file that shows who registered this image and when. Anybody can check it without this node.",
        "spread": "A small spread means that the images of a cluster are nearly the same, a large one that they only share "
        "some traits.",
        "statement": "Anything that somebody signed for the ledger: a batch of images, a model, a withdrawal.",
    }
)
