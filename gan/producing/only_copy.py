"""Determines which contents of a public batch cannot be regenerated, so that deleting its folder could lose them.

Anyone can regenerate the built-in portraits from the chain, with the same pixels on every machine. That is not true
of other generators, of Content Credentials or of published labels. `produce` therefore refuses `--keep` together with
`--no-objects` for such batches.

Whether a batch may be deleted also depends on what was delivered, so `client.submitting.upkeep.deletion` decides that.
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.media.built_in_generators import (
    is_provable,
)
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.layout import BATCH_FILE, IMAGES
from facechain.media.formats.chunks import png_chunks
from facechain.system.errors import ExplainedError, FileRejected

if TYPE_CHECKING:
    from facechain.media.dataset.seed_store import SeedStore

    from .producer import Producer


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchContents:
    """Says how the images of a batch folder could be made again."""

    loss: str | None
    """What others cannot regenerate from the chain, or None if they can regenerate the files exactly."""
    is_seed_kept: bool
    """Whether the author's data directory has the seed."""


def loss_of_planned(producer: Producer) -> str | None:
    """Name what cannot be regenerated of such batches. Return None if nothing is lost, or if they are private."""
    options = producer.options
    if not options.public:
        return None
    loss = _loss(
        is_portraits=is_provable(producer.source.generator_digest),
        names_other_model=options.model_statement is not None,
        is_marked=producer.mark is not None,
    )
    if loss is None and options.publish_labels and options.expression:
        return "the labels published with --publish-labels"
    return loss


def read_contents(folder: Path, seeds: SeedStore) -> BatchContents:
    """Find out how a folder's images could be made again. Of a damaged folder, nothing is assumed."""
    with suppress(OSError, ExplainedError, FileRejected, KeyError, TypeError, ValueError, StopIteration):
        batch = read_batch_file(folder / BATCH_FILE)
        weights = batch.details("checkpoint_sha256")
        image = next((folder / IMAGES).glob("[0-9]*.png")).read_bytes()
        loss = _loss(
            is_portraits=bool(weights) and is_provable(weights[-1]),
            names_other_model=batch.own_stage("model") is None,
            is_marked=any(chunk.name == b"caBX" for chunk in png_chunks(image)),
        )
        commitments = batch.details("seed_commitment") or [""]
        seed = seeds.private_seed(bytes.fromhex(commitments[-1]))
        return BatchContents(loss=loss, is_seed_kept=seed is not None)
    return BatchContents(loss="the images in a damaged folder", is_seed_kept=False)


def _loss(*, is_portraits: bool, names_other_model: bool, is_marked: bool) -> str | None:
    if not is_portraits:
        return "images from a generator other than portraits"
    if names_other_model:  # others find the generator through that stage alone
        return "images made with --model-statement, which may not identify the generator,"
    return "the Content Credentials added by --mark" if is_marked else None
