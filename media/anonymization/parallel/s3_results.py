"""Keeps a folder of anonymised images in S3, with its two listings: anonymization.json and the HTML contact sheet.

S3 cannot append to a file. So images and listings are first written to a temporary folder, as `RecordedFolder`
does, and uploaded every few seconds. The listings go first, so that no image in S3 is ever missing from them.
"""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.anonymization_json import (
    RECORD_BYTES_MAX,
    RECORD_FILE,
    SHEET_FILE,
    AnonymizationMethod,
    ResultEntry,
)
from facechain.media.anonymization.output_listings import LISTINGS, RecordedFolder, not_empty_error
from facechain.media.files.image_finder import FoundImage
from facechain.media.files.result_folder import RESULT_GROWTH_MAX
from facechain.media.formats.identification import format_of
from facechain.system.errors import FileRejected
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_sources import Source
from facechain.system.files.s3_folders import CONNECTIONS, KEY_BYTES_MAX, S3Path, S3Source
from facechain.system.files.temporary import temporary_folder

UPLOAD_SECONDS: Final = 2
"""The shortest time between two uploads. A killed run loses the results since the last one."""
LISTING_SHARE: Final = 0.1
"""At most this fraction of a run's time is spent uploading anonymization.json and the contact sheet to S3.

As those two files grow, uploads become rarer.
"""
LISTING_TYPES: Final = {RECORD_FILE: "application/json", SHEET_FILE: "text/html"}
OLD_VERSIONS: Final = (
    "the bucket keeps old versions, so an earlier {} can still be read, including anything it showed. Delete its old "
    "versions, for example with `aws s3api delete-object --version-id`."
)


class S3Results(RecordedFolder):
    """A `RecordedFolder` below an S3 URL. S3 has no locks, so only one process at a time may write to it."""

    location: S3Path

    def __init__(self, location: S3Path, method: AnonymizationMethod) -> None:
        super().__init__("", method)  # `opened` sets the path
        self.location = location
        self._stored = S3Source(location)
        self._waiting: list[str] = []
        self._upload_at = 0.0

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Load the list of the images that were anonymised earlier. Upload the last results when the block ends."""
        with temporary_folder() as self.path:
            if RECORD_FILE in self._stored.sizes:
                (self.path / RECORD_FILE).write_bytes(
                    self._stored.read(RECORD_FILE, max_bytes=RECORD_BYTES_MAX)
                )
            elif self._stored.names:
                raise not_empty_error(self.location)
            with super().opened():
                yield
            for name in reversed(LISTINGS):
                if name in self._stored.sizes and not (self.path / name).exists():
                    self._stored.client.delete(self.location / name)

    def has(self, name: str) -> bool:
        return name in self._stored.sizes or super().has(name)

    def read_result(self, image: FoundImage) -> bytes:
        name = image.output_name
        if name not in self._stored.sizes:
            return super().read_result(image)
        data = self._read(name)
        self._hashes[name] = len(data), sha256(data)
        return data

    def add(self, image: FoundImage, data: bytes, entry: ResultEntry) -> None:
        """List an anonymised image, and keep it for the next upload."""
        key = (self.location / image.output_name).key
        if len(encoded := key.encode(errors="replace")) > KEY_BYTES_MAX or encoded.decode() != key:
            raise FileRejected(
                f"names in S3 must be valid UTF-8 and at most {KEY_BYTES_MAX:,} bytes long",
                advice="rename the image",
            )
        super().add(image, data, entry)
        self._waiting.append(image.output_name)
        if time.monotonic() >= self._upload_at:
            self.flush()

    def update(self, image: FoundImage, data: bytes | None, entry: ResultEntry) -> None:
        if data is not None:
            self.flush()
            self._write(image.output_name, data, is_replacing=True)
        super().update(image, None, entry)

    def flush(self) -> None:
        """Upload the new images, if there are any. anonymization.json and the contact sheet are uploaded first."""
        if self._waiting:
            self._upload_all()

    def _files(self) -> Source:
        self._stored.refresh()
        return self._stored

    def _version(self, name: str) -> object:
        """Return a file's size, so that a run downloads each result at most once."""
        return self._stored.sizes[name] if name in self._stored.sizes else super()._version(name)

    def _read(self, name: str) -> bytes:
        if name not in self._stored.sizes:
            return super()._read(name)
        return self._stored.read(name, max_bytes=RESULT_GROWTH_MAX * MAX_FILE_BYTES)

    def _rewrite(self, sheet_end: bytes = b"") -> None:
        super()._rewrite(sheet_end)
        self._upload_all()

    def _upload_all(self) -> None:
        start = time.monotonic()
        for name in LISTINGS:
            self._upload(name)
        pause = max(UPLOAD_SECONDS, (time.monotonic() - start) / LISTING_SHARE)
        with ThreadPoolExecutor(CONNECTIONS) as threads:
            list(threads.map(self._upload, self._waiting))
        while self._waiting:
            (self.path / self._waiting.pop()).unlink()
        self._upload_at = time.monotonic() + pause

    def _upload(self, name: str) -> None:
        self._write(name, (self.path / name).read_bytes(), is_replacing=name in self.deleted)

    def _write(self, name: str, data: bytes, *, is_replacing: bool) -> None:
        found = format_of(data)
        media_type = found.media_type if found else LISTING_TYPES.get(name)
        is_versioned = self._stored.client.write(self.location / name, data, media_type)
        self._stored.sizes[name], self._hashes[name] = len(data), (len(data), sha256(data))
        if (
            is_versioned
            and is_replacing
            and (warning := OLD_VERSIONS.format(self.location / name)) not in self.warnings
        ):
            self.warnings.append(warning)
