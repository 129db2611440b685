"""Says where the notes of a producer go: to the logger `facechain.gan`, unless a command prints them."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from facechain.gan.real_faces.ingest_statistics import IngestStatistics

LOG: Final = logging.getLogger("facechain.gan")


@dataclass(frozen=True, slots=True, kw_only=True)
class Messages:
    """The receivers of the notes that every user should see, and of the details that only some ask for.

    No message contains a seed.
    """

    note: Callable[[str], object] = LOG.warning
    detail: Callable[[str], object] = LOG.info
    warning: Callable[[str], object] | None = None
    """Receives the warnings, which otherwise go to `note`."""

    def warn(self, text: str) -> None:
        (self.warning or self.note)(f"warning: {text}")

    def census(self, source: str, census: IngestStatistics) -> None:
        """Report how many images of a data set were used, and how many were skipped and why."""
        summary, *remarks = census.lines()
        (self.note if census.left_out else self.detail)(f"{source}: {summary}")
        for line in remarks:
            self.note(f"{source}: {line}")
