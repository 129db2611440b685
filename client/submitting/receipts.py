"""Defines the receipt of a submission, which tells the submitter how far each statement has got."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.responses import Receipt
from facechain.client.submitting.uploads.upload_result import UploadResult
from facechain.consensus.base.short_repr import short_repr

if TYPE_CHECKING:
    from facechain.media.dataset.file_list import FolderSummary

LEVELS: Final = (Receipt.REFUSED, Receipt.QUEUED, Receipt.RELAYED, Receipt.SEALED, Receipt.CONFIRMED)
"""The states of a submitted statement, from least to most progress.

A batch has the state of its least advanced statement.
"""

MISSING: Final = "missing"
"""The state that a receipt shows for a statement that no node has acknowledged."""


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

    The `sent` entry is the number of files that the node has. If some were not uploaded, `skipped` says why.
    """
    left_out: tuple[str, ...] = ()
    """The files of the folder that were not submitted. Empty for a resumed submission."""
    warnings: tuple[str, ...] = ()
    """Warnings for the user, for example that an image's registration cannot be found by its watermark.

    Empty for a resumed submission.
    """
    title: str | None = None
    """The batch's title. Any author can use any title, so always show it together with the author."""
    author_name: str | None = None
    """For a batch with a title, the name that the administrators gave the author's key."""
    publication: str | None = None
    """`published`, `unpublished`, `private` or `encrypted`."""
    can_regenerate: bool = False
    """Whether anyone can regenerate the images, so that they can be fetched even if no node has the files."""
    link: str | None = None
    """The address of the batch's page, which `fetch` and `audit` accept. None while a statement is missing."""
    link_with_mirrors: str | None = None
    """The link to share and cite: `link`, followed by the mirrors in the node's `mirror_urls` setting."""
    terms: str | None = None
    """The images' terms of use. None if the batch does not state any, or if `has_earlier_model` is true."""
    has_earlier_model: bool = False
    """Whether the batch refers to a model that was already on the chain. An audit shows that model's terms."""
    model_file: str | None = None
    """The name of the generator's file, if the batch publishes it. `upload.attachments` says whether the node has it."""
    replaces: bytes | None = None
    """The id of the first part of the earlier batch that this one replaces."""
    is_version: bool = False
    """Whether the batch has a predecessor, a file list or a published model."""
    withdrawn: int = 0
    """The number of images that are already withdrawn, in this batch or through an earlier one."""
    erased: int = 0
    """The number of images that are already erased, not counting those in `withdrawn`."""
    folder: FolderSummary | None = None
    """The paths and attachments that are public. None unless the folder was published as it is."""
    registered: tuple[tuple[str, int], ...] = ()
    """The images of an ordinary folder, as patterns with their counts. Empty for a resumed submission."""
    likely_mistakes: tuple[str, ...] = ()
    """The warnings that `facechain submit` asks the user to confirm when run interactively.

    Empty if the batch had already been signed.
    """

    @property
    def batch(self) -> bytes | None:
        """The id for fetching, auditing or withdrawing the batch.

        The id is None until a node has accepted all of the batch's statements.

        A large batch is registered in several parts, and `group` is their common id. This property normally
        returns the group's id, but returns the first part's id if the batch has only one part or `is_version`
        is true.
        """
        if self.missing:
            return None
        return self.parts[0].id if len(self.parts) == 1 or self.is_version else self.group

    @property
    def upload(self) -> UploadResult:
        """The result of uploading the image files and labels. It holds the same information as `objects`."""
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
        """Return the receipt in the form used by `--json` and the outbox."""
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
