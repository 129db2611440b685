"""Names the files of a batch folder, and finds the batch folders in a folder or archive.

`produce` writes a *produced* folder, from which `submit` registers the batch. `fetch` writes a *fetched* one, which
has only the images and the files that describe them. Recognising a folder believes nothing in it.

Source: ``docs/formats.md``, section "Batch folder".
"""

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from facechain.media.files.listed_paths import listed_folders
from facechain.system.errors import FileRejected
from facechain.system.files.file_names import BATCH_FILE as BATCH_FILE  # noqa: PLC0414 - part of the layout
from facechain.system.files.file_names import IMAGES as IMAGES  # noqa: PLC0414 - part of the layout
from facechain.system.files.file_names import STAGE_FILE as STAGE_FILE  # noqa: PLC0414 - part of the layout
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import Source, read_path

from .batch_file import FILE_BYTES_MAX, starts_as_json

MANIFEST_FILE: Final = "manifest.json"
RECORDS_FILE: Final = "records.bin"
PERCEPTUAL_FILE: Final = "perceptual.bin"
TERMS_FILE: Final = "LICENSE-IMAGES.md"
"""The terms and the credit that `generate` writes. A batch folder has them in its card."""
ROUNDS_FILE: Final = "rounds.json"
"""The state that a producer keeps beside the batch folders of its rounds."""
METADATA_FILE: Final = "metadata.jsonl"
CARD_FILE: Final = "README.md"
CROISSANT_FILE: Final = "croissant.json"
SETTINGS_FILE: Final = ".huggingface.yaml"
GUIDE_FILES: Final = (CARD_FILE, SETTINGS_FILE, CROISSANT_FILE)
"""The files that tell a loader what to load."""
HASHES_FILE: Final = "label-hashes.json"
PUBLISHED_LABELS_FILE: Final = "published-labels.json"
REGISTRATION_FILE: Final = "registration.json"
EXPRESSIONS_FILE: Final = "expressions.jsonl"
PROOF_FILE: Final = "batch.fcproof"
ZIP_FILE: Final = "dataset.zip"
"""The name under which a node serves a fetched folder."""

CLUSTERING_FOLDER: Final = "clustering"
CLUSTERS_FILE: Final = "clusters.safetensors"
CLUSTER_LABELS_FILE: Final = "clusters.csv"
CLUSTER_DESCRIPTIONS_FILE: Final = "cluster-descriptions.csv"
SCATTER_FILE: Final = "clusters-pca.png"
UMAP_FILE: Final = "clusters-umap.png"
HISTOGRAM_FILE: Final = "cluster-sizes.png"
MEDOIDS_FILE: Final = "cluster-medoids.png"
COMPOSITION_FILE: Final = "cluster-descriptions.png"
FACE_CHARTS: Final = (MEDOIDS_FILE, SCATTER_FILE, UMAP_FILE)
"""The charts that show faces."""
CHARTS: Final = frozenset(
    f"{CLUSTERING_FOLDER}/{name}"
    for name in (SCATTER_FILE, UMAP_FILE, HISTOGRAM_FILE, MEDOIDS_FILE, COMPOSITION_FILE)
)
"""The charts that `produce` draws, by their paths in the folder."""

FETCHED_FILES: Final = frozenset({METADATA_FILE, CARD_FILE, CROISSANT_FILE, REGISTRATION_FILE, PROOF_FILE})
"""The files that `fetch` writes beside the images of any batch."""
PRODUCED_FILES: Final = CHARTS | {
    *(BATCH_FILE, MANIFEST_FILE, RECORDS_FILE, PERCEPTUAL_FILE, HASHES_FILE, EXPRESSIONS_FILE),
    *(
        f"{CLUSTERING_FOLDER}/{name}"
        for name in (CLUSTERS_FILE, CLUSTER_LABELS_FILE, CLUSTER_DESCRIPTIONS_FILE, STAGE_FILE)
    ),
}
"""The further files that `produce` may write."""

_OWN_FORMAT: Final = b'"facechain-'


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchLocation:
    """Where a batch folder is in a source, and which command wrote it."""

    prefix: str
    """The folder's path with a final slash, or "" if it is the source itself."""
    is_produced: bool
    is_listed: bool = False
    """Whether the folder has a file list, and so keeps its author's layout.

    In such a folder, facechain's own files are only those named `facechain.*`.
    """
    is_certain: bool = field(default=True, compare=False)
    """False if its only sign is a `batch.json` that is no JSON, which may as well be another program's."""


def find_batches(source: Source) -> tuple[BatchLocation, ...]:
    """Return the batch folders at any depth of a folder or archive, sorted by path. Hidden ones are left out."""
    names = frozenset(source.names)
    marks = (name.rpartition("/") for name in names if name.endswith((BATCH_FILE, REGISTRATION_FILE)))
    prefixes = {folder + slash for folder, slash, _ in marks if not is_system_file(folder + slash)}
    return tuple(filter(None, (_recognize_in(source, names, prefix) for prefix in sorted(prefixes))))


def find_audited_batches(source: Source) -> tuple[BatchLocation, ...]:
    """Return the outermost folders that are certainly batch folders, including those with a file list."""
    found = {batch.prefix: batch for batch in find_batches(source) if batch.is_certain}
    for prefix in listed_folders(source.names):
        found[prefix] = BatchLocation(prefix=prefix, is_produced=False, is_listed=True)
    return outermost(found.values())


def batch_at(folder: Path) -> BatchLocation | None:
    """Return what `find_batches` would say about a folder itself, without listing its files."""
    return _recognize(
        "",
        lambda name: (folder / name).is_file(),
        lambda name: read_path(str(folder / name), FILE_BYTES_MAX),
    )


def is_produced_folder(folder: Path) -> bool:
    """Return whether `produce` wrote a folder."""
    found = batch_at(folder)
    return found is not None and found.is_produced


def is_produced_chart(source: Source, name: str) -> bool:
    """Return whether a file is one of the charts in a folder from `produce`, at any depth of `source`."""
    if (chart := "/".join(name.split("/")[-2:])) not in CHARTS:
        return False
    found = _recognize_in(source, source.names, name.removesuffix(chart))
    return found is not None and found.is_produced and found.is_certain


def outermost(batches: Collection[BatchLocation]) -> tuple[BatchLocation, ...]:
    """Return those of the batch folders that are not inside another."""
    kept: list[BatchLocation] = []
    for batch in sorted(batches, key=lambda batch: batch.prefix):
        if not kept or not batch.prefix.startswith(kept[-1].prefix):
            kept.append(batch)
    return tuple(kept)


def _recognize_in(source: Source, names: Collection[str], prefix: str) -> BatchLocation | None:
    return _recognize(prefix, names.__contains__, lambda name: source.read(name, max_bytes=FILE_BYTES_MAX))


def _recognize(prefix: str, has: Callable[[str], bool], read: Callable[[str], bytes]) -> BatchLocation | None:
    """Other programs' files of the same names do not count.

    A damaged description does, or `submit` would publish the images of a private batch as plain files.
    """

    def content(name: str) -> bytes:
        try:
            # Without its zeros, text in UTF-16 is recognised too.
            return read(prefix + name).replace(b"\0", b"") if has(prefix + name) else b""
        except OSError, FileRejected:
            return b""

    is_registered = _OWN_FORMAT in content(REGISTRATION_FILE)
    if has(prefix + BATCH_FILE):
        is_certain = is_registered or has(prefix + RECORDS_FILE) or _OWN_FORMAT in content(BATCH_FILE)
        if is_certain or not starts_as_json(content(BATCH_FILE)):
            return BatchLocation(prefix=prefix, is_produced=True, is_certain=is_certain)
    return BatchLocation(prefix=prefix, is_produced=False) if is_registered else None


def files_in_manifest(data: bytes) -> set[bytes]:
    """Return the hashes of the files that a manifest of `generate` or `produce` lists. Another file lists none."""
    names = re.findall(rb'"name":"([0-9a-f]{64})"', data) if _OWN_FORMAT + b"manifest-" in data[:64] else ()
    return {bytes.fromhex(name.decode()) for name in names}
