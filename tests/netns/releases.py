"""The previous release out of the history, for a node to be upgraded from."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

PREVIOUS_RELEASE: Final = "b4c2c454b0325c229bf7e79678700f069f614ad0"
"""The commit of 0.17.0. Each release updates it."""


def old_release(repository: Path, folder: Path) -> Path | None:
    """Take the previous release out of the history, into `folder`.

    None where it is not there (a shallow clone, no git).
    """
    if shutil.which("git") is None:
        return None
    archive = subprocess.run(
        ["git", "archive", "--format=tar", PREVIOUS_RELEASE, ":!tests", ":!docs"],
        cwd=repository,
        capture_output=True,
        check=False,
    )
    if archive.returncode:
        return None
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive.stdout, check=True)
    # As an installation does; the first start should not pay for it.
    subprocess.run([sys.executable, "-m", "compileall", "-q", str(folder)], check=True)
    return folder / ".layout"
