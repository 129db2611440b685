"""Which build this is.

    0.1.0.post20261218172955+g213675cd            a commit after release 0.1.0, with its time
    0.1.0.post20261218172955+2.g213675cd          the third commit of the same second
    0.1.0.post20261218180312+g213675cd.modified   files that changed after that commit, with the time of the last change
    0.1.0.post20261218180312+unknown.commit       the same for files without git
    0.2.0                                         a release: the commit with the tag v0.2.0; set `RELEASED` after it

They are no pre-releases: pip would pass over those when it looks for something newer than the last release.

An installed package keeps the version that it was built with. A checkout is looked at whenever a program asks, so that
an editable install never names an older state. The build loads this file alone: it imports nothing of the package.
"""

import re
import subprocess
from collections.abc import Iterator, Sequence
from functools import cache
from importlib import metadata
from pathlib import Path
from time import gmtime, strftime
from typing import Final

RELEASED: Final = "0.1.0"
"""The latest release."""

ARCHIVED: Final = "$Format:%ct %H %D$"
"""Time, hash and names of the commit: `git archive` writes them here."""

_PACKAGED: Final = (".layout/facechain", "cli", "consensus", "gan", "media", "node", "pyproject.toml")
_COMMITS_READ: Final = 500
"""More than git can make in a second."""


@cache
def find_version() -> str:
    """Return the version of the code that runs, or that is being built."""
    site = Path(__file__).parents[1]
    if site.name != ".layout":
        found = next(iter(metadata.distributions(name="facechain-node", path=[str(site)])), None)
        return found.version if found else f"{RELEASED}.post0+unknown.commit"
    root = site.parent
    commits = _git(root, "log", f"-{_COMMITS_READ}", "--format=%ct %H %D") or [ARCHIVED]
    if commits[0].startswith("$"):
        return _changed(root, "unknown.commit")
    if _git(root, "status", "--porcelain", "--", *_PACKAGED):
        return _changed(root, f"{_short(commits[0])}.modified")
    return _committed(commits)


def _committed(commits: Sequence[str]) -> str:
    """Return the version of the first commit; the others tell how many were made in the same second."""
    release = re.search(r"\btag: v(\d[^,\s]*)", commits[0])
    if release:
        return release[1]
    seconds = commits[0].split()[0]
    earlier = sum(commit.startswith(f"{seconds} ") for commit in commits[1:])
    return _version(int(seconds), f"{earlier}.{_short(commits[0])}" if earlier else _short(commits[0]))


def _changed(root: Path, label: str) -> str:
    """Return the version of files that no commit describes."""
    return _version(max(int(file.stat().st_mtime) for file in _files(root)), label)


def _version(seconds: int, label: str) -> str:
    return f"{RELEASED}.post{strftime('%Y%m%d%H%M%S', gmtime(seconds))}+{label}"


def _short(commit: str) -> str:
    return f"g{commit.split()[1][:8]}"


def _files(root: Path) -> Iterator[Path]:
    for name in _PACKAGED:
        for path in (root / name, *(root / name).rglob("*")):
            if path.is_file() and path.parent.name != "__pycache__":
                yield path


def _git(root: Path, *arguments: str) -> list[str]:
    """Return the lines that git prints about the checkout; none without git or a repository."""
    git = ["git", "--no-optional-locks", f"--git-dir={root / '.git'}", f"--work-tree={root}"]
    try:
        done = subprocess.run([*git, *arguments], cwd=root, capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return []
    return done.stdout.splitlines()
