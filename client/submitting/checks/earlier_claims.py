"""Finds the images that a new version only attaches, while the earlier one still registers them as AI-generated.

The versions are compared by file hashes, so it does not matter whether an image is loose or in a shard.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.responses import Fields
from facechain.client.batch.open_folder_or_archive import open_tree
from facechain.client.submitting.lookups.batch_parts import all_parts, registered_records
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.file_list import FileList, shard_holding
from facechain.media.dataset.folder_listing import counted_images
from facechain.media.dataset.image_groups import describe_groups, group_images
from facechain.media.dataset.shards import read_shard
from facechain.media.files.listed_paths import with_folders
from facechain.system.command_lines import join_words

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft

PATHS_MAX: Final = 50
"""The maximum number of paths in a suggested command, besides a few for each shard. More are replaced by a placeholder."""
_TARGETS_PER_SHARD: Final = 4
_LEFT_OUT: Final = (
    "this version leaves out images that the earlier one still registers as AI-generated ({count:,}). To "
    "withdraw that claim, run `facechain retract` on their files, or on their folder in the earlier shard"
)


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
            digest
            for at, digest in enumerate((await registered_records(client, part)).file_hashes())
            if at not in gone
        )
    faces = set(folder.records.file_hashes())
    claimed -= faces
    shards = {file.path for file in await in_thread(list, FileList.of(folder.file_list or b"").shards())}
    attachments = await in_thread(_attached_hashes, folder) if claimed else {}
    if not (paths := [path for path, digest in attachments.items() if digest in claimed]):
        return _LEFT_OUT.format(count=len(claimed)) if claimed and shards else None
    # `retract` goes by a file's hash, so it must not be given a folder with an attached copy of a face either.
    kept = [*folder.names, *(path for path, digest in attachments.items() if digest in faces)]
    with_faces = set(with_folders(kept))
    # Given a folder, `retract` does not open the shards in it, so those are named themselves.
    with_faces |= set(with_folders(shards)) - shards
    is_archive = not folder.path.is_dir()
    top = Path("FOLDER") if is_archive else folder.path
    targets = _with_patterns({_highest_folder(path, with_faces): None for path in paths}, shards, kept)
    is_short = len(targets) <= PATHS_MAX + _TARGETS_PER_SHARD * len(shards)
    named = [str(top / target) for target in targets] if is_short else ["IMAGES"]
    options = ["--keep-attached", "--reason", "not AI-generated", "--key", draft.key or "KEY", *node_options]
    unpack = f"unpack {folder.path} into FOLDER, and " if is_archive else ""
    counted = counted_images(group_images(paths))
    return (
        "this version attaches images that the earlier one still registers as AI-generated: "
        f"{describe_groups(counted, len(counted))}. To withdraw that claim and keep this version complete, "
        f"{unpack}run `{join_words(['facechain', 'retract', *named, *options])}`"
    )


def _with_patterns(targets: Collection[str], shards: Collection[str], registered: Sequence[str]) -> list[str]:
    """Replace many single images of a shard, such as a WebDataset's masks, by a pattern that fits no registered one."""
    inside, kept = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
    for paths, by_shard in ((targets, inside), (registered if shards else (), kept)):
        for path in paths:
            shard = shard_holding(path, shards) or ""
            by_shard[shard].append(path.removeprefix(f"{shard}/"))
    found = inside.pop("", [])
    for shard, names in inside.items():
        for group in group_images(names):
            is_many = len(group.paths) > _TARGETS_PER_SHARD and Path(group.pattern).suffix
            is_exact = is_many and not any(fnmatchcase(name, group.pattern) for name in kept[shard])
            found += (f"{shard}/{name}" for name in ([group.pattern] if is_exact else group.paths))
    return found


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
