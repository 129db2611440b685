"""Decides whether a folder is *exact*: whether it holds what `fetch` writes, and nothing else.

Only then can an audit speak about the data set as a whole. The decision compares the folder with the output of our own
writer, and rests on no knowledge of what other programs read.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError
from facechain.consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES, RegisteredBatch
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.extract_provenance import MEASUREMENTS
from facechain.consensus.payloads import Stage
from facechain.media.dataset.fetched_texts import WRITERS, fetched_texts
from facechain.media.dataset.layout import (
    FETCHED_FILES,
    IMAGES,
    PRODUCED_FILES,
    PROOF_FILE,
    PUBLISHED_LABELS_FILE,
)
from facechain.media.dataset.reader import Contents, stem_of
from facechain.media.files.image_finder import join_names
from facechain.system.errors import FileRejected
from facechain.system.files.file_names import is_junk_file
from facechain.system.files.tar_archive import TAR_SUFFIXES
from facechain.system.files.zip_archive import ARCHIVE_SUFFIX

from .claimed_batch import named_in

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.consensus.statement import Statement

    from .batch_proofs import ProofReader
    from .results import BatchAudit


@dataclass(frozen=True, slots=True, kw_only=True)
class _OtherTexts:
    """How a folder differs from the one that `fetch` most likely wrote there."""

    missing: tuple[str, ...]
    """The images that were fetched, and are gone."""
    changed: tuple[str, ...]
    """The texts that are not as `fetch` wrote them for those images and the remaining ones."""

    def reason(self) -> str:
        count, reasons = len(self.missing), []
        if count == 1 and not self.changed:
            return f"an image is missing: {self.missing[0]}"
        if count:
            reasons.append("1 image is missing" if count == 1 else f"{count:,} images are missing")
        if self.changed:
            reasons.append(f"these files differ from what `fetch` writes: {join_names(self.changed)}")
        return ", and ".join(reasons)


def with_exactness(
    found: BatchAudit, folder: Contents, not_bare: list[str], proofs: ProofReader
) -> BatchAudit:
    """Return a batch folder's audit with the result of the check for an exact folder. This blocks.

    A folder is exact if it has exactly the entries that `fetch` writes, and `_why_other_contents` finds no
    difference. If the folder is not exact, the result also says what would make it exact.
    """
    by_entries, by_contents = why_other_entries(folder), _why_other_contents(found, folder, not_bare, proofs)
    compared = frozenset[str]()
    if isinstance(by_contents, _OtherTexts):
        compared, by_contents = FETCHED_FILES.difference(by_contents.changed), by_contents.reason()
    if by_entries is None and by_contents is None:
        return replace(found, why_not_exact=None)
    tables = () if found.labels is None else found.labels.tables
    not_compared = [
        name for name in folder.uncompared_files(tables, found.not_checked) if name not in compared
    ]
    own = {*FETCHED_FILES, PUBLISHED_LABELS_FILE}
    if folder.location is not None and folder.location.is_produced:
        own |= PRODUCED_FILES
    added = sorted(
        {*found.not_checked, *not_compared, *tables}.difference(own),
        key=lambda name: (is_junk_file(name), name),
    )
    found = replace(
        found,
        why_not_exact=by_entries or by_contents,
        not_compared=tuple(sorted(not_compared, key=own.__contains__)),
        added=tuple(added),
    )
    if by_contents is not None:
        return found
    if folder.is_whole_folder and all(map(is_junk_file, others := _other_entries(folder.path))):
        return replace(found, exact_without=tuple(others))
    archives = [
        path
        for path in (folder.path, *folder.path.parents)
        if path.name.lower().endswith((ARCHIVE_SUFFIX, *TAR_SUFFIXES)) and not path.is_dir()
    ]
    return replace(found, is_exact_if_unpacked=not added and len(archives) == 1)


def _why_other_contents(
    found: BatchAudit, folder: Contents, not_bare: list[str], proofs: ProofReader
) -> str | _OtherTexts | None:
    """Return the first reason why a folder's files differ from those that `fetch` writes, or None.

    System files such as `.DS_Store` are ignored. These conditions are checked in order:

    1. The audit has checked every file.
    2. Every image is proven, has its labels, and is at its expected path.
    3. Every image is a PNG file with nothing but pixels. `not_bare` names those that are not.
    4. The folder's proof file is valid, belongs to the audited batch, and contains nothing else.
    5. The folder's text files are the same as those that `fetch` would write for that proof.
    """
    # 1. The files.
    if missing := sorted(FETCHED_FILES - folder.names.keys()):
        return f"it is missing {join_names(missing)}"
    if unchecked := [name for name in found.not_checked if not is_junk_file(name)]:
        return f"these files were not checked: {join_names(unchecked)}"
    # 2. The images.
    if not found.are_contents_proven:
        return "not every image is proven"
    if found.moved or len(folder.images) != found.present:
        return "images were moved or copied"
    # 3. Their files.
    if not_bare:
        return f"these files contain more than the pixels of a PNG, such as Content Credentials: {join_names(not_bare)}"
    return _why_other_proof_or_texts(found, folder, proofs)


def _why_other_proof_or_texts(
    found: BatchAudit, folder: Contents, proofs: ProofReader
) -> str | _OtherTexts | None:
    # 4. The proof file.
    try:
        proven = proofs.read_one(data := folder.read(PROOF_FILE, MAX_BATCH_PROOF_BYTES))
    except ClientError, FileRejected:
        return f"{PROOF_FILE} is not valid"
    if _identity(proven) != _identity(found.batch):
        return f"{PROOF_FILE} is the proof of another batch"
    if proven.evidence.encode() != data:
        return f"{PROOF_FILE} contains data other than the proof"
    if proven.result is Result.UNVOUCHED and not _is_confirmed_by(proven, found.batch):
        return (
            f"{PROOF_FILE} is not linked to a trust anchor, and contains statements that the trusted chain "
            "does not confirm"
        )
    # 5. The texts. A proof that leads to no trust anchor could give the author any name.
    return _why_other_texts(folder, found.batch if proven.result is Result.UNVOUCHED else proven)


def why_other_entries(folder: Contents) -> str | None:
    """Return how the names and kinds of a folder's entries differ from those that `fetch` writes, or None."""
    if not folder.is_whole_folder:
        return "only a folder that is audited on its own can be exact"
    try:
        others = _other_entries(folder.path)
    except OSError:
        return f"it has no {IMAGES} folder"
    if others:
        return f"it contains extra files, folders or links: {join_names(others)}"
    if missing := sorted(FETCHED_FILES - folder.names.keys()):
        return f"it is missing {join_names(missing)}"
    return None


def _other_entries(folder: Path) -> list[str]:
    top, images = _entries(folder), _entries(folder / IMAGES)
    others = [name for name, kind in top.items() if kind != _kind_at_top(name)]
    for name, kind in images.items():
        if kind != "file" or not name.endswith(".png") or is_junk_file(name):
            others.append(f"{IMAGES}/{name}")
    return sorted(others)


def _is_confirmed_by(unvouched: RegisteredBatch, trusted: RegisteredBatch) -> bool:
    """Return whether a trusted proof confirms the statements of a proof that has no trust anchor.

    Anybody could have made up the chain of such a proof, so its statements must be in the trusted proof too.

    There is one exception. A proof includes only the oldest and the newest reports of a long series, so a
    later report displaces an earlier one. Each series may therefore have one extra report, whose sequence
    number lies between those of the last two confirmed reports. Only the key that signed the confirmed
    reports can sign that extra report.
    """
    known = {statement.id: statement for statement in _statements(trusted)}
    others = {statement.id: statement for statement in _statements(unvouched) if statement.id not in known}
    displaced = set[tuple[bytes, int]]()
    for statement in others.values():
        series = _series_of(statement)
        if series is None or series in displaced:
            return False
        numbers = sorted(item.header.sequence for item in known.values() if _series_of(item) == series)
        if len(numbers) < 2 or not numbers[-2] < statement.header.sequence < numbers[-1]:
            return False
        displaced.add(series)
    return True


def _series_of(statement: Statement) -> tuple[bytes, int] | None:
    """Return the key and the type of an evaluation or a privacy report, and None for any other statement."""
    payload = statement.decode_payload()
    if isinstance(payload, Stage) and payload.stage_type in MEASUREMENTS:
        return statement.author, payload.stage_type
    return None


def _statements(batch: RegisteredBatch) -> Iterator[Statement]:
    for part in batch.evidence.parts:
        yield from (proof.statement for proof in part.evidence.statements)
        yield from part.evidence.later


def _kind_at_top(name: str) -> str | None:
    return "folder" if name == IMAGES else "file" if name in FETCHED_FILES else None


def _entries(folder: Path) -> dict[str, str]:
    with os.scandir(folder) as entries:
        return {entry.name: _kind(entry) for entry in entries}


def _kind(entry: os.DirEntry[str]) -> str:
    if entry.is_file(follow_symlinks=False):
        return "file"
    return "folder" if entry.is_dir(follow_symlinks=False) else "other"


def _identity(batch: RegisteredBatch) -> tuple[bytes, ...]:
    return batch.provenance.network_id, *(part.id for part in batch.parts)


def _why_other_texts(folder: Contents, batch: RegisteredBatch) -> str | _OtherTexts | None:
    named = named_in(folder)
    if named is None or named.writer is None:
        return "it was fetched by release 0.7.0 or earlier"
    if named.writer not in WRITERS:
        return "it was fetched by another release, whose files this release does not recognise"
    files = {
        name.removeprefix(f"{IMAGES}/")
        for name in folder.names.keys() - FETCHED_FILES
        if not is_junk_file(name)
    }
    names = {member.stem: f"{member.stem}.png" for member in batch.images() if f"{member.stem}.png" in files}
    if others := sorted(files - set(names.values())):
        return f"it contains extra files in {IMAGES}: {join_names(others)}"
    compare = partial(_changed_texts, folder, batch, link=named.link, writer=named.writer)
    if not (changed := compare(names)):
        return None
    # The texts count and list the images, so deleting an image makes them differ although nobody touched them.
    # The folder may have had the images that its table still lists or, if rows were deleted too, the whole batch.
    absent = {member.stem: member for member in batch.images() if member.stem not in names}
    in_table = {stem_of(path) for path, _ in folder.tables.untied}
    listed = [stem for stem in absent if stem in in_table]
    published = [stem for stem, member in absent.items() if not (member.is_withdrawn or member.is_erased)]
    candidates = [_OtherTexts(missing=(), changed=changed)]
    for stems in (listed, published):
        if stems and candidates[-1].changed:
            gone = {stem: f"{stem}.png" for stem in stems}
            missing = tuple(f"{IMAGES}/{name}" for name in gone.values())
            candidates.append(_OtherTexts(missing=missing, changed=compare(names | gone)))
    return min(candidates, key=lambda candidate: len(candidate.changed))


def _changed_texts(
    folder: Contents, batch: RegisteredBatch, names: Mapping[str, str], *, link: str | None, writer: str
) -> tuple[str, ...]:
    """Return the folder's texts that differ from those that `fetch` writes for the images in `names`."""
    texts = fetched_texts(batch, names, link, writer=writer)
    changed = tuple(name for name, data in texts.files.items() if not _has_bytes(folder, name, data))
    for older in texts.under_other_pythons if changed else ():
        if all(_has_bytes(folder, name, data) for name, data in {**texts.files, **older}.items()):
            return ()
    return changed


def _has_bytes(folder: Contents, name: str, expected: bytes) -> bool:
    try:
        return folder.read(name, len(expected)) == expected
    except FileRejected:
        return False
