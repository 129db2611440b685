"""The records of the releases: a folder for each, named by its commit.

surface.json    the commands, options, routes, settings and Python names that it offered
data.tar.xz     what it stored
expected.json   what it answered about that data; `check.py` describes the format
paths.json      if surface.json has only the declared API: every module with its public top-level names. Under
                `removed` are the internal ones that were deleted since, each with the reason

Other files are described by the test that reads them.
"""

import json
from pathlib import Path
from typing import Any

RELEASES = {path.parent.name: path.parent for path in sorted(Path(__file__).parent.glob("*/surface.json"))}


def read_record(release: str, name: str) -> Any:
    """Return one JSON file of a release."""
    return json.loads((RELEASES[release] / name).read_text("utf-8"))
