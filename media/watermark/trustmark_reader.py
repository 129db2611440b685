"""Reads Adobe's invisible watermark, TrustMark. Finds none if Adobe's package or models are not installed."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.media.errors import MarkError
from facechain.system.errors import MissingPackageError
from facechain.system.processes import process_wide_lock

if TYPE_CHECKING:
    from facechain.media.pixels.pixel_hashing import Pixels

    from .trustmark import TrustMarks

_loading: Final = process_wide_lock()
"""Held while TrustMark's models load, so that other threads wait for them instead of finding no watermark."""


class TrustMarkReader:
    """Reads Adobe's TrustMark watermark from images. The models are loaded when an image first needs them."""

    def __init__(
        self,
        models: Path | None,
        warn: Callable[[str], None] = lambda _line: None,
        *,
        is_optional: bool = False,
    ) -> None:
        """Read with the TrustMark models in the folder `models`; None means the `trustmark` package's own folder.

        `warn` is called once with a message if the models fail to load. With `is_optional`, it is not called
        merely because the package is not installed, unless `models` is given.
        """
        self._models = models
        self._warn = warn
        self._may_be_missing = is_optional and models is None
        self._opened: TrustMarks | None = None
        self._is_open = False

    @property
    def is_loaded(self) -> bool:
        return self._opened is not None

    def open(self) -> TrustMarks | None:
        """Load Adobe's TrustMark models on first use, and return them.

        Return None if the `trustmark` package is not installed, or its model files are missing or altered.
        """
        from .trustmark import open_trustmarks

        with _loading:
            if not self._is_open:
                self._is_open = True
                try:
                    self._opened = open_trustmarks(self._models)
                except (MarkError, MissingPackageError) as error:
                    if not (self._may_be_missing and isinstance(error, MissingPackageError)):
                        self._warn(f"cannot check for TrustMarks: {error.diagnostics()}")
        return self._opened

    def read(self, pixels: Pixels) -> bytes | None:
        """Return the 8-byte code in an image's TrustMark watermark.

        Return None if no code is found, the image is too small to be read, or Adobe's models are unavailable.
        """
        from .reading import READABLE_SIDE

        kind = self.open() if min(pixels.width, pixels.height) >= READABLE_SIDE else None
        return None if kind is None else kind.read(pixels)
