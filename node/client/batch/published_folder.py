"""Reads a folder that is published as it is: its images become the batch, and a file list names every file."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from facechain.media.dataset.attachment_contents import why_not_attached
from facechain.media.dataset.attachments import ATTACHMENT_BYTES_MAX, RecordedFile, pieces_of
from facechain.media.dataset.file_list import LIST_BYTES_MAX, ListedFile, encode_list
from facechain.media.dataset.layout import find_batches
from facechain.media.errors import FileRejected, MissingPackageError
from facechain.media.files.file_names import is_system_file
from facechain.media.files.file_sources import FolderSource, Source, ZipSource, check_size, unreadable
from facechain.media.files.image_finder import is_folder_or_archive, is_image, join_names
from facechain.media.files.listed_paths import (
    clashing,
    illegal_on_windows,
    is_own_name,
    paths_matching,
    why_unsafe,
    with_folders,
)
from facechain.media.formats.identification import MAX_FILE_BYTES, format_of
from facechain.media.pixels.png_batch_decoder import has_only_pixels

from .batch_reader import BatchFolder, read_plain_images
from .batch_rejection import BatchFolderSource, BatchRejected, open_archive


@contextmanager
def open_tree(path: Path) -> Iterator[FolderSource | ZipSource]:
    """Open a folder or a zip archive, in which inner archives stay files. Raises BatchRejected."""
    if not is_folder_or_archive(path):
        raise BatchRejected(f"{path} is not a folder or a zip archive, so it cannot be published as one")
    if path.is_dir():
        yield BatchFolderSource(path)
    else:
        with path.open("rb") as file, open_archive(path, file) as source:
            yield source


def read_published_folder(
    path: Path,
    attach: Sequence[str],
    on_progress: Callable[[str, int, int], None],
    *,
    skip_damaged: bool,
    register: Sequence[str] = (),
) -> BatchFolder:
    """Read and check a folder, and return its batch with the file list.

    Images that match `attach` are attachments. If there are patterns to `register`, so are those that match none.

    Raises:
        BatchRejected: the batch is invalid, or a path or an attachment must not be published.
    """
    with open_tree(path) as source:
        _check_not_produced(path, source)
        own = tuple(filter(is_own_name, source.names))
        names = sorted(name for name in source.names if not is_own_name(name))
        _check_paths(path, names)
        chosen = attached_names(path, source, names, attach=attach, register=register)
        others = [name for name in names if name in chosen or not is_image(source, name)]
        digests = _hash_attachments(source, others, partial(on_progress, "attach"))
        beside = frozenset((*own, *others))
        batch = read_plain_images(
            path, source, partial(on_progress, "read"), skip_damaged=skip_damaged, beside=beside
        )
        if batch.damaged and not skip_damaged:  # other batches leave out such a GIF by themselves
            raise BatchRejected(
                join_names([item.message for item in batch.damaged]),
                advice="publish such a file with --attach, or leave it out with --skip-damaged",
            )
        digests.update(zip(batch.names, batch.records.file_hashes(), strict=True))
        names = [name for name in names if name in digests]
        listed = encode_list(
            ListedFile(name, digests.pop(name), _size_of(source, name), name not in beside) for name in names
        )
        check_size(len(listed), LIST_BYTES_MAX, f"the file list of {path}", BatchRejected)
        return replace(
            batch,
            file_list=listed,
            left_out=(*batch.left_out, *own),
            disclosures=(*batch.disclosures, *_disclosures(source, sorted(chosen))),
            warnings=(*batch.warnings, *_warnings(path, names)),
        )


def _check_not_produced(path: Path, source: FolderSource | ZipSource) -> None:
    if any(batch.is_produced and batch.is_certain for batch in find_batches(source)):
        raise BatchRejected(
            f"{path} has a batch from `facechain produce`, whose own files may hold private labels and seeds",
            advice="submit that batch without --publish-folder; `produce --publish-labels` publishes its labels",
        )


def _check_paths(path: Path, names: Sequence[str]) -> None:
    if unsafe := [f"{name!r} {reason}" for name in names if (reason := why_unsafe(name))]:
        raise BatchRejected(
            f"{path} has paths that cannot be published: {join_names(unsafe)}", advice="rename them"
        )


def attached_names(
    path: Path, source: Source, names: Sequence[str], *, attach: Sequence[str], register: Sequence[str]
) -> set[str]:
    """Return the files that the author's patterns keep from being registered."""
    attached = matching_names(path, names, attach)
    if not register:
        return attached
    registered = matching_names(path, names, register, option="--register")
    return attached.union(name for name in names if name not in registered and is_image(source, name))


def matching_names(
    path: Path, names: Sequence[str], patterns: Sequence[str], *, option: str = "--attach"
) -> set[str]:
    """Return the files that a pattern names, by themselves or through a folder above them, at any depth."""
    found: set[str] = set()
    for pattern in patterns:
        if not (matches := paths_matching(names, pattern)):
            raise BatchRejected(
                f"{option} {pattern!r} matches no file in {path}",
                advice="give a path inside that folder, in quotes, such as 'masks' or '*_seg.png'",
            )
        found.update(matches)
    return found


def _size_of(source: FolderSource | ZipSource, name: str) -> int:
    if isinstance(source, ZipSource):
        return source.size_of(name)
    try:
        return os.lstat(source.describe(name)).st_size
    except OSError as error:
        raise unreadable(source.describe(name), error, BatchRejected) from error


def _hash_attachments(
    source: FolderSource | ZipSource, names: Sequence[str], on_progress: Callable[[int, int], None]
) -> dict[str, bytes]:
    for name in names:
        check_size(_size_of(source, name), ATTACHMENT_BYTES_MAX, source.describe(name), BatchRejected)
    digests, refused = dict[str, bytes](), list[str]()
    for done, name in enumerate(names, 1):
        with source.open(name) as file:
            try:
                reason = why_not_attached(name, file)
            except (FileRejected, MissingPackageError) as error:
                reason = f"it cannot be checked for images: {error.message}; {error.hint}"
            if reason is not None:
                refused.append(f"{source.describe(name)} ({reason})")
            file.seek(0)
            digests[name] = RecordedFile.of_pieces(pieces_of(file)).digest
        on_progress(done, len(names))
    if refused:
        raise BatchRejected(f"nothing is published, because of {join_names(refused)}")
    return digests


def _disclosures(source: FolderSource | ZipSource, names: Sequence[str]) -> list[tuple[str, tuple[str, ...]]]:
    """Find private data in the metadata of attached images."""
    from facechain.media.marks.facts.sensitive_metadata import find_disclosures

    found: dict[str, list[str]] = {}
    for name in names:
        data = source.read(name) if _size_of(source, name) <= MAX_FILE_BYTES else b""
        if format_of(data) is not None and not has_only_pixels(data):
            for what in find_disclosures(data):
                found.setdefault(what, []).append(source.describe(name))
    return [(what, tuple(files)) for what, files in found.items()]


def _warnings(path: Path, names: Sequence[str]) -> Iterator[str]:
    for text, found in (
        (
            "Windows does not allow these names, so readers there will lack the files",
            illegal_on_windows(names),
        ),
        (
            "these names are the same on Windows or macOS, so readers there get only one of each",
            clashing(names),
        ),
        ("these folders have no file to publish, and are left out", _empty_folders(path, names)),
    ):
        if found:
            yield f"{text}: {join_names(found)}"


def _empty_folders(path: Path, names: Sequence[str]) -> list[str]:
    used, empty = {"", *with_folders({name.rpartition("/")[0] for name in names})}, list[str]()
    for folder in used if path.is_dir() else ():
        with os.scandir(path / folder) as entries:
            inner = (f"{folder}/{entry.name}".lstrip("/") for entry in entries if entry.is_dir())
            empty += (name for name in inner if name not in used and not is_system_file(name))
    return sorted(empty)
