"""Matches the files of a folder with the file list that its author signed.

Every file must have its listed path and bytes. An image must also have its registered pixels. An attachment
is only hashed: whatever its name, it is never read as a card, a table, an archive or an image. A shard is a
file that packs many images, such as an archive or a table. It is hashed, and the listed images in it are
checked like ordinary image files.
"""

import re
import unicodedata
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_list
from facechain.client.base.errors import CheckFailedError, NotFoundError, RefusedError, UsageError
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import RecordedFile, pieces_of, recorded_list
from facechain.media.dataset.file_kinds import FileKind, kind_of
from facechain.media.dataset.file_list import LIST_BYTES_MAX, FileList, ListedFile, shard_holding
from facechain.media.dataset.reader import Contents, Entry
from facechain.media.dataset.shards import ShardForm, images_in_shard, shard_form
from facechain.media.files.listed_paths import OWN_CHECKSUMS, OWN_FILES, OWN_LIST, PATH_BYTES_MAX
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.media.verdict.record_match import is_file_of
from facechain.system.errors import FileRejected
from facechain.system.files.file_names import is_junk_file, is_system_file
from facechain.system.files.file_sources import HEAD_BYTES
from facechain.system.files.unreadable_forms import POINTER, why_unreadable

from .claimed_batch import is_misnamed
from .file_matching import Match, Stray
from .image_stream import hash_entries

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch

    from .results import BatchAudit

NOT_EXACT: Final = "it uses the author's own paths and files"

_CHANGED: Final = "this file is not the one that the author listed"
_ADDED: Final = "this file is not on the author's list"
_MISSING: Final = "this attachment is missing from the folder"
_MISSING_SHARD: Final = "this shard is missing from the folder"
_LACKS_IMAGES: Final = "this is the listed shard, but it lacks images that the list has in it"
_OTHER_PIXELS: Final = "this is the listed file, but it does not have the registered pixels"
_HIDDEN_IMAGE: Final = "it is a hidden copy of a listed image, which some loaders will read"
_BOOKKEEPING: Final = re.compile(
    r"\.gitattributes|\.cache/huggingface/(?:\.gitignore|CACHEDIR\.TAG|.*\.(?:lock|metadata))", re.DOTALL
)
"""Matches the files that the Hugging Face Hub and its client add to every copy of a folder."""


async def open_list_matcher(
    contents: Contents, batch: RegisteredBatch, client: NodeApi | None, *, subset: bool
) -> ListMatcher:
    """Verify a folder's file list against the batch, and return a matcher for that list.

    If the folder has no file list, the list is downloaded from the node.

    Raises:
        CheckFailedError: the list is missing, changed or invalid.
    """
    name, data = contents.subject_prefix + OWN_LIST, None
    if (recorded := recorded_list(batch.provenance)) is None:
        raise CheckFailedError(f"{contents.path} claims to have a file list, but its batch does not have one")
    try:
        if OWN_LIST in contents.names:
            data = await in_thread(lambda: recorded.original(contents.read(OWN_LIST, LIST_BYTES_MAX)))
        elif client is not None:
            with suppress(NotFoundError, RefusedError):
                data = await download_list(client, batch.parts[0].id, recorded)
        if data is not None:
            return await in_thread(partial(ListMatcher, contents, batch, FileList.of(data), subset=subset))
    except FileRejected as error:
        raise CheckFailedError(f"{name} cannot be used: {error.message}", advice=advice_of(error)) from error
    if _is_pointer(contents, OWN_LIST):
        raise UsageError(f"{name}: {POINTER}")
    fault = "is not the file list that the author signed" if OWN_LIST in contents.names else "is missing"
    raise CheckFailedError(f"{name} {fault}", advice="fetch the batch into that folder again")


class ListMatcher:
    """Matches a folder's files with its file list. `BatchMatcher` handles batch folders without a list."""

    def __init__(self, contents: Contents, batch: RegisteredBatch, files: FileList, *, subset: bool) -> None:
        """Prepare the comparison. If `subset` is set, missing, moved and copied files are allowed."""
        self.contents, self._batch, self._files, self._subset = contents, batch, files, subset
        paths = files.paths_in(batch)
        self.members = {member.stem: member for member in batch.images()}
        self._paths = dict(zip(self.members, paths, strict=True))
        self._spellings = _other_spellings(files, contents.names)
        self._shards = {file.path: file for file in files.shards()}
        self._packed: dict[str, dict[str, str]] = {path: {} for path in self._shards}
        """For each shard, a mapping from an image's name inside the shard to its stem."""
        self._loose: dict[str, str] = {}
        for stem, path in self._paths.items():
            if self._shards and (shard := shard_holding(path, self._shards)) is not None:
                self._packed[shard][path[len(shard) + 1 :]] = stem
            elif (name := self._name_of(path)) in contents.names:
                self._loose[stem] = name
        here = (stems for shard, stems in self._packed.items() if self._name_of(shard) in contents.names)
        packed = {stem: self._paths[stem] for stems in here for stem in stems.values()}
        self.places = self._loose | packed if packed else self._loose
        self._intact_shards = self._unregistered = 0
        self._not_looked_into: list[str] = []
        self._strangers: dict[bytes, str] | None = None
        """The names of the files that are not on the list, by hash. Computed only if a shard is missing."""
        self.found: set[str] = set()
        """The stems of the images that are accounted for, and so are not reported as missing."""
        self.strays: list[Stray] = []
        self._causes: dict[str, str] = {}
        self._attachments = self._elsewhere = 0
        contents.images = list(self.places.values())

    def path_of(self, member: BatchMember) -> str:
        return self._paths[member.stem]

    def _name_of(self, path: str) -> str:
        """Return the name that a listed path has in the folder."""
        return self._spellings.get(path, path)

    def matches(self) -> Iterator[Match]:
        """Yield a match for each image in the folder, and compare all other files with the list.

        Moved images are found too. Advancing the iterator does blocking I/O.
        """
        yield from self._match_images(self._entries(self._loose))
        unlisted = set(self.contents.names).difference(OWN_FILES, self._loose.values())
        yield from self._match_images(self._entries_in_shards(unlisted))
        absent = self._match_attachments(unlisted)
        yield from self._match_images(self._entries(self._match_unlisted(unlisted, absent)))
        if absent and not self._subset:
            gone = {
                item.record.file_hash for item in self.members.values() if item.is_withdrawn or item.is_erased
            }
            for path in (path for digest, paths in absent.items() if digest not in gone for path in paths):
                self._note(path, ImageProblem.MISSING, _MISSING)
        if OWN_CHECKSUMS in self.contents.names and not self._are_checksums_listed():
            self._note(
                OWN_CHECKSUMS,
                ImageProblem.CHANGED,
                "its lines are not those of the file list; fetch again",
            )

    def _entries(self, names: dict[str, str]) -> Iterator[tuple[str, Entry]]:
        return (
            (stem, Entry(name=name, read=partial(self.contents.read, name))) for stem, name in names.items()
        )

    def _entries_in_shards(self, unlisted: set[str]) -> Iterator[tuple[str, Entry]]:
        """Check each shard against the list, and yield the stem and entry of each listed image in it.

        The shards that are found are removed from `unlisted`.
        """
        for path, shard in self._shards.items():
            name: str | None = self._name_of(path)
            if name not in unlisted:
                name = self._moved_shard(shard, unlisted)
            if name is None:
                if not self._subset:
                    self._note_missing_shard(path)
                continue
            unlisted.remove(name)
            if is_intact := self._hash(name) == shard.digest:
                self._intact_shards += 1
            else:
                self._note(name, ImageProblem.CHANGED, _CHANGED)
            try:
                yield from self._entries_in(name, path, is_intact=is_intact)
            except FileRejected as error:
                self._causes.setdefault(name, self.contents.cause_of(name, error))
                if is_intact:
                    self._note(name, ImageProblem.UNREADABLE, error.message)

    def _note_missing_shard(self, path: str) -> None:
        """Report a missing shard once, instead of reporting each of its images.

        Thousands of image names would otherwise hide the other missing files.
        """
        self._note(path, ImageProblem.MISSING, _MISSING_SHARD)
        inside = (self.members[stem] for stem in self._packed[path].values())
        self.found.update(item.stem for item in inside if not (item.is_withdrawn or item.is_erased))

    def _moved_shard(self, shard: ListedFile, names: set[str]) -> str | None:
        """Return the name of a shard that has left its place, and report the move."""
        if self._strangers is None:
            listed = {self._name_of(file.path) for file in self._files}
            others = sorted(name for name in names - listed if not is_system_file(name))
            self._strangers = {self._hash(name): name for name in others}
        if (name := self._strangers.pop(shard.digest, None)) is not None:
            self._note_moved(name, shard.path, is_image=False)
        return name

    def _entries_in(self, name: str, path: str, *, is_intact: bool) -> Iterator[tuple[str, Entry]]:
        """Yield the listed images of the shard that has this `name` in the folder, and this `path` in the list."""
        with self.contents.open(name) as file:
            form = shard_form(name, file)
        if form is None or form is ShardForm.OPAQUE:
            if is_intact:
                self._not_looked_into.append(name)
        else:
            what, open_file = self.contents.subject_prefix + name, partial(self.contents.open, name)
            for inside, data in images_in_shard(what, form, open_file):
                if (stem := self._packed[path].pop(inside, None)) is not None:
                    yield stem, Entry(name=f"{path}/{inside}", read=partial(bytes, data))
                else:
                    self._unregistered += 1
        if is_intact and self._packed[path]:
            self._note(name, ImageProblem.FOREIGN, _LACKS_IMAGES)
            self._causes[name] = _LACKS_IMAGES

    def _match_images(self, entries: Iterator[tuple[str, Entry]]) -> Iterator[Match]:
        stems: deque[str] = deque()

        def noted() -> Iterator[Entry]:
            for stem, entry in entries:
                stems.append(stem)
                yield entry

        for item in hash_entries(noted(), self.contents.subject_prefix):
            stem = stems.popleft()
            member, name, image = self.members[stem], item.entry.name, item.image
            self.found.add(stem)
            if image is not None:
                digest = image.file_hash
            else:
                digest = self._hash(name) if name in self.contents.names else sha256(item.entry.read())
            if digest != member.record.file_hash:
                self._note(name, ImageProblem.CHANGED, _CHANGED)
            elif image is None:
                self._note(name, ImageProblem.UNREADABLE, str(item.error))
                self._causes[name] = self.contents.cause_of(name, item.error)
            elif not is_file_of(image, member.record):
                self._note(name, ImageProblem.FOREIGN, _OTHER_PIXELS)
                self._causes[name] = _OTHER_PIXELS
            else:
                is_in_place = name == self._name_of(self._paths[stem])
                yield Match(
                    member=member,
                    name=name,
                    image=image.without_pixels(),
                    is_in_place=is_in_place,
                    changed="",
                    read=item.entry.read,
                )

    def _match_attachments(self, unlisted: set[str]) -> dict[bytes, list[str]]:
        """Check the attachments that are at their listed paths.

        Return the listed paths of the absent attachments, grouped by hash.
        """
        absent: dict[bytes, list[str]] = {}
        for file in self._files.attachments():
            name = self._name_of(file.path)
            if name not in unlisted:
                absent.setdefault(file.digest, []).append(file.path)
            elif self._hash(name) == file.digest:
                self._attachments += 1
            else:
                self._note(name, ImageProblem.CHANGED, _CHANGED)
            unlisted.discard(name)
        return absent

    def _match_unlisted(self, names: set[str], attachments: dict[bytes, list[str]]) -> dict[str, str]:
        """Report each file that is not at a listed path as either moved or added.

        Return the new names of the moved images, by stem. Moved attachments are removed from `attachments`.
        """
        digests = {
            name: self._hash(name)
            for name in sorted(names)
            if not is_system_file(name) or self._is_image(name)
        }
        others = (name for name in names if name not in digests)
        self.contents.not_checked |= {
            name: "" for name in others if not is_junk_file(name.rpartition("/")[2])
        }
        if not digests:
            return {}
        listed = set(digests.values()).intersection(file.digest for file in self._files.lines())
        images, moved = dict[bytes, list[str]](), dict[str, str]()
        for stem, member in self.members.items():
            if self._shards and shard_holding(self._paths[stem], self._shards) and not self._subset:
                continue  # a loose copy does not make up for a shard
            if stem not in self.places and stem not in self.found and member.record.file_hash in listed:
                images.setdefault(member.record.file_hash, []).append(stem)
        for name, digest in digests.items():
            if is_system_file(name) and digest in listed:
                # Git LFS keeps a copy of each file, under a name that no loader takes.
                if name.lower().endswith(tuple(IMAGE_SUFFIXES)):
                    self.contents.not_checked[name] = self._causes[name] = _HIDDEN_IMAGE
            elif images.get(digest):
                moved[stem := images[digest].pop()] = name
                self._note_moved(name, self._paths[stem], is_image=True)
            elif attachments.get(digest):
                self._attachments += 1
                self._note_moved(name, attachments[digest].pop(), is_image=False)
            elif self._subset and digest in listed:
                self._elsewhere += 1
            else:
                self._note(name, ImageProblem.ADDED, _ADDED)
        return moved

    def _note_moved(self, name: str, listed: str, *, is_image: bool) -> None:
        self._elsewhere += 1
        if not self._subset:
            self._causes[name] = f"it was moved from {listed}"
            if not is_image:
                self._note(name, ImageProblem.MISPLACED, self._causes[name])

    def _note(self, name: str, problem: ImageProblem, text: str) -> None:
        error = NotFoundError(text) if problem is ImageProblem.MISSING else None
        self.strays.append(Stray(name=name, problem=problem, text=text, error=error))
        if _is_pointer(self.contents, name):
            self._causes[name] = POINTER

    def _hash(self, name: str) -> bytes:
        try:
            with self.contents.open(name) as file:
                return RecordedFile.of_pieces(pieces_of(file)).digest
        except FileRejected as error:
            self._causes[name] = self.contents.cause_of(name, error)
            return b""

    def _is_image(self, name: str) -> bool:
        with suppress(FileRejected), self.contents.open(name) as file:
            return kind_of(name, file) in {FileKind.IMAGE, FileKind.OTHER_IMAGE}
        return False

    def _are_checksums_listed(self) -> bool:
        """Return whether the folder's `sha256sum` file has the lines of the file list, in the same order.

        A line may be missing only if its file is absent from the folder, withdrawn or erased.
        """
        gone = {
            item.record.file_hash for item in self.members.values() if item.is_withdrawn or item.is_erased
        }
        with suppress(FileRejected), self.contents.open(OWN_CHECKSUMS) as stream:
            lines = (
                line.replace(b"\r\n", b"\n")
                for line in iter(partial(stream.readline, 2 * PATH_BYTES_MAX), b"")
            )
            line = next(lines, None)
            for file in self._files:
                if line == file.checksum_line():
                    line = next(lines, None)
                elif self._name_of(file.path) in self.contents.names and file.digest not in gone:
                    return False
            return line is None
        return False

    def added_to(self, found: BatchAudit) -> BatchAudit:
        """Return the audit of the images, `found`, with the findings about the folder added."""
        return replace(
            found,
            folder=self.contents.path,
            attachments=self._attachments,
            not_at_signed_paths=self._elsewhere,
            shards=self._intact_shards,
            unregistered_in_shards=self._unregistered,
            not_looked_into=tuple(self._not_looked_into),
            hidden=self.contents.hidden,
            not_checked=self.contents.unchecked_files(closed := self.contents.closed_folders()),
            has_unknown_files=not all(map(_BOOKKEEPING.fullmatch, (*self.contents.not_checked, *closed))),
            causes=self._causes,
            is_misnamed=is_misnamed(self.contents, self._batch),
            why_not_exact=NOT_EXACT,
        )


def _other_spellings(files: FileList, names: Collection[str]) -> dict[str, str]:
    """Map listed paths to file names in the folder that differ only in Unicode normalisation.

    Copying a folder on a Mac can change how accents are encoded. A path is left out if the list or the folder
    has it in two encodings. Only the exact name matches then.
    """
    in_folder = _by_composed_form(names)
    listed = _by_composed_form(file.path for file in files) if in_folder else {}
    return {
        paths[0]: in_folder[form][0]
        for form, paths in listed.items()
        if len(paths) == 1 and len(in_folder.get(form, ())) == 1
    }


def _by_composed_form(paths: Iterable[str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for path in paths:
        if not path.isascii():
            found.setdefault(unicodedata.normalize("NFC", path), []).append(path)
    return found


def _is_pointer(contents: Contents, name: str) -> bool:
    if name in contents.names:
        with suppress(FileRejected), contents.open(name) as file:
            return why_unreadable(file.read(HEAD_BYTES)) == POINTER
    return False
