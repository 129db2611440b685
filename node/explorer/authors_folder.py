"""Prepares the README, the groups of files and the names of images that a batch's page shows for a published folder."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Self
from urllib.parse import urlencode

from facechain.consensus.audit.batch_versions import FILE_LIST_DETAIL
from facechain.consensus.payloads import ImageBatch
from facechain.media.dataset.file_list import ListedFile
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.batch_parts import stage_details
from facechain.node.api.views.batch_summary import BatchSummary
from facechain.node.api.views.served_folder import README_BYTES, ServedFolder, file_rule, served_folder
from facechain.node.image_store.due.file_rule import Holding
from facechain.node.image_store.storage.stored_list import FolderOverview
from facechain.system.errors import FileRejected

from .file_groups import FileGroup, groups_of
from .image_grid import is_published_file
from .readme_html import FileLink, readme_html, readme_opening, readme_paths, readme_plain_text
from .revocation_status import ImageStatuses
from .set_indexes import SMALL_IMAGES, PageIndexes

RECOUNT_MS: Final = 600_000
"""Thousands of attachments take seconds to look up, so what other batches withhold of them is noticed only this often."""
_HASH_IN_SET_BYTES: Final = 128

_FILE_BYTES: Final = 512
"""An estimate of the memory for one entry, apart from its path."""


def folder_view(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, data: Mapping[str, Any], indexes: PageIndexes
) -> dict[str, Any] | None:
    """Return the template values for a batch's published folder.

    Return None if the batch has no file list, and an empty dict if this node does not serve the list. `data`
    is the result of `data_set_view`. The path of a withheld file is not shown, because it may name a person.
    """
    if FILE_LIST_DETAIL not in dict(stage_details(snapshot, data["header"])):
        return None
    folder = served_folder(snapshot, objects, [part.id for part in data["summary"].parts])
    if folder is None or (overview := folder.overview()) is None:
        return {}

    def is_shown(file: ListedFile) -> bool:
        if not file.is_image:
            return file_rule(snapshot, folder.objects).serves(file.digest, folder.attaching)
        return is_published_file(snapshot, folder.objects, file.digest)

    groups: tuple[FileGroup, ...] = ()
    images = _left_out_files(snapshot, data["summary"])
    withheld = _withheld_attachments(snapshot, folder, overview, images, indexes)
    with suppress(FileRejected, OSError):  # the list may have been deleted since the overview was read
        groups = groups_of(folder.stored_list, images, withheld.hashes)
    rows = [
        (
            group,
            [(file, not file.is_image and folder.holds(file)) for file in group.examples if is_shown(file)],
        )
        for group in groups
    ]
    held = [folder.holds(file) for file in overview.attachments if file.size_bytes and is_shown(file)]
    has_no_image = data["files"].lacking > 0 and not data["files"].held and not data["is_provable"]
    summary = overview.summary
    has_loose_image = bool(data["files"].held) and summary.files > summary.attachments + summary.shards
    readme = folder.readme_text()
    is_markdown = overview.readme is not None and overview.readme.path.lower() == "README.md".lower()
    html = _linked_readme(snapshot, folder, readme, is_shown, indexes) if readme and is_markdown else None
    offered = summary.files - (data["images"] - data["available_images"]) - withheld.causes.total()
    return {
        "route": _route(folder),
        "list_hash": folder.recorded.digest.hex(),
        "totals": summary,
        "files": offered,
        "attachments": summary.attachments - withheld.causes.total(),
        "left_out": withheld.causes,
        "withholds_attachments": bool(withheld.hashes),
        "groups": [(group, files) for group, files in rows if files],
        "is_all_grouped": sum(group.count for group in groups) >= offered,
        "lacks_files": not all(held),
        "is_elsewhere": summary.shards > 0 or (has_no_image and not any(held)),
        "has_files_beside_shards": summary.shards > 0 and (any(held) or has_loose_image),
        "fits_in_zip": overview.fits_in_zip,
        "readme": readme_plain_text(readme) if readme and is_markdown else readme,
        "readme_html": html,
        "is_readme_cut": overview.readme is not None and overview.readme.size_bytes > README_BYTES,
        "opening": readme_opening(readme) if readme else "",
        "image_paths": _image_paths(snapshot, folder, data, is_shown, has_shards=summary.shards > 0),
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class _Withheld:
    """The attachments that a node leaves out of a folder's zip."""

    hashes: frozenset[bytes]
    causes: Counter[Holding]
    """The number of paths for each cause."""

    @classmethod
    def among(cls, files: Iterable[ListedFile], folder: ServedFolder, snapshot: ChainSnapshot) -> Self:
        rule = file_rule(snapshot, folder.objects)
        states = (
            (file.digest, rule.state(file.digest, folder.attaching)) for file in files if file.size_bytes
        )
        found = [(digest, state) for digest, state in states if state is not Holding.HERE]
        return cls(hashes=frozenset(dict(found)), causes=Counter(state for _, state in found))

    @property
    def memory_bytes(self) -> int:
        return _HASH_IN_SET_BYTES * len(self.hashes)


def _withheld_attachments(
    snapshot: ChainSnapshot,
    folder: ServedFolder,
    overview: FolderOverview,
    left_out_images: frozenset[bytes],
    indexes: PageIndexes,
) -> _Withheld:
    """Look at the first attachments for each page, and at all of a longer list whenever they may have changed."""
    first, count = _Withheld.among(overview.attachments, folder, snapshot), overview.summary.attachments
    if count == len(overview.attachments):
        return first

    def search(later: ChainSnapshot) -> _Withheld | None:
        with suppress(FileRejected, OSError):
            return _Withheld.among(folder.stored_list.attachments(), folder, later)
        return None

    period = snapshot.tip.hash if count <= SMALL_IMAGES else snapshot.tip.header.time_ms // RECOUNT_MS
    known = (first.hashes, left_out_images, snapshot.hidden_ids, *snapshot.hidden_files.all())
    key = "withheld", folder.batch, period, hash(known)
    return indexes.get(snapshot, key, search, images=count, file_bytes=folder.recorded.size_bytes) or first


def _left_out_files(snapshot: ChainSnapshot, summary: BatchSummary) -> frozenset[bytes]:
    statuses = ImageStatuses(snapshot)
    return frozenset(
        opened.records[index].file_hash
        for part in summary.parts
        if (absent := part.absent()) and (opened := statuses.open(part.id))
        for index in absent
    )


def _route(folder: ServedFolder) -> str:
    return f"v1/batches/{folder.batch.hex()}/attachments/"


def _linked_readme(
    snapshot: ChainSnapshot,
    folder: ServedFolder,
    text: str,
    is_shown: Callable[[ListedFile], bool],
    indexes: PageIndexes,
) -> str | None:
    """Render a README, with links to those of the folder's files that the list of files would link to."""
    linked = linked_files(snapshot, folder, readme_paths(text), indexes)
    # A batch's page is one level below the site's root.
    links = {path: FileLink(address="#files") for path in linked.folders}
    links |= {
        path: FileLink(address=f"?{urlencode({'folder': path})}#images") for path in linked.image_folders
    }
    for path, file in linked.files.items():
        if not is_shown(file):
            continue
        if file.is_image:
            links[path] = FileLink(address=f"../image/{file.digest.hex()}?batch={folder.batch.hex()}")
        elif file.size_bytes and folder.holds(file):
            address = f"../{_route(folder)}{file.digest.hex()}"
            links[path] = FileLink(address=address, saved_as=path.rpartition("/")[2])
    return readme_html(text, links)


def _image_paths(
    snapshot: ChainSnapshot,
    folder: ServedFolder,
    data: Mapping[str, Any],
    is_shown: Callable[[ListedFile], bool],
    *,
    has_shards: bool,
) -> dict[int, str]:
    """Return the paths that may be shown for the images on the page, by each image's number in the batch."""
    faces = [*data["page"].faces, *(face for row in data["people_rows"] for face in row["faces"])]
    numbers = [
        face["number"]
        for face in faces
        if not (face["against"] or face["left_out"]) and (face["held"] or not has_shards)
    ]
    if not numbers:
        return {}
    parts = list(map(bytes.fromhex, data["parts"]))
    try:
        files = folder.stored_list.images_at(
            numbers, parts=parts, file_hashes=_file_hashes(snapshot, parts), count=data["images"]
        )
    except FileRejected, OSError:  # the list does not match the batch, or was deleted meanwhile
        return {}
    return {number: file.path for number, file in zip(numbers, files, strict=True) if is_shown(file)}


def _file_hashes(snapshot: ChainSnapshot, parts: Sequence[bytes]) -> Iterator[bytes]:
    for _, statement in filter(None, map(snapshot.chain.statement, parts)):
        yield from ImageBatch.decode(statement.payload).records.file_hashes()


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkedFiles:
    """Those of a README's paths that its folder has, whether or not this node serves them."""

    files: Mapping[str, ListedFile]
    folders: frozenset[str]
    image_folders: frozenset[str] = frozenset()
    """The folders that have registered images, and so can be filtered by."""

    @property
    def memory_bytes(self) -> int:
        return sum(_FILE_BYTES + 4 * len(path) for path in (*self.files, *self.folders, *self.image_folders))


def linked_files(
    snapshot: ChainSnapshot, folder: ServedFolder, paths: Collection[str], indexes: PageIndexes
) -> LinkedFiles:
    """Look up the `paths` that a folder's README links to. None is found until the file list has been searched."""
    found, key = None, ("readme", folder.recorded.digest)
    if paths:
        search = partial(_search_links, folder, frozenset(paths))
        found = indexes.get(snapshot, key, search, images=0, file_bytes=folder.recorded.size_bytes)
    return found or LinkedFiles(files={}, folders=frozenset())


def _search_links(
    folder: ServedFolder, paths: frozenset[str], _snapshot: ChainSnapshot
) -> LinkedFiles | None:
    files, folders, previous = {}, {False: set[str](), True: set[str]()}, {False: "", True: ""}
    try:
        for file in folder.stored_list.files():
            if file.path in paths:
                files[file.path] = file
            parent = file.path.rpartition("/")[0]
            # The list is sorted, so the parents that the previous file of this kind has too were looked at already.
            while parent and not previous[file.is_image].startswith(f"{parent}/"):
                if parent in paths:
                    folders[file.is_image].add(parent)
                parent = parent.rpartition("/")[0]
            previous[file.is_image] = file.path
    except FileRejected, OSError:
        return None
    return LinkedFiles(files=files, folders=frozenset(folders[False]), image_folders=frozenset(folders[True]))
