"""Load unlabelled faces for the expression classifier from image files, folders, zip archives and batch folders."""

import hashlib
import zipfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import numpy as np

from facechain.consensus.base.bounded_json import parse_json
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.datasets import IMAGE_SUFFIXES
from facechain.gan.real_faces.decode_image import decode_image, on_white
from facechain.gan.real_faces.framing_check import share_without_close_up
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import MAX_ENTRY_BYTES, open_archive
from facechain.media.dataset.layout import BATCH_FILE, IMAGES, MANIFEST_FILE, STAGE_FILE, is_produced_folder

from .dataset import UNLABELLED, LabelledFaces, open_faces, to_grey
from .labels import UNKNOWN_USAGE

PRODUCED_FILES: Final = (BATCH_FILE, MANIFEST_FILE, STAGE_FILE)
"""Names of the files that facechain writes beside generated faces, by which a folder of such faces is recognised."""
MAX_MANIFEST_BYTES: Final = 2**28


def open_images(
    paths: Sequence[Path], *, resolution: int, progress: Callable[[int], object] = lambda _: None
) -> LabelledFaces:
    """Load the images of all `paths`, in order, as greyscale input for the facial expression classifier.

    Args:
        paths: image files, folders or zip archives. In a batch folder, only the subfolder `images` is read.
        resolution: side length in pixels of the returned images.
        progress: called with the number of images decoded since the last call.

    Raises:
        DatasetError: a path is missing or holds no image, or an image cannot be decoded.
    """
    parts = [_open_one(path, resolution, progress) for path in paths]
    if not parts:
        raise DatasetError("no images were specified", advice="specify at least one file or folder")
    digest = hashlib.sha256(b"".join(bytes.fromhex(part.digest) for part in parts)).hexdigest()
    return LabelledFaces(
        images=np.concatenate([part.images for part in parts]),
        labels=np.concatenate([part.labels for part in parts]),
        usages=tuple(usage for part in parts for usage in part.usages),
        names=tuple(name for part in parts for name in part.names),
        file_hashes=tuple(item for part in parts for item in part.file_hashes),
        digest=digest if len(parts) > 1 else parts[0].digest,
        source=parts[0].source if len(parts) == 1 else f"{len(parts)} sources",
        census=IngestStatistics.of([part.census for part in parts]),
    )


def framing_warning(faces: LabelledFaces) -> str | None:
    """Return a warning if the images seem to be whole photographs, whose expressions the classifier cannot see."""
    share = share_without_close_up(faces.images) if len(faces.images) else None
    if share is None:
        return None
    which = "the image" if len(faces.images) == 1 else f"about {share:.0%} of the images"
    return (
        f"no face seems to fill the frame in {which}, so the predictions may be meaningless. The "
        "classifier does not detect faces, so crop the photographs first with `facechain crop PHOTOS --out FACES`"
    )


def is_produced(path: Path) -> bool:
    """Return whether a folder or zip archive holds faces that facechain generated.

    Such a folder or archive is recognised by one of facechain's own files, such as `batch.json`, at its top
    level.
    """
    return bool(_top_names(path))


def is_batch(path: Path) -> bool:
    return is_produced_folder(path)


def batch_file_hashes(folder: Path) -> tuple[bytes, ...]:
    """Return the file hashes of a batch folder's images, in the order of its manifest.

    Raises:
        DatasetError: the manifest is missing or damaged.
    """
    path = folder / MANIFEST_FILE
    try:
        if path.stat().st_size > MAX_MANIFEST_BYTES:
            raise DatasetError(f"{path} is too large; the limit is {MAX_MANIFEST_BYTES} bytes")
        return tuple(bytes.fromhex(item["name"]) for item in parse_json(path.read_bytes())["objects"])
    except OSError as error:
        raise DatasetError(f"cannot read the manifest {path}: {error.strerror}") from error
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise DatasetError(f"{path} is not a valid manifest ({type(error).__name__}: {error})") from error


def _open_one(path: Path, resolution: int, progress: Callable[[int], object]) -> LabelledFaces:
    if path.is_file() and path.suffix.lower() in IMAGE_SUFFIXES:
        progress(1)
        return _open_file(path, resolution)
    root = path / IMAGES if is_batch(path) else path
    faces = open_faces(root, resolution=resolution, need_labels=False, progress=lambda _: progress(1))
    if root is path and path.is_file() and BATCH_FILE in _top_names(path):
        inside = np.array([name.startswith(f"{IMAGES}/") for name in faces.names], dtype=np.bool_)
        return faces.subset(inside)
    return faces


def _open_file(path: Path, resolution: int) -> LabelledFaces:
    if path.stat().st_size > MAX_ENTRY_BYTES:
        raise DatasetError(f"{path} is too large; the limit is {MAX_ENTRY_BYTES} bytes")
    data = path.read_bytes()
    digest = hashlib.sha256(data)
    return LabelledFaces(
        images=to_grey(decode_image(str(path), data, resolution, convert=on_white))[None],
        labels=np.array([UNLABELLED], dtype=np.int64),
        usages=(UNKNOWN_USAGE,),
        names=(path.name,),
        file_hashes=(digest.digest(),),
        digest=digest.hexdigest(),
        source=path.name,
        census=IngestStatistics(pictures=1),
    )


def _top_names(path: Path) -> frozenset[str]:
    if path.is_dir():
        return frozenset(name for name in PRODUCED_FILES if (path / name).is_file())
    if not zipfile.is_zipfile(path):
        return frozenset()
    with path.open("rb") as file, open_archive(file, str(path)) as archive:
        return frozenset(archive.namelist()) & frozenset(PRODUCED_FILES)
