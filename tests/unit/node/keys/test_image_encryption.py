import hashlib

import pytest

from facechain.client.batch.encryption import ENCRYPTED_FILE_BYTES_MAX
from facechain.node.api.base.limits import OBJECT_BYTES_MAX
from facechain.node.keys.image_encryption import (
    CHUNK_BYTES,
    MAGIC,
    TAG_BYTES,
    EncryptedFileInvalid,
    content_key,
    decrypt_image,
    encrypt_image,
    encrypted_image_size,
    is_encrypted_image,
)
from support.chain import PRODUCER, SUBMITTER, seed

KEY = seed("content key")
HEAD_BYTES = encrypted_image_size(0) - TAG_BYTES
WHOLE_CHUNK = CHUNK_BYTES + TAG_BYTES


def image(size: int) -> bytes:
    return hashlib.shake_256(b"image").digest(size)


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES])
def test_an_image_comes_out_as_it_went_in(size: int) -> None:
    encrypted = encrypt_image(image(size), KEY)
    assert is_encrypted_image(encrypted)
    assert len(encrypted) == encrypted_image_size(size)
    assert decrypt_image(encrypted, KEY) == image(size)
    assert encrypt_image(image(size), KEY) == encrypted, "a repeated submission registers the same files"


def test_the_format_stays() -> None:
    assert hashlib.sha256(encrypt_image(image(100_000), KEY)).hexdigest() == (
        "8aab7287542c4df4521024ca9f6f836fcfd86d7b07f4d051069784f89a88abe7"
    )


def test_no_change_of_the_bytes_goes_unnoticed() -> None:
    encrypted = encrypt_image(image(2 * CHUNK_BYTES + 100), KEY)
    first, second = (HEAD_BYTES + number * WHOLE_CHUNK for number in (0, 1))
    third = second + WHOLE_CHUNK
    changes = {
        "a bit": encrypted[:third] + bytes([encrypted[third] ^ 1]) + encrypted[third + 1 :],
        "the nonce": encrypted[: HEAD_BYTES - 1]
        + bytes([encrypted[HEAD_BYTES - 1] ^ 1])
        + encrypted[HEAD_BYTES:],
        "cut between chunks": encrypted[:third],
        "cut in a chunk": encrypted[:-1],
        "cut to its head": encrypted[:HEAD_BYTES],
        "cut in its head": encrypted[: HEAD_BYTES - 1],
        "chunks swapped": encrypted[:first]
        + encrypted[second:third]
        + encrypted[first:second]
        + encrypted[third:],
        "a chunk again": encrypted[:second] + encrypted[first:second] + encrypted[second:],
        "longer": encrypted + b"\0",
    }
    for name, changed in changes.items():
        with pytest.raises(EncryptedFileInvalid, match="the key is wrong, or chunk"):
            pytest.fail(f"{name}: {len(decrypt_image(changed, KEY))} bytes came out")


def test_other_keys_versions_and_files_are_refused() -> None:
    encrypted = encrypt_image(image(10), KEY)
    with pytest.raises(EncryptedFileInvalid, match="the key is wrong, or chunk"):
        decrypt_image(encrypted, seed("another key"))
    with pytest.raises(EncryptedFileInvalid, match="format version 2 needs a newer release"):
        decrypt_image(MAGIC + b"\0\2" + encrypted[10:], KEY)
    with pytest.raises(EncryptedFileInvalid, match="the file is not encrypted"):
        decrypt_image(b"\x89PNG", KEY)


def test_each_author_and_batch_has_a_key_that_can_be_made_again() -> None:
    batch, other = seed("manifest"), seed("another manifest")
    assert content_key(SUBMITTER, batch) == content_key(SUBMITTER, batch)
    assert (
        len({content_key(SUBMITTER, batch), content_key(SUBMITTER, other), content_key(PRODUCER, batch)}) == 3
    )


def test_size_limit_of_encrypted_files_equals_that_of_uploads() -> None:
    assert ENCRYPTED_FILE_BYTES_MAX == OBJECT_BYTES_MAX
