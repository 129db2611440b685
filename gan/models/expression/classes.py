"""The seven expression classes of the FER2013 data set, in the order that every table and tensor uses."""

from typing import Final

CLASSES: Final = ("angry", "disgust", "fear", "happy", "sad", "surprise", "neutral")
"""The class names, indexed by FER2013's class number."""

CLASS_NUMBERS: Final = {name: number for number, name in enumerate(CLASSES)}
