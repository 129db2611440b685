"""The records of the releases: a folder for each, named by its commit.

data.tar.xz     what it stored
expected.json   what it answered about that data; `check.py` describes the format
surface.json    the commands, options, routes, settings and Python names in its manual; only the newest release has one

Other files are described by the test that reads them.
"""

import json
from pathlib import Path
from typing import Any

RELEASES = {path.parent.name: path.parent for path in sorted(Path(__file__).parent.glob("*/expected.json"))}
(SURFACE,) = Path(__file__).parent.glob("*/surface.json")


def read_record(release: str, name: str) -> Any:
    """Return one JSON file of a release."""
    return json.loads((RELEASES[release] / name).read_text("utf-8"))
