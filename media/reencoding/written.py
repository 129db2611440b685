"""The result of changing an image file."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Written:
    """A file that was written again."""

    data: bytes
    notes: tuple[str, ...] = ()
    """A sentence for each thing that could not be kept."""

    def noting(self, note: str) -> Written:
        """Return the same file with one more note."""
        return Written(data=self.data, notes=(*self.notes, note))

    def then(self, change: Callable[[bytes], Written]) -> Written:
        """Return the file after a further change, with the notes of both."""
        changed = change(self.data)
        return Written(data=changed.data, notes=tuple(dict.fromkeys((*self.notes, *changed.notes))))
