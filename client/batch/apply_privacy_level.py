"""Applies the submitter's privacy choice to a batch: nodes serve its image files openly, encrypted, or not at all."""

from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.published_model import NOT_FOR_PRIVATE, PublishedModel

from .batch_rejection import BatchRejected

if TYPE_CHECKING:
    from .batch_reader import BatchFolder


def apply_publication(folder: BatchFolder, *, private: bool, unpublished: bool) -> BatchFolder:
    """Prepare a batch for the level of privacy that the submitter chose.

    - Published: nodes serve the files to anyone.
    - Unpublished: the perceptual hashes go on the chain, but nodes keep no files.
    - Private: no perceptual hashes go on the chain, and nodes keep the files only in encrypted form.

    In the last two cases, image numbers that came from file names are replaced by 0, 1, 2, ...

    Raises:
        BatchRejected: the batch is to be unpublished, but its seed lets anyone generate the images again.
    """
    publication = Publication.UNPUBLISHED if unpublished else Publication.PUBLISHED
    if private or not folder.public:
        publication = Publication.PRIVATE
    if publication is Publication.PUBLISHED:
        return folder
    if any(PublishedModel.in_stage(stage.details) for stage in folder.stages):
        raise BatchRejected(NOT_FOR_PRIVATE, advice=f"produce {folder.path} again without that option")
    if publication is Publication.UNPUBLISHED and folder.micro_batch:
        raise BatchRejected(
            f"{folder.path} is a produced batch, whose seed would be public and would let anyone generate its images",
            advice="submit it with --private",
        )
    if not folder.has_indices_from_names:
        return folder
    records = (replace(record, generator_index=number) for number, record in enumerate(folder.records))
    return replace(folder, records=Records.of(records), has_indices_from_names=False)
