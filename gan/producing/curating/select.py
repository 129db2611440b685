"""Writes a selection as a batch folder. It has the stages of its original, of which only the clustering stage changes."""

import os
import shutil
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import batched
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np

from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.gan.base.errors import BatchFolderError, ConfigError
from facechain.gan.base.provenance_records import make_details, make_record
from facechain.gan.models.generators.generation import image_name
from facechain.gan.producing.chunk import Chunk
from facechain.gan.producing.clusters.quality import ClusterQuality
from facechain.gan.producing.clusters.stage_record import size_facts
from facechain.gan.producing.folder import BatchFacts, building_folder, write_records
from facechain.gan.producing.messages import Messages
from facechain.media.dataset import layout
from facechain.media.dataset.attachments import AttachmentKind
from facechain.media.dataset.label_digest import committed_columns, without_digest
from facechain.media.dataset.published_model import PublishedModel
from facechain.media.dataset.selections import AUTHOR_DETAIL, FROM_DETAIL, MANIFEST_DETAIL, selected_from
from facechain.media.dataset.table import write_metadata
from facechain.media.dataset.title import TITLE_STAGE_NAME
from facechain.media.files.image_finder import join_names
from facechain.media.option_advice import Interface
from facechain.media.privacy.known_images import KnownImages
from facechain.system.files.bounded_read import read_file
from facechain.system.files.synced import close_to_others

from .card import write_selection_card
from .choice import Chooser, Named
from .labels import chosen_rows, copy_expressions, write_commitments
from .original import Original, open_original

COPIED_AT_ONCE: Final = 256
FILE_BYTES_MAX: Final = 2**30

type Progress = Callable[[str, int, int | None], object]


@short_repr("path", "count", "dropped", "terms")
@dataclass(frozen=True, slots=True, kw_only=True)
class SelectedBatch:
    """A batch folder that `select` wrote. It can be used as a path."""

    path: Path
    count: int
    """The number of images that were kept."""
    dropped: int
    terms: str | None
    original: str | None
    """The id of the batch from which the images were selected, if that is registered. Pass it as `replaces`."""
    can_regenerate: bool
    """Whether anyone who has the generator can make a dropped image again, once the seed is public."""

    def __fspath__(self) -> str:
        return str(self.path)


class Selection(NamedTuple):
    """Which images to keep. `select` explains the fields."""

    keep: Named | Iterable[Named] | None
    drop: Named | Iterable[Named]
    with_labels: str | Iterable[str]
    without_labels: str | Iterable[str]


def select(
    batch: str | os.PathLike[str],
    out: str | os.PathLike[str],
    *,
    keep: Named | Iterable[Named] | None = None,
    drop: Named | Iterable[Named] = (),
    with_labels: str | Iterable[str] = (),
    without_labels: str | Iterable[str] = (),
    data_dir: str | os.PathLike[str] | None = None,
    on_progress: Callable[[str, int, int | None], object] = lambda _step, _done, _total: None,
) -> SelectedBatch:
    """Make a new batch from part of another, as `facechain select` does. The original is not changed.

    An image is kept if its file is still there and it meets all conditions. It keeps its index, labels and cluster,
    and the batch keeps its seed, privacy, terms and provenance. Warnings go to the logger `facechain.gan`.

    Args:
        batch: a folder that `produce`, `select` or `fetch` wrote.
        out: the new batch folder, which must not exist yet.
        keep: keep only these images. Each item is an image's file, name or index, a folder of copies, or a text
            file that lists images.
        drop: leave out these images, which are named in the same way.
        with_labels: keep only the images that meet all of these, such as `["age=adult", "cluster=0,2"]`.
        without_labels: leave out the images that meet any of these.
        data_dir: the data directory. Default: `FACECHAIN_DATA_DIR`, or else that of the commands.
        on_progress: called with the step's name, the number of items done, and the total.

    Raises:
        ConfigError: an image or a label is unknown, or no image is left.
        BatchFolderError: a chosen image has changed, `batch` is not an intact batch folder, or `out` exists.
    """
    choice = Selection(keep=keep, drop=drop, with_labels=with_labels, without_labels=without_labels)
    with Interface.of(select, {"--with": "with_labels", "--without": "without_labels"}).errors():
        root = None if data_dir is None else Path(data_dir).expanduser()
        return write_selection(Path(batch).expanduser(), Path(out).expanduser(), choice, root, on_progress)


def write_selection(
    batch: Path, out: Path, choice: Selection, data_dir: Path | None, on_progress: Progress
) -> SelectedBatch:
    """Do the work of `select`, with errors that name the options of the command."""
    original = open_original(batch)
    if out.resolve().is_relative_to(original.path.resolve()):
        raise ConfigError(
            f"{out} would change the batch {original.path}", advice="choose an --out outside it"
        )
    chooser = Chooser(original)
    chosen = chooser.present()
    if choice.keep is not None:
        if gone := sorted((kept := chooser.named(_several(choice.keep))) - chosen):
            Messages().warn(
                f"these images were deleted or withdrawn: {join_names(list(map(image_name, gone)))}"
            )
        chosen &= kept
    chosen -= chooser.named(_several(choice.drop))
    chosen.intersection_update(*map(chooser.labelled, _several(choice.with_labels)))
    chosen.difference_update(*map(chooser.labelled, _several(choice.without_labels)))
    if not chosen:
        raise ConfigError(f"none of the {len(original.records):,} images of {original.path} would be left")
    places = [place for place, record in enumerate(original.records) if record.generator_index in chosen]
    index = KnownImages(data_dir)
    with building_folder(out) as folder:
        if original.facts.has_real_faces or not original.facts.public:
            close_to_others(folder)
        terms = _write(original, places, folder, index, on_progress)
    return SelectedBatch(
        path=out,
        count=len(places),
        dropped=len(original.records) - len(places),
        terms=terms,
        original=None if original.registration is None else original.registration.batch.hex(),
        can_regenerate=original.facts.micro_batch > 0,
    )


def _several[Item: Named](items: Item | Iterable[Item]) -> Iterable[Item]:
    return items if isinstance(items, Iterable) and not isinstance(items, str) else [items]


def _write(
    original: Original, places: Sequence[int], folder: Path, index: KnownImages, on_progress: Progress
) -> str | None:
    """Fill `folder` with the images at these positions of the original, and return their terms of use."""
    records = [original.records[place] for place in places]
    rows, hashes = chosen_rows(original, records), original.perceptual
    images = Chunk(
        indices=[record.generator_index for record in records],
        pixels=np.empty((0, original.height, original.width, 3), np.uint8),
        sizes=_copy_images(original.path, records, folder, on_progress),
        file_hashes=[record.file_hash for record in records],
        pixel_hashes=[record.pixel_hash for record in records],
        perceptual=[hashes[at * HASH_BYTES : (at + 1) * HASH_BYTES] for at in places] if hashes else (),
    )
    manifest, clusters = images.manifest(), [record.cluster for record in records]
    images_hash, scores = sha256(manifest), ClusterQuality.__slots__
    details: dict[str, object] = {
        name: value for name, value in without_digest(original.details.items()) if name not in scores
    }
    details |= {
        FROM_DETAIL: selected_from(original.details.items()) or len(original.records),
        MANIFEST_DETAIL: images_hash.hex(),
    }
    details |= {} if original.author is None else {AUTHOR_DETAIL: original.author.hex()}
    write_metadata(folder, rows.values())
    copy_expressions(original, rows, folder)
    details |= (committed := write_commitments(original, rows, folder, images_hash))
    if lost := [
        name for name in committed_columns(original.details) if name not in committed_columns(committed)
    ]:
        Messages().warn(
            f"these labels are not registered with the selection, because only the folder that `produce` wrote has them: {', '.join(lost)}"
        )
    if not _copy_model(original, folder):
        details = {
            name: value for name, value in details.items() if not name.startswith(AttachmentKind.MODEL)
        }
    if NO_CLUSTER not in clusters:
        details |= size_facts(sizes := np.array(list(Counter(clusters).values())))
        if int(original.details.get("k_min_cluster_size", 1)) > sizes.min():
            details["k_min_cluster_size"] = sizes.min()
    if (original.path / layout.CLUSTERING_FOLDER / layout.CLUSTERS_FILE).is_file():
        from .charts import write_charts  # loads scikit-learn and Matplotlib

        details |= write_charts(
            original, records, folder, index, lambda done: on_progress("draw charts", done, len(records))
        )
    facts = _with_details(original.facts, details, images_hash)
    write_records(folder, images, manifest, labels=clusters, facts=facts)
    return write_selection_card(original, folder, images, images_hash=images_hash, facts=facts, rows=rows)


def _copy_images(source: Path, records: Sequence[Record], folder: Path, on_progress: Progress) -> list[int]:
    """Copy the files and return their sizes. Raises BatchFolderError if one differs from its record."""

    def copy(some: Sequence[Record]) -> list[int]:
        sizes = []
        for record in some:
            name = f"{layout.IMAGES}/{image_name(record.generator_index)}"
            if sha256(data := read_file(f"{source}/{name}", FILE_BYTES_MAX)) != record.file_hash:
                raise BatchFolderError(
                    f"{source / name} has changed since the batch was made",
                    advice="restore the file, or leave it out with --drop",
                )
            with open(f"{folder}/{name}", "wb") as file:  # noqa: PTH123 - paths as objects are slow
                sizes.append(file.write(data))
        return sizes

    sizes: list[int] = []
    for some in batched(records, COPIED_AT_ONCE, strict=False):
        sizes += copy(some)
        on_progress("copy", len(sizes), len(records))
    return sizes


def _copy_model(original: Original, folder: Path) -> bool:
    """Copy the generator's file if the original publishes it, and return whether it was there."""
    if (model := PublishedModel.in_stage(original.details.items())) is None:
        return False
    if is_there := (original.path / model.name).is_file():
        shutil.copyfile(original.path / model.name, folder / model.name)
    else:
        Messages().warn(
            f"the selection does not publish the generator, because {original.path / model.name} is missing. `fetch --include-model` gets that file"
        )
    return is_there


def _with_details(facts: BatchFacts, details: Mapping[str, object], images_hash: bytes) -> BatchFacts:
    """Give the clustering stage these details. A batch without clusters gets an empty stage, as it does for a title."""
    stages = {stage.label: stage for stage in facts.stages}
    empty = make_record(StageType.CLUSTERING, TITLE_STAGE_NAME, {}, source=None, artifact=images_hash)
    stage = replace(stages.get(facts.clustering or "", empty), details=make_details(details))
    return replace(facts, stages=tuple((stages | {stage.label: stage}).values()), clustering=stage.label)
