"""Makes requests to label an image as AI-generated idempotent, by keeping each resulting file for a day.

A request that repeats an idempotency key gets the same file again. The file is saved in the transaction that
queues its registration, so a retry never causes a second registration. It is encrypted with a key that is
derived from the whole request, including the original image. The disk alone therefore reveals no customer's
image.
"""

import json
import secrets
import sqlite3
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from facechain.client.base.errors import UsageError
from facechain.consensus.base.hashing import sha256

from .results import MarkedImage

KEPT_MS: Final = 86_400_000
"""How many milliseconds a labelled image is kept, so that a retry with the same idempotency key gets the same file."""
KEPT_BYTES_MAX: Final = 2**30
"""Maximum total size of the images kept for retried requests, for each signing key. The oldest are deleted first."""
_NONCE_BYTES: Final = 12


class IdempotencyKeyReusedError(UsageError):
    """An idempotency key was already used for another image, or with other options."""


class RepeatableRequest:
    """Saves and finds the result of one request to label an image as AI-generated, by the request's idempotency key.

    The methods take an open transaction of the database in which images are queued for registration.
    """

    def __init__(self, idempotency_key: str, options: str, image: bytes) -> None:
        """Identify a request by its idempotency key, and derive the key that encrypts its saved result.

        `options` is a text form of the request's arguments, and `image` is its input image. The saved result
        can be decrypted only if a retry has exactly the same values.
        """
        self._name = sha256(json.dumps(["facechain/idempotency-name/v1", idempotency_key]).encode())
        secret = json.dumps(
            ["facechain/idempotency-secret/v1", idempotency_key, options, sha256(image).hex()]
        )
        self._cipher = ChaCha20Poly1305(sha256(secret.encode()))

    def earlier_result(self, db: sqlite3.Connection, now_ms: int) -> MarkedImage | None:
        """Return the labelled image that was saved for this idempotency key, or None if there is none.

        Raise IdempotencyKeyReusedError if it was saved for another input image or other options.
        """
        query = "SELECT file_hash, box FROM results WHERE name = ? AND time_ms > ?"
        if (row := db.execute(query, (self._name, now_ms - KEPT_MS)).fetchone()) is None:
            return None
        file_hash, box = row
        try:
            head, _, data = self._cipher.decrypt(box[:_NONCE_BYTES], box[_NONCE_BYTES:], file_hash).partition(
                b"\n"
            )
        except InvalidTag:
            raise IdempotencyKeyReusedError(
                "This idempotency key was already used for a different image or with different options",
                advice="choose a new key for each image",
            ) from None
        media_type, pixel_hash, watermark, notes = json.loads(head)
        return MarkedImage(
            data=data,
            media_type=media_type,
            pixel_hash=bytes.fromhex(pixel_hash),
            file_hash=file_hash,
            watermark=watermark and bytes.fromhex(watermark),
            notes=tuple(notes),
        )

    def keep(self, db: sqlite3.Connection, marked: MarkedImage, now_ms: int) -> None:
        """Save this request's resulting image, encrypted, so that a retry gets the same file.

        Saved results that have expired or exceed the size limit are deleted.
        """
        head = [
            marked.media_type,
            marked.pixel_hash.hex(),
            marked.watermark and marked.watermark.hex(),
            marked.notes,
        ]
        nonce = secrets.token_bytes(_NONCE_BYTES)
        box = nonce + self._cipher.encrypt(
            nonce, json.dumps(head).encode() + b"\n" + marked.data, marked.file_hash
        )
        end = (db.execute("SELECT max(end_bytes) FROM results").fetchone()[0] or 0) + len(box)
        db.execute(
            "REPLACE INTO results VALUES (?, ?, ?, ?, ?)", (end, self._name, marked.file_hash, now_ms, box)
        )
        db.execute("DELETE FROM results WHERE end_bytes <= ?", (end - KEPT_BYTES_MAX,))
        forget_old_results(db, now_ms)


def forget_old_results(db: sqlite3.Connection, now_ms: int) -> None:
    """Delete the images that were saved for retried requests and are now more than a day old."""
    db.execute("DELETE FROM results WHERE time_ms <= ?", (now_ms - KEPT_MS,))
