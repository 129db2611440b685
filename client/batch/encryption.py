"""Encrypts the images of a private batch for its viewers, before they leave this machine.

A record's file hash identifies the file that nodes store, so for an encrypted batch it is the hash of the
encrypted file. The format is defined in `keys.image_encryption`.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import Records
from facechain.node.keys.image_encryption import content_key, encrypt_image, encrypted_image_size

from .batch_reader import BatchFolder, read_image_files
from .batch_rejection import BatchRejected

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey


ENCRYPTED_FILE_BYTES_MAX: Final = 24 << 20
"""The largest encrypted file that a node with the default settings accepts."""


def encrypted_records(
    folder: BatchFolder, author: LedgerKey, max_bytes: int = ENCRYPTED_FILE_BYTES_MAX
) -> Records:
    """Return the batch's ledger entries, one per image, with each file hash replaced by the encrypted file's hash.

    Raises:
        BatchRejected: an encrypted image exceeds `max_bytes`, or a file has changed since it was read.
    """
    key, names = content_key(author, folder.manifest_hash), dict[bytes, bytes]()
    for digest, data in read_image_files(folder):
        if encrypted_image_size(len(data)) > max_bytes:
            file = folder.names[folder.records.file_hashes().index(digest)]
            raise BatchRejected(
                f"{folder.path}: {file} would be {encrypted_image_size(len(data)):,} bytes once encrypted, "
                f"but the limit is {max_bytes:,}",
                advice="save the image as a smaller file, or ask the node's operator to raise the max_image_mib setting",
            )
        names[digest] = sha256(encrypt_image(data, key))
    return Records.of(replace(record, file_hash=names[record.file_hash]) for record in folder.records)


def read_encrypted_files(
    key: bytes, folder: BatchFolder, wanted: frozenset[bytes] | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Encrypt a batch's images with `key`, and yield the hash and bytes of each encrypted file.

    Identical files are yielded once. With `wanted`, only the encrypted files that have those hashes are
    yielded. A file that has changed since the batch was read is left out.
    """
    encrypted = (encrypt_image(data, key) for _, data in read_image_files(folder, skip_changed=True))
    named = ((sha256(data), data) for data in encrypted)
    found = (item for item in named if wanted is None or item[0] in wanted)
    # Stop reading once all wanted files are found.
    return islice(found, None if wanted is None else len(wanted))
