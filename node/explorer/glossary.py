"""Defines the glossary that explorer pages show in pop-ups when a visitor clicks a technical term."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

TERMS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "AI-generated": "An organisation has signed a statement that this image is AI-generated. The ledger proves who "
        "made that claim and when, but not that it is true.",
        "attested": "Someone other than the author has reproduced exactly the same pixels with the registered model.",
        "batch": "A set of images that an organisation registered together, under one signature.",
        "block": "A signed page of the ledger. Each block refers to the one before it, so earlier blocks cannot "
        "be changed unnoticed.",
        "checkpoint": "A block that the network's administrators have signed. Everything registered up to that block is final.",
        "cluster": "A set of similar images, as grouped by the producer's software.",
        "confirmations": (
            "The number of blocks from this registration's block to the newest, counting both. The more confirmations "
            "there are, the harder the registration is to undo."
        ),
        "file hash": "A fingerprint of the file's bytes. It changes when the image is re-encoded.",
        "filter": "A step that removes generated images before release, for example because they are too close to "
        "the training data.",
        "generator index": (
            "The number from which the model generated this image. Together with the batch's seed, it allows "
            "the image to be regenerated."
        ),
        "most typical image": "The image whose perceptual hash is most similar to the others in its cluster.",
        "mining": "Searching for the number that completes a block. It limits how quickly blocks are added. "
        "Miners are not paid.",
        "perceptual hash": "A 256-bit fingerprint that stays nearly the same when an image is resized or re-encoded.",
        "photograph with covered faces": "A camera took this image, and the faces in it were hidden. No part of the image is generated.",
        "photograph with replaced faces": "A camera took this image, and the faces in it were replaced with synthetic ones. "
        "Hair, bodies, clothes and surroundings are real.",
        "pixel hash": "A fingerprint of the image's pixels. It changes if even a single pixel changes.",
        "proof": "A small file that shows who registered this image and when. Anyone can check it without this node.",
        "spread": "A small spread means that the images in a cluster are nearly identical. A large spread means that they "
        "only share some traits.",
        "statement": "A signed entry in the ledger, such as a batch of images, a model or a withdrawal.",
    }
)
