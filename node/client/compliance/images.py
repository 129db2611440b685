"""Images of a registered batch, looked at for their marks: as the node holds them, or as they lie in a folder.

Owns which images are looked at, and what is noted of each. An image of a public batch counts only if its file is the
registered one.
"""

from __future__ import annotations

import io
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ....media.marks.facts.trust import NO_TRUST, TrustLists
from ..base.errors import ClientError

if TYPE_CHECKING:
    from ....consensus.records import Record
    from ....consensus.statement import BatchHeader
    from ....media.marks.trustmark_reader import TrustMarkReader
    from ..base.api import NodeApi

COPY_QUALITY: Final = 75
"""Of the JPEG copy without marks for which the node is asked."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LookedAt:
    """What one image carries."""

    manifest: dict[str, Any] | None
    """As `media.marks.reading` tells it."""
    has_watermark: bool
    is_recovered: bool
    """The node gave its manifest back for a copy without marks."""

    @property
    def is_marked(self) -> bool:
        """Tell whether a signed manifest that holds says that it is synthetic."""
        from ....media.verdict.file_signals import SYNTHETIC

        told = self.manifest
        return (
            told is not None
            and told["state"] in {"trusted", "valid"}
            and not SYNTHETIC.keys().isdisjoint(told["sources"])
        )


async def look_at_images(
    client: NodeApi,
    records: Sequence[Record],
    header: BatchHeader,
    *,
    folder: Path | None,
    roots: bytes = b"",
    trust: TrustLists = NO_TRUST,
    trustmarks: TrustMarkReader,
) -> AsyncIterator[LookedAt]:
    """Yield what each of these images carries; those that cannot be had are left out. `roots` are trusted beside `trust`."""
    from ....consensus.base.hashing import sha256
    from ..base.threads import in_thread

    trust = replace(trust, signers=b"\n".join(filter(None, (trust.signers, roots))))
    own = {} if folder is None else await in_thread(_files, folder, records, is_public=header.public)
    for record in records:
        data = own.get(record.pixel_hash)
        if data is None and header.public:
            data = await client.image_object(record.file_hash)
            data = data if data is not None and sha256(data) == record.file_hash else None
        if data is None:
            continue
        told, has_watermark, copy = await in_thread(_look, data, record, header, trust, trustmarks)
        manifest = None if told is None else told["manifest"]
        is_recovered = manifest is not None and await _has_manifest(client, copy, told["manifests"])
        yield LookedAt(
            manifest=manifest,
            has_watermark=has_watermark,
            is_recovered=is_recovered,
        )


def _look(
    data: bytes, record: Record, header: BatchHeader, trust: TrustLists, trustmarks: TrustMarkReader
) -> tuple[Any, bool, bytes]:
    """Return the marks of an image, whether its watermark names its record, and a copy of it without marks."""
    from PIL import Image

    from ....media.errors import MarkError
    from ....media.marks.reading import read_marks
    from ....media.pixels.image import decode_image
    from ....media.watermark.reading import read, read_in_file
    from ....media.watermark_code import split_code

    pixels = decode_image(data)
    copy = io.BytesIO()
    Image.frombytes("RGB", (pixels.width, pixels.height), pixels.rgb).save(copy, "JPEG", quality=COPY_QUALITY)
    watermark = read_in_file(data, pixels, read)
    code = read_in_file(data, pixels, trustmarks.read) if watermark is None else watermark.code
    start, number = (b"", -1) if code is None else split_code(code)
    has_watermark = number == record.generator_index and header.seed_commitment.startswith(start)
    try:
        return read_marks(data, trust=trust), has_watermark, copy.getvalue()
    except MarkError:
        return None, has_watermark, copy.getvalue()


async def _has_manifest(client: NodeApi, picture: bytes, wanted: dict[str, Any]) -> bool:
    try:
        return any(name in wanted for name in await client.manifests_of(picture))
    except ClientError:
        return False


def _files(folder: Path, records: Sequence[Record], *, is_public: bool) -> dict[bytes, bytes]:
    """Return the files of these images in a folder or archive, by pixel hash.

    Of a private batch, the chain has the hashes of the encrypted files, so that the pixels decide.
    """
    from ....consensus.base.hashing import sha256
    from ....media.pixels.image import ImageRejected, decode_image, pixel_hash
    from ..batch.opened import open_source

    wanted = {record.file_hash if is_public else record.pixel_hash: record.pixel_hash for record in records}
    found: dict[bytes, bytes] = {}
    with open_source(folder) as source:
        for name in source.names:
            data = source.read(name)
            try:
                digest = sha256(data) if is_public else pixel_hash(decode_image(data))
            except ImageRejected:
                continue
            if digest in wanted:
                found[wanted[digest]] = data
            if len(found) == len(wanted):
                break
    return found
