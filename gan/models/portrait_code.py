"""Defines the input of a portrait generator, without torch.

The input is one row of `DIMENSION` numbers, called a code. It has three parts:

- The *person* decides who is shown. For a new person, its numbers are drawn from the standard normal distribution.
- The *scene* decides light, background and framing. It is drawn in the same way, again for each image.
- The *attributes* are requested by name, such as the age group. `ATTRIBUTES` lists their values.

Training and generating share these definitions, so a change here needs a newly trained model. The columns
and the attributes are in `media.portraits`, because auditors need them too.
"""

from typing import Final

FORMAT: Final = "facechain-portraits-1"
"""The `format` in the metadata of an ONNX file that takes such codes."""
SIDE: Final = 128
"""Width and height of a portrait, in pixels."""
YAW_UNIT: Final = 2.5
"""The turn that `left` and `right` stand for, in the units of the attribute probe. A profile has about 10."""
