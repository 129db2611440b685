"""The installed facechain that is checked."""

import sys
from pathlib import Path

import pytest


@pytest.fixture(scope="session")
def environment(request: pytest.FixtureRequest) -> Path:
    return Path(request.config.getoption("--facechain") or sys.prefix).absolute()
