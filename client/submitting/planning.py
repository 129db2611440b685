"""Prepares a batch for submission without signing or sending it. A dry run consists of these steps alone."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, UsageError
from facechain.client.batch.batch_listing import attached_folders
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
from facechain.client.submitting.checks.daily_quota import quota_warnings
from facechain.client.submitting.checks.produced_batch_checks import check_planned_batch
from facechain.client.submitting.checks.public_names import with_public_names
from facechain.client.submitting.checks.uploadable_files import check_sizes
from facechain.client.submitting.checks.withdrawn_models import check_planned_model
from facechain.client.submitting.gate.candidate import Candidate
from facechain.client.submitting.gate.checks import try_gate
from facechain.client.submitting.outbox.seed_uses import own_secrets
from facechain.client.submitting.outbox.store import Draft, Outbox
from facechain.consensus.audit.batch_versions import NUMBER_DETAIL, REPLACES_DETAIL
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.image_records import Records
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.file_list import FileList, FolderSummary
from facechain.media.dataset.folder_listing import counted_images
from facechain.media.dataset.label_digest import without_digest
from facechain.media.dataset.published_model import NOT_FOR_PRIVATE, RISKS, PublishedModel
from facechain.media.errors import MarkError
from facechain.media.marks.generator_model import Model, name_for_programs

from .batch_splitting import records_per_part, split
from .publication import already_public, already_public_warnings

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.params import Genesis

    from .delivery import Progress
    from .request import SubmitRequest


@short_repr("images", "publication", "title", "parts", "warnings", "likely_mistakes")
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchPlan:
    """The result of a dry run: what submitting a batch would register."""

    network_id: bytes
    images: int
    width: int
    height: int
    sizes: tuple[tuple[int, int, int], ...]
    """(count, width, height) for each run of consecutive images with the same dimensions.

    May be empty if all images have the same width and height.
    """
    public: bool
    publication: str
    """How public the images would be. That is more than was asked for if they all are more public already."""
    stages: tuple[str, ...]
    """The labels of the provenance stages (such as training) that would be registered with the images."""
    model: str | None
    parts: tuple[int, ...]
    """The number of images in each of the statements (transactions) into which the batch would be split."""
    images_per_part: int
    """The maximum number of images that one statement (transaction) can register on this network."""
    payload_bytes: int
    left_out: tuple[str, ...]
    """The files that would not be submitted."""
    warnings: tuple[str, ...]
    title: str | None = None
    replaces: str | None = None
    """The id of the batch that this one would replace, in hex."""
    terms: str | None = None
    folder: FolderSummary | None = None
    """The paths and attachments that would become public. None unless the folder is published as it is."""
    registered: tuple[tuple[str, int], ...] = ()
    """The images of an ordinary folder that would be registered as AI-generated, as patterns with counts."""
    likely_mistakes: tuple[str, ...] = ()
    """What looks like a mistake. Some of these need a yes before the batch is signed."""
    attached: tuple[tuple[str, int], ...] = ()
    """The files that would be published without being registered, as names or patterns with their counts."""
    already_public: int = 0
    """The number of images of which more is public already than the submission would publish."""

    def with_warnings(self, further: Sequence[str]) -> BatchPlan:
        """Return the plan with additional warnings."""
        return replace(self, warnings=(*self.warnings, *further))

    def with_mistakes(self, warnings: Iterable[str]) -> BatchPlan:
        """Return the plan with these warnings about likely mistakes."""
        return replace(self, likely_mistakes=tuple(warnings))

    def to_json(self) -> dict[str, Any]:
        """Return the plan as `facechain submit --dry-run --json` prints it."""
        return {
            "dry_run": True,
            **{
                name: list(value) if isinstance(value, tuple) else value
                for name, value in asdict(self).items()
            },
            "network_id": self.network_id.hex(),
            "sizes": [{"images": run[0], "width": run[1], "height": run[2]} for run in self.sizes],
            "registered": [{"pattern": pattern, "images": count} for pattern, count in self.registered],
            "attached": [{"pattern": pattern, "files": count} for pattern, count in self.attached],
        }


def read_request(request: SubmitRequest, on_progress: Progress) -> BatchFolder:
    """Read a request's folder, zip archive or list of images as one batch, and report the progress as the step "read"."""
    images, skip_damaged, report = request.images, request.skip_damaged, partial(on_progress, "read")
    if isinstance(images, BatchFolder):
        return images
    if (request.attach or request.register) and not request.publish_folder:
        raise UsageError(
            f"{'--attach' if request.attach else '--register'} requires --publish-folder, which makes all "
            "of the folder's paths and files public",
            advice="add --publish-folder --ask",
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


def draft_batch(outbox: Outbox, folder: BatchFolder, request: SubmitRequest) -> tuple[BatchFolder, Draft]:
    """Apply a request's choices, such as the generator's name and the privacy level, to a batch of images.

    Return the updated batch, and the unsigned description that is saved to disk before submitting.
    """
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
    folder = _apply_publication(folder, private=request.is_private, unpublished=request.unpublished)
    return folder, draft_of(folder, request)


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


async def plan_batch(
    client: NodeApi | None,
    outbox: Outbox,
    folder: BatchFolder,
    request: SubmitRequest,
    find_genesis: Callable[[], Awaitable[Genesis]],
) -> BatchPlan:
    """Check a batch for a dry run, and summarise what submitting it would register. This works without a node."""
    folder, draft = await in_thread(draft_batch, outbox, folder, request)
    await check_planned_batch(client, outbox, draft, folder.records)
    await try_gate(Candidate.of(client, outbox, folder, draft, request.data_dir))
    if client is not None:
        await check_sizes(client, draft, folder.large_files)
        if draft.author:
            await check_planned_model(client, outbox, draft.author, draft.stages, draft.model)
    genesis = await find_genesis()
    parts = await in_thread(split, draft, folder.records, folder.phashes, genesis.params)
    delays = await quota_warnings(client, (request.author,), draft, parts, genesis.params)
    public: dict[Publication, list[str]] = {}
    if client is not None and draft.publication is not Publication.PUBLISHED:
        with suppress(ClientError):
            public = await already_public(client, folder, draft.publication)
            delays = [*delays, *await already_public_warnings(client, folder, public)]
    levels = [*public, *([draft.publication] if sum(map(len, public.values())) < len(folder.records) else [])]
    return BatchPlan(
        network_id=genesis.network_id,
        images=len(folder.records),
        width=folder.width,
        height=folder.height,
        sizes=draft.sizes,
        public=draft.public,
        publication=min(levels, key=lambda level: level.openness).value,
        already_public=sum(map(len, public.values())),
        stages=tuple(stage.label for stage in draft.stages),
        model=next(
            (name_for_programs(stage) for stage in folder.stages if stage.label == folder.model), folder.model
        ),
        parts=tuple(len(part.payload.records) for part in parts),
        images_per_part=records_per_part(genesis.params, public=draft.public),
        payload_bytes=sum(len(part.payload.encode()) for part in parts),
        left_out=tuple(folder.omitted),
        warnings=folder.warnings if draft.published_model is None else (*folder.warnings, RISKS),
        title=draft.title,
        replaces=None if draft.replaces is None else draft.replaces.hex(),
        terms=draft.terms,
        folder=None if folder.file_list is None else FileList.of(folder.file_list).summary(),
        registered=counted_images(folder.image_groups),
        attached=attached_folders(folder),
    ).with_warnings(delays)
