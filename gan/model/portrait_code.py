"""Defines the input of a portrait generator, without torch.

The input is one row of `DIMENSION` numbers, called a code. It has three parts:

- The *person* decides who is shown. For a new person, its numbers are drawn from the standard normal distribution.
- The *scene* decides light, background and framing. It is drawn in the same way, again for each image.
- The *attributes* are requested by name, such as the age group. `ATTRIBUTES` lists their values.

Training and generating share these definitions, so a change here needs a newly trained model.
"""

from __future__ import annotations

from typing import Final

FORMAT: Final = "facechain-portraits-1"
"""The `format` in the metadata of an ONNX file that takes such codes."""
SIDE: Final = 128
"""Width and height of a portrait, in pixels."""

ATTRIBUTES: Final[dict[str, dict[str, float]]] = {
    "age": {"0-2": 0, "3-9": 1, "10-19": 2, "20-29": 3, "30-49": 4, "50-69": 5, "70+": 6},
    "sex": {"female": 0, "male": 1},
    "skin": {"dark": 0, "medium-dark": 1, "medium": 2, "medium-light": 3, "light": 4},
    "yaw": {"left": -1, "front": 0, "right": 1},
    "smile": {"no": 0, "yes": 1},
    "glasses": {"no": 0, "yes": 1},
}
"""The attributes in the order of their columns. Each maps the names of its values to the numbers in a code.

`skin` is the lightness of the skin in the image. `yaw` is the side of the image towards which the face is turned.
"""
PERSON_ATTRIBUTES: Final = ("age", "sex", "skin")
"""The attributes that belong to the person. The others may differ between the images of one person."""

PERSON: Final = slice(0, 96)
SCENE: Final = slice(PERSON.stop, 122)
REQUESTED: Final = slice(SCENE.stop, SCENE.stop + len(ATTRIBUTES))
DIMENSION: Final = REQUESTED.stop
COLUMNS: Final = {name: column for column, name in enumerate(ATTRIBUTES, REQUESTED.start)}
"""The column of each attribute in a code."""
