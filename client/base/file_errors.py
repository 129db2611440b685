"""Reports an input file that cannot be read as a `UsageError` that is still the built-in error too.

A program can therefore catch it with `except ClientError`, or with `except FileNotFoundError`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from .errors import UsageError


class _InputError(UsageError, OSError):
    """An input file cannot be opened."""


class MissingFileError(_InputError, FileNotFoundError):
    """An input file does not exist."""


class FolderInsteadOfFileError(_InputError, IsADirectoryError):
    """A folder was given where a file is needed."""


class FileInsteadOfFolderError(_InputError, NotADirectoryError):
    """A part of a path is a file and not a folder."""


class ForbiddenFileError(_InputError, PermissionError):
    """This user may not read an input file."""


_REPLACEMENTS: Final[dict[type[OSError], tuple[type[_InputError], str]]] = {
    FileNotFoundError: (MissingFileError, "check the path"),
    IsADirectoryError: (FolderInsteadOfFileError, "specify a file, not a folder"),
    NotADirectoryError: (FileInsteadOfFolderError, "check the path"),
    PermissionError: (ForbiddenFileError, "check the file's owner and permissions"),
}


@contextmanager
def reading_input() -> Iterator[None]:
    """Convert the errors of opening a path that the caller gave. They keep `errno`, `strerror` and `filename`."""
    try:
        yield
    except OSError as error:
        if type(error) not in _REPLACEMENTS:
            raise
        kind, advice = _REPLACEMENTS[type(error)]
        converted = kind(f"cannot read {error.filename}: {error.strerror}", advice=advice)
        converted.errno, converted.strerror, converted.filename = error.errno, error.strerror, error.filename
        raise converted from error
