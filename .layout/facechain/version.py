"""Computes the version string of this build.

These are the forms that it takes:

    0.17.0                                         the commit tagged v0.17.0
    0.17.0.post20270109172955+g213675cd            an untagged commit with its time, which may be the release itself
    0.17.0.post20270109172955+2.g213675cd          the third commit within the same second
    0.17.0.post20270109180312+g213675cd.modified   uncommitted changes, with the time of the last one
    0.17.0.post20270109180312+g213675cd.unchecked  without git, as in a container build: the files may have changed
    0.17.0.post20270109180312+unknown.commit       source files of no repository, with the time of the last change

Development builds are post-releases, because pip would skip pre-releases when it looks for an upgrade.

An installed package keeps the version that it was built with. In a checkout, each process asks git, so that
an editable install never reports a stale version. The build backend loads this file on its own, so it must
not import the rest of the package.
"""

import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from functools import cache
from importlib import metadata
from pathlib import Path
from time import gmtime, strftime
from typing import Final

RELEASED: Final = "0.17.0"
"""The number of the latest release. It is raised before the release's last commit, so that the release prints it."""

ARCHIVED: Final = "$Format:%ct %H %D$"
"""A placeholder that `git archive` replaces with the commit's time, hash and ref names."""

_GIVEN: Final = "FACECHAIN_BUILD_VERSION"
"""The environment variable that gives the version to a build in which git cannot be asked."""

_PACKAGED: Final = (
    ".layout/facechain",
    "cli",
    "client",
    "consensus",
    "gan",
    "media",
    "node",
    "pyproject.toml",
    "system",
)
_COMMITS_READ: Final = 500
"""How many commits are read to count those made in the same second. Git cannot make this many in a second."""


@cache
def find_version() -> str:
    """Return the version of the running code: from the package's metadata if installed, otherwise from git."""
    site = Path(__file__).parents[1]
    if site.name != ".layout":
        found = next(iter(metadata.distributions(name="facechain-node", path=[str(site)])), None)
        return found.version if found else f"{RELEASED}.post0+unknown.commit"
    root = site.parent
    commits = _git(root, "log", f"-{_COMMITS_READ}", "--format=%ct %H %D") or [ARCHIVED]
    if commits[0].startswith("$"):
        return os.environ.get(_GIVEN) or _changed(root, _checked_out(root / ".git") or "unknown.commit")
    if _git(root, "status", "--porcelain", "--", *_PACKAGED):
        return _changed(root, f"{_short(commits[0])}.modified")
    return _committed(commits)


def _checked_out(repository: Path) -> str | None:
    """Return a label with the commit that HEAD names, read from git's files. None if they do not give it."""

    def read(name: str) -> str:
        return (
            (repository / name).read_text(errors="replace").strip() if (repository / name).is_file() else ""
        )

    head = read("HEAD")
    if (branch := head.removeprefix("ref: ")) != head:
        packed = (line for line in read("packed-refs").splitlines() if line.endswith(f" {branch}"))
        head = read(branch) or next(packed, "")
    return f"g{head[:8]}.unchecked" if re.match(r"[0-9a-f]{40}", head) else None


def _committed(commits: Sequence[str]) -> str:
    """Return the version of `commits[0]`. The older commits are used to count those made in the same second."""
    release = re.search(r"\btag: v(\d[^,\s]*)", commits[0])
    if release:
        return release[1]
    seconds = commits[0].split()[0]
    earlier = sum(commit.startswith(f"{seconds} ") for commit in commits[1:])
    return _version(int(seconds), f"{earlier}.{_short(commits[0])}" if earlier else _short(commits[0]))


def _changed(root: Path, label: str) -> str:
    """Return the version of uncommitted source files, dated by their latest modification."""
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
    """Run git in the checkout and return its output lines, or [] if git or the repository is missing."""
    git = ["git", "--no-optional-locks", f"--git-dir={root / '.git'}", f"--work-tree={root}"]
    try:
        done = subprocess.run([*git, *arguments], cwd=root, capture_output=True, text=True, check=True)
    # pip runs this file before it checks the version of Python, so an older one must be able to parse it.
    except (OSError, subprocess.CalledProcessError):  # fmt: skip
        return []
    return done.stdout.splitlines()
