"""Decides whether a folder is *exact*: whether it holds what `fetch` writes, and nothing else.

Only then can an audit speak about the data set as a whole. The decision compares the folder with the output of our own
writer, and rests on no knowledge of what other programs read.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from .....consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES
from .....consensus.audit.combine_registrations import Result
from .....media.dataset.fetched_texts import WRITERS, fetched_texts
from .....media.dataset.layout import (
    CARD_FILE,
    CROISSANT_FILE,
    IMAGES,
    METADATA_FILE,
    PROOF_FILE,
    REGISTRATION_FILE,
)
from .....media.errors import FileRejected
from .....media.files.image_finder import join_names
from ...base.errors import ClientError
from .claimed_batch import named_in

if TYPE_CHECKING:
    from pathlib import Path

    from .....consensus.audit.batch_evidence import RegisteredBatch
    from .....media.dataset.reader import Contents
    from .batch_proofs import ProofReader
    from .results import BatchAudit

_FILES: Final = frozenset({METADATA_FILE, CARD_FILE, CROISSANT_FILE, REGISTRATION_FILE, PROOF_FILE})


def why_not_exact(
    found: BatchAudit, folder: Contents, not_bare: list[str], proofs: ProofReader
) -> str | None:
    """Return the first reason why an audited batch folder is not exact, or None if it is exact. This blocks.

    1. The folder has the files that `fetch` writes, and no other entry.
    2. Every image is proven, has its labels, and is in its place.
    3. Every image is a PNG file with nothing but pixels. `not_bare` names the others.
    4. The folder's proof file is valid, is that of the audited batch, and holds nothing else.
    5. The writer gives the folder's texts for that proof.
    """
    # 1. The entries.
    if (reason := why_other_entries(folder)) is not None:
        return reason
    # 2. The images.
    if not found.are_contents_proven:
        return "not every image is proven"
    if found.moved or len(folder.images) != found.present:
        return "images were moved or copied"
    # 3. Their files.
    if not_bare:
        return f"these files hold more than the pixels of a PNG, such as Content Credentials: {join_names(not_bare)}"
    # 4. The proof file.
    try:
        proven = proofs.read_one(data := folder.read(PROOF_FILE, MAX_BATCH_PROOF_BYTES))
    except (ClientError, FileRejected):
        return f"{PROOF_FILE} is not valid"
    if _identity(proven) != _identity(found.batch):
        return f"{PROOF_FILE} is the proof of another batch"
    if proven.evidence.encode() != data:
        return f"{PROOF_FILE} holds more than the proof"
    # 5. The texts. A proof that leads to no trust anchor could give the author any name.
    return _why_other_texts(folder, found.batch if proven.result is Result.UNVOUCHED else proven)


def why_other_entries(folder: Contents) -> str | None:
    """Return how the names and kinds of a folder's entries differ from those that `fetch` writes, or None."""
    if not folder.is_whole_folder:
        return "only a folder that is audited by itself can be exact"
    try:
        top, images = _entries(folder.path), _entries(folder.path / IMAGES)
    except OSError:
        return f"it has no folder {IMAGES}"
    others = [name for name, kind in top.items() if kind != _kind_at_top(name)]
    others += [
        f"{IMAGES}/{name}" for name, kind in images.items() if kind != "file" or not name.endswith(".png")
    ]
    if others:
        return f"it has other files, folders or links: {join_names(sorted(others))}"
    if missing := sorted(_FILES - top.keys()):
        return f"it lacks {join_names(missing)}"
    return None


def _kind_at_top(name: str) -> str | None:
    return "folder" if name == IMAGES else "file" if name in _FILES else None


def _entries(folder: Path) -> dict[str, str]:
    with os.scandir(folder) as entries:
        return {entry.name: _kind(entry) for entry in entries}


def _kind(entry: os.DirEntry[str]) -> str:
    if entry.is_file(follow_symlinks=False):
        return "file"
    return "folder" if entry.is_dir(follow_symlinks=False) else "other"


def _identity(batch: RegisteredBatch) -> tuple[bytes, ...]:
    return batch.provenance.network_id, *(part.id for part in batch.parts)


def _why_other_texts(folder: Contents, batch: RegisteredBatch) -> str | None:
    named = named_in(folder)
    if named is None or named.writer is None:
        return "release 0.7.0 or an earlier one fetched it"
    if named.writer not in WRITERS:
        return "another release fetched it, whose files this one does not know"
    files = {name.removeprefix(f"{IMAGES}/") for name in folder.names.keys() - _FILES}
    names = {member.stem: f"{member.stem}.png" for member in batch.images() if f"{member.stem}.png" in files}
    if others := sorted(files - set(names.values())):
        return f"it has other files in {IMAGES}: {join_names(others)}"
    expected = fetched_texts(batch, names, named.link, writer=named.writer).files
    changed = [name for name, data in expected.items() if not _has_bytes(folder, name, data)]
    return f"`fetch` writes other contents into {join_names(changed)}" if changed else None


def _has_bytes(folder: Contents, name: str, expected: bytes) -> bool:
    try:
        return folder.read(name, len(expected)) == expected
    except FileRejected:
        return False
