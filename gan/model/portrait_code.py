"""Defines the input of a portrait generator, without torch.

The input is one row of `DIMENSION` numbers, called a code. It has three parts:

- The *person* decides who is shown. For a new person, its numbers are drawn from the standard normal distribution.
- The *scene* decides light, background and framing. It is drawn in the same way, again for each image.
- The *attributes* are requested by name, such as the age group. `ATTRIBUTES` lists their values.

Training and generating share these definitions, so a change here needs a newly trained model.
"""

from __future__ import annotations

from typing import Final

from ...media.portraits.options import ATTRIBUTES as ATTRIBUTES  # noqa: PLC0414 - a part of the code's definition
from ...media.portraits.options import PERSON_ATTRIBUTES as PERSON_ATTRIBUTES  # noqa: PLC0414 - same

FORMAT: Final = "facechain-portraits-1"
"""The `format` in the metadata of an ONNX file that takes such codes."""
SIDE: Final = 128
"""Width and height of a portrait, in pixels."""

PERSON: Final = slice(0, 96)
SCENE: Final = slice(PERSON.stop, 122)
REQUESTED: Final = slice(SCENE.stop, SCENE.stop + len(ATTRIBUTES))
DIMENSION: Final = REQUESTED.stop
COLUMNS: Final = {name: column for column, name in enumerate(ATTRIBUTES, REQUESTED.start)}
"""The column of each attribute in a code."""
