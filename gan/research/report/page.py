"""Render the report on a training run and its results as one self-contained HTML file, for screen and print."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

from jinja2 import Environment, FileSystemLoader, StrictUndefined

from facechain.consensus.audit.privacy_claims import stage_warning
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.files.report_label import LABEL_NAME
from facechain.media.marks.generator_model import name_in

from .clustering_time import ClusteringTime
from .collect import ReportData
from .mining_benchmark import rows as mining_rows
from .paper_claims import CLAIMS, PaperClaim
from .paper_figure_checklist import PARTS, answers
from .published_baselines import PUBLISHED
from .tables import (
    codec_of,
    has_inception_scores,
    judgement_of,
    list_of,
    matrix_rows,
    measures_of,
    pixel_lines,
    show_measure,
    spaces_of,
    uaci_lines,
    verdict_lines,
)

TEMPLATE = "report.html"
NOT_MEASURED = "not measured"
SECTIONS = (
    ("statements", "The paper's claims and what was measured"),
    ("checklist", "Checklist of the paper's figures and tables"),
    ("faces", "Faces"),
    ("training", "Training and its cost"),
    ("measured", "Distances in feature space"),
    ("discriminator", "The discriminator's confusion matrix"),
    ("pixels", "Pixels"),
    ("others", "Results published by others"),
    ("speed", "Speed"),
    ("clusters", "Clusters"),
    ("ablation", "Ablation"),
    ("privacy", "Privacy"),
    ("expression", "Expression"),
    ("mining", "Mining"),
    ("ledger", "On the ledger"),
)
"""The id and heading of each section of the HTML report, in order. The table of contents lists them all."""
RUN_SECTIONS = frozenset({"training", "measured", "discriminator", "pixels", "others", "speed", "ablation"})
"""The sections that need a training run. A report on a batch alone leaves them out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimRow:
    """One claim of the PPSA-GAN paper that this project implements, with this run's results for comparison."""

    claim: PaperClaim
    ours: tuple[str, ...]


def render(gathered: ReportData) -> str:
    """Return the report's HTML."""
    evaluation = gathered.evaluation
    judgement = judgement_of(evaluation)
    sections = [section for section in SECTIONS if gathered.has_run or section[0] not in RUN_SECTIONS]
    claims = [claim for claim in CLAIMS if gathered.has_run or set(claim.figures) <= gathered.how.keys()]
    training = dict(record.details) if (record := gathered.stage(StageType.TRAINING)) else {}
    return (
        _environment()
        .get_template(TEMPLATE)
        .render(
            data=gathered,
            label_name=LABEL_NAME,
            sections=sections,
            headings=dict(sections),
            how=gathered.how,
            rows=[ClaimRow(claim=claim, ours=tuple(_answers(claim, gathered))) for claim in claims],
            checklist=answers(present_parts(gathered), gathered.how),
            measures=[measure for measure in measures_of(evaluation) if "space" in measure],
            spaces=spaces_of(evaluation),
            judgement=judgement,
            matrix=matrix_rows(judgement) if judgement else (),
            verdicts=verdict_lines(judgement) if judgement else (),
            pixels=pixel_lines(evaluation),
            uaci=uaci_lines(evaluation),
            published=PUBLISHED,
            speed=list_of(evaluation, "speed"),
            codec=codec_of(evaluation),
            mining=_mining(gathered),
            training=training,
            training_warning=stage_warning(training),
            privacy=gathered.stage(StageType.PRIVACY),
            filter=gathered.stage(StageType.FILTER),
            clustering=gathered.stage(StageType.CLUSTERING),
        )
    )


def present_parts(gathered: ReportData) -> frozenset[str]:
    """Return the names of the report's optional parts, such as "speed" or "privacy", for which there is data."""
    pictures, evaluation = gathered.pictures, gathered.evaluation
    there = {
        "claims": True,
        "others": True,
        "beside": "samples" in pictures and "real" in pictures,
        "cost": gathered.cost,
        "distances": any(item["name"].startswith(("fid", "fd_")) for item in measures_of(evaluation)),
        "inception": has_inception_scores(evaluation),
        "pixels": pixel_lines(evaluation),
        "matrix": judgement_of(evaluation),
        "speed": list_of(evaluation, "speed"),
        "codec": codec_of(evaluation),
        "clustering": gathered.clustered,
        "ablation": gathered.ablation,
        "privacy": gathered.stage(StageType.PRIVACY),
        "expression": gathered.expressions,
        "mining": gathered.mined,
        "trail": gathered.trail,
    }
    return frozenset(name for name in PARTS if there.get(name, name in pictures))


def _answers(claim: PaperClaim, gathered: ReportData) -> Iterable[str]:
    lines = [line for pattern in claim.figures for line in _figures(pattern, gathered)]
    return lines or ([NOT_MEASURED] if claim.figures else ["—"])


def _figures(pattern: str, gathered: ReportData) -> Iterator[str]:
    """Yield this run's results on one topic of the PPSA-GAN paper, one line each, or nothing if it was not measured.

    `pattern` is a topic such as "speed", or the name of a metric, in which a trailing * matches any suffix.
    """
    evaluation = gathered.evaluation
    match pattern:
        case "discriminator" if results := judgement_of(evaluation):
            yield from (f"{name} {results[name]['value']}" for name in ("accuracy", "precision", "recall"))
            yield f"F1 {results['f1']}, AUC {results['auc']['value']}"
        case "training" if cost := gathered.cost:
            yield f"{cost.images:,} images in {cost.hours:.2f} h, {cost.images_per_second:,.0f} per second"
        case "codec" if codec := codec_of(evaluation):
            yield (
                f"PNG: {codec['png_encode_ms']} ms to encode, {codec['png_decode_ms']} ms to decode; commitment: "
                f"{codec['commit_ms']} ms per image"
            )
        case "mining" if mined := gathered.mined:
            each = mined.seconds * 1000 / len(mined.block_seconds)
            yield f"{each:.1f} ms per block with {mined.zero_digits} leading zeros, {mined.hashes_per_second / 1e6:.2f} million hashes/s on this machine"
        case "clustering" if timing := gathered.clustered:
            yield f"{_images_timed(timing)} into {timing.clusters} clusters in {timing.seconds:.2f} s ({timing.processor_seconds:.2f} s of processor time)"
        case "privacy" if (record := gathered.stage(StageType.PRIVACY)) and record.name:
            yield record.name
        case "expression" if gathered.expressions:
            yield f"predicted for {gathered.expressions.n} faces; see the Expression section"
        case "speed":
            for item in list_of(evaluation, "speed"):
                yield f"{item['latency_ms']} ms for a batch of {item['batch']} ({item['images_per_second']:,} images/s)"
        case _:
            yield from (
                show_measure(item) for item in measures_of(evaluation) if fnmatchcase(item["name"], pattern)
            )


def _images_timed(timing: ClusteringTime) -> str:
    part = "" if timing.images == timing.batch_images else f" of the batch's {timing.batch_images:,}"
    return f"{timing.images:,}{part} images"


def _mining(gathered: ReportData) -> tuple[tuple[str, str], ...]:
    if gathered.mined is None:
        return ()
    statements = len(gathered.anchored) + len(gathered.parts)
    return mining_rows(gathered.mined, statements=statements, heights=gathered.heights)


def _cluster_sizes(histogram: str) -> str:
    """Reword a clustering stage's histogram, such as `10:1 12-15:2`."""
    bins = (item.rpartition(":") for item in histogram.split())
    return ", ".join(f"{clusters} of size {size}" for size, _, clusters in bins)


def _pieces(advice: str) -> list[tuple[str, bool]]:
    """Split advice into its pieces, each with whether it is a command."""
    return [(part, isinstance(part, Command)) for part in Step(advice).parts]


@cache
def _environment() -> Environment:
    environment = Environment(
        loader=FileSystemLoader(Path(__file__).parent / "templates"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters["figure"] = show_measure
    environment.filters["cluster_sizes"] = _cluster_sizes
    environment.filters["images_timed"] = _images_timed
    environment.filters["pieces"] = _pieces
    environment.filters["stage_name"] = name_in
    environment.filters["stage_warning"] = lambda record: stage_warning(dict(record.details))
    return environment
