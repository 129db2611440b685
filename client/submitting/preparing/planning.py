"""Reads the images of a request, applies its choices to them, and describes the result."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.errors import UsageError
from facechain.client.batch.batch_reader import BatchFolder, read_batch, read_images
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.client.batch.provenance_stages import mark_composite, mark_unpublished
from facechain.client.batch.published_folder import read_published_folder
from facechain.client.batch.secret_checks import check_plain_folder
from facechain.client.batch.stated_details import (
    with_details,
    with_inherited,
    with_model,
    with_terms,
    with_title,
)
from facechain.client.submitting.checks.public_names import with_public_names
from facechain.client.submitting.outbox.seed_uses import own_secrets
from facechain.client.submitting.outbox.store import Draft, Outbox
from facechain.consensus.audit.batch_versions import NUMBER_DETAIL, REPLACES_DETAIL
from facechain.consensus.image_records import Records
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.label_digest import without_digest
from facechain.media.dataset.published_model import NOT_FOR_PRIVATE, PublishedModel
from facechain.media.errors import MarkError
from facechain.media.marks.generator_model import Model
from facechain.media.option_advice import PUBLISH_FOLDER

if TYPE_CHECKING:
    from facechain.client.submitting.request import Progress, SubmitRequest


def read_request(request: SubmitRequest, on_progress: Progress) -> BatchFolder:
    """Read a request's folder, zip archive or list of images as one batch, and report the progress as the step "read"."""
    images, skip_damaged, report = request.images, request.skip_damaged, partial(on_progress, "read")
    if isinstance(images, BatchFolder):
        return images
    if (request.attach or request.register) and not request.publish_folder:
        raise UsageError(
            f"{'--attach' if request.attach else '--register'} requires --publish-folder, which makes all "
            "of the folder's paths and files public",
            advice=PUBLISH_FOLDER,
        )
    if request.publish_folder:
        if not isinstance(images, Path):
            raise UsageError("to publish a folder, pass the `Path` of a folder or a zip archive")
        attach, register = (
            [given] if isinstance(given, str) else given for given in (request.attach, request.register)
        )
        return read_published_folder(
            images,
            attach,
            on_progress,
            skip_damaged=skip_damaged,
            register=register,
            upload=request.upload,
            earlier=None if request.earlier is None else request.earlier.files,
            own_secrets=None if request.data_dir is None else own_secrets(request.data_dir),
        )
    if isinstance(images, Path):
        batch = read_batch(images, on_progress=report, skip_damaged=skip_damaged)
    else:
        batch = read_images([images] if isinstance(images, bytes | str) else list(images), on_progress=report)
    check_plain_folder(batch)
    return batch


def with_choices(outbox: Outbox, folder: BatchFolder, request: SubmitRequest) -> BatchFolder:
    """Apply a request's choices, such as the generator's name and the privacy level, to a batch of images."""
    # A produced batch does not record who named its model, but `produce` has seen to that.
    stages = with_public_names(outbox, request.network, folder.stages, is_model_chosen=folder.micro_batch > 0)
    try:
        model = None if request.model is None else Model.of(request.model)
    except MarkError as error:
        raise UsageError(error.message).with_values_of(error) from error
    folder = with_model(replace(folder, stages=stages), model)
    if (earlier := request.earlier) is None:
        folder = with_terms(folder, request.terms)
    else:
        folder = with_inherited(folder, title=earlier.title, terms=earlier.terms, stated=request.terms)
    folder = with_title(folder, request.title)
    if folder.file_list is not None:
        is_withheld = request.is_private or request.unpublished or not folder.public
        check_folder_is_public(publish_folder=True, is_withheld=is_withheld)
        details = RecordedFile.of(folder.file_list).details(AttachmentKind.FILE_LIST)
        folder = with_details(folder, details, option="--publish-folder")
    if request.replaces is not None:  # `predecessor.with_predecessor` corrects both details
        details = {REPLACES_DETAIL: request.replaces.hex(), NUMBER_DETAIL: "2"}
        folder = with_details(folder, details, option="--replaces")
    return _apply_publication(folder, private=request.is_private, unpublished=request.unpublished)


def _apply_publication(folder: BatchFolder, *, private: bool, unpublished: bool) -> BatchFolder:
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


def draft_of(folder: BatchFolder, request: SubmitRequest) -> Draft:
    """Build the unsigned description of a batch. It is private if the request or the folder itself says so."""
    public = folder.public and not request.is_private
    stages, model = folder.stages, folder.model
    if public and request.unpublished:
        stages, model = mark_unpublished(stages, model)
    if request.unpublished or not public:
        stages = tuple(replace(stage, details=without_digest(stage.details)) for stage in stages)
    models: tuple[tuple[int, str | None], ...] = folder.models
    if len(folder.composites) > 1:
        stages, flagged = mark_composite(stages, model, keep_original=True)
        models = tuple(
            (count, flagged if is_composite else model) for count, is_composite in folder.composites
        )
    elif any(is_composite for _, is_composite in folder.composites):
        stages, model = mark_composite(stages, model)
    commitment = folder.seed_commitment if folder.seed is None else seed_commitment(folder.seed)
    return Draft(
        author=request.author,
        network=request.network,
        key=request.key_name,
        path=str(folder.path.absolute()),
        width=folder.width,
        height=folder.height,
        public=public,
        seed=folder.seed if public else None,
        # A public batch may commit only to a seed that it reveals.
        seed_commitment=commitment if folder.seed is not None or not public else None,
        micro_batch=folder.micro_batch,
        manifest_hash=folder.manifest_hash,
        stages=stages,
        model=model,
        clustering=folder.clustering,
        filter=folder.filter,
        wait=request.wait,
        with_objects=request.upload,
        sizes=tuple((run.count, run.width, run.height) for run in folder.sizes),
        sealed=request.encrypt,
        seeds=folder.seeds,
        models=models,
        disclose=request.disclose,
    )


def check_folder_is_public(*, publish_folder: bool, is_withheld: bool) -> None:
    """Refuse to publish the folder of a batch whose images are not published."""
    if publish_folder and is_withheld:
        raise UsageError(
            "--publish-folder makes all paths and files public, so it cannot be used for a private, unpublished "
            "or encrypted batch, or for anonymised photographs",
            advice="leave out --publish-folder",
        )
