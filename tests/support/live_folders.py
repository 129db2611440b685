"""Lists and reads folders while a node or a command is changing them.

On Python 3.11, `Path.glob` and `Path.rglob` fail if a subfolder is deleted between being listed and being
opened. A node deletes a batch's folder together with its last attachment, which is often the very moment
that a test is waiting for.
"""

import glob
from contextlib import suppress
from pathlib import Path


def paths_in(folder: Path | str, pattern: str) -> list[Path]:
    """Return the sorted paths that match a glob pattern, including hidden ones, and skip folders that vanish."""
    names = glob.glob(pattern, root_dir=folder, recursive=True, include_hidden=True)  # noqa: PTH207 - see above
    return sorted(Path(folder, name) for name in names)


def contents_in(folder: Path | str, pattern: str) -> dict[Path, bytes]:
    """Return the content of each file that matches a glob pattern, and skip files that vanish."""
    contents = {}
    for path in paths_in(folder, pattern):
        with suppress(FileNotFoundError, IsADirectoryError):
            contents[path] = path.read_bytes()
    return contents


def command_lines() -> dict[int, bytes]:
    """Return each process's arguments, separated by zero bytes, and skip processes that end or cannot be read."""
    lines = {}
    for path in paths_in("/proc", "[0-9]*/cmdline"):
        with suppress(OSError):
            lines[int(path.parent.name)] = path.read_bytes()
    return lines
