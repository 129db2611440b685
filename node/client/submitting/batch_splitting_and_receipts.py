"""Splits a large batch of images into "parts", each small enough for one statement, and defines the receipt.

The receipt tells the submitter how far each statement has got. This module does no I/O; `statement_sender` signs and
sends the statements.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.payloads import MAX_BATCH_RECORDS, ImageBatch
from facechain.consensus.statement import ABSENT, BatchHeader, group_id, seed_commitment
from facechain.node.client.base.responses import Receipt
from facechain.node.client.batch.provenance_stages import resolve
from facechain.node.client.submitting.uploads.upload_result import UploadResult

if TYPE_CHECKING:
    from facechain.consensus.params import Params
    from facechain.media.dataset.file_list import FolderSummary
    from facechain.node.client.submitting.outbox.store import Draft

STATEMENT_OVERHEAD_BYTES: Final = 704
"""Upper bound on the bytes that a statement which registers images needs besides the images' hashes.

It covers the header (420 bytes), the signature, the seed and the encoding's framing.
"""

LEVELS: Final = (Receipt.REFUSED, Receipt.QUEUED, Receipt.RELAYED, Receipt.SEALED, Receipt.CONFIRMED)
"""The states of a submitted statement, from least to most progress.

A batch has the state of its least advanced statement.
"""

MISSING: Final = "missing"
"""The state that a receipt shows for a statement that no node has acknowledged."""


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


def split(draft: Draft, records: Records, looks: Sequence[bytes], params: Params) -> tuple[Part, ...]:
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
                perceptual=b"".join(looks[start:end]) if draft.public else None,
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


@dataclass(slots=True, kw_only=True)
class StatementProgress:
    """How far one statement of a submission has got.

    The statement registers either a slice of the images, or a step in making them, such as training.
    """

    slot: str
    label: str
    """The statement's name for display: "part 1 of 3" for images, or the label of a step such as training."""
    images: int = 0
    id: bytes | None = None
    level: str = MISSING
    height: int | None = None
    confirmations: int = 0
    reused: bool = False
    """Whether an earlier submission's statement was reused, so that nothing new was signed."""

    def to_json(self) -> dict[str, Any]:
        return {
            "label": self.label,
            "id": None if self.id is None else self.id.hex(),
            "level": self.level,
            "height": self.height,
            "confirmations": self.confirmations,
            "images": self.images,
            "reused": self.reused,
        }


@short_repr("level", "images", "batch", "confirmations", "warnings")
@dataclass(frozen=True, slots=True, kw_only=True)
class SubmissionReceipt:
    """The result of submitting a batch: the status of each of its statements, and of the upload of its files."""

    network: bytes
    author: bytes
    group: bytes
    images: int
    stages: tuple[StatementProgress, ...]
    parts: tuple[StatementProgress, ...]
    objects: Mapping[str, Any]
    """A summary of the upload of the image files.

    The key `sent` is the number of files that the node has. If some were not uploaded, `skipped` says why.
    """
    left_out: tuple[str, ...] = ()
    """The files of the folder that were not submitted. Empty for a resumed submission."""
    warnings: tuple[str, ...] = ()
    """Warnings for the user, for example that an image's registration cannot be found by its watermark.

    Empty for a resumed submission.
    """
    title: str | None = None
    """The batch's title. It proves nothing, so show it with the author."""
    author_name: str | None = None
    """For a batch with a title, the name that the administrators gave the author's key."""
    publication: str | None = None
    """`published`, `unpublished`, `private` or `encrypted`."""
    can_regenerate: bool = False
    """Whether anyone can regenerate the images, so that fetching them needs no files on a node."""
    link: str | None = None
    """The address of the batch's page, which `fetch` and `audit` accept. None while a statement is missing."""
    link_with_mirrors: str | None = None
    """The link to pass on and cite. It is `link`, followed by the mirrors in the node's setting `mirror_urls`."""
    terms: str | None = None
    """The images' terms of use. None if the batch states none, or if it `has_earlier_model`."""
    has_earlier_model: bool = False
    """Whether the batch names a model that was already on the chain. An audit shows that model's terms."""
    model_file: str | None = None
    """The name of the generator's file, if the batch publishes it. `upload.attachments` says whether the node has it."""
    replaces: bytes | None = None
    """The id of the first part of the batch that this one is a newer version of."""
    is_version: bool = False
    """Whether the batch has a predecessor, a file list or a published model."""
    withdrawn: int = 0
    """How many images are already withdrawn, in this batch or through an earlier one."""
    erased: int = 0
    """How many images are erased already, not counting those in `withdrawn`."""
    folder: FolderSummary | None = None
    """The paths and attachments that are public. None unless the folder was published as it is."""
    registered: tuple[tuple[str, int], ...] = ()
    """The images of an ordinary folder, as patterns with their counts. Empty for a resumed submission."""
    likely_mistakes: tuple[str, ...] = ()
    """The warnings that the command `submit` asks the user to confirm at a terminal.

    Empty if the batch was signed before.
    """

    @property
    def batch(self) -> bytes | None:
        """The id with which to fetch, audit or withdraw the batch. None until a node has accepted all its statements.

        A large batch is registered in several parts, and `group` is their common id. That id is returned, unless
        the batch has only one part or `is_version` is set. Then the first part's id is returned.
        """
        if self.missing:
            return None
        return self.parts[0].id if len(self.parts) == 1 or self.is_version else self.group

    @property
    def upload(self) -> UploadResult:
        """What was delivered of the image files and the labels. It has the content of `objects`."""
        return UploadResult.from_json(self.objects)

    @property
    def missing(self) -> tuple[str, ...]:
        """The names (such as `part-0000`) of the batch's statements that were refused or have not reached a node."""
        bad = (MISSING, Receipt.REFUSED.value)
        return tuple(f"{item.slot}" for item in (*self.stages, *self.parts) if item.level in bad)

    @property
    def level(self) -> str:
        """The least advanced state, such as `missing` or `queued`, among the statements that register the images."""
        levels = [item.level for item in self.parts]
        return MISSING if MISSING in levels else min(levels, key=LEVELS.index)

    @property
    def confirmations(self) -> int:
        """The lowest confirmation count among the statements that register the batch's images."""
        return min(item.confirmations for item in self.parts)

    @property
    def is_resubmission(self) -> bool:
        """Whether every statement that registers the batch's images had been submitted before."""
        return all(item.reused for item in self.parts)

    def to_json(self) -> dict[str, Any]:
        """Return the receipt for --json and for the outbox."""
        return {
            "network_id": self.network.hex(),
            "author": self.author.hex(),
            "group": self.group.hex(),
            "images": self.images,
            "level": self.level,
            "confirmations": self.confirmations,
            "complete": not self.missing,
            "missing": list(self.missing),
            "resubmission": self.is_resubmission,
            "batches": [item.id.hex() for item in self.parts if item.id is not None],
            "stages": [item.to_json() for item in self.stages],
            "parts": [item.to_json() for item in self.parts],
            "objects": dict(self.objects),
            "left_out": list(self.left_out),
            "warnings": list(self.warnings),
            "likely_mistakes": list(self.likely_mistakes),
            "batch": None if self.batch is None else self.batch.hex(),
            "title": self.title,
            "publication": self.publication,
            "folder": None
            if self.folder is None
            else asdict(self.folder) | {"examples": list(self.folder.examples)},
            "registered": [{"pattern": pattern, "images": count} for pattern, count in self.registered],
            "model_file": self.model_file,
            "link": self.link,
            "link_with_mirrors": self.link_with_mirrors,
            "replaces": None if self.replaces is None else self.replaces.hex(),
            "withdrawn": self.withdrawn,
            "erased": self.erased,
        }
