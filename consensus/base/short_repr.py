"""Gives a result a `repr` of a line or two, because a notebook prints the last value of every cell.

The `repr` that a dataclass generates shows every field in full, which for a batch is millions of characters and may
include the bytes of images. This one shows chosen attributes only, and counts what a collection contains.
"""

from collections.abc import Callable, Sized
from dataclasses import is_dataclass
from enum import Enum
from typing import Final

from .display import counted
from .exit_codes import truncate

TEXT_CHARACTERS_MAX: Final = 80
HASH_BYTES: Final = 32
HASH_DIGITS_SHOWN: Final = 12


def short_repr[ResultT](*names: str) -> Callable[[type[ResultT]], type[ResultT]]:
    """Return a class decorator that makes `repr` show these attributes, unless they are None or empty.

    Put it above `@dataclass`. Name the verdict first, and never an attribute that can hold a secret.
    """

    def show(self: object) -> str:
        values = ((name, getattr(self, name)) for name in names)
        shown = (f"{name}={_summary(value)}" for name, value in values if not _is_empty(value))
        return f"<{' '.join((type(self).__name__, *shown))}>"

    def decorate(kind: type[ResultT]) -> type[ResultT]:
        setattr(kind, "__repr__", show)  # noqa: B010 - mypy refuses an assignment to a method
        return kind

    return decorate


def _is_empty(value: object) -> bool:
    return value is None or (isinstance(value, Sized) and len(value) == 0)


def _summary(value: object) -> str:
    if isinstance(value, Enum):
        return repr(value.value) if isinstance(value, str) else str(value.name)
    if isinstance(value, bytes):
        return (
            f"{value.hex()[:HASH_DIGITS_SHOWN]}…" if len(value) == HASH_BYTES else f"[{len(value):,} bytes]"
        )
    if isinstance(value, int | float) or is_dataclass(value):
        return repr(value)
    if isinstance(value, Sized) and not isinstance(value, str):
        return f"[{counted(len(value), 'item')}]"
    return truncate(repr(truncate(str(value), TEXT_CHARACTERS_MAX)), 2 * TEXT_CHARACTERS_MAX)
