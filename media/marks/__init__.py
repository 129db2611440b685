"""Writes and reads the marks that label an image as AI-generated: a signed C2PA manifest and a plain XMP field.

This package never fetches a URL that an image refers to. Certificates and keys are passed in by the caller.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from facechain.media.errors import CertificateError, CropsRefusedError, MarkError, UnfilteredRefusedError

    from .generator_model import Model
    from .manifest_builder import Origin
    from .mark_folder import mark_files
    from .marker import MarkOptions
    from .marker_from_certificate import open_marker
    from .source_type_writer import SourceType

__all__ = (
    "CertificateError",
    "CropsRefusedError",
    "MarkError",
    "MarkOptions",
    "Model",
    "Origin",
    "SourceType",
    "UnfilteredRefusedError",
    "mark_files",
    "open_marker",
)

_MODULES: Final = {
    "CertificateError": ".errors",
    "CropsRefusedError": ".errors",
    "MarkError": ".errors",
    "UnfilteredRefusedError": ".errors",
    "MarkOptions": "marker",
    "Model": "generator_model",
    "Origin": "manifest_builder",
    "SourceType": "source_type_writer",
    "mark_files": "mark_folder",
    "open_marker": "marker_from_certificate",
}


def __getattr__(name: str) -> object:
    """Import a public name of this package only when it is first used.

    A node only reads an image's AI labels, so it should not have to load the libraries that write them.
    """
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f".{_MODULES[name]}", __name__), name)
