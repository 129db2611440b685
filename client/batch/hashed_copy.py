"""Opens a copy of a registered batch, and finds its files by their hashes, whatever they are called.

The copy is a folder or zip archive that was fetched, or the one that its author submitted. The author's own folder
has no file list, so this module can also write that list again.
"""

import io
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from itertools import product
from pathlib import Path
from typing import IO

from facechain.media.dataset.attachments import RecordedFile, pieces_of
from facechain.media.dataset.file_list import ListedFile, encode_list
from facechain.media.dataset.layout import REGISTRATION_FILE
from facechain.media.dataset.registration_file import FILE_BYTES_MAX, FolderRegistration, parse_registration
from facechain.media.files.image_finder import is_folder_or_archive, is_image
from facechain.media.files.listed_paths import OWN_REGISTRATION, is_own_name
from facechain.media.formats.identification import format_of
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import HEAD_BYTES, FolderSource, Source, ZipSource

from .batch_rejection import BatchRejected
from .decode_and_hash import examine_names
from .open_folder_or_archive import open_source, open_tree
from .published_folder import attached_names


@contextmanager
def open_copy(path: Path, on_progress: Callable[[int, int], None]) -> Iterator[HashedCopy]:
    """Hash every file of a folder, a zip archive or a single image. Raises BatchRejected."""
    copy = HashedCopy(path)
    with ExitStack() as stack:
        if path.is_dir():
            # A link cannot lead to a file that is private, because only files with a signed hash are ever sent.
            copy.add_tree(FolderSource(path, follow_links=True, error=BatchRejected), on_progress)
        elif is_folder_or_archive(path):
            copy.add_tree(stack.enter_context(open_tree(path)), on_progress)
        else:
            copy.add_images(stack.enter_context(open_source(path)))
        if copy.has_inner_archives:
            with suppress(BatchRejected):  # a published folder may have attached any archive
                copy.add_images(stack.enter_context(open_source(path, keep_broken=True)))
        yield copy


class HashedCopy:
    """The files of a folder or archive, by hash. The methods that read files block."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.images: set[bytes] = set()
        """The hashes of the files that begin like an image."""
        self.unreadable: list[str] = []
        self._tree: FolderSource | ZipSource | None = None
        self._files: dict[str, ListedFile] = {}
        self._places: dict[bytes, tuple[Source, str]] = {}
        self._damaged: dict[str, bool] = {}

    def add_tree(self, tree: FolderSource | ZipSource, on_progress: Callable[[int, int], None]) -> None:
        """Hash the files of a folder or archive. Nested archives are hashed as files, and not opened."""
        self._tree = tree
        for done, name in enumerate(sorted(tree.names), 1):
            try:
                with tree.open(name) as stream:
                    is_encoded_image = format_of(stream.read(HEAD_BYTES)) is not None
                    stream.seek(0)
                    content = RecordedFile.of_pieces(pieces_of(stream))
            except FileRejected:
                self.unreadable.append(name)
            else:
                self._files[name] = ListedFile(name, content.digest, content.size_bytes, is_encoded_image)
                self._add(tree, name, content.digest, is_image=is_encoded_image)
            on_progress(done, len(tree.names))

    def add_images(self, source: Source) -> None:
        """Hash the images of `source` that `add_tree` has not added, such as those in nested archives."""
        for name in source.names:
            with suppress(FileRejected):
                if name not in self._files and format_of(source.head(name)) is not None:
                    self._add(source, name, RecordedFile.of(source.read(name)).digest, is_image=True)

    def _add(self, source: Source, name: str, digest: bytes, *, is_image: bool) -> None:
        self._places.setdefault(digest, (source, name))
        if is_image:
            self.images.add(digest)

    @property
    def has_inner_archives(self) -> bool:
        return any(name.lower().endswith(".zip") for name in self._files)

    @property
    def hashes(self) -> Collection[bytes]:
        return self._places.keys()

    def name_of(self, digest: bytes) -> str:
        return self._places[digest][1]

    def open(self, digest: bytes) -> AbstractContextManager[IO[bytes]]:
        """Open the file that had this hash when the copy was read."""
        source, name = self._places[digest]
        if self._tree is not None and source is self._tree:
            return self._tree.open(name)
        return io.BytesIO(source.read(name))

    def read_images(self, wanted: Iterable[bytes]) -> Iterator[tuple[bytes, str, bytes]]:
        """Yield the hash, name and bytes of each wanted file that the copy has, unless it has changed meanwhile."""
        for digest in filter(self._places.__contains__, wanted):
            source, name = self._places[digest]
            with suppress(FileRejected):
                if RecordedFile.of(data := source.read(name)).digest == digest:
                    yield digest, name, data

    def registrations(self) -> Iterator[FolderRegistration]:
        """Yield the parsed registration files of the copy. Damaged files are skipped."""
        for file in self._named(REGISTRATION_FILE, OWN_REGISTRATION):
            with suppress(FileRejected), self.open(file.digest) as stream:
                text = stream.read(FILE_BYTES_MAX).decode(errors="replace").removeprefix("\ufeff")
                if (found := parse_registration(text, file.path)) is not None:
                    yield found

    def recorded_text(self, recorded: RecordedFile, name: str) -> bytes | None:
        """Return the original bytes of a text file that the batch records, or None if the copy lacks it.

        If no file has the recorded hash, files called `name` are tried, because their line endings may have
        been converted to those of Windows.
        """
        hashes = [file.digest for file in self._named(name)]
        for digest in [recorded.digest] if recorded.digest in self._places else hashes:
            with suppress(FileRejected), self.open(digest) as stream:
                if (data := recorded.original(stream.read(2 * recorded.size_bytes + 1))) is not None:
                    return data
        return None

    def _named(self, *names: str) -> Iterator[ListedFile]:
        return (file for path, file in self._files.items() if path.rpartition("/")[2] in names)

    def rebuilt_list(
        self,
        recorded: RecordedFile,
        registered: Sequence[bytes],
        attach: Sequence[str] = (),
        register: Sequence[str] = (),
    ) -> bytes | None:
        """Rebuild the file list that `submit --publish-folder` made of this folder.

        Return None if the folder has changed since then. The options of the submission are unknown, so every
        list that they could have produced is compared with the `recorded` hash.

        `registered` has the file hash of each record. `attach` and `register` are the author's patterns, if
        known.
        """
        counts = Counter(registered)
        if self._tree is None:
            return None
        attached = attached_names(self.path, self._tree, list(self._files), attach=attach, register=register)
        for keeps_damaged, prefix, step in product((True, False), self._prefixes, (1, -1)):
            files = [
                file
                for path, file in self._files.items()
                if not is_own_name(path.removeprefix(prefix))
                and (keeps_damaged or path in attached or not self._is_damaged(file, counts))
            ]
            # If equal files are partly registered and partly attached, the first or the last ones are the images.
            images = _first_of_each([file for file in files[::step] if file.path not in attached], counts)
            data = encode_list(
                file._replace(path=file.path.removeprefix(prefix), is_image=file.path in images)
                for file in files
            )
            if RecordedFile.of(data) == recorded:
                return data
        return None

    @property
    def _prefixes(self) -> list[str]:
        """Return the path prefixes to try removing: "", and the top-level folder if it holds all files."""
        tops = {"".join(path.partition("/")[:2]) for path in self._files}
        return ["", *(top for top in tops if len(tops) == 1 and top.endswith("/"))]

    def _is_damaged(self, file: ListedFile, registered: Collection[bytes]) -> bool:
        """Return whether --skip-damaged would have left a file out."""
        if self._tree is None or file.digest in registered:
            return False
        if file.path not in self._damaged:
            found = examine_names(self._tree, [file.path]) if is_image(self._tree, file.path) else []
            self._damaged[file.path] = any(isinstance(item, BatchRejected) for item in found)
        return self._damaged[file.path]


def _first_of_each(files: Sequence[ListedFile], counts: Counter[bytes]) -> set[str]:
    """Return the paths of the first `counts[digest]` files with each hash."""
    left, paths = counts.copy(), set[str]()
    for file in files:
        if left[file.digest]:
            left[file.digest] -= 1
            paths.add(file.path)
    return paths
