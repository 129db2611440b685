"""Describes how an output folder compares with its record, which every run does at its end."""

from collections.abc import Iterator
from dataclasses import dataclass

from facechain.system.errors import ExplainedError


class RealFacesError(ExplainedError):
    """A file in the output folder shows faces that were hidden, or may do so."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VisibleFaces:
    """The detected faces that a result shows."""

    name: str
    kept: int
    dropped: int
    """The number of detections that were declared to be no face, including the `undecided` ones."""
    undecided: int = 0
    """The number that were either dropped or missed, where the entry does not record which."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderCheck:
    """The state of a whole output folder, including the results of other runs. Names are relative to the folder."""

    results: int = 0
    checked: int = 0
    """The number of results that a person has checked, and that have not changed since."""
    changed: tuple[str, ...] = ()
    """The results whose file is not the recorded one, or cannot be read."""
    other_files: tuple[str, ...] = ()
    """The files that are no results, including hidden ones."""
    visible: tuple[VisibleFaces, ...] = ()
    unreadable: tuple[str, ...] = ()
    """Those of `changed` that cannot be read, and may be intact."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the name of each file that differs from the record, with a phrase that says how."""
        unreadable = set(self.unreadable)
        for name in self.changed:
            yield name, "cannot be read" if name in unreadable else "was changed after it was anonymised"
        yield from ((name, "is not a result and has not been anonymised") for name in self.other_files)
