"""Finds the files of a published folder that stay attachments because its earlier version did not register them."""

import posixpath
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from facechain.media.dataset.file_list import shard_holding
from facechain.media.files.listed_paths import with_folders

if TYPE_CHECKING:
    from facechain.media.dataset.file_list import FileList


def still_attached(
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
