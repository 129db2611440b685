"""Matches the files of a batch folder with the batch's records, and their rows with its labels.

An image is known by its pixels. Its name and place only say whether it was moved. Nothing here asks a node.
"""

import posixpath
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.base.errors import ClientError, UsageError
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.chain_labels import ChainLabels
from facechain.media.dataset.layout import IMAGES, METADATA_FILE
from facechain.media.dataset.reader import Contents, Entry, stem_of
from facechain.media.files.image_finder import join_names
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.media.verdict.record_match import is_file_of
from facechain.system.errors import FileRejected

from .image_stream import hash_entries
from .label_comparison import LabelCheck, LabelComparison

if TYPE_CHECKING:
    from facechain.client.auditing.image.image_reading import AuditedImage
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from facechain.media.dataset.label_tables import LabelRow

NOT_IN_BATCH = "these pixels are not in the batch"
_LOSSY = (
    "its pixels are not registered, and its format is lossy. A JPEG copy or a preview from a web page does "
    "not have the same pixels as the original"
)
_OTHER_PIXELS = "its pixels are not registered in this data set's batches"
OTHER_FORMAT = "this is an image in a format that cannot be registered"


@dataclass(frozen=True, slots=True, kw_only=True)
class Match:
    """The first file that has an image of the batch."""

    member: BatchMember
    name: str
    image: AuditedImage
    is_in_place: bool
    changed: str
    """How its labels differ from the registered ones, or ""."""
    read: Callable[[], bytes] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Stray:
    """A file that is no image of the batch, or a further copy of one that must not be there."""

    name: str
    problem: ImageProblem
    text: str
    image: AuditedImage | None = None
    error: ClientError | None = None


class BatchMatcher:
    """Reads a batch folder once. Its attributes are complete when `matches` has ended."""

    def __init__(self, contents: Contents, batch: RegisteredBatch, *, subset: bool) -> None:
        """Scan the folder, which blocks. With `subset`, images may be moved, copied and without labels."""
        contents.scan()
        self.contents = contents
        self._subset = subset
        self._chain = ChainLabels(batch)
        self._labels = LabelComparison(contents)
        self._table = next((table for table in contents.tables.tables if table.name == METADATA_FILE), None)
        self._obstacles: dict[str, None] = {}
        self.members = {member.stem: member for member in batch.images()}
        self.places = {
            stem: name for name in contents.images if (stem := stem_of(name)) in self.members and stem
        }
        """The file that is in each image's place, whatever its pixels."""
        self.found: set[str] = set()
        self.strays: list[Stray] = []
        self.further_data: dict[str, str] = {}
        """What the further copies of images hold besides them."""

    def matches(self) -> Iterator[Match]:
        """Yield a match for each image of the batch that is anywhere in the folder. Each step blocks."""
        later: list[tuple[Entry, AuditedImage]] = []
        for item in hash_entries(self.contents.entries(), self.contents.subject_prefix):
            entry = item.entry
            if later and (entry.is_row or entry.is_hidden):
                yield from self._take_all(later)
            if item.image is None:
                self._note_undecoded(entry, item.error)
                continue
            image = item.image.without_pixels()
            member, is_in_place = self._member_of(entry, image)
            if member is not None and not is_in_place and not entry.is_hidden and member.stem in self.places:
                later.append((entry, image))  # the file in that place comes first, if it has these pixels too
            elif (match := self._take(entry, image)) is not None:
                yield match
        yield from self._take_all(later)
        self._note_unknown_files()

    def _take_all(self, waiting: list[tuple[Entry, AuditedImage]]) -> Iterator[Match]:
        yield from filter(None, (self._take(entry, image) for entry, image in waiting))
        waiting.clear()

    def _member_of(self, entry: Entry, image: AuditedImage) -> tuple[BatchMember | None, bool]:
        """Return the batch's image that a file has, and whether the file is in that image's place."""
        member = self.members.get(entry.stem or "")
        if member is not None and is_file_of(image, member.record):
            return member, True
        same = self._by_pixels.get(image.digest) or (
            self._by_file.get(image.file_hash) if image.is_lossy else None
        )
        if not same:
            return None, False
        return next((item for item in same if item.stem not in self.found), same[0]), entry.is_row

    @cached_property
    def _by_pixels(self) -> dict[bytes, list[BatchMember]]:
        found: dict[bytes, list[BatchMember]] = {}
        for member in self.members.values():
            found.setdefault(member.record.pixel_hash, []).append(member)
        return found

    @cached_property
    def _by_file(self) -> dict[bytes, list[BatchMember]]:
        return {member.record.file_hash: [member] for member in self.members.values()}

    @cached_property
    def _announced(self) -> set[str | None]:
        """The images whose row names a missing file. `check_labels` compares those rows.

        `fetch` writes a row before it knows the file's format, so a killed run may leave the wrong suffix.
        """
        paths = (path for path, row in self.contents.tables.untied if row.table is self._table)
        rows = Counter(stem_of(path) for path in paths if posixpath.splitext(path)[1] in IMAGE_SUFFIXES)
        return {stem for stem, count in rows.items() if count == 1}

    def _take(self, entry: Entry, image: AuditedImage) -> Match | None:
        member, is_in_place = self._member_of(entry, image)
        if member is None:
            if (entry.is_hidden or entry.is_packed) and image.file_hash in self._chart_hashes:
                self.contents.not_checked[entry.name] = "it is a copy of a chart"
            else:
                self.strays.append(
                    Stray(name=entry.name, problem=ImageProblem.FOREIGN, text=NOT_IN_BATCH, image=image)
                )
            return None
        needs_row = is_in_place and not entry.is_packed
        if member.stem in self._announced and image.file_hash == member.record.file_hash:
            needs_row = False
        changed = self._compare(member, entry.rows, needs_row=needs_row)
        if member.stem not in self.found:
            self.found.add(member.stem)
            return Match(
                member=member,
                name=entry.name,
                image=image,
                is_in_place=is_in_place,
                changed=changed,
                read=entry.read,
            )
        if image.further_data is not None:
            self.further_data[entry.name] = image.further_data
        if changed:
            text = f"its labels were changed: {changed}"
            self.strays.append(
                Stray(name=entry.name, problem=ImageProblem.RELABELLED, text=text, image=image)
            )
        elif not (self._subset or entry.is_hidden or entry.is_packed):
            self.strays.append(
                Stray(name=entry.name, problem=ImageProblem.MISPLACED, text=moved(member), image=image)
            )
        return None

    @cached_property
    def _chart_hashes(self) -> set[bytes]:
        try:
            return {sha256(self.contents.read(name)) for name in self.contents.charts}
        except FileRejected:
            return set()

    def _note_undecoded(self, entry: Entry, error: UsageError | None) -> None:
        if error is None:
            self.strays.append(Stray(name=entry.name, problem=ImageProblem.FOREIGN, text=OTHER_FORMAT))
        elif entry.is_hidden and not _is_among_images(entry.name):
            self.contents.not_checked[entry.name] = "it is a damaged image"
        else:
            self.strays.append(Stray(name=entry.name, problem=ImageProblem.UNREADABLE, text="", error=error))

    def _note_unknown_files(self) -> None:
        """Among the images, a file that is not known to be harmless is foreign."""
        for name in [name for name in self.contents.not_checked if _is_among_images(name)]:
            remark = (
                self.contents.not_checked.pop(name) or "it is neither an image of the batch nor plain text"
            )
            text = f"this file does not belong in {IMAGES}/: {remark}"
            self.strays.append(Stray(name=name, problem=ImageProblem.FOREIGN, text=text))

    def _compare(self, member: BatchMember, rows: Sequence[LabelRow], *, needs_row: bool) -> str:
        fit = self._labels.compare(rows, self._chain.parts[member.part], member.record, member.stem)
        if len(rows) != 1:
            own = Counter(row.table for row in rows)[self._table] if self._table is not None else 1
            if own > 1 or (not rows and own == 0 and needs_row and not self._subset):
                fit.differences = "it has more than one row" if own else "it has no row"
        # Deleting the hashes, or one of their columns, must not hide a change in a table that facechain wrote.
        self._obstacles |= {text: None for table, text in fit.obstacles if table.is_loaded}
        self._labels.note(member.stem, rows, fit)
        return fit.differences

    async def find_published_labels(self, client: NodeApi | None) -> None:
        """Ask the node for the published labels that the data set lacks. Call it before `matches`."""
        for part, labels in self._chain.parts.items():
            await self._labels.find_published(client, part.id, labels.published)

    def lacks_published_labels(self, labels: LabelCheck) -> bool:
        """Return whether the folder lacks the labels that the author has published.

        The labels may be in the folder's table or in their own file. Nodes delete them when an image of the
        batch is erased, so the result is False after an erasure.
        """
        if self._chain.published is None or any(part.erased for part in self._chain.parts):
            return False
        return not self._labels.has_published(self._chain.published, labels)

    def causes(self) -> dict[str, str]:
        """Return why each foreign, unreadable or unchecked file is so, as far as that is known."""
        found = self.contents.remarks()
        for stray in self.strays:
            if stray.problem is ImageProblem.FOREIGN and stray.image is not None:
                found[stray.name] = why_foreign(stray.image)
            elif stray.problem in {ImageProblem.FOREIGN, ImageProblem.UNREADABLE}:
                found[stray.name] = self.contents.cause_of(stray.name, stray.error or stray.text)
        return found

    def check_labels(self) -> LabelCheck:
        """Compare the rows that name no file with the images that they are named after, and return all findings."""
        tables = self.contents.tables
        foreign: dict[str, list[str]] = {}
        not_compared = []
        for path, row in tables.untied:
            stem, suffix = posixpath.splitext(posixpath.basename(path.replace("\\", "/")))
            if stem in self.members and suffix.lower() in IMAGE_SUFFIXES:
                self._compare(self.members[stem], [row], needs_row=False)
            elif row.table.is_loaded:
                foreign.setdefault(row.table.name, []).append(f"{path:.80}")
            else:
                not_compared.append(row.table.name)
        is_malformed = METADATA_FILE in tables.unusable and METADATA_FILE not in tables.undecodable
        problems = [tables.unusable.pop(METADATA_FILE)] if is_malformed else []
        problems += self._obstacles
        problems += (
            f"{name} lists files that are not in the batch: {join_names(paths)}"
            for name, paths in foreign.items()
        )
        has_table = self._labels.has_rows or METADATA_FILE in self.contents.names or bool(tables.undecodable)
        return self._labels.result(
            problems=problems, not_compared=not_compared, is_missing=self._chain.needs_table and not has_table
        )


def why_foreign(image: AuditedImage) -> str:
    """Say why an image that looks right to a user may not be a registered one."""
    return _LOSSY if image.is_lossy else _OTHER_PIXELS


def moved(member: BatchMember) -> str:
    """Say that a file has an image of the batch in another place than its own."""
    return f"this is the batch's image {member.stem} under another name"


def _is_among_images(name: str) -> bool:
    return name.startswith(f"{IMAGES}/")
