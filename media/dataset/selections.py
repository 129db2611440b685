"""Recognises a batch that `facechain select` made from part of another one, and suggests that command.

Source: ``docs/formats.md``, section "Selections".
"""

import os
import re
from collections.abc import Iterable
from itertools import count
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Command, Step
from facechain.system.command_lines import join_words

FROM_DETAIL: Final = "selected_from"
"""The detail of the clustering stage with the number of images in the batch that was first produced."""
MANIFEST_DETAIL: Final = "selection_sha256"
"""The detail with the hash of the selection's manifest, so that no other batch shares the stage."""
AUTHOR_DETAIL: Final = "original_author"
"""The detail with the key that registered the original, if the images were selected from a fetched folder."""


def selected_from(details: Iterable[tuple[str, str]]) -> int | None:
    """Return from how many images a batch was selected, given its clustering stage's details. None for a whole batch."""
    stated = dict(details).get(FROM_DETAIL, "")
    return int(stated) if re.fullmatch("[1-9][0-9]{0,9}", stated) else None


def select_advice(batch: Path) -> Step:
    """Return the advice for a batch folder from which images were deleted."""
    named = batch.resolve() if batch.name in {"", ".."} else batch
    names = (f"{named}-selected{f'-{number}' if number > 1 else ''}" for number in count(1))
    out = next(name for name in names if not os.path.lexists(name))
    command = Command(join_words(["facechain", "select", str(batch), "--out", out]))
    return Step("to make a batch of the remaining images, run ", command, ", and submit that")
