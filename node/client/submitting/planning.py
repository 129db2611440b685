"""Prepares a batch for submission without signing or sending it. A dry run consists of these steps alone."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypedDict

from facechain.consensus.audit.batch_versions import NUMBER_DETAIL, REPLACES_DETAIL
from facechain.node.client.base.errors import UsageError

from .batch_splitting_and_receipts import make_draft, records_per_part, split

if TYPE_CHECKING:
    from facechain.consensus.params import Genesis
    from facechain.media.dataset.file_list import FolderSummary
    from facechain.media.marks.generator_model import Model
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.outbox.store import Draft
    from facechain.node.settings.data_dir import DataDir

    from .delivery import Progress


class DraftOptions(TypedDict, total=False):
    """The keyword arguments of `draft_batch`, for the functions that pass them on."""

    author: bytes
    network: bytes | None
    key_name: str
    wait: int
    private: bool
    encrypt: bool
    unpublished: bool
    upload: bool
    model: Model | str | None
    title: str | None
    replaces: bytes | None
    terms: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchPlan:
    """The result of a dry run: what submitting a batch would register."""

    network_id: bytes
    images: int
    width: int
    height: int
    sizes: tuple[tuple[int, int, int], ...]
    """(count, width, height) for each stretch of consecutive images with the same dimensions.

    May be empty if all images have the same width and height.
    """
    public: bool
    publication: str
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
    """The images of an ordinary folder that would be registered as AI-generated, as patterns with their counts."""
    likely_mistakes: tuple[str, ...] = ()
    """The warnings that the command `submit` would ask about at a terminal."""
    attached: tuple[tuple[str, int], ...] = ()
    """The files that would be published without being registered, as names or patterns with their counts."""

    def with_warnings(self, further: Sequence[str]) -> BatchPlan:
        """Return the plan with further warnings."""
        return replace(self, warnings=(*self.warnings, *further))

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


def load_batch(
    images: Path | bytes | Iterable[Path | bytes],
    on_progress: Progress,
    *,
    skip_damaged: bool,
    publish_folder: bool = False,
    attach: Sequence[str] = (),
    register: Sequence[str] = (),
    upload: bool = True,
    data_dir: DataDir | None = None,
) -> BatchFolder:
    """Read a folder, a zip archive or a list of images as one batch, and report the progress as the step "read".

    A published folder must have no copy of a secret in `data_dir`.
    """
    from facechain.node.client.batch.batch_reader import read_batch, read_images
    from facechain.node.client.batch.secret_checks import check_plain_folder

    def report_progress(done: int, total: int) -> None:
        on_progress("read", done, total)

    if (attach or register) and not publish_folder:
        raise UsageError(
            f"{'--attach' if attach else '--register'} needs --publish-folder, which makes all paths and files of the folder public",
            advice="add --publish-folder --ask",
        )
    if publish_folder:
        from facechain.node.client.batch.published_folder import read_published_folder
        from facechain.node.client.submitting.outbox.seed_uses import own_secrets

        if not isinstance(images, Path):
            raise UsageError("only the `Path` of a folder or a zip archive can be published as a folder")
        attach, register = ([given] if isinstance(given, str) else given for given in (attach, register))
        return read_published_folder(
            images,
            attach,
            on_progress,
            skip_damaged=skip_damaged,
            register=register,
            upload=upload,
            own_secrets=None if data_dir is None else own_secrets(data_dir),
        )
    if isinstance(images, Path):
        batch = read_batch(images, on_progress=report_progress, skip_damaged=skip_damaged)
        check_plain_folder(batch)
        return batch
    listed = [images] if isinstance(images, bytes | str) else list(images)
    return read_images(listed, on_progress=report_progress)


def draft_batch(
    folder: BatchFolder,
    *,
    author: bytes = b"",
    network: bytes | None = None,
    key_name: str = "",
    wait: int = 0,
    private: bool = False,
    encrypt: bool = False,
    unpublished: bool = False,
    upload: bool = True,
    model: Model | str | None = None,
    title: str | None = None,
    replaces: bytes | None = None,
    terms: str | None = None,
) -> tuple[BatchFolder, Draft]:
    """Apply the submitter's options, such as the generator's name and the privacy level, to a batch of images.

    Return the updated batch, and the unsigned description that is saved to disk before submitting. `author`
    is the signer's public key. `key_name` is saved so that a resumed submission can load the key. A dry run
    needs neither.
    """
    from facechain.media.marks.generator_model import Model
    from facechain.node.client.batch.apply_privacy_level import apply_publication
    from facechain.node.client.batch.attach_model import with_model
    from facechain.node.client.batch.attach_terms import with_terms
    from facechain.node.client.batch.attach_title import with_details, with_title

    folder = with_title(
        with_terms(with_model(folder, None if model is None else Model.of(model)), terms), title
    )
    folder = _with_file_list(folder, is_withheld=private or encrypt or unpublished or not folder.public)
    if replaces is not None:  # `predecessor.with_predecessor` corrects both details
        folder = with_details(
            folder, {REPLACES_DETAIL: replaces.hex(), NUMBER_DETAIL: "2"}, option="--replaces"
        )
    folder = apply_publication(folder, private=private or encrypt, unpublished=unpublished, upload=upload)
    return folder, make_draft(
        folder,
        author=author,
        network=network,
        key=key_name,
        private=private,
        wait=wait,
        with_objects=upload,
        sealed=encrypt,
        unpublished=unpublished,
    )


def check_folder_is_public(*, publish_folder: bool, is_withheld: bool) -> None:
    """Refuse to publish the folder of a batch whose images are not published."""
    if publish_folder and is_withheld:
        raise UsageError(
            "--publish-folder makes all paths and files public, so it cannot be used for a private, unpublished "
            "or encrypted batch, or for anonymised photographs",
            advice="leave it out",
        )


def _with_file_list(folder: BatchFolder, *, is_withheld: bool) -> BatchFolder:
    from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
    from facechain.node.client.batch.attach_title import with_details

    if folder.file_list is None:
        return folder
    check_folder_is_public(publish_folder=True, is_withheld=is_withheld)
    details = RecordedFile.of(folder.file_list).details(AttachmentKind.FILE_LIST)
    return with_details(folder, details, option="--publish-folder")


def plan_batch(folder: BatchFolder, draft: Draft, genesis: Genesis) -> BatchPlan:
    """Summarise what submitting a batch would register, including how it is split into statements on this network."""
    from facechain.media.dataset.file_list import FileList
    from facechain.media.dataset.folder_listing import counted_images
    from facechain.media.dataset.published_model import RISKS
    from facechain.media.marks.generator_model import name_for_programs
    from facechain.node.client.batch.batch_listing import attached_folders

    parts = split(draft, folder.records, folder.looks, genesis.params)
    return BatchPlan(
        network_id=genesis.network_id,
        images=len(folder.records),
        width=folder.width,
        height=folder.height,
        sizes=draft.sizes,
        public=draft.public,
        publication=draft.publication.value,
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
        likely_mistakes=folder.likely_mistakes,
    )
