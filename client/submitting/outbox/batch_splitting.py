"""Splits a large batch of images into parts, each small enough for one statement.

This module does no I/O; `statement_sender` signs and sends the statements.
"""

from bisect import bisect
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Final

from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.payloads import MAX_BATCH_RECORDS, ImageBatch
from facechain.consensus.statement import ABSENT, BatchHeader, group_id, seed_commitment
from facechain.media.dataset.stage_records import resolve

if TYPE_CHECKING:
    from facechain.consensus.params import Params

    from .store import Draft

STATEMENT_OVERHEAD_BYTES: Final = 704
"""Upper bound on the bytes that a statement which registers images needs besides the images' hashes.

It covers the header (420 bytes), the signature, the seed and the encoding's framing.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """A slice of a batch's images that fits into one statement."""

    index: int
    payload: ImageBatch
    records_root: bytes
    perceptual_root: bytes | None = None
    size: tuple[int, int] | None = None
    """The width and height of the images in this slice of the batch. None means the batch's default size."""
    seed_commitment: bytes | None = None
    """The hash of the seed from which the watermarks in this slice of the batch were made.

    It is set only if the batch has several seeds. Otherwise it is None, and the batch's own value applies.
    """
    model: str | None = None
    """The label of the record that describes which model generated this slice of the batch's images.

    None means that the record for the whole batch applies.
    """


def records_per_part(params: Params, *, public: bool) -> int:
    """Return how many images one statement can register within the network's size limits."""
    from facechain.media.pixels.perceptual_hashing import HASH_BYTES

    limit = min(params.max_statement_bytes, params.max_author_bytes, params.max_body_bytes)
    each = RECORD_BYTES + (HASH_BYTES if public else 0)
    return min((limit - STATEMENT_OVERHEAD_BYTES) // each, MAX_BATCH_RECORDS)


def split(draft: Draft, records: Records, phashes: Sequence[bytes], params: Params) -> tuple[Part, ...]:
    """Split a batch's images into as few statements as the network's size limits allow, keeping their order.

    The images in one statement must share their width, their height, the seed of their watermarks and their
    model's stage.
    """
    most = records_per_part(params, public=draft.public)
    parts: list[Part] = []
    for first, last, size, seed, model in _runs(draft, len(records)):
        for start in range(first, last, most):
            end = min(start + most, last)
            piece = Records(records.packed[start * RECORD_BYTES : end * RECORD_BYTES])
            payload = ImageBatch(
                records=piece,
                perceptual=b"".join(phashes[start:end]) if draft.public else None,
                seed=seed if draft.public else None,
            )
            parts.append(
                Part(
                    index=len(parts),
                    payload=payload,
                    records_root=piece.root(),
                    perceptual_root=payload.perceptual_root(),
                    size=size,
                    seed_commitment=seed_commitment(seed) if draft.seeds and seed is not None else None,
                    model=model,
                )
            )
    return tuple(parts)


def _runs(draft: Draft, images: int) -> Iterator[tuple[int, int, tuple[int, int], bytes | None, str | None]]:
    """Divide a batch into stretches of consecutive images that have the same size, watermark seed and generator model.

    Yield (start index, exclusive end index, (width, height), seed, label of the model) for each stretch.
    """
    sizes = draft.sizes or ((images, draft.width, draft.height),)
    seeds = draft.seeds or ((images, draft.seed),)
    models = draft.models or ((images, draft.model),)
    ends = [list(accumulate(run[0] for run in runs)) for runs in (sizes, seeds, models)]
    for start, end in pairwise(sorted({0}.union(*ends))):
        size, seed, model = (bisect(column, start) for column in ends)
        yield start, end, sizes[size][1:], seeds[seed][1], models[model][1]


def part_header(draft: Draft, parts: Sequence[Part], part: Part, ids: Mapping[str, bytes]) -> BatchHeader:
    """Build the header of the statement that registers one slice (`part`) of a batch's images.

    The header refers to earlier statements about how the images were made, such as the model's training.
    `ids` maps the labels of those statements to their ids.
    """

    def reference(name: str | None) -> bytes:
        return ABSENT if name is None else resolve(name, ids)

    width, height = part.size or (draft.width, draft.height)
    return BatchHeader(
        record_count=len(part.payload.records),
        records_root=part.records_root,
        perceptual_root=part.perceptual_root or ABSENT,
        width=width,
        height=height,
        public=draft.public,
        model=reference(part.model or draft.model),
        clustering=reference(draft.clustering),
        filter=reference(draft.filter),
        seed_commitment=(part.seed_commitment if draft.seeds else draft.seed_commitment) or ABSENT,
        micro_batch=draft.micro_batch,
        manifest_hash=draft.manifest_hash,
        group=group_id(item.records_root for item in parts),
        part_index=part.index,
        part_count=len(parts),
    )
