"""Reads and writes the small file beside a store's data file that says whether the store belongs to a backup.

A backup is a data directory, so a node can start in it. The marker keeps a node out of an unfinished backup.
It also records when a complete backup was opened for writing, after which its list of contents is out of
date. The marker is in the store's folder so that a partial copy of a backup cannot easily have the store
without it, and pass for a complete backup of the kind that has no list.
"""

import json
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.exit_codes import ExitCode
from facechain.system.files.atomic_write import Durability, write_file

from .errors import StoreError

FORMAT: Final = "facechain-backup-1"
MARKER_NAME: Final = "backup.json"


class BackupState(StrEnum):
    """The stages in the life of a backup."""

    UNFINISHED = "unfinished"
    COMPLETE = "complete"
    IN_USE = "in-use"
    """A node or a command has opened the store for writing, so the folder is now an ordinary data directory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupMarker:
    """The contents of the marker."""

    state: BackupState
    contents_sha256: str | None = None
    """Hash of a complete backup's list of contents, in hex."""
    with_keys: bool = False
    """Whether the backup was made with private keys. Only then are such files in its folder the backup's own."""


class BackupUnusable(StoreError):
    """The store belongs to a backup that is unfinished, or whose marker this release cannot read."""

    code = "backup-unusable"
    exit_code = ExitCode.FAILED


def read_marker(store: Path) -> BackupMarker | None:
    """Return the marker in the folder `store`, or None if there is none. Raises BackupUnusable."""
    path = store / MARKER_NAME
    try:
        fields = parse_json(path.read_bytes())
        if fields["format"] != FORMAT:
            raise BackupUnusable(
                f"{path} has the format {str(fields['format'])[:40]!r}, but this release reads {FORMAT}",
                advice="use the release that made the backup",
            )
        return BackupMarker(
            state=BackupState(fields["state"]),
            contents_sha256=fields["contents_sha256"],
            with_keys=fields.get("with_keys") is True,
        )
    except FileNotFoundError, NotADirectoryError:
        return None
    except (ValueError, KeyError, TypeError) as error:
        raise BackupUnusable(
            f"{path} is damaged",
            advice="use another backup, or delete this file and restore with --allow-damaged",
        ) from error


def write_marker(store: Path, marker: BackupMarker) -> None:
    """Replace the marker in the folder `store`, atomically and durably."""
    text = json.dumps({"format": FORMAT, **asdict(marker)}) + "\n"
    write_file(store / MARKER_NAME, text.encode(), mode=0o600, durability=Durability.NAME)


def release_backup(store: Path) -> None:
    """Record that a store is about to change, if it belongs to a backup. The caller must hold its instance lock.

    Raises BackupUnusable if that backup is unfinished.
    """
    marker = check_finished(store)
    if marker is not None and marker.state is not BackupState.IN_USE:
        write_marker(store, replace(marker, state=BackupState.IN_USE, contents_sha256=None))


def check_finished(store: Path) -> BackupMarker | None:
    """Return the marker of a store. Raises BackupUnusable if the store belongs to an unfinished backup."""
    marker = read_marker(store)
    if marker is not None and marker.state is BackupState.UNFINISHED:
        raise BackupUnusable(
            f"{store.parent} is a backup that was never finished", advice="use another backup"
        )
    return marker
