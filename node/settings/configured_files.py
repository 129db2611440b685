"""Lets commands read the secrets that a data directory's `config.toml` has moved elsewhere, such as the API token.

Whoever can write `config.toml` chooses these paths, and is not trusted: root runs commands on the directory of a
service, whose user could name /etc/shadow as the token and receive it with the next request. A named file is therefore
read with the rights of the user who chose its path. That is the owner of `config.toml`, unless the owner of the data
directory could have edited it or redirected the path with a link.

Only root can take on another user's rights. Anybody else follows another user's settings only to that user's own files.
"""

import errno
import os
import stat
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.node.keys.owner_only_files import FILE_MODE, UnsafePermissions
from facechain.system.files.permissions import is_private
from facechain.system.other_users_files import home_of, is_writable_by_others, open_unredirected, read_as_user
from facechain.system.users import access_bits, effective_uid, is_root

from .run_as_data_dir_owner import User, owner_of
from .text_files import read_toml

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir

_ROOT: Final = User(uid=0, gid=0)
_SETTINGS_BYTES_MAX: Final = 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfiguredFiles:
    """The files that a data directory's `config.toml` names."""

    layout: DataDir
    settings: dict[str, Any]
    author: User
    """The user who could choose the settings, and with whose rights the files are read."""

    @classmethod
    def of(cls, layout: DataDir) -> Self | None:
        """Read the directory's `config.toml`. Return None if there is none, or if it cannot be read."""
        with suppress(OSError, ValueError, RecursionError):
            data, author = _read_settings_as_root(layout) if is_root() else _read_settings(layout.config_file)
            return cls(layout=layout, settings=read_toml(data), author=author)
        return None

    def path(self, setting: str) -> Path | None:
        """Return the absolute path that a setting names, or None if it is unset or invalid."""
        from .value_types import PATH  # noqa: PLC0415 - most settings files name no file

        text = self.settings.get(setting)
        if not isinstance(text, str):
            return None
        if text.startswith("~/") and self.author.uid != effective_uid():
            text = (home_of(self.author.uid) or "~") + text[1:]
        with suppress(ValueError, RuntimeError):
            return Path(self.layout.root, PATH.read(text)).absolute()
        return None

    def read(self, path: Path, *, max_bytes: int) -> bytes:
        """Return the first `max_bytes` bytes of a named file. Raises OSError if the settings' author could not read it."""
        author = self.author
        if not is_root():
            with path.open("rb") as file:
                if author.uid not in {0, effective_uid(), os.fstat(file.fileno()).st_uid}:
                    raise PermissionError(
                        errno.EACCES, f"the file does not belong to user {author.uid}", str(path)
                    )
                return file.read(max_bytes)
        if author.uid == 0:
            if (descriptor := open_unredirected(path)) is not None:
                with os.fdopen(descriptor, "rb") as file:
                    return file.read(max_bytes)
            author = _directory_owner(self.layout)
        return read_as_user(path, author.uid, author.gid, max_bytes=max_bytes)

    def read_private(self, path: Path, *, max_bytes: int) -> bytes:
        """Do what `read_private_file` does for a named file, such as a private key.

        A file of root may be open to its group, because that is how root lends a key to a service.
        """
        data, found = self.read(path, max_bytes=max_bytes + 1), path.stat()
        is_lent = found.st_uid == 0 and not access_bits(found) & stat.S_IRWXO
        if not is_lent and not is_private(path, found):
            raise UnsafePermissions(path, stat.S_IMODE(found.st_mode), FILE_MODE)
        return data


def _read_settings(path: Path) -> tuple[bytes, User]:
    """Return the contents of a settings file, and its owner. If `path` is another user's link, return that user."""
    link = path.lstat()
    with path.open("rb") as file:
        found = os.fstat(file.fileno()) if link.st_uid in {0, effective_uid()} else link
        return file.read(_SETTINGS_BYTES_MAX), User(uid=found.st_uid, gid=found.st_gid)


def _read_settings_as_root(layout: DataDir) -> tuple[bytes, User]:
    """Return the contents of `config.toml`, and the user who could choose them."""
    descriptor = open_unredirected(layout.config_file)
    if descriptor is None:
        owner = _directory_owner(layout)
        return read_as_user(layout.config_file, owner.uid, owner.gid, max_bytes=_SETTINGS_BYTES_MAX), owner
    with os.fdopen(descriptor, "rb") as file:
        data, found = file.read(_SETTINGS_BYTES_MAX), os.fstat(descriptor)
    if found.st_uid != 0:
        return data, User(uid=found.st_uid, gid=found.st_gid)
    return data, _directory_owner(layout) if is_writable_by_others(found) else _ROOT


def _directory_owner(layout: DataDir) -> User:
    """Return the user other than root who owns the data directory. Raises PermissionError if there is none."""
    owner = owner_of(layout.root)
    if owner is None:
        raise PermissionError(
            errno.EACCES, "another user could have chosen the file", str(layout.config_file)
        )
    return owner
