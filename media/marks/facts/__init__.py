"""What an image file says about its own origin, and how much of that could be checked.

`reader.read_facts` collects these values; the verdict weighs them.
"""

from .values import (
    Certificate,
    FileFacts,
    Label,
    ManifestFacts,
    Origin,
    Presence,
    Step,
    TimeStamp,
)

__all__ = ["Certificate", "FileFacts", "Label", "ManifestFacts", "Origin", "Presence", "Step", "TimeStamp"]
