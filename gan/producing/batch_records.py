"""Writes all files of a batch folder other than its images: the records, the clusters, the labels and the card."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import find_label, recorded_terms, terms_of, training_record
from facechain.gan.models.generators.generation import image_name
from facechain.media.dataset.layout import CLUSTERING_FOLDER, EXPRESSIONS_FILE, IMAGES, MEDOIDS_FILE

from .chunk import Chunk
from .clusters.clustering import Clustering
from .clusters.files import label_sheets, shown_images, write_clustering
from .data_set import write_data_set, write_title
from .folder import BatchFacts, read_records, write_records
from .imagestore import without_secrets
from .producer import Producer
from .provenance import describe_batch
from .remembering import remember_batch
from .selection import Selection
from .workers import Workers

NO_FILTER: Final = "none"


@short_repr("path", "count", "clusters", "terms")
@dataclass(frozen=True, slots=True, kw_only=True)
class ProducedBatch:
    """A batch folder that `produce` wrote, with counts of the images that it kept and dropped.

    It can be used as a path, and a notebook shows it as a sheet of its clusters' faces.
    """

    path: Path
    count: int
    candidates: int
    rejected: int
    duplicates: int
    withheld: int
    filter: str
    clusters: int
    without_watermark: int = 0
    terms: str | None = None
    """The terms of use of the images, if the model's record states them."""
    next_first: int | None = None
    """The generator index from which a further batch of this seed has only new people. None for a folder."""
    seed: bytes | None = field(default=None, repr=False)
    """The batch's seed, if it has one."""
    device: str | None = None
    """The kind of device that generated the images. None for a folder."""
    blank: Sequence[str] = ()
    """The files of a folder that were dropped because they have a single colour."""
    names_file: str | None = None
    """The file that keeps the names that a private batch from a folder omits."""
    without_face: Sequence[str] = ()
    """The images that passed a filter with a recogniser by their pixels alone, because no face was found in them."""
    published_labels: Sequence[str] = ()
    """The columns that the author's node is to hand out."""

    def __fspath__(self) -> str:
        return str(self.path)

    @property
    def images(self) -> list[Path]:
        """The image files, in the batch's order."""
        return [self.path / IMAGES / image_name(record.generator_index) for record in read_records(self.path)]

    def _repr_png_(self) -> bytes:
        return (self.path / CLUSTERING_FOLDER / MEDOIDS_FILE).read_bytes()


def write_batch_records(
    producer: Producer,
    folder: Path,
    images: Chunk,
    selection: Selection,
    clustering: Clustering,
    *,
    workers: Workers,
) -> ProducedBatch:
    """Complete a folder that has the `images`, and return its summary."""
    options, source, declared = producer.options, producer.source, producer.source.folder
    names, manifest = list(map(image_name, images.indices)), images.manifest()
    clusters = clustering.labels.tolist()
    with ThreadPoolExecutor(
        1, "table"
    ) as pool:  # it waits for the workers while this thread draws the charts
        data_set = pool.submit(
            write_data_set,
            folder,
            images,
            images_hash=sha256(manifest),
            labels=clusters,
            options=options,
            source=source,
            facts=_facts(producer, images, sha256(manifest), selection, clustering),
            label_secret=producer.seeds.label_secret,
            predicted=_write_expressions(producer, folder, images, names),
            workers=workers,
        )
        write_clustering(clustering, names, selection.images, folder / CLUSTERING_FOLDER)
        if source.real_faces:
            label_sheets(folder / CLUSTERING_FOLDER)
        remember_batch(producer, images, folder / CLUSTERING_FOLDER, shown_images(clustering))
    facts, published_labels = data_set.result()
    write_records(folder, images, manifest, labels=clusters, facts=facts)
    write_title(folder, options.title)
    name_of = declared.names.__getitem__ if declared else image_name
    return ProducedBatch(
        path=folder,
        count=len(names),
        candidates=selection.candidates,
        rejected=selection.rejected,
        duplicates=selection.duplicates,
        withheld=selection.withheld,
        filter=NO_FILTER if producer.release_filter is None else producer.release_filter.name,
        clusters=len(clustering.centroids),
        without_watermark=len(images.without_watermark) if options.watermarks else len(names),
        terms=recorded_terms(facts.stages) or terms_of(training_record(source.stages)),
        next_first=None if declared else options.next_person(images.indices[-1] + 1),
        device=selection.computed_by.get("device"),
        blank=list(map(name_of, selection.blank)),
        without_face=list(map(name_of, images.without_face)),
        published_labels=published_labels,
    )


def _write_expressions(
    producer: Producer, folder: Path, images: Chunk, names: Sequence[str]
) -> dict[str, list[str]]:
    """Save the predicted expressions, if there are any, and return them as a column of the batch's table."""
    if producer.classifier is None:
        return {}
    from facechain.gan.models.expression.predictions_file import make_table, write_table

    table = make_table(names, images.file_hashes, images.expressions, classifier=producer.classifier.digest)
    write_table(folder / EXPRESSIONS_FILE, table)
    return {"expression": [image.expression for image in table.images]}


def _facts(
    producer: Producer, images: Chunk, images_hash: bytes, selection: Selection, clustering: Clustering
) -> BatchFacts:
    options, source, declared = producer.options, producer.source, producer.source.folder
    stages = describe_batch(
        options,
        source.loaded,
        source.stages,
        images_hash=images_hash,
        selection=selection,
        clustering=clustering,
        release_filter=producer.release_filter,
        without_face=len(images.without_face),
    )
    is_seed_random = options.is_seed_random if producer.has_seed else None
    if declared is not None and declared.verdict.is_seed_guessable:
        is_seed_random = False
    return BatchFacts(
        public=options.public,
        seed=options.seed if producer.has_seed else None,
        micro_batch=0 if declared else options.micro_batch,
        verdict=source.verdict(producer.release_filter),
        is_seed_random=is_seed_random,
        stages=stages,
        model=options.model_statement or find_label(stages, StageType.TRAINING),
        clustering=find_label(stages, StageType.CLUSTERING),
        filter=find_label(stages, StageType.FILTER),
        store=None if producer.store is None else _shareable(producer.store.url),
        has_real_faces=bool(source.real_faces),
    )


def _shareable(url: str) -> str | None:
    """Return an image store's URL, or None for a path of this machine, which often has the user's name.

    The user, the password and the query, which may be a token, are left out.
    """
    protocol, separator, _ = url.partition("://")
    if not separator or protocol.rpartition("::")[2] in {"file", "local"}:
        return None
    return without_secrets(url)
