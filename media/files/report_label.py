"""Writes and reads the label by which the page from `facechain report` says which private things it contains.

The page embeds its images and figures, so nothing else shows what an attached copy would publish.

Source: ``docs/formats.md``, section "Origin of files".
"""

import re
from enum import StrEnum
from typing import Final

LABEL_NAME: Final = "facechain-report-1"
"""The name of the `<meta>` element. Its content lists values of `ReportContent`, separated by spaces."""
LABEL_END_BYTES: Final = 512
"""The label is within this many bytes from the start of the page."""

_LABEL: Final = re.compile(rb'<meta name="%b" content="([a-z -]*)">' % LABEL_NAME.encode())


class ReportContent(StrEnum):
    """Something in a report that must not be published unawares."""

    REAL_FACES = "real-faces"
    MEASUREMENTS = "measurements"
    UNFILTERED = "unfiltered"


def read_report_label(start: bytes) -> frozenset[ReportContent]:
    """Return what the file that begins with `start` contains. The result is empty for any other file than a report."""
    label = _LABEL.search(start, endpos=LABEL_END_BYTES)
    words = [] if label is None else label[1].decode().split()
    return frozenset(content for content in ReportContent if content in words)
