"""Writes the files with which a public batch commits to its author's labels, and publishes them on request."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from facechain.consensus.base.hashing import sha256, tagged_hash
from facechain.system.files.atomic_write import write_file

from .attachments import RecordedFile
from .label_digest import LabelHashes
from .layout import HASHES_FILE, METADATA_FILE, PUBLISHED_LABELS_FILE


def commit_to_labels(
    folder: Path,
    rows: Iterable[Mapping[str, object]],
    columns: Sequence[str],
    salted_by: Sequence[bytes],
    encode: Callable[[bytes], tuple[tuple[str, ...], bytes]] | None,
    *,
    write: Callable[[Path, bytes], object] = write_file,
) -> tuple[dict[str, str], tuple[str, ...]]:
    """Write the hashes of a folder's labels. Return the details for its clustering stage, and the published columns.

    `salted_by` has the author's secret and the hash of the images. If the labels are to be published, `encode` takes a
    salt, and returns the columns that can be published with their file.
    """
    # The same author, images and labels give the same salt, so a batch that is produced twice is registered once.
    salt = tagged_hash("facechain/label-salt/v1", *salted_by, sha256((folder / METADATA_FILE).read_bytes()))
    published, details = tuple[str, ...](), dict[str, str]()
    if encode is not None:
        published, data = encode(tagged_hash("facechain/published-salt/v1", salt))
        if published:
            write(folder / PUBLISHED_LABELS_FILE, data)
            details = RecordedFile.of(data).details()
            # Another digest gives the batch its own registration, even if it has one without published labels.
            salt = tagged_hash("facechain/label-salt/v1", salt)
    hashes = LabelHashes.of(rows, columns, salt)
    write(folder / HASHES_FILE, hashes.encode())
    return details | hashes.details(), published
