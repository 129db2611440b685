"""Keeps the kinds of work on an API server apart, so that none waits behind another.

Each lane has its own threads and its own limit on requests. The middleware chooses the lane of a request.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from enum import StrEnum
from typing import Final


class Lane(StrEnum):
    """For whom the server is working."""

    VISITORS = "visitors"
    AUTHORS = "authors"
    """API requests with a token that may submit, reads included, since submitting needs those too."""
    STATUS = "status"
    """The health check and the status, which take almost no work."""
    UPKEEP = "upkeep"
    """The indexing of blocks in the background, and the metrics."""
    DOWNLOADS = "downloads"
    """The work for a batch's zip, table or proof file. Their handlers enter this lane, and have their own limits."""
    FACE_FILTERS = "face-filters"
    """The labels that a new filter of faces by address needs. They take seconds for a large batch."""
    SET_INDEXES = "set-indexes"
    """The indexes of a large data set's clusters, folders and labels, which its pages need."""
    LARGE_SETS = "large-sets"
    """The pages of large data sets. The first visit reads the whole set, which takes seconds."""
    LOSSES = "losses"
    """Visitors' queries for the images that other batches would lose through a withdrawal.

    Each query looks up every image of a part.
    """
    WITHDRAWALS = "withdrawals"
    """Visitors' queries for a part's withdrawn images. The first looks up every image, and the others use its result."""
    UPLOADED_PROOFS = "uploaded-proofs"
    """The checks of batches' proof files that visitors send, which may have thousands of parts."""


LANE: Final[ContextVar[Lane]] = ContextVar("lane", default=Lane.VISITORS)


def apart_from_visitors(lane: Lane) -> AbstractContextManager[None]:
    """Do a visitor's slow request in `lane`, so that other visitors do not wait. Authors keep their own lane."""
    return in_lane(lane if LANE.get() is Lane.VISITORS else LANE.get())


@contextmanager
def in_lane(lane: Lane) -> Iterator[None]:
    """Do the current task's work in `lane` for the duration of the `with` block."""
    before = LANE.set(lane)
    try:
        yield
    finally:
        LANE.reset(before)
