"""What the parts of the comparison share: the package's name, and where they put what is gone or narrower."""

from typing import Any

PACKAGE = "facechain"
GROUPS = ("commands", "options", "routes", "fields", "config", "modules", "names", "parameters")

Entries = dict[str, Any]
Losses = dict[str, list[str]]
"""Lines of text by group."""
