"""Damages a batch folder as a power cut did under release 0.8.0."""

from pathlib import Path


def empty_unsynced(folder: Path, *, keeps_description: bool) -> None:
    """Empty the files that were not synced. `batch.json` was synced only if the batch had a title."""
    for pattern in ("images/*", "*.bin", "manifest.json", *(() if keeps_description else ("batch.json",))):
        for path in folder.glob(pattern):
            path.write_bytes(b"")


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
