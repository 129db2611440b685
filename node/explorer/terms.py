"""The words of this field, explained in a sentence or two where a page uses them."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

TERMS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "attested": "Somebody other than the author made exactly the same pixels again with the named model.",
        "batch": "Images that an organisation registered together, under one signature.",
        "block": "A sealed page of the ledger. Each one names the one before it, so nothing in between can be changed "
        "unnoticed.",
        "checkpoint": "A block that the network's administrators signed. What was registered up to there is final.",
        "claimed synthetic": "An organisation says under its name that no camera took this picture. The ledger proves who "
        "said so and when, not that it is true.",
        "cluster": "Faces that look alike, as the producer's program sorted them.",
        "confirmations": "How many blocks stand on this registration, its own counted. The more there are, the harder it "
        "is to take back.",
        "file hash": "A fingerprint of the file's bytes. Saving the picture anew gives another one.",
        "filter": "Leaves out generated faces that are too close to a real person of the training data.",
        "generator index": "The number from which the model made this face; with the batch's seed, it can make it again.",
        "middle": "The face whose look has most in common with the others of its cluster.",
        "mining": "Searching for the number that seals a block. It limits how fast blocks come; nobody is paid for it.",
        "perceptual hash": "A fingerprint of 256 bits that stays nearly the same when an image is resized or re-encoded.",
        "pixel hash": "A fingerprint of the picture's dots. Changing a single one gives another fingerprint.",
        "proof": "A small file that shows who registered this image and when. Anybody can check it without this node.",
        "spread": "A small spread means that the faces of a cluster are nearly the same, a large one that they only share "
        "some traits.",
        "statement": "Anything that somebody signed for the ledger: a batch of images, a model, a withdrawal.",
    }
)
