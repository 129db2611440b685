"""What `facechain produce` prints: its warnings before a batch is made, and its summary afterwards."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.cli.common.output import emit, facts, plain, say, say_detail, say_warning
from facechain.cli.output_formatting.submission import brief_receipt_lines, receipt_lines
from facechain.consensus.base.display import counted
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.layout import CLUSTERING_FOLDER, MEDOIDS_FILE

if TYPE_CHECKING:
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.gan.producing.batch_records import ProducedBatch
    from facechain.gan.producing.producer import Producer


def print_warnings(producer: Producer, out: Path) -> list[str]:
    """Print a summary of the reference faces and any warnings about the batch `out`, and return the warnings."""
    reference = producer.reference
    if reference is None or producer.release_filter is None:
        # Only the built-in generators have a card that says how close their faces come to real ones.
        (say_detail if _is_built_in(producer) else say)(
            "no --reference was given, so the faces are not compared with real people"
        )
    else:
        census = producer.release_filter.census
        for line in census.lines():
            (say if census.left_out or census.remarks else say_detail)(f"{reference.path.name}: {line}")
        if not (coverage := producer.release_filter.coverage).warnings:
            say(f"release filter: {coverage.text}")
        if form := producer.release_filter.facts().get("recognizer_input"):
            say(f"the recogniser works best with this input: {form}")
    warnings = producer.warnings(out)
    for warning in warnings:
        say_warning(warning)
    return warnings


def _is_built_in(producer: Producer) -> bool:
    generator = producer.source.generator
    return generator is not None and built_in_generator(generator.digest) is not None


def _seed_file(producer: Producer, batch: ProducedBatch) -> str | None:
    if batch.seed is None or producer.options.public or not producer.seeds.has(batch.seed):
        return None
    return str(producer.seeds.seed_file(batch.seed))


def say_seed_file(producer: Producer, batch: ProducedBatch) -> None:
    """Say where the seed of a private batch is kept."""
    if seed_file := _seed_file(producer, batch):
        say(f"the seed of this private batch is kept in {seed_file}")


def print_batch(
    producer: Producer,
    batch: ProducedBatch,
    receipt: SubmissionReceipt | None,
    warnings: list[str],
    *,
    cluster_sizes: Sequence[int],
    as_json: bool,
    verbose: bool,
) -> None:
    """Print what was produced, with its receipt if it was submitted."""
    has_watermarks = producer.options.watermarks is not None
    if has_watermarks and batch.without_watermark:
        say(f"{batch.without_watermark} images carry no watermark: their texture is too dense")
    if producer.options.publish_labels and not batch.published_labels:
        say(
            "--publish-labels had no effect: the batch has no labels other than 'source' and those already on the chain"
        )
    result: dict[str, object] = {
        "batch": str(batch.path),
        "images": batch.count,
        "clusters": batch.clusters,
        "filter": batch.filter,
        "rejected": batch.rejected,
        "duplicates_removed": batch.duplicates,
        "withheld": batch.withheld,
        "without_watermark": batch.without_watermark,
        "seed": None if batch.seed is None else batch.seed.hex(),
        "next_first": batch.next_first,
        "device": batch.device,
    }
    clusters = _clusters_text(batch.path, cluster_sizes)
    if verbose:
        lines = _full_lines(producer, batch, receipt, result | {"clusters": clusters})
    else:
        lines = _brief_lines(producer, batch, receipt, clusters)
    result["published_labels"] = batch.published_labels
    if receipt is not None:
        result["receipt"] = receipt.to_json()
    result["title"] = producer.options.title if receipt is None else receipt.title
    result["link"] = None if receipt is None else receipt.link
    result |= {"terms": batch.terms, "seed_file": _seed_file(producer, batch), "warnings": warnings}
    result |= {"blank": batch.blank, "names_file": batch.names_file, "without_face": batch.without_face}
    emit(result, as_json=as_json, lines=lines)


def _clusters_text(folder: Path, sizes: Sequence[int]) -> str:
    smallest, largest = min(sizes), max(sizes)
    span = counted(largest, "image") if smallest == largest else f"{smallest:,} to {largest:,} images"
    return f"{len(sizes):,}, of {span} ({folder / CLUSTERING_FOLDER / MEDOIDS_FILE})"


def _full_lines(
    producer: Producer,
    batch: ProducedBatch,
    receipt: SubmissionReceipt | None,
    result: dict[str, object],
) -> list[str]:
    shown = result | {"withheld": batch.withheld or None, "terms": batch.terms}
    if receipt is not None and receipt.terms is not None:
        del shown["terms"]  # the receipt has them
    shown["published_labels"] = plain(tuple(batch.published_labels)) if batch.published_labels else None
    if batch.next_first is not None:
        shown["next_first"] = f"{batch.next_first} (to add people, pass this as --first with the same seed)"
    if producer.options.watermarks is None:
        del shown["without_watermark"]
    labels = {"batch": "folder", "filter": "release filter", "withheld": "dropped"}
    rows = ((labels.get(name, name.replace("_", " ")), text) for name, text in shown.items())
    lines = facts(row for row in rows if row[1] is not None)
    return lines if receipt is None else [*lines, "", *receipt_lines(receipt, verbose=True)]


def _brief_lines(
    producer: Producer, batch: ProducedBatch, receipt: SubmissionReceipt | None, clusters: str
) -> list[str]:
    rows: list[tuple[str, object]] = [("terms", batch.terms or "not stated")]
    counts = {
        "by the release filter": batch.rejected,
        "as duplicates": batch.duplicates,
        "in small clusters": batch.withheld,
    }
    if left_out := [f"{count:,} {why}" for why, count in counts.items() if count]:
        rows.append(("dropped", ", ".join(left_out)))
    rows.append(("clusters", clusters))
    if receipt is not None:
        return brief_receipt_lines(receipt, folder=batch.path, rows=rows)
    if batch.seed is not None and _seed_file(producer, batch) is None:
        rows.append(("seed", batch.seed.hex()))
    return [
        f"PRODUCED: {counted(batch.count, 'image')} in the folder {batch.path}, not submitted",
        *facts(rows),
    ]
