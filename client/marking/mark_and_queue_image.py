"""Does the blocking work of `MarkingClient.mark`: labels an image as AI-generated, and queues its registration."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING

from facechain.client.base.errors import UsageError
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.pixels.frames import decoding, open_checked
from facechain.media.pixels.limits import check_container
from facechain.media.pixels.pixel_hashing import file_hash
from facechain.media.watermark.registration_code import split_code, watermark_code

from .idempotency_cache import RepeatableRequest
from .queue import BacklogLimits, BatchKey, ImageQueue, QueuedImage
from .queue_delivery import now_ms
from .results import MarkedImage

if TYPE_CHECKING:
    from numpy.typing import ArrayLike
    from PIL.Image import Image

    from facechain.media.marks.generator_model import Model
    from facechain.media.marks.marker import MarkedImageData, Marker, MarkOptions

type Markable = Image | ArrayLike | bytes
"""A PIL image, an array, or the bytes of an image file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkRequest:
    """The options for labelling one image as AI-generated and registering it; see `AsyncMarkingClient.mark`."""

    model: Model
    format: str | None
    quality: int | None
    publication: Publication
    watermark: bool
    options: MarkOptions | None
    idempotency_key: str | None
    disclose: frozenset[str] = frozenset()

    def identity(self, size: tuple[int, int]) -> str:
        """Return the text that must be equal in a retry of this request, for an image of this size.

        Saved results are encrypted under this text, so its form is fixed.
        A later option is appended only if it differs from its default.
        """
        model, options = self.model, "None"
        if (chosen := self.options) is not None:
            options = (
                f"MarkOptions(source_type={_spelled(chosen.source_type, 'SourceType')}, "
                f"remove_prompts={chosen.remove_prompts!r}, "
                f"watermark_strength={_spelled(chosen.watermark_strength, 'WatermarkStrength')}, "
                f"watermark_optional={chosen.watermark_optional!r})"
            )
        later = " keep_other_watermark" if chosen is not None and chosen.keep_other_watermark else ""
        return (
            f"{size} MarkRequest(model=Model(name={model.name!r}, version={model.version!r}, "
            f"weights={model.weights!r}), format={self.format!r}, quality={self.quality!r}, "
            f"publication={_spelled(self.publication, 'Publication')}, watermark={self.watermark!r}, "
            f"options={options}, idempotency_key={self.idempotency_key!r}){later}"
        )


def _spelled(value: str | None, kind: str) -> str:
    """Write an option's value for `MarkRequest.identity`. It may be a member of the enumeration `kind`."""
    return f"<{kind}.{value.upper()}: '{value}'>" if isinstance(value, StrEnum) else repr(value)


@dataclass(frozen=True, slots=True, kw_only=True)
class _CheckedImage:
    """An image that is about to be labelled as AI-generated, with one interface for encoded files and raw pixels."""

    size: tuple[int, int]
    content: Callable[[], bytes]
    """A function that returns the image as bytes: the encoded file if it was given as one, or else its raw pixels."""
    mark: Callable[[bytes | None, bytes], MarkedImageData]
    """A function that labels the image as AI-generated, and returns the new file.

    Its arguments are the code to embed as a watermark (None for no watermark), and the random seed from which
    that code was made.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class UnqueuedImage:
    """A marked file that nobody may have yet, because its registration is not queued."""

    marked: MarkedImageData
    entry: QueuedImage
    result: MarkedImage
    repeatable: RepeatableRequest | None

    def enqueue(self, queue: ImageQueue, limits: BacklogLimits) -> MarkedImage:
        """Queue the registration safely on disk, and return the file."""
        with queue.transaction() as db:
            if self.repeatable is not None:
                if earlier := self.repeatable.earlier_result(db, now_ms()):  # it finished meanwhile
                    return earlier
                self.repeatable.keep(db, self.result, now_ms())
            queue.insert(db, self.entry, limits, now_ms=now_ms())
        return self.result


def mark_image(
    image: Markable,
    request: MarkRequest,
    marker: Marker,
    queue: ImageQueue,
    *,
    limits: BacklogLimits,
    keep_references: bool,
) -> UnqueuedImage | MarkedImage:
    """Label an image as AI-generated. For a repeated request, return the earlier result, which is queued already."""
    checked, repeatable = _check(marker, image, request.format, request.quality), None
    if request.idempotency_key:
        repeatable = RepeatableRequest(
            request.idempotency_key, request.identity(checked.size), checked.content()
        )
        with queue.transaction(writes=False) as db:
            if earlier := repeatable.earlier_result(db, now_ms()):
                return earlier
    kind = BatchKey(
        model=request.model,
        publication=request.publication,
        size=checked.size,
        is_composite=_is_composite(image, request.options),
    )
    seed, number = queue.take_number(kind, limits)
    code = watermark_code(seed, number) if request.watermark else None
    marked = checked.mark(code, seed)
    if marked.is_unchanged and marked.watermark is not None:  # the file keeps the watermark that it has
        code = marked.watermark if request.watermark else None
        if marked.seed is not None:
            seed, number = marked.seed, split_code(marked.watermark)[1]
    if marked.is_composite:  # the marker may have found the watermark of a composite in the pixels
        kind = replace(kind, is_composite=True)
    entry = _entry(marked, kind, seed, number, keep_references=keep_references)
    result = MarkedImage(
        data=marked.data,
        media_type=marked.pixels.media_type,
        pixel_hash=entry.record.pixel_hash,
        file_hash=entry.record.file_hash,
        watermark=None if marked.lacks_watermark else code,
        notes=marked.notes,
    )
    return UnqueuedImage(marked=marked, entry=entry, result=result, repeatable=repeatable)


def _entry(
    marked: MarkedImageData, kind: BatchKey, seed: bytes, number: int, *, keep_references: bool
) -> QueuedImage:
    from facechain.media.matching.private_image_thumbnail import make_reference

    record = Record(
        pixel_hash=marked.pixel_hash,
        file_hash=file_hash(marked.data),
        generator_index=number,
        cluster=NO_CLUSTER,
    )
    if kind.publication is Publication.PUBLISHED:
        file: bytes | None = marked.data
    else:
        file = make_reference(marked.pixels) if keep_references else None
    size = (marked.pixels.width, marked.pixels.height)
    return QueuedImage(
        kind=kind,
        seed=seed,
        record=record,
        phash=marked.phash,
        size=size,
        file=file,
        is_resent=marked.is_unchanged,
    )


def _is_composite(image: Markable, options: MarkOptions | None) -> bool:
    """Return whether the caller's options or the file's own metadata declare an image only partly AI-generated."""
    from facechain.media.marks.source_type_writer import SourceType, states_composite

    if options is not None and options.source_type == SourceType.COMPOSITE:
        return True
    return isinstance(image, bytes | bytearray | memoryview) and states_composite(bytes(image))


def _check(marker: Marker, image: Markable, form: str | None, quality: int | None) -> _CheckedImage:
    """Check that an image can be saved in the format `form` at this `quality`, and wrap it for labelling.

    An image that is given as a file's bytes must keep its own format and quality.
    """
    from facechain.media.marks.encode_image import Encoding, plain_image

    if not isinstance(image, bytes | bytearray | memoryview):
        encoding, plain = Encoding.of(form or "png", quality), plain_image(image)
        return _CheckedImage(
            size=plain.size,
            content=plain.tobytes,
            mark=lambda code, seed: marker.mark_image(plain, encoding, code, seed=seed),
        )
    data = bytes(image)
    with decoding():
        found = check_container(data)
        size = open_checked(data).size
    if quality is not None or (form is not None and Encoding.of(form).format is not found):
        raise UsageError(
            f"A {found.name} file keeps its format and quality",
            advice="to choose the format and quality, pass a PIL image",
        )
    return _CheckedImage(
        size=size, content=lambda: data, mark=lambda code, seed: marker.mark_file(data, code, seed=seed)
    )
