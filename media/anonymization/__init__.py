"""Replaces the faces in photographs with synthetic ones. It needs neither torch nor a node.

This package imports its modules only when they are first used. `facechain submit` can therefore read the
record that `facechain anonymize` leaves in its output folder without loading OpenCV.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from facechain.media.anonymization.stand_ins.portraits import open_stand_ins
    from facechain.media.errors import TargetExistsError
    from facechain.media.faces.detection import ALIGNED
    from facechain.media.faces.detection.yunet import open_detector
    from facechain.media.pixels.limits import ImageRejected
    from facechain.system.errors import ConfigError, MissingPackageError

    from .anonymize_folder import anonymize_files
    from .anonymize_one_image import anonymize_image
    from .k_anonymous import release_k_anonymous
    from .painter import FacePainter

__all__ = (
    "ALIGNED",
    "ConfigError",
    "FacePainter",
    "ImageRejected",
    "MissingPackageError",
    "TargetExistsError",
    "anonymize_files",
    "anonymize_image",
    "open_detector",
    "open_stand_ins",
    "release_k_anonymous",
)

_MODULES: Final = {
    "ALIGNED": ".faces.detection",
    "ConfigError": "..system.errors",
    "FacePainter": "painter",
    "ImageRejected": ".pixels.limits",
    "MissingPackageError": "..system.errors",
    "TargetExistsError": ".errors",
    "anonymize_files": "anonymize_folder",
    "anonymize_image": "anonymize_one_image",
    "open_detector": ".faces.detection.yunet",
    "open_stand_ins": "stand_ins.portraits",
    "release_k_anonymous": "k_anonymous",
}


def __getattr__(name: str) -> object:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f".{_MODULES[name]}", __name__), name)
