"""Applies the submitter's choice of publication (published, unpublished or private) to a batch."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from ....consensus.publication import Publication
from ....consensus.records import Records
from ....media.files.image_finder import join_names
from .batch_rejection import BatchRejected

if TYPE_CHECKING:
    from .batch_reader import BatchFolder

DISCLOSED: Final = (
    "every node will publish the {what} in these files: {names}. "
    "Submit with --unpublished to keep files off the nodes; `facechain erase` deletes those that are there"
)


def apply_publication(folder: BatchFolder, *, private: bool, unpublished: bool, upload: bool) -> BatchFolder:
    """Prepare a batch for the level of privacy that the submitter chose.

    For a published batch, nodes serve the files to anyone, so warnings about private metadata in them are
    added. For an unpublished batch (perceptual hashes on the chain, but no files on nodes) or a private one
    (neither), the images are renumbered 0, 1, 2, ... if their numbers came from their file names.

    Raises:
        BatchRejected: the batch is to be unpublished, but its seed lets anyone generate the images again.
    """
    publication = Publication.UNPUBLISHED if unpublished else Publication.PUBLISHED
    if private or not folder.public:
        publication = Publication.PRIVATE
    if publication is Publication.PUBLISHED:
        found = folder.disclosures if upload else ()
        warnings = (DISCLOSED.format(what=what, names=join_names(names)) for what, names in found)
        return replace(folder, warnings=(*folder.warnings, *warnings))
    if publication is Publication.UNPUBLISHED and folder.micro_batch:
        raise BatchRejected(
            f"{folder.path} is a produced batch, whose seed would be public and lets anyone generate its images",
            advice="submit it with --private",
        )
    if not folder.has_indices_from_names:
        return folder
    records = (replace(record, generator_index=number) for number, record in enumerate(folder.records))
    return replace(folder, records=Records.of(records), has_indices_from_names=False)
