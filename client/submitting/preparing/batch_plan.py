"""The result of a dry run."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.batch.batch_listing import attached_folders
from facechain.client.submitting.checks.daily_quota import quota_warnings
from facechain.client.submitting.lookups.publication import already_public, already_public_warnings
from facechain.client.submitting.outbox.batch_splitting import records_per_part, split
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.file_list import FileList, FolderSummary
from facechain.media.dataset.folder_listing import counted_images
from facechain.media.dataset.published_model import RISKS
from facechain.media.marks.generator_model import name_for_programs

if TYPE_CHECKING:
    from facechain.client.submitting.checks.submission import Submission
    from facechain.consensus.params import Genesis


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
    questions: tuple[str, ...] = ()
    """Those of the `likely_mistakes` that need a yes."""
    published_labels: tuple[str, ...] = ()
    """The author's own columns that `publish_labels` would make public."""
    unchecked: tuple[str, ...] = ()
    """The checks that could not be made without a node or a key. The submission may still fail one of them."""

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


async def plan_of(batch: Submission, genesis: Genesis) -> BatchPlan:
    """Summarise what submitting a prepared batch would register. This works without a node."""
    client, folder, draft = batch.client, batch.folder, batch.draft
    parts = await in_thread(split, draft, folder.records, folder.phashes, genesis.params)
    delays = await quota_warnings(client, (draft.author,), draft, parts, genesis.params)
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
        likely_mistakes=tuple(mistake.warning for mistake in batch.mistakes),
        questions=tuple(mistake.warning for mistake in batch.mistakes if mistake.is_asked_about),
        published_labels=batch.labels.columns,
        unchecked=tuple(batch.unchecked),
    ).with_warnings(delays)
