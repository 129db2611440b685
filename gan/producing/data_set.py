"""Makes a batch folder a data set: writes the table of its images, the hashes of its labels, and its card.

If the generator is to be published, its file goes into the folder too, from where `submit` uploads it. Nothing else
of its run is read.
"""

import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from facechain.consensus.audit.batch_versions import REPLACES_DETAIL
from facechain.consensus.audit.model_terms import DECLARED_ORIGIN
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import CheckpointError, ConfigError
from facechain.gan.base.json_files import canonical_json
from facechain.gan.base.provenance_records import (
    find_label,
    make_details,
    recorded_terms,
    terms_of,
    training_record,
)
from facechain.gan.models.generators.generation import AnyGenerator, image_name
from facechain.gan.models.generators.load_generator import file_digest, file_format
from facechain.gan.producing.existing_images.folder_labels import SOURCE
from facechain.gan.producing.existing_images.image_folder import ImageFolder
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.card import PERSON_ID_COLUMN, PORTRAIT_COLUMNS, DataCard, set_title, write_card
from facechain.media.dataset.label_commitment import commit_to_labels
from facechain.media.dataset.layout import (
    BATCH_FILE,
    IMAGES,
)
from facechain.media.dataset.people import PERSON, PERSON_ID, person_id, portrait_columns
from facechain.media.dataset.published_labels import PublishedLabels
from facechain.media.dataset.published_model import PublishedModel
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.dataset.table import CLUSTER, FILE_NAME, encode_rows, write_encoded_rows
from facechain.media.dataset.title import TITLE_DETAIL
from facechain.media.portraits.options import PortraitOptions
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import write_file

from .chunk import Chunk
from .folder import BatchFacts
from .options import BatchOptions
from .source import BatchSource
from .workers import Workers

ROWS_AT_ONCE: Final = 1_024
"""How many rows of the table a worker encodes in one call."""

_MEANINGS: Final = PERSON_ID_COLUMN | {
    SOURCE: "the name of the file from which it was taken.",
    PERSON: "images with the same value show one person, according to the author's files.",
}

type Column = Sequence[object]
"""A label that does not follow from the chain, with its value for each image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Rows:
    """The rows of a batch's table. `describe` gives the labels that follow from a portrait's index."""

    indices: Sequence[int]
    clusters: Sequence[int]
    columns: Mapping[str, Column]
    describe: Callable[[int], dict[str, object]] | None

    def __iter__(self) -> Iterator[dict[str, object]]:
        for place, index in enumerate(self.indices):
            row: dict[str, object] = {
                FILE_NAME: f"{IMAGES}/{image_name(index)}",
                CLUSTER: self.clusters[place],
            }
            if self.describe is not None:
                row |= self.describe(index)
            yield row | {name: column[place] for name, column in self.columns.items()}

    def parts(self) -> Iterator[_Rows]:
        for start in range(0, len(self.indices), ROWS_AT_ONCE):
            part = slice(start, start + ROWS_AT_ONCE)
            columns = {name: column[part] for name, column in self.columns.items()}
            yield replace(self, indices=self.indices[part], clusters=self.clusters[part], columns=columns)

    def encode(self) -> bytes:
        return b"".join(encode_rows(self))


def write_data_set(
    folder: Path,
    images: Chunk,
    *,
    images_hash: bytes,
    labels: Sequence[int],
    facts: BatchFacts,
    options: BatchOptions,
    source: BatchSource,
    predicted: Mapping[str, Sequence[object]],
    label_secret: Callable[[], bytes],
    workers: Workers,
) -> tuple[BatchFacts, tuple[str, ...]]:
    """Write the table of labels and the data card into a batch folder.

    Return two values: `facts` with the digest of the labels added, and the published columns.

    `labels` gives each image's cluster. `predicted` holds the columns that
    a classifier predicted.
    """
    declared, generator, columns = source.folder, source.generator, {}
    if declared is not None:
        table = declared.labels.table(
            declared.names, is_private=not options.public, taken=frozenset(predicted)
        )
        columns = _declared_columns(table, declared.labels.numbers, images.indices, images_hash)
    columns |= predicted

    describe = None
    if options.portraits is not None and generator is not None:
        describe = partial(
            portrait_columns, options.seed, options=options.portraits, generator=generator.digest.hex()
        )
    table_rows = _Rows(indices=images.indices, clusters=labels, columns=columns, describe=describe)
    write_encoded_rows(folder, workers.map(_Rows.encode, table_rows.parts()))
    model = add_model_file(folder, generator) if options.publish_model and generator is not None else None
    facts = facts if model is None else _with_details(facts, model.details())
    card = batch_card(images, images_hash, facts, source.stages, columns=columns, predicted=predicted)
    workers.call(partial(write_card, folder.absolute()), card)
    if not (columns and options.public):
        return facts, ()
    return _commit_to_labels(
        folder,
        images.indices,
        images_hash,
        columns,
        iter(table_rows),
        facts=facts,
        secret=label_secret(),
        publish=options.publish_labels,
    )


def _commit_to_labels(
    folder: Path,
    indices: Sequence[int],
    images_hash: bytes,
    columns: Mapping[str, Column],
    rows: Iterator[dict[str, object]],
    *,
    facts: BatchFacts,
    secret: bytes,
    publish: bool,
) -> tuple[BatchFacts, tuple[str, ...]]:
    encode = partial(_published, columns, indices) if publish else None
    details, published = commit_to_labels(folder, rows, list(columns), (secret, images_hash), encode)
    return _with_details(facts, details), published


def batch_card(
    images: Chunk,
    images_hash: bytes,
    facts: BatchFacts,
    model_stages: Sequence[StageRecord],
    *,
    columns: Iterable[str],
    predicted: Iterable[str],
) -> DataCard:
    """Return the contents of a new batch's card. Of the table's `columns`, a classifier gave those in `predicted`."""
    stages, training = {stage.label: stage for stage in facts.stages}, training_record(model_stages)
    generation = stages.get(find_label(facts.stages, StageType.GENERATION) or "")
    details, variety = {} if generation is None else dict(generation.details), None
    with suppress(ConfigError):  # these are not portraits
        variety = PortraitOptions.from_details(details).variety
    clustering = stages.get(facts.clustering or "")
    model = None if clustering is None else PublishedModel.in_stage(clustering.details)
    meanings = {CLUSTER: "its cluster, which the files in `clustering/` describe."}
    meanings |= {} if variety is None else PORTRAIT_COLUMNS
    for name in columns:
        meanings.setdefault(name, _MEANINGS.get(name, "copied from the author's table."))
    return DataCard(
        title=f"{len(images.indices):,} synthetic faces of {images.width}x{images.height} pixels",
        images_hash=images_hash,
        model=training,
        terms=recorded_terms(facts.stages) or terms_of(training),
        is_declared=DECLARED_ORIGIN in details.items(),
        variety=variety,
        columns=meanings | dict.fromkeys(predicted, "predicted by a classifier, so it may be wrong."),
        model_file=None if model is None else model.name,
        reports=tuple(stage for stage in model_stages if stage.stage_type is StageType.PRIVACY),
        clustering=clustering,
        filter=stages.get(facts.filter or ""),
    )


def write_title(folder: Path, title: str | None) -> None:
    """Give a complete batch folder this title, or none: in its clustering stage, its card and its Croissant file."""
    _write_detail(folder, TITLE_DETAIL, title, before=lambda: set_title(folder, title, None))


def write_predecessor(folder: Path, batch: bytes | None) -> None:
    """Record in a finished batch folder that it replaces `batch`. None removes that record."""
    _write_detail(folder, REPLACES_DETAIL, None if batch is None else batch.hex())


def _write_detail(
    folder: Path, name: str, value: str | None, before: Callable[[], None] = lambda: None
) -> None:
    """Set a detail of the clustering stage, or remove it if `value` is None.

    If this changes the stage, `before` is called before the file is written.
    """
    if not (folder / BATCH_FILE).is_file():
        return
    batch = read_batch_file(folder / BATCH_FILE)
    stage = batch.own_stage("clustering")
    details = {} if stage is None else dict(stage["details"])
    if stage is not None and details.pop(name, None) != value:
        stage["details"] = make_details(details if value is None else details | {name: value})
        before()
        write_file(folder / BATCH_FILE, canonical_json(batch.content))


def check_publishable(source: ImageFolder, count: int) -> None:
    """Raise `ConfigError` if a folder has a table that cannot be used, or its first `count` images have too many labels."""
    if (error := source.unusable_table) is not None:
        raise ConfigError(
            f"the labels cannot be published: {error.message}",
            advice=f"{error.advice or 'correct the table'}, or omit --publish-labels",
        )
    table, indices = source.labels.table(source.names, is_private=False), range(min(count, len(source.names)))
    _published(_declared_columns(table, source.labels.numbers, indices, bytes(32)), indices, bytes(32))


def _published(
    columns: Mapping[str, Column], indices: Sequence[int], salt: bytes
) -> tuple[tuple[str, ...], bytes]:
    """Return the columns that can be published, and their file."""
    labels = PublishedLabels.of([image_name(index).partition(".")[0] for index in indices], columns, salt)
    try:
        return labels.columns, labels.encode()
    except FileRejected as error:
        advice = (
            "remove some columns from your table, split the images into several batches, or omit "
            "--publish-labels"
        )
        raise ConfigError(error.message, advice=advice) from error


def _declared_columns(
    table: Mapping[str, Sequence[object]],
    people: Sequence[int | None],
    indices: Sequence[int],
    images_hash: bytes,
) -> dict[str, Column]:
    """Return the labels of those of a folder's images that have `indices`, with an id for each of its `people`."""
    columns: dict[str, Column] = {
        name: [values[index] for index in indices] for name, values in table.items()
    }
    if people:
        ids = [None if people[index] is None else person_id(images_hash, people[index]) for index in indices]
        columns[PERSON_ID] = ids
    return columns


def _with_details(facts: BatchFacts, details: dict[str, str]) -> BatchFacts:
    stages = (
        replace(stage, details=make_details(dict(stage.details) | details))
        if stage.label == facts.clustering
        else stage
        for stage in facts.stages
    )
    return replace(facts, stages=tuple(stages))


def add_model_file(folder: Path, loaded: AnyGenerator) -> PublishedModel:
    """Copy the generator's file into a new batch folder.

    If a neighbouring batch folder already has a copy, that copy is hard-linked instead. The original is never
    linked, because an exporter may overwrite it in place.

    Raises:
        CheckpointError: the generator's file has changed since it was loaded.
    """
    target = folder / f"generator.{file_format(loaded)}"
    if not _link_earlier_copy(target, loaded.digest):
        shutil.copyfile(loaded.path, target)
        if file_digest(target) != loaded.digest:
            raise CheckpointError(
                f"{loaded.path} has changed since it was loaded", advice="run the command again"
            )
    return PublishedModel(
        name=target.name, content=RecordedFile(digest=loaded.digest, size_bytes=target.stat().st_size)
    )


def _link_earlier_copy(target: Path, digest: bytes) -> bool:
    with suppress(OSError):
        copies = (
            path
            for path in target.parent.parent.glob(f"*/{target.name}")
            if path.with_name(BATCH_FILE).is_file()
        )
        newest = max(copies, key=lambda path: path.stat().st_mtime_ns, default=None)
        if newest is not None and not newest.is_symlink() and file_digest(newest) == digest:
            target.hardlink_to(newest)
            return True
    return False
