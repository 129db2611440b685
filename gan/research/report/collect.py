"""Collect the report's data from the folders of a run, its evaluation and its batch, and list what is missing."""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np

from facechain.consensus.audit.privacy_claims import WITHHELD, public_data_name
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import ReportError
from facechain.gan.base.json_files import PNG_BYTES_MAX, read_bounded, read_document
from facechain.gan.base.provenance_records import read_stages, without_plain_digests
from facechain.gan.measuring.metrics.evaluate import HISTOGRAM_FILE as PIXELS_FILE
from facechain.gan.measuring.metrics.evaluate import REPORT_FILE, ROC_FILE
from facechain.gan.measuring.metrics.merge_evaluations import evaluation_folder
from facechain.gan.measuring.run_commands import RunCommands
from facechain.gan.models.checkpoints import GENERATOR_FILE, load_generator
from facechain.gan.models.generators.checkpoint_records import CONFIG_FILE
from facechain.gan.models.generators.contact_sheets import sample_grid
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import ASSETS, open_generator, run_folder
from facechain.gan.models.generators.measurements import with_measurements
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.research.expression.distribution import Distribution
from facechain.gan.training.train_generator import (
    DATASET_FILE,
    LOSSES_FILE,
    SAMPLE_COLUMNS,
    SAMPLE_SEED,
    read_stats,
)
from facechain.gan.training.training_data import TrainingData
from facechain.media.built_in_generators import CELEBA_32, PORTRAITS, is_provable
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.layout import (
    BATCH_FILE,
    CLUSTERING_FOLDER,
    HISTOGRAM_FILE,
    MEDOIDS_FILE,
    SCATTER_FILE,
    STAGE_FILE,
)
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.file_origin import origin_of_paths
from facechain.media.files.generator_verdict import VerdictSearch
from facechain.media.files.report_label import ReportContent
from facechain.system.errors import ExplainedError
from facechain.system.files.file_names import SAMPLES

from .batch_images import BatchImages, read_records
from .batch_sections import (
    SubmittedPart,
    expressions,
    first_images,
    placed_parts,
    provenance_rows,
    registered_sheet,
)
from .clustering_time import ClusteringTime, time_clustering
from .mining_benchmark import MinedBlocks
from .missing_parts import ReportAdvice
from .paper_figure_checklist import PARTS
from .same_generator_checks import check_batch, check_evaluation, check_receipt, generator_hash, identity
from .tables import has_inception_scores

ABLATION_FILE = "ablation.json"
PAGE_START = b"<!doctype html>"
REAL_FACES = 64
"""Number of held-out faces that are shown next to the generated samples, in a grid of the same size."""
REAL_COLUMNS = 8
SAMPLES_CAPTION = "64 faces from the averaged generator, not hand-picked"
_FACE_CHARTS = ("scatter", "medoids")
_STALE_CHARTS = Step(
    "the stored charts may show a face that was deleted or replaced. Restore the images, or make a batch of the "
    "others with ",
    Command("facechain select"),
)
_WHAT_TO_NAME = f"specify the --out folder of `facechain train` or `facechain produce`, or {CELEBA_32.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """The inputs of a report. It needs a `run`, a `batch` or both."""

    run: Path | None = None
    evaluation: Path | None = None
    """The folder that `facechain evaluate --out` wrote. With None, the run folder is used."""
    batch: Path | None = None
    receipt: Path | None = None
    """A file with the output of `submit --json` or `produce --json` for `batch`."""
    ablation: Path | None = None
    """The folder with the results of an ablation study, as written by `facechain ablation --out`."""
    real: Pixels | None = None
    """Real faces (N, H, W, 3) that were left out of training. None unless the user asked to show real faces."""
    mined: MinedBlocks | None = None
    watts: float = 100.0
    faces: Path | None = None
    """The data set from which `real` was taken."""
    out: Path | None = None
    """The report's file. It and `faces` are used only in the commands that add what is missing."""

    @property
    def is_built_in(self) -> bool:
        """Whether `run` is the folder of the built-in generator `celeba-32`.

        That folder has the generator's provenance records, but not the files of its training run.
        """
        return self.run is not None and self.run.resolve() == ASSETS.resolve()


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportImage:
    """A PNG image and its caption, for embedding in the report's page."""

    caption: str
    data: str
    """The PNG file as a `data:` URL."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """The duration, speed and estimated energy use of a training run."""

    images: int
    hours: float
    images_per_second: float
    kilowatt_hours: float
    """Energy use, estimated from the duration and the assumed power `watts`."""
    watts: float


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportData:
    """All data that the report shows. A field is None or empty if its source was not found."""

    run: str
    config: Mapping[str, Any] | None
    dataset: Mapping[str, Any] | None
    cost: Cost | None
    evaluation: Mapping[str, Any] | None
    batch: Mapping[str, Any] | None
    ablation: Mapping[str, Any] | None
    expressions: Distribution | None
    mined: MinedBlocks | None
    clustered: ClusteringTime | None = None
    stages: tuple[StageRecord, ...]
    anchored: Mapping[str, Mapping[str, Any]]
    """Where each submitted provenance record is on the chain: its statement id, confirmation level and block height.

    Each record is keyed by the string that `same_generator_checks.identity` returns for it.
    """
    parts: tuple[SubmittedPart, ...]
    """The statements that registered the batch's images. A large batch is submitted as several statements."""
    trail: tuple[tuple[str, str], ...]
    """A table that shows where the batch's first image came from, as rows of two cells."""
    pictures: Mapping[str, ReportImage]
    missing: tuple[str, ...]
    """What the report lacks, in the order in which to add it. Each is a `Step` with the commands that do so."""
    private_content: tuple[ReportContent, ...] = ()
    """What the page's label says, so that a copy is recognised among the files of a published folder."""
    how: Mapping[str, str] = field(default_factory=lambda: PARTS)
    """The advice on how to get each optional part of the page."""
    has_run: bool = True
    """False for a report on a batch alone, whose name is then in `run`."""

    def stage(self, kind: StageType) -> StageRecord | None:
        """Return the last provenance record of one type of step, such as training, or None if there is none."""
        return next((record for record in reversed(self.stages) if record.stage_type is kind), None)

    def place(self, record: StageRecord) -> Mapping[str, Any] | None:
        """Return where a provenance record is on the chain: its statement id and block height.

        Return None if the receipt from submitting the batch does not list the record.
        """
        return self.anchored.get(identity(record))

    @property
    def heights(self) -> tuple[int, ...]:
        """The heights of the blocks that contain the batch's image registrations and provenance records."""
        stage_heights = [item.get("height") for item in self.anchored.values()]
        return tuple(
            int(height)
            for height in (*stage_heights, *(part.height for part in self.parts))
            if height is not None
        )


def gather(sources: Sources) -> ReportData:
    """Read all data for a report from the folders and files in `sources`.

    Raises:
        ReportError: the run has no generator, a folder is of the wrong kind, or a file is damaged or belongs
            to another generator or batch.
        DatasetError: the batch's predicted expressions describe other images.
    """
    _check_folders(sources)
    data = _gather_batch(sources) if sources.run is None else _gather_run(sources, sources.run)
    return data if sources.batch is None else _with_images(data, sources.batch)


def _gather_run(sources: Sources, run: Path) -> ReportData:
    batch = sources.batch
    folder = evaluation_folder(sources.evaluation or run)
    document = read_document(folder / REPORT_FILE)
    described = None if batch is None else read_batch_file(batch / BATCH_FILE, ReportError)
    batch_json = None if described is None else described.content
    made = () if described is None else tuple(map(StageRecord.from_json, described.stages))
    stages = _stages(sources, run, document, made)
    anchored, parts = _receipt(sources.receipt, batch, made)
    stats, advice = read_stats(run), _advice(sources, run)
    return ReportData(
        run=CELEBA_32.name if sources.is_built_in else run.resolve().name,
        config=read_document(run / CONFIG_FILE),
        dataset=_data_facts(run),
        cost=_cost(stats, sources.watts),
        evaluation=document,
        batch=batch_json,
        ablation=None if sources.ablation is None else read_document(sources.ablation / ABLATION_FILE),
        expressions=expressions(batch) if batch is not None else None,
        mined=sources.mined,
        stages=stages,
        anchored=anchored,
        parts=parts,
        trail=provenance_rows(batch, parts, stages, anchored) if batch is not None else (),
        pictures=_pictures(sources, _run_pictures(run, folder)),
        missing=tuple(_missing(advice, document, batch_json, stages, anchored, has_stats=bool(stats))),
        private_content=_private_content(sources, stages, is_evaluated=document is not None),
        how=advice.by_part(),
    )


def _gather_batch(sources: Sources) -> ReportData:
    if (batch := sources.batch) is None:
        raise ReportError("a report needs a run or a batch", advice=_WHAT_TO_NAME)
    if sources.evaluation or sources.ablation or sources.faces:
        raise ReportError(
            "--evaluation, --ablation and --faces need a training run",
            advice="name the run folder, or leave them out",
        )
    described = read_batch_file(batch / BATCH_FILE, ReportError)
    made = tuple(map(StageRecord.from_json, described.stages))
    stages, (anchored, parts) = tuple(without_plain_digests(made)), _receipt(sources.receipt, batch, made)
    options = {"batch": batch, "receipt": sources.receipt, "out": sources.out}
    advice = ReportAdvice(commands=RunCommands(generator=str(batch)), options=options)
    return ReportData(
        run=batch.resolve().name,
        has_run=False,
        config=None,
        dataset=None,
        cost=None,
        evaluation=None,
        batch=described.content,
        ablation=None,
        expressions=expressions(batch),
        mined=sources.mined,
        stages=stages,
        anchored=anchored,
        parts=parts,
        trail=provenance_rows(batch, parts, stages, anchored),
        pictures=_pictures(sources, {}),
        missing=() if parts else (Step("the ledger's receipt: ", advice.receipt()),),
        private_content=_private_content(sources, stages, is_evaluated=False),
        how=advice.by_part_of_batch(),
    )


def _private_content(
    sources: Sources, stages: Sequence[StageRecord], *, is_evaluated: bool
) -> tuple[ReportContent, ...]:
    """Return what a report on these sources shows that its author may not mean to publish."""
    kinds = {stage.stage_type for stage in stages}
    is_measured = is_evaluated or not kinds.isdisjoint({StageType.EVALUATION, StageType.PRIVACY})
    has_crops = sources.batch is not None and bool(origin_of_paths([sources.batch / BATCH_FILE]).real_faces)
    folders = filter(None, (None if sources.is_built_in else sources.run, sources.batch))
    contents = {
        ReportContent.REAL_FACES: sources.real is not None or has_crops,
        ReportContent.MEASUREMENTS: is_measured and public_data_name(stages) is not None,
        ReportContent.UNFILTERED: any(VerdictSearch().of_folder(each).may_be_copies for each in folders),
    }
    return tuple(content for content, is_there in contents.items() if is_there)


def find_subject(name: Path | None, batch: Path | None) -> tuple[Path | None, Path | None]:
    """Return the run folder and the batch that a report is about. `name` is a run, a batch or a built-in generator.

    Raises:
        ReportError: there is no such folder, or `batch` is not the one that `name` means.
    """
    if name is None:
        return None, batch
    if (name / BATCH_FILE).is_file() and (batch is None or batch.resolve() == name.resolve()):
        return None, name
    if name.is_dir():
        return name, batch
    if str(name) == CELEBA_32.name:
        return ASSETS, batch
    if str(name) != PORTRAITS.name:
        raise ReportError(f"run folder not found: {name}", advice=_WHAT_TO_NAME)
    if batch is None:
        raise ReportError(
            f"{name} has no training run to report on", advice="add --batch with a batch of its portraits"
        )
    stages = map(StageRecord.from_json, read_batch_file(batch / BATCH_FILE, ReportError).stages)
    if not any(item.stage_type is StageType.TRAINING and is_provable(item.artifact.hex()) for item in stages):
        raise ReportError(f"{batch} was not made by {name}", advice="name only the batch")
    return None, batch


def check_out(out: Path, batch: Path | None) -> None:
    """Raise `ReportError` if a report at `out` would replace a file that is no web page, or pass for one of the batch."""
    if out.suffix.lower() in {".html", ".htm"}:
        return
    is_taken = batch is not None and out.parent.resolve().is_relative_to(batch.resolve())
    if not is_taken and out.is_file():
        with out.open("rb") as file:
            is_taken = not PAGE_START.startswith(file.read(len(PAGE_START)))
    if is_taken:
        raise ReportError(
            f"a report must not take the place of {out}", advice="give --out a name that ends in .html"
        )


def _advice(sources: Sources, run: Path) -> ReportAdvice:
    commands = RunCommands(
        generator=CELEBA_32.name if sources.is_built_in else run,
        data=sources.faces,
        is_private=TrainingData.of(load_generator(run / GENERATOR_FILE)).is_private,
    )
    names = ("evaluation", "batch", "receipt", "ablation", "faces", "out")
    options = {name: getattr(sources, name) for name in names}
    dataset = read_document(run_folder(run / GENERATOR_FILE) / DATASET_FILE)
    return ReportAdvice(commands=commands, options=options, dataset=dataset or {})


def _missing(
    advice: ReportAdvice,
    document: Mapping[str, Any] | None,
    batch: Mapping[str, Any] | None,
    stages: Sequence[StageRecord],
    anchored: Mapping[str, object],
    *,
    has_stats: bool,
) -> list[str]:
    has_privacy = any(record.stage_type is StageType.PRIVACY for record in stages)
    needs_inception = advice.commands.generator == CELEBA_32.name and not has_inception_scores(document)
    parts = (
        (document, "the evaluation", advice.evaluation()),
        (
            not needs_inception,
            "the FID and the Inception score",
            advice.evaluation("--network", "inception-torchvision"),
        ),
        (has_privacy, "the privacy stage", advice.privacy()),
        (batch, "a batch with its clusters", advice.batch()),
        (anchored, "the ledger's receipt", advice.receipt()),
        (has_stats, "training statistics", "the generator's run folder is not available"),
    )
    return [Step(f"{what}: ", how) for there, what, how in parts if not there]


def _with_images(data: ReportData, batch: Path) -> ReportData:
    """Add the parts of a report that are made from the batch's images, and say which images are left out."""
    images, clustered, untimed = BatchImages(batch), None, []
    if (record := data.stage(StageType.CLUSTERING)) and "backend" in (details := dict(record.details)):
        try:
            clustered = time_clustering(images, details)
        except ExplainedError as error:
            untimed.append(f"the time of the clustering: {error}")
    drawn = {
        "samples": (None if data.has_run else first_images(images), "the batch's first images"),
        "sheet": (
            registered_sheet(images, data.parts),
            "faces sampled from across the batch, each with its block and the first digits of its pixel hash",
        ),
    }
    pictures = {name: _embedded(png, caption) for name, (png, caption) in drawn.items() if png}
    # Nothing records which images a stored chart shows, so it may be any of them.
    stale = [name for name in _FACE_CHARTS if name in data.pictures] if not images.check_all() else []
    stored = {name: picture for name, picture in data.pictures.items() if name not in stale}
    charts = [f"the charts of the clusters' faces: {_STALE_CHARTS}"] if stale else []
    return replace(
        data,
        clustered=clustered,
        pictures=stored | pictures,
        missing=(*images.left_out(), *charts, *untimed, *data.missing),
        how={**data.how, **dict.fromkeys(stale, _STALE_CHARTS)},
    )


def _check_folders(sources: Sources) -> None:
    wanted = (
        ("run", sources.run, GENERATOR_FILE),
        ("evaluation", sources.evaluation and evaluation_folder(sources.evaluation), REPORT_FILE),
        ("batch", sources.batch, BATCH_FILE),
        ("ablation", sources.ablation, ABLATION_FILE),
    )
    for name, folder, file in wanted:
        if folder is not None and not (folder / file).is_file():
            advice = "to report on a batch without its run, name only the batch" if name == "run" else ""
            raise ReportError(f"{folder} is not a valid {name} folder: it has no {file}", advice=advice)


def _stages(
    sources: Sources, run: Path, document: Mapping[str, Any] | None, made: tuple[StageRecord, ...]
) -> tuple[StageRecord, ...]:
    """Merge the provenance records of the run, its evaluation and its batch, leaving out duplicates.

    `document` is the evaluation's JSON, and `made` has the batch's records. All must belong to the run's
    generator.
    """
    generator = generator_hash(run)
    kept = with_measurements(load_generator(run / GENERATOR_FILE), read_stages(run / STAGE_FILE))
    folder = evaluation_folder(sources.evaluation or run)
    measured = read_stages(folder / STAGE_FILE)
    check_evaluation(run, None, kept, generator=generator)
    check_evaluation(folder, document, measured, generator=generator)
    if sources.batch is not None:
        check_batch(sources.batch, made, generator=generator)
    records = without_plain_digests((*kept, *measured, *made))
    first = {identity(record): record for record in reversed(records)}
    return tuple(first[key] for key in dict.fromkeys(map(identity, records)))


def _data_facts(run: Path) -> Mapping[str, Any] | None:
    """Return the run's `dataset.json`, without the plain digest if the run is private. A report may be passed on."""
    facts, data = read_document(run / DATASET_FILE), TrainingData.of(load_generator(run / GENERATOR_FILE))
    if facts is None or not data.is_private:
        return facts
    return {**facts, "digest": data.commitment or WITHHELD}


def _receipt(
    receipt: Path | None, batch: Path | None, made: Sequence[StageRecord]
) -> tuple[Mapping[str, Mapping[str, Any]], tuple[SubmittedPart, ...]]:
    document = read_document(receipt) if receipt is not None else None
    if receipt is None or document is None:
        return {}, ()
    if batch is None:
        raise ReportError(
            "--receipt requires the batch that the receipt belongs to", advice="add --batch BATCH"
        )
    try:
        content = _extract_receipt(document)
        items = {str(item["label"]): dict(item) for item in content["stages"] if item["id"] is not None}
        anchored = {
            identity(record): items[record.label]
            for record in without_plain_digests(made)
            if record.label in items
        }
        parts = placed_parts(content)
        check_receipt(receipt, content, read_records(batch))
        return anchored, parts
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise ReportError(
            f"{receipt} is not a receipt ({error!r})",
            advice="use the output of submit --json or produce --json for one batch",
        ) from error


def _extract_receipt(document: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the receipt, which says how a batch was registered, from the JSON that `submit` or `produce` printed.

    Raise ValueError if the JSON lists the receipts of several batches.
    """
    if "receipts" in document:
        (receipt,) = document["receipts"]
        return dict(receipt)
    return dict(document.get("receipt", document))


def _cost(stats: Sequence[Mapping[str, float]], watts: float) -> Cost | None:
    rows = [row for row in stats if row.get("images_per_second", 0) > 0]
    if not rows:
        return None
    before = [0.0, *(row["images_seen"] for row in rows[:-1])]
    seconds = sum(
        (row["images_seen"] - start) / row["images_per_second"]
        for row, start in zip(rows, before, strict=True)
    )
    images = int(rows[-1]["images_seen"])
    return Cost(
        images=images,
        hours=seconds / 3600,
        images_per_second=images / max(seconds, 1e-9),
        kilowatt_hours=seconds / 3600 * watts / 1000,
        watts=watts,
    )


def _run_pictures(run: Path, evaluation: Path) -> dict[str, tuple[Path | None, str]]:
    """Return the file and the caption of each picture of a training run."""
    samples = sorted((run / SAMPLES).glob("*.png"))
    return {
        "first": (
            samples[0] if samples else None,
            "faces from the same 64 latent vectors at the first checkpoint",
        ),
        "samples": (samples[-1] if samples else None, SAMPLES_CAPTION),
        "losses": (run / LOSSES_FILE, "losses and scores, plotted against the number of images seen"),
        "roc": (
            evaluation / ROC_FILE,
            "the discriminator's ROC curve for held-out people and newly generated faces",
        ),
        "levels": (evaluation / PIXELS_FILE, "colour levels in generated and held-out faces"),
    }


def _pictures(sources: Sources, wanted: dict[str, tuple[Path | None, str]]) -> dict[str, ReportImage]:
    if (batch := sources.batch) is not None:
        clusters = batch / CLUSTERING_FOLDER
        wanted |= {
            "scatter": (
                clusters / SCATTER_FILE,
                "generated faces, plotted by their first two principal components, with the clusters' representatives",
            ),
            "sizes": (clusters / HISTOGRAM_FILE, "cluster sizes"),
        }
        # A stored sheet may show every cluster, and so be too large to embed in a page.
        if (medoids := clusters / MEDOIDS_FILE).is_file() and medoids.stat().st_size <= PNG_BYTES_MAX:
            wanted["medoids"] = (medoids, "the face nearest to each centroid, which represents its cluster")
    from_files = {
        name: _embedded(read_bounded(path, PNG_BYTES_MAX), caption)
        for name, (path, caption) in wanted.items()
        if path is not None and path.is_file()
    }
    return from_files | _drawn(sources)


def _drawn(sources: Sources) -> dict[str, ReportImage]:
    """Draw the grids of a run's faces that are not read from files."""
    drawn = {}
    if sources.is_built_in:  # the package has no samples
        renderer = Renderer(open_generator(None)[0], seed=SAMPLE_SEED, device="cpu")
        faces = np.stack([pixels for _, pixels in renderer.render(range(SAMPLE_COLUMNS**2))])
        drawn["samples"] = _embedded(sample_grid(faces, columns=SAMPLE_COLUMNS), SAMPLES_CAPTION)
    if sources.real is not None:
        grid = sample_grid(sources.real[:REAL_FACES], columns=REAL_COLUMNS)
        caption = (
            "photographs of people who were not used for training; the data set's terms apply to this page"
        )
        drawn["real"] = _embedded(grid, caption)
    return drawn


def _embedded(png: bytes, caption: str) -> ReportImage:
    return ReportImage(caption=caption, data="data:image/png;base64," + base64.b64encode(png).decode())
