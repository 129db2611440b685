"""Tells facechain's own folders apart, for the commands that measure existing images and write their results.

These commands must read a batch's faces and not its charts, and must not write over the records of a run or a batch.
"""

from pathlib import Path, PurePosixPath
from typing import Final

from facechain.media.dataset import layout
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.stage_records import StageError, StageRecord

from .errors import ConfigError
from .provenance_records import read_stages

_CHART_NAMES: Final = frozenset(
    {
        *(PurePosixPath(path).name for path in layout.CHARTS),
        *("cluster-shares.png", "evaluation-roc.png", "evaluation-histogram.png"),
    }
)
_SIGNS_OF_A_RUN: Final = (("generator.safetensors",), ("generator.onnx",), ("config.json", "dataset.json"))
"""A folder that has all the files of one of these groups belongs to a generator or a training run."""


def is_chart(path: str) -> bool:
    """Return whether a file in a folder or archive has the name of one of facechain's charts."""
    return PurePosixPath(path).name in _CHART_NAMES


def face_folder(path: Path) -> Path:
    """Return the subfolder with the faces if `path` is a produced batch, and otherwise `path` itself."""
    return path / layout.IMAGES if path.is_dir() and layout.is_produced_folder(path) else path


def folder_stages(path: Path) -> tuple[StageRecord, ...]:
    """Return the provenance records in a produced batch, or in the output of another command. Other paths have none.

    Raises:
        StageError: the records are damaged.
    """
    if not path.is_dir():
        return ()
    if not layout.is_produced_folder(path):
        return read_stages(path / layout.STAGE_FILE)
    try:
        return tuple(map(StageRecord.from_json, read_batch_file(path / layout.BATCH_FILE, StageError).stages))
    except (KeyError, TypeError) as error:
        raise StageError(f"{path / layout.BATCH_FILE} is damaged: it has no list of stages") from error


def check_result_folder(out: Path) -> None:
    """Raise `ConfigError` if `out` is a training run, a batch, or one of the two subfolders of a batch."""
    real = out.resolve()
    if any(all((real / name).is_file() for name in names) for names in _SIGNS_OF_A_RUN):
        what = "a training run"
    elif layout.batch_at(real):
        what = "a batch"
    elif real.name in {layout.CLUSTERING_FOLDER, layout.IMAGES} and layout.batch_at(real.parent):
        what = "part of a batch"
    else:
        return
    raise ConfigError(
        f"{out} is {what}, whose records must not be replaced", advice="choose a new folder for --out"
    )
