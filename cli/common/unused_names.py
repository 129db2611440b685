"""Chooses the names of files and folders for suggested commands, so that those overwrite nothing."""

import os
from collections.abc import Container
from itertools import chain, count


def unused_name(name: str, suffix: str = "", *, taken: Container[str] = ()) -> str:
    """Return `name`, with a number if necessary, so that it is not `taken` and nothing in the current folder has it."""
    name = name.lstrip("-")
    names = chain([name + suffix], (f"{name}-{number}{suffix}" for number in count(2)))
    return next(item for item in names if not os.path.lexists(item) and item not in taken)
