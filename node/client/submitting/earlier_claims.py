"""Finds the images that a new version only attaches, while the earlier one still registers them as AI-generated.

The versions are compared by file hashes, so it does not matter whether an image is loose or in a shard.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.file_list import FileList, shard_holding
from facechain.media.dataset.folder_listing import counted_images
from facechain.media.dataset.image_groups import describe_groups, group_images
from facechain.media.dataset.shards import read_shard
from facechain.media.files.listed_paths import with_folders
from facechain.media.system.command_lines import join_words
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.responses import Fields
from facechain.node.client.batch.published_folder import open_tree

from .batch_parts import all_parts
from .shared_images import registered_files

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder

    from .outbox import Draft

PATHS_MAX: Final = 50
"""The maximum number of paths in a suggested command, besides one for each shard. More are replaced by a placeholder."""


async def still_claimed(
    client: NodeApi, first: bytes, folder: BatchFolder, draft: Draft, node_options: Sequence[str]
) -> str | None:
    """Return a warning if this version attaches images that the earlier version still registers as AI-generated.

    The warning includes the command that withdraws that claim.
    """
    claimed: set[bytes] = set()
    for part in await all_parts(client, first) or (first,):
        withdrawals = Fields.of("withdrawals", await client.get(f"/v1/batches/{part.hex()}/withdrawals"))
        gone = {*withdrawals.numbers("withdrawn"), *withdrawals.numbers("erased")}
        claimed.update(
            digest for at, digest in enumerate(await registered_files(client, part)) if at not in gone
        )
    faces = set(folder.records.file_hashes())
    claimed -= faces
    attachments = await in_thread(_attached_hashes, folder) if claimed else {}
    if not (paths := [path for path, digest in attachments.items() if digest in claimed]):
        return None
    # `retract` goes by a file's hash, so it must not be given a folder with an attached copy of a face either.
    with_faces = set(
        with_folders([*folder.names, *(path for path, digest in attachments.items() if digest in faces)])
    )
    # Given a folder, `retract` does not open the shards in it, so those are named themselves.
    shards = {file.path for file in await in_thread(list, FileList.of(folder.file_list or b"").shards())}
    with_faces |= set(with_folders(shards)) - shards
    is_archive = not folder.path.is_dir()
    top = Path("FOLDER") if is_archive else folder.path
    targets = dict.fromkeys(str(top / _highest_folder(path, with_faces)) for path in paths)
    named = list(targets) if len(targets) <= PATHS_MAX + len(shards) else ["IMAGES"]
    options = ["--keep-attached", "--reason", "not AI-generated", "--key", draft.key or "KEY", *node_options]
    unpack = f"unpack {folder.path} into FOLDER, and " if is_archive else ""
    counted = counted_images(group_images(paths))
    return (
        f"this version attaches images that the earlier one still registers as AI-generated: "
        f"{describe_groups(counted, len(counted))}. To end that claim and keep this version whole, "
        f"{unpack}run `{join_words(['facechain', 'retract', *named, *options])}`"
    )


def _highest_folder(path: str, with_faces: Collection[str]) -> str:
    """Return the topmost parent folder of `path` that contains no registered image.

    Return `path` itself if there is no such folder.
    """
    above = ("/".join(path.split("/")[:depth]) for depth in range(1, path.count("/") + 1))
    return next((name for name in above if name not in with_faces), path)


def _attached_hashes(folder: BatchFolder) -> dict[str, bytes]:
    """Return the hash of each attachment, and of each unregistered image in a shard, by its path."""
    files, packed = FileList.of(folder.file_list or b""), set(folder.unregistered_in_shards)
    found, shards = (
        {file.path: file.digest for file in files.attachments()},
        {file.path for file in files.shards()},
    )
    if packed:
        with open_tree(folder.path) as tree:
            for shard in sorted(shards & {shard_holding(path, shards) for path in packed}):
                for name, data in read_shard(tree.describe(shard), partial(tree.open, shard)):
                    if f"{shard}/{name}" in packed:
                        found[f"{shard}/{name}"] = sha256(data)
    return found
