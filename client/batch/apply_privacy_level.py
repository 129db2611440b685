"""Applies the submitter's privacy choice to a batch: nodes serve its image files openly, encrypted, or not at all."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.published_model import NOT_FOR_PRIVATE, PublishedModel
from facechain.media.files.image_finder import join_names

from .batch_rejection import BatchRejected

if TYPE_CHECKING:
    from .batch_reader import BatchFolder

DISCLOSED: Final = (
    "every node will publish the {what} in these files: {names}. Remove that metadata first, or submit with "
    "--unpublished to keep files off the nodes. `facechain erase` deletes files that are already on the "
    "nodes, but this key can then never publish the same pixels again, even without the metadata"
)
GUESSABLE_SEED: Final = (
    "{cause}, it can be guessed. The chain shows a hash of the seed, so anyone can test guesses, and then generate "
    "these private images if they have the generator. To get a random seed, generate the images without --seed"
)


def disclosure_warnings(folder: BatchFolder, kind: str | None = None) -> list[str]:
    """Return the warnings about private data in the metadata of a batch's files, or only those about one `kind`."""
    found = ((what, names) for what, names in folder.disclosures if kind in {None, what})
    return [DISCLOSED.format(what=what, names=join_names(names)) for what, names in found]


def apply_publication(folder: BatchFolder, *, private: bool, unpublished: bool, upload: bool) -> BatchFolder:
    """Prepare a batch for the level of privacy that the submitter chose.

    - Published: nodes serve the files to anyone. Warnings about personal data in their metadata are added.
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
        warnings = disclosure_warnings(folder) if upload else ()
        return replace(folder, warnings=(*folder.warnings, *warnings))
    if any(PublishedModel.in_stage(stage.details) for stage in folder.stages):
        raise BatchRejected(NOT_FOR_PRIVATE, advice=f"produce {folder.path} again without that option")
    if publication is Publication.UNPUBLISHED and folder.micro_batch:
        raise BatchRejected(
            f"{folder.path} is a produced batch, whose seed would be public and would let anyone generate its images",
            advice="submit it with --private",
        )
    if (
        (private or unpublished)
        and not folder.is_seed_random
        and any("seed_commitment" in dict(stage.details) for stage in folder.stages)
    ):
        cause = f"{'if' if folder.is_seed_random is None else 'since'} the seed of {folder.path} was chosen by hand"
        folder = replace(folder, warnings=(*folder.warnings, GUESSABLE_SEED.format(cause=cause)))
    if not folder.has_indices_from_names:
        return folder
    records = (replace(record, generator_index=number) for number, record in enumerate(folder.records))
    return replace(folder, records=Records.of(records), has_indices_from_names=False)
