"""Build the provenance of a batch of images: a record of each step, such as generating or filtering them."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field

import numpy as np
import torch
from numpy.typing import NDArray

from ...consensus.enums_and_permissions import StageType
from ...consensus.payloads import MAX_VALUE_BYTES
from ...consensus.statement import seed_commitment
from ..clusters.clustering import FEATURE_SPACE, Clustering, ClusteringOptions
from ..clusters.quality import measure_quality
from ..data.generated_duplicates import DEFAULT_RMS_LEVELS
from ..device import Device
from ..faces.generation import DEFAULT_MICRO_BATCH, Renderer, WrittenImages
from ..model.checkpoints import LoadedGenerator
from ..provenance_records import StageRecord, extend, find_label, make_record
from .folder import EncodedImages
from .release_filter import ReleaseFilter
from .selection import Selection

HISTOGRAM_BINS = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class ProduceOptions:
    """The settings for generating a batch of images, such as their number, the seed and how to cluster them."""

    count: int
    seed: bytes
    micro_batch: int = DEFAULT_MICRO_BATCH
    clustering: ClusteringOptions = field(default_factory=ClusteringOptions)
    duplicate_rms: float = DEFAULT_RMS_LEVELS
    public: bool = True
    model_statement: str | None = None
    """Hex id of the signed statement that records the generator's training, if it is already on the chain.

    The new batch of images then refers to it, and the generator's provenance is not submitted again.
    """


def describe_batch(
    *,
    encoded: EncodedImages,
    selection: Selection,
    clustering: Clustering,
    loaded: LoadedGenerator,
    model_stages: tuple[StageRecord, ...],
    options: ProduceOptions,
    device: Device,
    release_filter: ReleaseFilter | None,
) -> tuple[StageRecord, ...]:
    """Return the provenance records that say how a batch was made, in the order in which they must be submitted.

    The records of the generator come first, unless they are already on the chain. Those of generating,
    filtering and clustering the images follow.
    """
    known = () if options.model_statement else model_stages
    facts = {
        **_rendering_facts(loaded, options.seed, options.micro_batch, device),
        "candidates": selection.candidates,
        "kept": len(selection.indices),
        "duplicates_removed": selection.duplicates,
        "withheld": selection.withheld,
        "duplicate_rms_levels": options.duplicate_rms,
    }
    model = options.model_statement or find_label(known, StageType.TRAINING)
    name, manifest = f"{selection.candidates} candidates", hashlib.sha256(encoded.manifest()).digest()
    added = [make_record(StageType.GENERATION, name, facts, source=model, artifact=manifest)]
    if release_filter is not None:
        facts = {**release_filter.facts(), "candidates": selection.candidates, "rejected": selection.rejected}
        added.append(make_record(StageType.FILTER, release_filter.name, facts, source=added[-1].label))
    added.append(clustering_record(clustering, options.clustering, added[-1].label))
    return extend(known, *added)


def generation_only(
    model_stages: tuple[StageRecord, ...],
    *,
    written: WrittenImages,
    loaded: LoadedGenerator,
    renderer: Renderer,
    device: Device,
) -> tuple[StageRecord, ...]:
    """Return the provenance records of images that were only generated, and neither filtered nor clustered."""
    facts = _rendering_facts(loaded, renderer.seed, renderer.micro_batch, device)
    facts |= {"count": written.count, "first_index": written.first}
    name, model = f"{written.count} images", find_label(model_stages, StageType.TRAINING)
    record = make_record(StageType.GENERATION, name, facts, source=model, artifact=written.manifest_digest)
    return extend(model_stages, record)


def _rendering_facts(
    loaded: LoadedGenerator, seed: bytes, micro_batch: int, device: Device
) -> dict[str, object]:
    return {
        "checkpoint_sha256": loaded.digest.hex(),
        "seed_commitment": seed_commitment(seed).hex(),
        "micro_batch": micro_batch,
        "device": device.torch_device.type,
        "torch": torch.__version__,
    }


def clustering_record(clustering: Clustering, options: ClusteringOptions, source: str | None) -> StageRecord:
    """Return the provenance record that describes how a batch's images were clustered.

    `source` is the label of the record for the earlier step that produced the images, or None if there is
    none.
    """
    sizes, model = clustering.sizes, hashlib.sha256(clustering.encode()).digest()
    facts = {
        "feature_space": FEATURE_SPACE,
        "components": clustering.basis.shape[0],
        "variance_kept": clustering.explained,
        "clusters_asked": options.clusters,
        "clusters": len(sizes),
        "k_min_cluster_size": options.k_min_cluster_size,
        "small_clusters": options.small,
        "backend": options.backend,
        "images": int(sizes.sum()),
        "centroids_sha256": hashlib.sha256(clustering.centroids.tobytes()).hexdigest(),
        "sizes": histogram(sizes),
        "smallest": int(sizes.min()),
        "largest": int(sizes.max()),
        **measure_quality(clustering, seed=model).to_json(),
    }
    return make_record(StageType.CLUSTERING, "mini-batch k-means", facts, source=source, artifact=model)


def histogram(sizes: NDArray[np.int64]) -> str:
    """Summarise how many clusters have each size, as text such as `3:10 4:7` (ten clusters of 3 images, seven of 4).

    If that text is too long for a provenance record, ranges of sizes are counted instead.
    """
    values, counts = np.unique(sizes, return_counts=True)
    text = " ".join(f"{size}:{count}" for size, count in zip(values.tolist(), counts.tolist(), strict=True))
    if len(text) <= MAX_VALUE_BYTES:
        return text
    edges = np.unique(np.quantile(sizes, np.linspace(0, 1, HISTOGRAM_BINS + 1)).astype(np.int64))
    counts, edges = np.histogram(sizes, bins=edges)
    return " ".join(
        f"{edge}-:{count}" for edge, count in zip(edges[:-1].tolist(), counts.tolist(), strict=True)
    )
