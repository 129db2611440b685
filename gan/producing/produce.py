"""Run the whole pipeline for one batch: generate, filter and cluster images, and write the batch folder.

The images come from a generator, or from a folder that another program filled. They wait in a temporary file
beside the batch folder, and each step works on a few at a time. They can also be uploaded to an image store. No
node is contacted. The caller submits the folder afterwards.
"""

import importlib
import secrets
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, closing, suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from threading import Thread
from typing import IO, TYPE_CHECKING, cast

import numpy as np

from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import (
    StageRecord,
    find_label,
    recorded_terms,
    terms_of,
    training_record,
)
from facechain.gan.models.generators.generation import AnyGenerator, image_name
from facechain.gan.models.generators.image_workers import FEATURE_PIXELS, open_workers, pieces
from facechain.gan.producing.clusters.clustering import (
    WITHHELD,
    Clustering,
    SmallClusters,
    cluster_features,
)
from facechain.gan.producing.clusters.face_attributes import FaceFeatures
from facechain.gan.producing.clusters.files import label_sheets, write_clustering
from facechain.gan.producing.clusters.image_features import PIXEL_SPACE, ClusterBy, open_features
from facechain.gan.producing.clusters.kmeans import load_scikit_learn
from facechain.gan.producing.existing_images.image_folder import ImageFolder
from facechain.gan.producing.filtering.combined_filter import CombinedFilter
from facechain.gan.producing.filtering.recognizer_filter import RecognizerFilter
from facechain.gan.producing.filtering.release_filter import ReleaseFilter
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.face_framing import SAMPLE_IMAGES
from facechain.media.dataset.layout import CLUSTERING_FOLDER, IMAGES, MEDOIDS_FILE
from facechain.media.errors import MarkError
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.media.watermark.interface import BuiltInWatermarks, Watermarks, embed_in
from facechain.media.watermark.registration_code import watermark_code
from facechain.system.files.synced import close_to_others, make_folders
from facechain.system.workers.worker_calls import WorkerCalls

from .data_set import check_publishable, write_data_set, write_title
from .description import open_renderer
from .engine import Engine, LocalEngine, MarkingEngine
from .folder import (
    BatchFacts,
    EncodedImages,
    Mark,
    building_folder,
    check_new,
    join_encoded,
    read_image_files,
    read_records,
    write_image_files,
    write_records,
)
from .image_spool import ImageSpool, chunks, open_spool
from .imagestore import ImageStore, without_secrets
from .overlap import DescribedFaces, Overlap
from .provenance import ProduceOptions, describe_batch
from .selection import Progress, Selection, select_images
from .settings import ProducerSettings

if TYPE_CHECKING:
    from facechain.gan.base.device import Device

    from .damaged_folder import DamagedFolder
    from .unfinished_run import UnfinishedRun


NO_FILTER = "none"
STORED_AT_ONCE = 1_024
"""How many finished files are handed to the image store between two reports of progress."""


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


def produce(
    out: Path,
    *,
    loaded: AnyGenerator | ImageFolder,
    model_stages: tuple[StageRecord, ...],
    options: ProduceOptions,
    device: Device | str = "auto",
    release_filter: ReleaseFilter | None = None,
    store: ImageStore | None = None,
    engine: Engine | None = None,
    on_progress: Progress = lambda *_: None,
    annotate: Callable[[Path], object] = lambda _: None,
    mark: Mark | None = None,
    watermarks: Watermarks | None = None,
) -> ProducedBatch:
    """Generate images with `loaded`, and write them as a batch to the folder `out`.

    Images that `release_filter` rejects are left out. If `engine` is given, it renders, filters and stores
    the images instead of this process.

    `watermarks` embeds a watermark in each image. `mark` then adds signed metadata to each file before it is
    hashed. With `mark`, the same seed therefore gives different files each time.

    `annotate` may add off-chain files before the folder gets its final name, and may return a dict of columns
    for `metadata.jsonl`.
    """
    with open_workers(loaded.width * loaded.height) as calls:
        return BatchJob(
            loaded=loaded,
            model_stages=model_stages,
            options=options.for_source(loaded),
            device=device,
            release_filter=release_filter,
            settings=ProducerSettings(store=store, watermarks=watermarks),
            engine=engine,
            calls=calls,
            on_progress=on_progress,
            annotate=annotate,
            mark=mark,
        ).write(out)


@dataclass(slots=True, kw_only=True)
class BatchJob:
    """The steps that make one batch. `produce` explains the fields that it also takes."""

    loaded: AnyGenerator | ImageFolder
    model_stages: tuple[StageRecord, ...]
    options: ProduceOptions
    device: Device | str
    release_filter: ReleaseFilter | None
    settings: ProducerSettings
    engine: Engine | None
    calls: WorkerCalls
    on_progress: Progress
    annotate: Callable[[Path], object]
    mark: Mark | None
    verdict: GeneratorVerdict | None = None
    label_secret: Callable[[], bytes] = secrets.token_bytes
    """Returns the secret from which the salt of the labels is derived."""
    keep_names: Callable[[Sequence[int]], str | None] = lambda _: None
    """Is called with the indices of the batch's images, and returns the file in which it kept their names."""
    without_watermark: int = field(default=0, init=False)

    @property
    def declared(self) -> ImageFolder | None:
        """The folder that the images are taken from, or None if they are generated."""
        return self.loaded if isinstance(self.loaded, ImageFolder) else None

    @property
    def has_real_faces(self) -> bool:
        return self.declared is not None and bool(self.declared.real_faces)

    @property
    def encoding(self) -> PngEncoding:
        return PngEncoding.for_new_files(are_portraits=self.options.portraits is not None)

    def write(
        self, out: Path, *, run: UnfinishedRun | None = None, damaged: DamagedFolder | None = None
    ) -> ProducedBatch:
        """Make the batch in the new folder `out`, or repair that folder if `damaged` is given.

        The candidate images are saved in `run`, so that a resumed run does not generate them again.
        """
        self._check(out, is_new=damaged is None)
        engine = self._open_engine(stores=damaged is None)
        with ExitStack() as stack:
            # A folder of images is read again, because it may have changed.
            if run is None or self.declared is not None:
                spool, log = stack.enter_context(open_spool(out.parent)), None
            else:
                spool, log = stack.enter_context(run.candidate_files())
            building = building_folder(out) if damaged is None else damaged.repairing(self.settings.store)
            folder = stack.enter_context(building)
            if self.has_real_faces or not self.options.public:
                close_to_others(folder)
            batch = self._steps(folder, engine, spool, log, damaged)
            if run is not None:
                run.save_written(
                    folder, {name: value for name, value in asdict(batch).items() if name != "path"}
                )
            self.on_progress("save to disk", 0, 1)
        self.on_progress("save to disk", 1, 1)
        return replace(batch, path=out)

    def _steps(
        self,
        folder: Path,
        engine: Engine,
        spool: ImageSpool,
        log: IO[bytes] | None,
        damaged: DamagedFolder | None,
    ) -> ProducedBatch:
        """Run the steps of the paper's method in order. Submitting the folder is left to the caller.

        1. Generate faces, and drop duplicates and those that are too close to a real face.
        2. Cluster them. This goes on during step 3, unless it can still withhold images.
        3. Encode, hash and store them. With a GPU, all but the storing is done during step 1.
        4. Write the records that go on the chain.
        """
        selection, encoded, faces = self._generate(folder, engine, spool, log)
        clusters = self._start_clustering(selection, faces, scratch=folder.parent)
        if self.options.clustering.small is SmallClusters.WITHHOLD:
            selection = selection.without(self._wait_for(clusters).labels == WITHHELD)
        if encoded is None:
            encoded = self._encode_and_store(folder, engine, selection)
        else:
            self._store(folder, cast("LocalEngine", engine), selection)
        if damaged is not None and (self.has_real_faces or self.encoding is not PngEncoding.STANDARD):
            encoded = damaged.in_own_encoding(folder, encoded)
        return self._write_records(folder, selection, self._wait_for(clusters), encoded)

    def _check(self, out: Path, *, is_new: bool) -> None:
        """Check the output path, the options and the image store, before any time is spent on the images."""
        if is_new:
            check_new(out)
        if self.declared is None:
            self._fit_clusters(self.options.count)
        elif self.options.publish_labels:
            check_publishable(self.declared, self.options.count)
        if self.settings.watermarks is not None:
            try:
                self.settings.watermarks.check_size(self.loaded.width, self.loaded.height)
            except MarkError as error:
                error.advice = "run the command again without --watermark"
                raise
        if self.settings.store is not None:
            self.settings.store.check()
        make_folders(out.parent)

    def _fit_clusters(self, count: int) -> None:
        clustering = self.options.clustering.for_count(count)
        clustering.check_count(count)
        self.options = replace(self.options, clustering=clustering)

    def _open_engine(self, *, stores: bool) -> Engine:
        store = self.settings.store if stores else None
        engine = self.engine or LocalEngine(
            open_renderer(self.loaded, self.options, device=self.device, workers=None),
            release_filter=self.release_filter,
            store=store,
            calls=self.calls,
        )
        mark = self._mark_real_face if self.has_real_faces else self.mark
        if mark is None:
            return engine
        return MarkingEngine(engine, mark=mark, store=store, calls=self.calls)

    def _mark_real_face(self, file: bytes) -> bytes:
        """Restore the label that encoding dropped. It comes before any signature, which covers it."""
        labelled = OriginLabel.REAL_FACES.written_into(file)
        return labelled if self.mark is None else self.mark(labelled)

    def _generate(
        self, folder: Path, engine: Engine, spool: ImageSpool, log: IO[bytes] | None
    ) -> tuple[Selection, EncodedImages | None, DescribedFaces | None]:
        """Select the images. Return them with their hashes and attributes, if those were computed meanwhile."""
        if not self._can_overlap(engine):
            return self._select(engine, spool, log), None, None
        with closing(Overlap(folder, spool, self.calls, self.encoding)) as overlap:
            return self._select(engine, spool, log, overlap), *overlap.finish(self.on_progress)

    def _can_overlap(self, engine: Engine) -> bool:
        """Return whether the CPU is free to encode the images as they arrive, and no later step drops or alters any."""
        return (
            type(engine) is LocalEngine  # another engine may encode in its own way
            and engine.is_on_gpu
            and self.settings.watermarks is None
            and self.options.clustering.small is SmallClusters.MERGE
        )

    def _select(
        self, engine: Engine, spool: ImageSpool, log: IO[bytes] | None, overlap: Overlap | None = None
    ) -> Selection:
        options = self.options

        def on_first(images: Pixels) -> None:
            # If the clustering needs a face detector that cannot be loaded, that shows at once.
            features = open_features(options.clustering, sample=images)
            if overlap is not None:
                overlap.describe_with(features)
            _in_thread(_load_libraries, name="import")

        selection = select_images(
            engine,
            count=options.count,
            micro_batch=options.micro_batch,
            duplicate_rms=options.duplicate_rms,
            on_progress=self.on_progress,
            per_person=options.per_person,
            available=None if self.declared is None else len(self.declared.names),
            spool=spool,
            log=log,
            first=options.first,
            on_first=on_first,
            on_chosen=(lambda *_: None) if overlap is None else overlap.add,
        )
        if self.declared is not None:
            self._fit_clusters(len(selection.indices))
        if selection.computed_by.get("device") == "cpu" and self.settings.watermarks is None:
            self.calls.stay_in_process()  # such a generator takes most of the time, and threads suffice for the rest
        return selection

    def _start_clustering(
        self, selection: Selection, faces: DescribedFaces | None, *, scratch: Path
    ) -> Future[Clustering]:
        work = partial(_cluster, selection.images, self.options, self.calls, faces=faces, scratch=scratch)
        return _in_thread(work, name="cluster")

    def _wait_for(self, clusters: Future[Clustering]) -> Clustering:
        if not clusters.done():
            self.on_progress("cluster", 0, 1)
        clustering = clusters.result()
        self.on_progress("cluster", 1, 1)
        return clustering

    def _write_records(
        self, folder: Path, selection: Selection, clustering: Clustering, encoded: EncodedImages
    ) -> ProducedBatch:
        """Write all files of the batch other than its images."""
        options, clustering = self.options, clustering.without(clustering.labels == WITHHELD)
        labels = clustering.labels.tolist()
        without_face = self._without_face(selection)
        self.on_progress("write the records", 0, 1)
        facts = self._facts(encoded, selection, clustering, without_face)
        write_records(folder, encoded, labels=labels, facts=facts)
        names = [image_name(index) for index in selection.indices]
        write_clustering(clustering, names, selection.images, folder / CLUSTERING_FOLDER)
        if facts.has_real_faces:
            label_sheets(folder / CLUSTERING_FOLDER)
        columns = self.annotate(folder)
        final_facts, published_labels = write_data_set(
            folder,
            encoded,
            labels=labels,
            options=options,
            model_stages=self.model_stages,
            source=self.loaded,
            facts=facts,
            label_secret=self.label_secret,
            predicted=columns if isinstance(columns, dict) else {},
        )
        if final_facts != facts:  # `annotate` reads the records, and its columns then change a stage
            write_records(folder, encoded, labels=labels, facts=final_facts)
        write_title(folder, options.title)
        self.on_progress("write the records", 1, 1)
        return ProducedBatch(
            path=folder,
            count=len(selection.indices),
            candidates=selection.candidates,
            rejected=selection.rejected,
            duplicates=selection.duplicates,
            withheld=selection.withheld,
            filter=NO_FILTER if self.release_filter is None else self.release_filter.name,
            clusters=len(clustering.centroids),
            without_watermark=self.without_watermark,
            terms=recorded_terms(facts.stages) or terms_of(training_record(self.model_stages)),
            next_first=options.next_person(selection.indices[-1] + 1) if self.declared is None else None,
            names_file=self.keep_names(selection.indices),
            device=selection.computed_by.get("device"),
            blank=[self.declared.names[index] for index in selection.blank] if self.declared else (),
            without_face=without_face,
            published_labels=published_labels,
        )

    def _without_face(self, selection: Selection) -> list[str]:
        """Name the chosen images that a recogniser could not compare.

        They are sought again here, because a Ray worker or an earlier run may have filtered them.
        """
        first = (
            self.release_filter.parts[0]
            if isinstance(self.release_filter, CombinedFilter)
            else self.release_filter
        )
        if not isinstance(first, RecognizerFilter):
            return []
        reader, names = first.reader, []
        images = (selection.images[place] for place in range(len(selection.indices)))
        for place, face in enumerate(self.calls.map(reader.find, images, here=True)):
            if face is None:
                index = selection.indices[place]
                names.append(self.declared.names[index] if self.declared else image_name(index))
            self.on_progress("find faces", place + 1, len(selection.indices))
        return names

    def _encode_and_store(self, folder: Path, engine: Engine, selection: Selection) -> EncodedImages:
        """Watermark, encode, store and write the images, a few at a time. Return their hashes without the files."""
        parts, done = [], 0

        def advance(count: int) -> None:
            nonlocal done
            done += count
            self.on_progress("encode and store", done, len(selection.indices))

        advance(0)
        for chunk in chunks(selection.images):
            indices = selection.indices[chunk]
            images = self._watermarked(indices, selection.images[chunk])
            encoded = engine.encode(indices, images, self.encoding, advance)
            write_image_files(folder, encoded)
            parts.append(replace(encoded, files=()))
        return join_encoded(parts)

    def _store(self, folder: Path, engine: LocalEngine, selection: Selection) -> None:
        """Copy the images that are already in `folder` to the image store."""
        total = len(selection.indices)
        for start in range(0, total, STORED_AT_ONCE):
            self.on_progress("store", start, total)
            engine.store(read_image_files(folder, selection.indices[start : start + STORED_AT_ONCE]))
        self.on_progress("store", total, total)

    def _watermarked(self, indices: tuple[int, ...], images: Pixels) -> Pixels:
        """Embed a watermark in each of the images that can carry one, and count the others."""
        self.without_watermark += len(images)
        if (watermarks := self.settings.watermarks) is not None:
            spread = self.calls.map if type(watermarks) is BuiltInWatermarks else map  # others hold a model
            codes = [watermark_code(self.options.seed, index) for index in indices]
            embed = partial(_with_watermark, watermarks)
            for place, marked in enumerate(spread(embed, zip(images, codes, strict=True))):
                if marked is not None:
                    images[place] = marked
                    self.without_watermark -= 1
        return images

    def _facts(
        self,
        encoded: EncodedImages,
        selection: Selection,
        clustering: Clustering,
        without_face: Sequence[str],
    ) -> BatchFacts:
        options, has_watermarks = self.options, self.settings.watermarks is not None
        stages = describe_batch(
            encoded=encoded,
            selection=selection,
            clustering=clustering,
            loaded=self.loaded,
            model_stages=self.model_stages,
            options=options,
            device=self.device,
            release_filter=self.release_filter,
            has_watermarks=has_watermarks,
            without_face=len(without_face),
        )
        has_seed = self.declared is None or has_watermarks
        is_seed_random = options.is_seed_random if has_seed else None
        if self.declared is not None and self.declared.verdict.is_seed_guessable:
            is_seed_random = False
        return BatchFacts(
            public=options.public,
            seed=options.seed if has_seed else None,
            micro_batch=options.micro_batch if self.declared is None else 0,
            verdict=self.verdict,
            is_seed_random=is_seed_random,
            stages=stages,
            model=options.model_statement or find_label(stages, StageType.TRAINING),
            clustering=find_label(stages, StageType.CLUSTERING),
            filter=find_label(stages, StageType.FILTER),
            store=None if self.settings.store is None else _shareable(self.settings.store.url),
            has_real_faces=self.has_real_faces,
        )


def _shareable(url: str) -> str | None:
    """Return an image store's URL, or None for a path of this machine, which often has the user's name.

    The user, the password and the query, which may be a token, are left out.
    """
    protocol, separator, _ = url.partition("://")
    if not separator or protocol.rpartition("::")[2] in {"file", "local"}:
        return None
    return without_secrets(url)


def _with_watermark(watermarks: Watermarks, image_and_code: tuple[Pixels, bytes]) -> Pixels | None:
    with suppress(MarkError):
        return embed_in(*image_and_code, watermarks)
    return None


def _cluster(
    images: Pixels | ImageSpool,
    options: ProduceOptions,
    calls: WorkerCalls,
    *,
    faces: DescribedFaces | None,
    scratch: Path,
) -> Clustering:
    """Cluster the images. Large features are read from a file: the images' own spool, or another one in `scratch`."""
    step = -(-len(images) // SAMPLE_IMAGES) if options.clustering.by is ClusterBy.FACE else len(images)
    features = open_features(options.clustering, sample=images[::step])
    cluster = partial(cluster_features, features=features, options=options.clustering, seed=options.seed)
    parts = (part for chunk in chunks(images) for part in pieces(images[chunk], FEATURE_PIXELS))
    if isinstance(features, FaceFeatures):
        # The first images can suggest another framing than a sample of the whole batch.
        if faces is not None and faces.features.framing is features.framing:
            return cluster(faces.rows)
        return cluster(np.concatenate(list(calls.map(features, parts))))
    if features.space == PIXEL_SPACE:
        return cluster(images)
    with open_spool(scratch) as thumbnails:
        for part in parts:  # shrinking an image costs less than sending it to a worker
            thumbnails.append(features(part))
        return cluster(thumbnails)


def _load_libraries() -> None:
    """Import what the clustering and its charts need. That holds the GIL, which a generator can spare best."""
    load_scikit_learn()
    importlib.import_module("matplotlib.figure")


def _in_thread[ResultT](work: Callable[[], ResultT], *, name: str) -> Future[ResultT]:
    """Run `work` in a daemon thread. Unlike with an executor, Ctrl-C does not wait for it to finish."""
    future: Future[ResultT] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:  # noqa: BLE001 - Future.result() re-raises it
            future.set_exception(error)

    Thread(target=run, name=name, daemon=True).start()
    return future
