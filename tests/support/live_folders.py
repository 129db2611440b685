"""Lists and reads folders while a node or a command is changing them."""

from contextlib import suppress
from pathlib import Path


def paths_in(folder: Path | str, pattern: str) -> list[Path]:
    """Return the sorted paths that match a glob pattern, including hidden ones, and skip folders that vanish."""
    return sorted(Path(folder).glob(pattern))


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
