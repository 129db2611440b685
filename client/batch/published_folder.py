"""Reads a folder that is published as it is: its images become the batch, and a file list names every file."""

import os
import posixpath
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import joined
from facechain.media.dataset.attachment_contents import why_not_attached
from facechain.media.dataset.attachments import ATTACHMENT_BYTES_MAX, RecordedFile, pieces_of
from facechain.media.dataset.file_list import (
    FILES_MAX,
    LIST_BYTES_MAX,
    FileList,
    ListedFile,
    encode_list,
    shard_holding,
)
from facechain.media.dataset.layout import STAGE_FILE, find_batches
from facechain.media.dataset.secret_files import OwnSecrets, SecretSearch, revealed_digests
from facechain.media.dataset.shards import ShardForm
from facechain.media.files.generator_file import GENERATOR_BYTES_MIN
from facechain.media.files.generator_verdict import VerdictSearch
from facechain.media.files.image_finder import is_image, join_names
from facechain.media.files.listed_paths import (
    clashing,
    illegal_on_windows,
    is_own_name,
    paths_matching,
    why_unsafe,
    with_folders,
)
from facechain.media.files.report_label import LABEL_END_BYTES
from facechain.system.errors import FileRejected, MissingPackageError
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import FolderSource, Source, ZipSource, check_size, unreadable

from .batch_reader import BatchFolder, read_plain_images
from .batch_rejection import BatchRejected
from .open_folder_or_archive import open_tree
from .private_content import PrivateContent, in_archive, in_attached_generator, in_attachment, in_report
from .secret_checks import check_no_sheet, possible_sheets, refuse_files
from .sharded_folder import ShardedFolder, find_shards, open_shards


def read_published_folder(
    path: Path,
    attach: Sequence[str],
    on_progress: Callable[[str, int, int], None],
    *,
    skip_damaged: bool,
    register: Sequence[str] = (),
    upload: bool = True,
    own_secrets: OwnSecrets | None = None,
    earlier: FileList | None = None,
) -> BatchFolder:
    """Read and check a folder, and return its batch with the file list.

    Images that match `attach` become attachments. If `register` has patterns, images that match none of them
    become attachments too. If `upload` is False, the folder may have shards, and the images inside them are
    registered like its other images. Without `register`, what the `earlier` version attached stays attached.

    Raises:
        BatchRejected: the batch is invalid, or a path or an attachment must not be published.
    """
    with open_tree(path) as tree, ExitStack() as stack:
        _check_not_produced(path, tree)
        own, withheld = tuple(filter(is_own_name, tree.names)), _revealing_files(tree)
        names = sorted(set(tree.names).difference(own, withheld))
        _check_paths(path, names)
        plain = [name for name in names if not is_image(tree, name)]
        found = {} if upload else find_shards(tree, plain)
        sharded = stack.enter_context(
            open_shards(path, tree, found, partial(on_progress, "list shards"), own_secrets)
        )
        _check_shards(path, sharded)
        source, packed = sharded if sharded.shards else tree, sharded.packed
        chosen = attached_names(path, source, [*names, *packed], attach=attach, register=register)
        digests = _hash_shards(tree, sharded.shards, partial(on_progress, "hash shards"))
        if earlier is not None and not register:
            images = {*names, *packed}.difference(plain)
            chosen |= _still_attached(earlier, images, digests, partial(_digest_if_sized, tree, packed))
        attached = sorted(chosen.union(plain).difference(packed, sharded.shards))
        with _advising_on_shards(tree, plain if upload else ()):
            digests |= _hash_attachments(tree, attached, sharded.secrets, partial(on_progress, "attach"))
        beside = frozenset((*own, *withheld, *plain, *chosen, *sharded.own_files))
        batch = _read_images(path, source, beside, partial(on_progress, "read"), skip_damaged=skip_damaged)
        check_no_sheet(
            source, sorted({*possible_sheets(batch), *chosen.intersection(packed)}), sharded.secrets
        )
        digests.update(zip(batch.names, batch.records.file_hashes(), strict=True))
        names = [name for name in names if name in digests]
        content = PrivateContent.of_all([batch.content, *_private_content(path, tree, attached, digests)])
        listed = encode_list(_listed_files(tree, sharded, digests, beside))
        check_size(len(listed), LIST_BYTES_MAX, f"the file list of {path}", BatchRejected)
        return replace(
            batch,
            file_list=listed,
            unregistered_in_shards=tuple(sorted(chosen.intersection(packed))),
            left_out=(*batch.left_out, *own, *withheld),
            content=content,
            warnings=(*batch.warnings, *_warnings(path, names, withheld), *_shard_warnings(sharded)),
        )


def _still_attached(
    earlier: FileList,
    names: Iterable[str],
    shards: Mapping[str, bytes],
    digest_of: Callable[[str, set[int]], bytes | None],
) -> set[str]:
    """Return those of `names` that the version with the file list `earlier` attached, or would have attached.

    They have the path or the bytes of an attachment, are unlisted in an unchanged shard, or are new in a folder
    without any registered image. `shards` has the hashes of the new version's shards. `digest_of` hashes a file, but
    only if it has one of the given sizes.
    """
    lines = list(earlier.lines())
    registered = {file.path: file.digest for file in lines if file.is_image}
    known, with_faces = {"", *with_folders(file.path for file in lines)}, {"", *with_folders(registered)}
    faces = set(registered.values())
    attached = {
        file.digest: file.size_bytes for file in lines if file.is_attachment and file.digest not in faces
    }
    sizes, before = set(attached.values()), {file.digest for file in lines if file.is_shard}
    unchanged = {name for name, digest in shards.items() if digest in before and name in known}

    def is_attached(name: str) -> bool:
        nearest = name
        while nearest not in known:
            nearest = posixpath.dirname(nearest)
        if nearest not in with_faces:
            return True
        if shard_holding(name, unchanged) is not None:
            return name not in registered
        return digest_of(name, sizes) in attached

    return set(filter(is_attached, names))


def _digest_if_sized(
    tree: FolderSource | ZipSource, packed: Collection[str], name: str, sizes: Collection[int]
) -> bytes | None:
    """Return a file's hash if it has one of these sizes, and is not inside a shard."""
    if name in packed or _size_of(tree, name) not in sizes:
        return None
    with tree.open(name) as file:
        return RecordedFile.of_pieces(pieces_of(file)).digest


def _revealing_files(tree: FolderSource | ZipSource) -> list[str]:
    """Return the older records and reports that have the plain digest of faces which may be private.

    Only a stage file shows that a digest is not that of the generator's training data. Files such as
    `evaluation.json` are therefore found only if the folder also has a stage file with the same digest.
    """

    def content(name: str) -> bytes:
        return tree.read(name) if _size_of(tree, name) <= MAX_FILE_BYTES else b""

    stage_files = (name for name in tree.names if name.rpartition("/")[2] == STAGE_FILE)
    digests = [digest.encode() for name in stage_files for digest in revealed_digests(content(name))]
    records = (name for name in tree.names if digests and name.endswith((".json", ".html")))
    return [name for name in records if any(map(content(name).__contains__, digests))]


def _read_images(
    path: Path,
    source: Source,
    beside: frozenset[str],
    on_progress: Callable[[int, int], None],
    *,
    skip_damaged: bool,
) -> BatchFolder:
    batch = read_plain_images(path, source, on_progress, skip_damaged=skip_damaged, beside=beside)
    if batch.damaged and not skip_damaged:  # other batches leave out such a GIF by themselves
        raise BatchRejected(
            join_names([item.message for item in batch.damaged]),
            advice="publish the file with --attach, or leave it out with --skip-damaged",
        )
    return batch


def _listed_files(
    tree: FolderSource | ZipSource, sharded: ShardedFolder, digests: dict[str, bytes], beside: frozenset[str]
) -> Iterator[ListedFile]:
    """Yield the entries of the file list, sorted by path. This empties `digests`, to save memory."""
    for name in sorted(digests):
        is_packed = name in sharded.packed
        size_bytes = sharded.packed[name] if is_packed else _size_of(tree, name)
        yield ListedFile(
            name, digests.pop(name), size_bytes, name not in beside, name in sharded.shards, is_packed
        )


def _check_shards(path: Path, sharded: ShardedFolder) -> None:
    for name, archive in sharded.archives.items():
        _check_not_produced(path / name, archive)
    _check_paths(path, list(sharded.packed))
    if len(sharded.names) > FILES_MAX:
        raise BatchRejected(
            f"{path} has more than {FILES_MAX:,} files and images", advice="split it into smaller batches"
        )


@contextmanager
def _advising_on_shards(tree: FolderSource | ZipSource, names: Sequence[str]) -> Iterator[None]:
    """Add advice on publishing shards to a BatchRejected that the `with` block raises.

    The advice is added only if one of `names` looks like a shard.
    """
    try:
        yield
    except BatchRejected as error:
        if find_shards(tree, names):
            advice = (
                "nodes do not store shards; if you host the data set elsewhere, add --no-objects to publish "
                "them as they are"
            )
            error.advice = joined("; ", advice_of(error), advice)
        raise


def _hash_shards(
    tree: FolderSource | ZipSource, names: Collection[str], on_progress: Callable[[int, int], None]
) -> dict[str, bytes]:
    digests = {}
    for done, name in enumerate(names, 1):
        with tree.open(name) as file:
            digests[name] = RecordedFile.of_pieces(pieces_of(file)).digest
        on_progress(done, len(names))
    return digests


def _shard_warnings(sharded: ShardedFolder) -> Iterator[str]:
    if opaque := [name for name, form in sharded.shards.items() if form is ShardForm.OPAQUE]:
        yield (
            "these RecordIO or LMDB files are not opened, and only their hashes are signed, so the images in "
            f"them are not registered: {join_names(opaque)}"
        )


def _check_not_produced(path: Path, source: Source) -> None:
    if any(batch.is_produced and batch.is_certain for batch in find_batches(source)):
        raise BatchRejected(
            f"{path} contains a batch from `facechain produce`, whose own files may include private labels and seeds",
            advice="submit that batch without --publish-folder; to publish its labels, use `produce --publish-labels`",
        )


def _check_paths(path: Path, names: Sequence[str]) -> None:
    if unsafe := [f"{name!r} {reason}" for name in names if (reason := why_unsafe(name))]:
        raise BatchRejected(
            f"{path} has paths that cannot be published: {join_names(unsafe)}", advice="rename them"
        )


def attached_names(
    path: Path, source: Source, names: Sequence[str], *, attach: Sequence[str], register: Sequence[str]
) -> set[str]:
    """Return the files that the patterns `attach` and `register` exclude from registration."""
    attached = matching_names(path, names, attach)
    if not register:
        return attached
    registered = matching_names(path, names, register, option="--register")
    return attached.union(name for name in names if name not in registered and is_image(source, name))


def matching_names(
    path: Path, names: Sequence[str], patterns: Sequence[str], *, option: str = "--attach"
) -> set[str]:
    """Return the files that match any pattern, or are inside a folder that does, at any depth."""
    found: set[str] = set()
    for pattern in patterns:
        if not (matches := paths_matching(names, pattern)):
            raise BatchRejected(
                f"{option} {pattern!r} does not match any file in {path}",
                advice="specify a path inside that folder, in quotes, such as 'masks' or '*_seg.png'",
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
    source: FolderSource | ZipSource,
    names: Sequence[str],
    secrets: SecretSearch,
    on_progress: Callable[[int, int], None],
) -> dict[str, bytes]:
    for name in names:
        check_size(_size_of(source, name), ATTACHMENT_BYTES_MAX, source.describe(name), BatchRejected)
    digests, refused = dict[str, bytes](), list[str]()
    for done, name in enumerate(names, 1):
        with source.open(name) as file:
            try:
                reason = why_not_attached(name, file, secrets)
            except (FileRejected, MissingPackageError) as error:
                reason = "; ".join(
                    filter(None, (f"it cannot be checked for images: {error.message}", error.advice))
                )
            if reason is not None:
                refused.append(f"{source.describe(name)} ({reason})")
            file.seek(0)
            digests[name] = RecordedFile.of_pieces(pieces_of(file)).digest
        on_progress(done, len(names))
    refuse_files(refused)
    return digests


def _private_content(
    path: Path, source: FolderSource | ZipSource, attached: Sequence[str], digests: Mapping[str, bytes]
) -> Iterator[PrivateContent]:
    """Examine the attached images, generators, stage files, reports and `.xmp` files, and the files inside attached archives."""
    from facechain.media.marks.facts.sensitive_metadata import is_sidecar
    from facechain.media.marks.origin_label import read_origin_label

    search = VerdictSearch(source)
    for name in attached:
        size_bytes = _size_of(source, name)
        if not (is_sidecar(name) or name.endswith(STAGE_FILE) or is_image(source, name)):
            with source.open(name) as file:
                yield in_report(source.describe(name), file.read(LABEL_END_BYTES))
                file.seek(0)
                yield in_archive(source.describe(name), file)
            if size_bytes >= GENERATOR_BYTES_MIN:
                with source.open(name) as file:
                    yield in_attached_generator(source.describe(name), digests[name], file)
        elif size_bytes <= MAX_FILE_BYTES:
            shown, data = source.describe(name), source.read(name)
            if (label := read_origin_label(data)) is not None and label.is_anonymized:
                raise BatchRejected(
                    f"{shown} is an anonymised photograph, which cannot be published",
                    advice="move it out of the folder",
                )
            yield in_attachment(shown, data, search.of_member(path, name))


def _warnings(path: Path, names: Sequence[str], withheld: Sequence[str]) -> Iterator[str]:
    for text, found in (
        (
            "these files are left out, because they contain the plain digest of faces that may be private",
            withheld,
        ),
        (
            "Windows does not allow these names, so Windows users will not get these files",
            illegal_on_windows(names),
        ),
        (
            "these names count as duplicates on Windows or macOS, so users of those systems will get only one file for each name",
            clashing(names),
        ),
        ("these folders are left out because they contain no files to publish", _empty_folders(path, names)),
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
