"""What all layers say of pictures: the marks in the file, then a node's registry.

Owns the order of the questions. A node that does not answer leaves its layers open and is asked no more; the file is read all
the same.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from .base.errors import ClientError, ExitCode, UnreachableError
from .base.threads import in_thread

if TYPE_CHECKING:
    from ...media.marks.detection import Detection, Heard
    from ...media.marks.trustmark_reader import TrustMarkReader
    from .auditing.audited_image import AuditedImage
    from .auditing.trust_store import Keeper
    from .base.api import NodeApi
    from .base.images import Registration


@dataclass(frozen=True, slots=True, kw_only=True)
class Detected:
    """One picture and what was found, or why it cannot be read."""

    name: str
    found: Detection | None
    exit_code: ExitCode
    error: str = ""


async def detect_images(
    client: NodeApi,
    given: Iterable[Path | bytes],
    *,
    roots: bytes,
    trustmarks: TrustMarkReader | None,
    trusted: bytes | None,
    keeper: Keeper | None,
) -> AsyncGenerator[Detected, None]:
    """Check each image and yield the answer; `roots` are certificates, in PEM, of authorities to trust."""
    registry = _Registry(client, trusted, keeper)
    pictures = _each_picture(given)
    while (item := await in_thread(next, pictures, None)) is not None:
        yield await _detect(*item, roots=roots, trustmarks=trustmarks, registry=registry)


def _each_picture(given: Iterable[Path | bytes]) -> Iterator[tuple[str, bytes | ClientError]]:
    """Yield name and bytes of each file, and of all images in a folder or archive."""
    from ...media.files.finder import each_image
    from .batch.source import BatchRejected

    for item in given:
        if isinstance(item, bytes):
            yield "image", item
            continue
        for image in each_image([item], error=BatchRejected):
            try:
                yield image.name, image.read()
            except BatchRejected as error:
                yield image.name, error


class _Registry:
    """A node, as long as it answers."""

    def __init__(self, client: NodeApi, trusted: bytes | None, keeper: Keeper | None) -> None:
        self._client = client
        self._trusted = trusted
        self._keeper = keeper
        self.silence = ""
        """Why it is not asked any more."""

    async def hear_watermark(self, code: bytes | None, *, is_exact: bool, is_trustmark: bool) -> Heard:
        """Return which registration it has for the code of a watermark."""
        from ...media.marks.detection import hear_unknown_trustmark, hear_watermark

        found: Sequence[Registration] = ()
        if code is not None and not self.silence:
            with suppress(ClientError):
                found = await self._client.watermarked(code)
        for item in found:
            if item.batch is not None:
                told = f"image {item.record} of batch {item.batch.hex()}, registered in block {item.height}"
                return hear_watermark(code, told, is_exact=is_exact)
        return hear_unknown_trustmark(code) if code and is_trustmark else hear_watermark(code)

    async def hear(self, image: AuditedImage) -> tuple[Heard, Heard]:
        """Return what it says of pixels and look."""
        from ...consensus.audit.outcome import Result
        from ...media.marks.detection import hear_no_registry, hear_registry
        from .auditing.audit import audit_image

        if self.silence:
            return hear_no_registry(self.silence)
        try:
            audit = await audit_image(self._client, image, trusted=self._trusted, keeper=self._keeper)
        except ClientError as error:
            if isinstance(error, UnreachableError):
                self.silence = error.diagnostics()
            return hear_no_registry(error.diagnostics())
        headline = audit.result.value if audit.judgement is None else audit.judgement.headline
        return hear_registry(Result(audit.result.value), headline, is_alike=audit.likeness is not None)


async def _detect(
    name: str,
    data: bytes | ClientError,
    *,
    roots: bytes,
    trustmarks: TrustMarkReader | None,
    registry: _Registry,
) -> Detected:
    from ...media.marks.detection import Finding, conclude
    from ...media.marks.signals import hear_marks
    from ...media.watermark import read
    from .auditing.audited_image import read_image

    try:
        if isinstance(data, ClientError):
            raise data
        image = await in_thread(read_image, data, name)
    except ClientError as error:
        return Detected(name=name, found=None, exit_code=ExitCode.USAGE, error=error.diagnostics())
    marks = await in_thread(hear_marks, data, roots=roots)
    watermark = None if image.pixels is None else await in_thread(read, image.pixels)
    pixels, look = await registry.hear(image)
    named, is_trustmark = None if watermark is None else watermark.code, False
    if watermark is None and image.pixels is not None and trustmarks is not None:
        named, is_trustmark = await in_thread(trustmarks.read, image.pixels), True
    hidden = await registry.hear_watermark(named, is_exact=pixels.sure is not None, is_trustmark=is_trustmark)
    found = conclude((*marks, hidden, pixels, look))
    code = {
        Finding.MARKED: ExitCode.OK,
        Finding.ALTERED: ExitCode.FAILED,
        Finding.WITHDRAWN: ExitCode.WITHDRAWN,
        Finding.UNVOUCHED: ExitCode.UNVOUCHED,
        Finding.CANNOT_TELL: ExitCode.UNREACHABLE if registry.silence else ExitCode.UNVOUCHED,
    }.get(found.finding, ExitCode.NOT_FOUND)
    return Detected(name=name, found=found, exit_code=code)
