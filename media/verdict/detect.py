"""Runs all detection checks on one image file. The client and `POST /v1/detect` both call `detect_image`."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Final, Protocol

from facechain.media.marks.facts.reader import read_facts
from facechain.media.pixels.pixel_hashing import ImageRejected

from .combine_signals import NoLookup, make_verdict, omitted_watermarks, verdict_by_metadata
from .examine_image import AuditedImage, examine_image

if TYPE_CHECKING:
    from facechain.media.marks.facts.trust_lists import TrustLists
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

    from .registry_search import Lookup
    from .results import Detection


NO_FILE: Final = "No file was examined, only pixels, so Content Credentials and metadata were not checked."


class _InThread(Protocol):
    def __call__[T](self, work: Callable[[], T], /) -> Awaitable[T]: ...


async def detect_image(
    data: bytes,
    look_up: Callable[[AuditedImage], Awaitable[Lookup | NoLookup]],
    in_thread: _InThread,
    *,
    trust: TrustLists,
    trustmarks: TrustMarkReader | None = None,
    is_file: bool = True,
) -> tuple[Detection, AuditedImage | ImageRejected]:
    """Check whether the image file `data` is marked or registered as AI-generated.

    Returns the verdict, and either the decoded image or the error that prevented decoding.

    Args:
        data: the file's content.
        look_up: a function that searches for the image among the registered ones.
        in_thread: a function that runs a blocking step in a thread.
        trust: the lists against which the signer of a C2PA manifest is checked.
        trustmarks: the reader of Adobe's TrustMark watermarks that `look_up` uses, if any. It is needed here
            only to report which watermarks were not checked.
        is_file: False if `data` was made from bare pixels, so that its lack of metadata means nothing.

    Raises:
        ImageRejected: the file cannot be decoded, and its metadata alone gives no verdict.
    """
    file = await in_thread(lambda: read_facts(data, trust=trust))
    try:
        image = await in_thread(lambda: examine_image(data, "image"))
    except ImageRejected as error:
        if (detection := verdict_by_metadata(file, error)) is None:
            raise
        return detection, error
    image = replace(image, is_file=is_file)
    lookup = await look_up(image)
    reads_trustmarks = trustmarks is not None and trustmarks.is_loaded
    omitted = omitted_watermarks(image, lookup.watermark, reads_trustmarks=reads_trustmarks)
    return make_verdict(file, lookup, not_checked=omitted if is_file else (NO_FILE, *omitted)), image
