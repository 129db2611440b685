"""Says what is lost if a public batch that no node stores is deleted.

Anyone can regenerate the built-in portraits from the chain, with the same pixels on every machine. That holds for no
other generator, and neither for signatures nor for labels.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from ...media.dataset.layout import BATCH_FILE, IMAGES, PUBLISHED_LABELS_FILE
from ...media.errors import FileRejected
from ...media.formats.chunks import png_chunks
from ...media.portraits.recipe import PORTRAITS_SHA256
from ..errors import ProducerError
from ..json_files import read_document
from ..provenance_records import StageRecord

if TYPE_CHECKING:
    from .description import BatchDescription


def loss_of_planned(description: BatchDescription) -> str | None:
    """Name what cannot be regenerated of such batches. Return None if nothing is lost, or if they are private."""
    options = description.options
    if not options.public:
        return None
    return _loss(
        is_portraits=description.generator_sha256 == PORTRAITS_SHA256.hex(),
        names_other_model=options.model_statement is not None,
        is_marked="--mark" in description.additions,
        has_labels=options.publish_labels and "--expression" in description.additions,
    )


def loss_of_folder(folder: Path) -> tuple[bytes, str] | None:
    """Return the manifest's hash of a public batch folder and what cannot be regenerated, or None if nothing is lost."""
    with suppress(OSError, ProducerError, FileRejected, KeyError, TypeError, ValueError, StopIteration):
        batch = read_document(folder / BATCH_FILE) or {}
        details = dict(item for stage in batch["stages"] for item in StageRecord.from_json(stage).details)
        image = next((folder / IMAGES).glob("[0-9]*.png")).read_bytes()
        loss = _loss(
            is_portraits=details.get("checkpoint_sha256") == PORTRAITS_SHA256.hex(),
            names_other_model=all(stage["label"] != batch["model"] for stage in batch["stages"]),
            is_marked=any(chunk.name == b"caBX" for chunk in png_chunks(image)),
            has_labels=(folder / PUBLISHED_LABELS_FILE).exists(),
        )
        if batch["public"] and loss is not None:
            return bytes.fromhex(batch["manifest_sha256"]), loss
    return None


def _loss(*, is_portraits: bool, names_other_model: bool, is_marked: bool, has_labels: bool) -> str | None:
    if not is_portraits:
        return "the images of a generator other than portraits"
    if names_other_model:  # others find the generator through that stage alone
        return "images under --model-statement, which need not name the generator,"
    if is_marked:
        return "the Content Credentials of --mark"
    return "the labels of --publish-labels" if has_labels else None
