"""Notes a batch's registration in the folder that `facechain produce` wrote, so that a recipient can check it."""

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.card import add_registration, set_title
from facechain.media.dataset.layout import BATCH_FILE, MANIFEST_FILE, RECORDS_FILE, REGISTRATION_FILE
from facechain.media.dataset.registration_file import (
    FORMAT,
    FolderRegistration,
    read_registration,
    write_registration,
)
from facechain.system.errors import FileRejected

if TYPE_CHECKING:
    from facechain.client.submitting.outbox.store import OutboxBatch

    from .receipts import SubmissionReceipt


def note_registration(
    folder: Path, saved: OutboxBatch, receipt: SubmissionReceipt, network_name: str
) -> list[str]:
    """Write `registration.json` and complete the card, once a node has all parts. Return a warning if that fails.

    Archives and plain folders are left alone, and so is a folder that now holds another batch. A
    `registration.json` of the user's own is kept, with a warning.
    """
    parts, draft = tuple(part.id for part in receipt.parts if part.id is not None), saved.draft()
    try:
        if receipt.batch is None or not _holds(folder, saved):
            return []
        registration = FolderRegistration(
            network_id=receipt.network,
            network_name=network_name,
            author=receipt.author,
            batch=receipt.batch,
            parts=parts,
        )
        warnings = _write_unless_foreign(folder, registration)
        is_published = draft.publication is Publication.PUBLISHED
        add_registration(folder, registration, is_published=is_published, is_generated=draft.micro_batch > 0)
        key = f"key {receipt.author.hex()}"
        set_title(folder, receipt.title, f"{receipt.author_name} ({key})" if receipt.author_name else key)
    except (OSError, FileRejected) as error:
        return [f"cannot write the batch's id to {folder}: {error}"]
    return warnings


def _write_unless_foreign(folder: Path, registration: FolderRegistration) -> list[str]:
    path = folder / REGISTRATION_FILE
    try:
        found = read_registration(folder)
        is_foreign = found is None and os.path.lexists(path) and path.lstat().st_size > 0
    except FileRejected:
        found, is_foreign = None, not _is_damaged_registration(path)
    if is_foreign:
        warning = (
            f"{path} was left as it is because this version of facechain does not recognise it. To record "
            "the batch's id there for recipients, rename the file and submit the folder again"
        )
        return [warning]
    if found != registration:
        write_registration(folder, registration)
    return []


def _is_damaged_registration(path: Path) -> bool:
    """Tell a damaged file of facechain's from one that only mentions its format, or has a later one."""
    data = path.read_bytes()
    with suppress(ValueError, RecursionError):
        return isinstance(content := parse_json(data), dict) and content.get("format") == FORMAT
    return f'"format":"{FORMAT}"'.encode() in data


def _holds(folder: Path, saved: OutboxBatch) -> bool:
    if not all((folder / name).is_file() for name in (BATCH_FILE, MANIFEST_FILE, RECORDS_FILE)):
        return False
    draft = saved.draft()
    if draft.is_encrypted:  # its records have the hashes of the encrypted files
        return sha256((folder / MANIFEST_FILE).read_bytes()) == draft.manifest_hash
    return (folder / RECORDS_FILE).read_bytes() == saved.records().packed
