"""Measure the effect of self-attention, label smoothing, training within clusters, and the space of clustering.

The PPSA-GAN paper only describes this ablation study. Here each variant is trained several times with
different seeds. A difference between variants counts only if it is clearly larger than the spread between the
seeds of one variant. With short training runs, few differences are that large.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import numpy as np

from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.json_files import canonical_json
from facechain.gan.measuring.metrics.extractors import FeatureNetwork
from facechain.gan.measuring.metrics.frechet import frechet_distance
from facechain.gan.models.checkpoints import CHECKPOINTS, GENERATOR_FILE, load_generator, newest_state
from facechain.gan.models.config import TrainingConfig, override, to_json
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.latents import derive_seed
from facechain.gan.producing.clusters.clustering import Clustering, ClusteringOptions, cluster_images
from facechain.gan.producing.clusters.feature_space import Floats, pixel_rows
from facechain.gan.producing.clusters.kmeans import KMeansBackend, find_centroids, nearest_centroids
from facechain.gan.producing.clusters.quality import measure_quality, rounded_score
from facechain.gan.real_faces.datasets import FaceSet, Pixels, split_by_identity
from facechain.gan.real_faces.reading_rules import LATEST_RULES, ReadingRules, recorded_rules
from facechain.gan.training.stopping import Stopping, never_stopping
from facechain.gan.training.train_generator import TrainingRun
from facechain.system.files.atomic_write import write_atomically
from facechain.system.files.synced import make_folders

VARIANTS: Final = {
    "as printed": (),
    "no attention": ("generator.attention=[]",),
    "hard labels": ("loss.real_label_low=1", "loss.fake_label_high=0"),
}
"""The versions of the GAN that the ablation study compares: each one's name, and the settings that it changes."""
WITHIN_CLUSTERS: Final = "within clusters"
"""The name of the optional version whose mini-batches each come from one cluster of the training faces (section 5.5)."""
CURVE_POINTS: Final = 4
"""How often that version and the first are measured during a run, to compare how fast they converge."""
ROW_FILE = "row.json"
CLUSTERS_FILE = "clusters.json"
CURVE_FILE = "curve.json"
RENDER_SEED = bytes(32)

OnStep = Callable[[str], object]


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingRow:
    """The results of one configuration variant of the ablation study, over all its training seeds."""

    variant: str
    overrides: tuple[str, ...]
    distances: tuple[float, ...]
    """For each training seed, the Fréchet distance between generated faces and those of held-out people."""
    images_per_second: float
    curves: tuple[Mapping[str, float], ...] = ()
    """For each training seed, the distance by the number of images seen. Empty unless training within clusters is studied."""

    def to_json(self) -> dict[str, object]:
        spread = float(np.std(self.distances, ddof=1)) if len(self.distances) > 1 else None
        return {
            "variant": self.variant,
            "overrides": list(self.overrides),
            "distances": [round(value, 3) for value in self.distances],
            "mean": round(float(np.mean(self.distances)), 3),
            "deviation_between_seeds": None if spread is None else round(spread, 3),
            "images_per_second": round(self.images_per_second, 1),
            **({"curves": [dict(curve) for curve in self.curves]} if self.curves else {}),
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterRow:
    """The results of clustering the same images in one feature space."""

    space: str
    dimensions: int
    silhouette_here: float | None
    """Silhouette score in the feature space that was clustered. Scores of different spaces are not comparable."""
    silhouette_pixels: float | None
    """How well separated the clusters are (silhouette score), measured on the pixels' principal components.

    Every clustering is scored in this same space, so the scores can be compared.
    """
    agreement: float
    """How well this clustering agrees with a reference clustering, as an adjusted Rand index (1 is identical).

    The reference is computed on the pixels' principal components. Even a second run on the same components
    gives less than 1, because k-means finds other clusters from another random start.
    """

    def to_json(self) -> dict[str, object]:
        return {
            "space": self.space,
            "dimensions": self.dimensions,
            "silhouette_here": rounded_score(self.silhouette_here),
            "silhouette_pixels": rounded_score(self.silhouette_pixels),
            "agreement": round(self.agreement, 4),
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class AblationOptions:
    """The settings of an ablation study: the length and number of training runs, and how they are evaluated."""

    images: int
    """Number of images shown in each training run."""
    seeds: int
    count: int
    """Number of faces to generate for measuring a generator's quality (Fréchet distance), and for clustering."""
    clusters: int
    holdout_share: float
    within_clusters: bool = False
    """Whether to add the version `WITHIN_CLUSTERS`. The training faces are then divided into `clusters` clusters."""


def rules_of_study(out: Path) -> ReadingRules:
    """Return the rules by which to read the data of the study in `out`. One that has begun keeps those of its runs."""
    return min(filter(None, map(recorded_rules, out.glob("*/"))), default=LATEST_RULES).inherited()


def run_trainings(
    preset: TrainingConfig,
    faces: FaceSet,
    network: FeatureNetwork,
    out: Path,
    *,
    options: AblationOptions,
    device: Device,
    on_step: OnStep = lambda _: None,
    stopping: Stopping = never_stopping,
) -> list[TrainingRow]:
    """Train each version of the GAN in the ablation study once per seed, and return one result row per version.

    Each generator is scored by the Fréchet distance between its faces and real faces that it was not trained
    on. Finished runs in the folder `out` that have the same settings are reused.
    """
    training, held_out = split_by_identity(faces, holdout_share=options.holdout_share)
    if options.within_clusters:
        ClusteringOptions(clusters=options.clusters).check_count(len(training))
    unseen = network.features(held_out.images).pooled

    def measure(generator: Path) -> float:
        return frechet_distance(network.features(generate(generator, options.count, device)).pooled, unseen)

    rows = []
    variants = {**VARIANTS, WITHIN_CLUSTERS: ()} if options.within_clusters else VARIANTS
    for variant, overrides in variants.items():
        results, curves = [], []
        for seed in range(options.seeds):
            on_step(f"{variant}, seed {seed}")
            config = override(replace(preset, seed=seed, total_images=options.images), overrides)
            folder = out / f"{variant.replace(' ', '-')}-{seed}"
            results.append(
                _train_once(
                    config,
                    faces,
                    measure,
                    folder,
                    options=options,
                    device=device,
                    within_clusters=variant == WITHIN_CLUSTERS,
                    stopping=stopping,
                )
            )
            if options.within_clusters and not overrides:
                curves.append(_curve(folder, measure, config))
        rows.append(
            TrainingRow(
                variant=variant,
                overrides=overrides,
                distances=tuple(row["distance"] for row in results),
                images_per_second=float(np.mean([row["images_per_second"] for row in results])),
                curves=tuple(curves),
            )
        )
    return rows


def compare_spaces(images: Pixels, network: FeatureNetwork, *, clusters: int) -> list[ClusterRow]:
    """Cluster images (N, H, W, 3) in three feature spaces, and return the quality scores for each.

    The spaces are the pixels' principal components, the raw pixels, and the features of `network`.
    """
    from sklearn.metrics import adjusted_rand_score
    from threadpoolctl import threadpool_limits

    base = cluster_images(images, options=ClusteringOptions(clusters=clusters), seed=RENDER_SEED)
    spaces: dict[str, Floats] = {
        "principal components of pixels": base.points,
        "pixels": pixel_rows(images),
        network.name: network.features(images).pooled.astype(np.float32),
    }
    rows = []
    for name, points in spaces.items():
        with threadpool_limits(limits=1):
            state = derive_seed(RENDER_SEED, "facechain/ablation")
            centroids = find_centroids(points, clusters, backend=KMeansBackend.SKLEARN, random_state=state)
            labels = nearest_centroids(points, centroids)
        here = replace(base, labels=labels, centroids=centroids, points=points)
        rows.append(
            ClusterRow(
                space=name,
                dimensions=points.shape[1],
                silhouette_here=_silhouette(here),
                silhouette_pixels=_silhouette(
                    replace(here, points=base.points, centroids=_means(base.points, labels))
                ),
                agreement=float(adjusted_rand_score(base.labels, labels)),
            )
        )
    return rows


def write_ablation(
    out: Path, trainings: Sequence[TrainingRow], spaces: Sequence[ClusterRow], facts: Mapping[str, object]
) -> dict[str, object]:
    """Write the ablation study's results to `ablation.json` in the folder `out`, and return the file's content."""
    document = {
        **facts,
        "trainings": [row.to_json() for row in trainings],
        "clusterings": [row.to_json() for row in spaces],
    }
    write_atomically(out / "ablation.json", lambda path: path.write_bytes(canonical_json(document)))
    return document


def _train_once(
    config: TrainingConfig,
    faces: FaceSet,
    measure: Callable[[Path], float],
    folder: Path,
    *,
    options: AblationOptions,
    device: Device,
    within_clusters: bool,
    stopping: Stopping,
) -> dict[str, float]:
    path = folder / ROW_FILE
    budget = {"config": json.loads(to_json(config)), "count": options.count, "data": faces.digest}
    if within_clusters:
        _record_clusters(folder, options.clusters)
    if path.is_file():
        row = json.loads(path.read_text())
        if row.pop("budget") != budget:
            raise _other_budget(folder)
        return dict(row)
    run = TrainingRun(
        folder,
        config=config,
        faces=faces,
        device=device,
        holdout_share=options.holdout_share,
        resume=newest_state(folder) is not None,
    )
    if within_clusters:
        clustering = ClusteringOptions(clusters=options.clusters)
        run.trainer.draw_within(
            cluster_images(run.training.images, options=clustering, seed=RENDER_SEED).labels
        )
    every = options.images // (CURVE_POINTS if options.within_clusters else 1)
    with stopping() as stopped, closing(run):
        result = run.run(stop=stopped, checkpoint_images=every)
    if stopped():
        raise KeyboardInterrupt
    found = {"distance": measure(result.generator), "images_per_second": result.images_per_second}
    write_atomically(path, lambda target: target.write_bytes(canonical_json({**found, "budget": budget})))
    return found


def _record_clusters(folder: Path, clusters: int) -> None:
    """Record the number of clusters before a run begins, since its configuration does not have it."""
    path, content = folder / CLUSTERS_FILE, canonical_json({"clusters": clusters})
    if not path.is_file():
        make_folders(folder)
        write_atomically(path, lambda target: target.write_bytes(content))
    elif path.read_bytes() != content:
        raise _other_budget(folder)


def _other_budget(folder: Path) -> ConfigError:
    return ConfigError(
        f"{folder} contains a training run with a different budget", advice="choose another --out"
    )


def _curve(folder: Path, measure: Callable[[Path], float], config: TrainingConfig) -> dict[str, float]:
    """Return the distance at each regular checkpoint of a finished run, by the number of images seen."""
    path = folder / CURVE_FILE
    if not path.is_file():
        generators = sorted((folder / CHECKPOINTS).glob(f"*/{GENERATOR_FILE}"))
        every = max(1, config.total_images // CURVE_POINTS // config.batch) * config.batch
        generators[:-1] = [file for file in generators[:-1] if int(file.parent.name) % every == 0]
        if len(generators) < min(CURVE_POINTS, config.steps):
            raise ConfigError(
                f"{folder} was trained without --within-clusters, and kept too few checkpoints for a comparison",
                advice="choose another --out",
            )
        curve = {str(int(generator.parent.name)): round(measure(generator), 3) for generator in generators}
        write_atomically(path, lambda target: target.write_bytes(canonical_json(curve)))
    return dict(sorted(json.loads(path.read_text()).items(), key=lambda point: int(point[0])))


def generate(generator: Path, count: int, device: Device) -> Pixels:
    """Render a generator's first `count` faces (N, H, W, 3). The seed is fixed, so that generators can be compared."""
    renderer = Renderer(load_generator(generator), seed=RENDER_SEED, device=device)
    return np.stack([pixels for _, pixels in renderer.render(range(count))])


def _means(points: Floats, labels: np.ndarray[tuple[int], np.dtype[np.int64]]) -> Floats:
    count = int(labels.max()) + 1
    return np.stack(
        [points[labels == k].mean(axis=0) if (labels == k).any() else points[0] for k in range(count)]
    )


def _silhouette(clustering: Clustering) -> float | None:
    return measure_quality(clustering, seed=RENDER_SEED).silhouette
