"""Defines the input of a portrait generator, without torch.

The input is one row of `DIMENSION` numbers, called a code. It has three parts:

- The *person* decides who is shown. For a new person, its numbers are drawn from the standard normal distribution.
- The *scene* decides light, background and framing. It is drawn in the same way, again for each image.
- The *attributes* are requested by name, such as the age group. `ATTRIBUTES` lists their values.

Training and generating share these definitions, so a change here needs a newly trained model.
"""

from typing import Final

from facechain.media.portraits.codes import COLUMNS, DIMENSION, PERSON, REQUESTED, SCENE
from facechain.media.portraits.options import ATTRIBUTES, PERSON_ATTRIBUTES

__all__ = [
    "ATTRIBUTES",
    "COLUMNS",
    "DIMENSION",
    "FORMAT",
    "PERSON",
    "PERSON_ATTRIBUTES",
    "REQUESTED",
    "SCENE",
    "SIDE",
]

FORMAT: Final = "facechain-portraits-1"
"""The `format` in the metadata of an ONNX file that takes such codes."""
SIDE: Final = 128
"""Width and height of a portrait, in pixels."""
YAW_UNIT: Final = 2.5
"""The turn that `left` and `right` stand for, in the units of the attribute probe. A profile has about 10."""
