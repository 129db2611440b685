"""Defines the result of editing an image file: the new bytes, and notes on what was lost."""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class EditedFile:
    """An edited image file, with notes that tell the user what the edit could not preserve."""

    data: bytes
    notes: tuple[str, ...] = ()
    """One sentence for each property of the original file that could not be preserved."""

    def noting(self, note: str) -> EditedFile:
        """Return the same file with one more note."""
        return EditedFile(data=self.data, notes=(*self.notes, note))

    def then(self, change: Callable[[bytes], EditedFile]) -> EditedFile:
        """Apply a further edit to the file, and merge its notes with the existing ones."""
        changed = change(self.data)
        return EditedFile(data=changed.data, notes=tuple(dict.fromkeys((*self.notes, *changed.notes))))
