"""Earlier releases out of the history, for a node to be upgraded from."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

NEWEST: Final[Mapping[int, str]] = {
    1: "4b278fb2817b86ea921185a905a5111ee5bfffc5",
    2: "9a03716a8d93afe5b9db0108f987fe259c79a96f",
    3: "3ff30c2a1b3ef68d497feeee23e44257ea995112",
    4: "a69a2232d4d25b31d4903b60477ecb031f286695",
    5: "d6532dd30532707b5e6fd1d257431bdf0f4aa696",
}
"""The newest release whose highest version of the wire is this one. Each release updates the last row, or adds one."""


def old_release(repository: Path, version: int, folder: Path) -> Path | None:
    """Take the newest release that speaks `version` out of the history, into `folder`.

    None where it is not there (a shallow clone, no git).
    """
    commit = NEWEST.get(version)
    if commit is None or shutil.which("git") is None:
        return None
    archive = subprocess.run(
        ["git", "archive", "--format=tar", commit, ":!tests", ":!docs"],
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
