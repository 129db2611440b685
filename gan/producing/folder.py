"""Writes a batch of generated images to a folder (layout: docs/formats.md).

The folder is built under a temporary name, synced and then renamed. An incomplete one therefore never has the final
name, even after a power cut.
"""

import shutil
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import Records
from facechain.gan.base.errors import BatchFolderError
from facechain.gan.base.json_files import canonical_json
from facechain.media.dataset.batch_file import FORMAT
from facechain.media.dataset.layout import BATCH_FILE, IMAGES, MANIFEST_FILE, PERCEPTUAL_FILE, RECORDS_FILE
from facechain.media.dataset.stage_records import StageRecord, extend
from facechain.media.files.file_origin import ORIGIN_FIELD, REAL_FACES
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.system.files.atomic_write import sync_folder
from facechain.system.files.synced import make_folders, sync_tree

from .chunk import Chunk


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchFacts:
    """The settings and provenance of a batch of generated images, such as its seed, to be saved in `batch.json`."""

    public: bool
    seed: bytes | None
    micro_batch: int
    """0 if the images cannot be generated again."""
    stages: tuple[StageRecord, ...]
    model: str | None
    clustering: str | None
    filter: str | None
    store: str | None
    is_seed_random: bool | None = None
    has_real_faces: bool = False
    verdict: GeneratorVerdict | None = None


def check_new(path: Path) -> None:
    """Raise `BatchFolderError` if `path` already exists."""
    if path.exists():
        raise BatchFolderError(f"the batch folder {path} already exists", advice="choose another --out")


def building_path(path: Path) -> Path:
    """Return the name that the batch folder `path` has until it is complete."""
    return path.with_name(f".{path.name}.building")


def start_building(path: Path) -> Path:
    """Create and return the temporary folder in which the batch `path` is built.

    A temporary folder left by an interrupted run is deleted first.
    """
    building = building_path(path)
    shutil.rmtree(building, ignore_errors=True)
    make_folders(path.parent)
    (building / IMAGES).mkdir(parents=True)
    return building


@contextmanager
def building_folder(path: Path) -> Iterator[Path]:
    """Provide a folder in which to build a batch. It is renamed to `path` at the end, or removed after an error."""
    check_new(path)
    building = start_building(path)
    try:
        yield building
        sync_tree(building)
        check_new(path)  # it may have been created meanwhile
        building.rename(path)
        sync_folder(path.parent)
    except BaseException:
        shutil.rmtree(building, ignore_errors=True)
        raise


def read_records(folder: Path) -> Records:
    """Return the records of a finished batch folder."""
    return Records((folder / RECORDS_FILE).read_bytes())


def cluster_sizes(folder: Path) -> list[int]:
    """Return the number of images in each cluster of a finished batch folder."""
    return list(Counter(record.cluster for record in read_records(folder)).values())


def write_records(
    folder: Path, images: Chunk, manifest: bytes, *, labels: Sequence[int], facts: BatchFacts
) -> None:
    """Write the files that describe all images of a batch, from which `facechain submit` registers it."""
    (folder / MANIFEST_FILE).write_bytes(manifest)
    (folder / RECORDS_FILE).write_bytes(images.records(labels).packed)
    if facts.public and images.perceptual:
        (folder / PERCEPTUAL_FILE).write_bytes(b"".join(images.perceptual))
    (folder / BATCH_FILE).write_bytes(canonical_json(_describe(images, manifest, facts)))


def _describe(images: Chunk, manifest: bytes, facts: BatchFacts) -> dict[str, object]:
    return {
        "format": FORMAT,
        "count": len(images.indices),
        "width": images.width,
        "height": images.height,
        "public": facts.public,
        "seed": facts.seed.hex() if facts.public and facts.seed else None,
        **({} if facts.is_seed_random is None else {"random_seed": facts.is_seed_random}),
        "micro_batch": facts.micro_batch,
        "manifest_sha256": sha256(manifest).hex(),
        "stages": [record.to_json() for record in extend(facts.stages)],
        "model": facts.model,
        "clustering": facts.clustering,
        "filter": facts.filter,
        "store": facts.store,
        **({} if facts.verdict is None else {VERDICT_FIELD: facts.verdict.to_json()}),
        **({ORIGIN_FIELD: REAL_FACES} if facts.has_real_faces else {}),
    }
