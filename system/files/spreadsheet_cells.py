"""Keeps text that is written into a CSV file from being evaluated by a spreadsheet."""

import re
from typing import Final

_FORMULA: Final = re.compile(r"(^|;)(\s*[=+\-@\uff1d\uff0b\uff0d\uff20])")
"""Matches the start of a spreadsheet formula, also after `;`, which some locales treat as the delimiter."""


def without_formula(text: str) -> str:
    """Put an apostrophe before anything in `text` that could start a spreadsheet formula."""
    return _FORMULA.sub(r"\1'\2", text)
