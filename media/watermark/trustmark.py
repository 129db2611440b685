"""Embeds and reads TrustMarks, Adobe's watermarks, with Adobe's package and its trained models.

The package would download a model that is missing or has the wrong checksum. This module checks the models
itself and disables that, because facechain downloads nothing unless the user asks for it.
Source: the package `trustmark` 0.9.2.

TrustMark is not the default, because every node that reads it needs PyTorch and the models. Its advantage is
that other tools can read it.
"""

import hashlib
import sys
from collections.abc import Mapping
from contextlib import redirect_stdout
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from facechain.media.errors import MarkError, WatermarkImpossibleError, WatermarkSizeError
from facechain.media.option_advice import WITHOUT_WATERMARK
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.system.command_lines import quote_program
from facechain.system.errors import MissingPackageError
from facechain.system.install_advice import install_advice

from .registration_code import TRUSTMARKED
from .trustmark_payload import code_in, payload_of

VARIANT: Final = "P"
"""The TrustMark model variant. P is the least visible one, and the one that Adobe's own programs read."""

MODELS: Final = tuple(
    name.format(VARIANT) for name in ("trustmark_{}.yaml", "encoder_{}.ckpt", "decoder_{}.ckpt")
)

LEAST_SIDE: Final = 150
"""The smallest image side, in pixels, that TrustMark supports according to its authors."""

STRENGTHS: Final = (1.0, 1.5)
"""The embedding strengths to try in turn until the TrustMark can be read back."""


class TrustMarks:
    """Embeds and reads Adobe's invisible watermark, TrustMark. Create it with `open_trustmarks`.

    It implements the interface `media.watermark.interface.Watermarks`.
    """

    field: Final = TRUSTMARKED

    def __init__(self, model: Any) -> None:
        self._model = model

    def check_size(self, width: int, height: int) -> None:
        """Raise MarkError if an image is too small to carry a TrustMark."""
        if min(width, height) < LEAST_SIDE:
            raise WatermarkSizeError(
                f"the image cannot carry a TrustMark: it is {width} x {height}, "
                f"but needs at least {LEAST_SIDE} pixels a side"
            )

    def embed(self, pixels: Pixels, code: bytes) -> Pixels:
        """Return the image with the 8-byte `code` embedded as a TrustMark."""
        self.check_size(pixels.width, pixels.height)
        earlier = self.read(pixels)
        if earlier is not None:
            raise MarkError(
                f"the image already has a TrustMark ({earlier.hex()}), and a second one would make both unreadable",
                advice=WITHOUT_WATERMARK,
            )
        image = pixels.to_pillow()
        for strength in STRENGTHS:
            made = self._model.encode(image, payload_of(code), MODE="binary", WM_STRENGTH=strength)
            marked = Pixels.from_pillow(made, pixels.media_type)
            if self.read(marked) == code:
                return marked
        raise WatermarkImpossibleError("a TrustMark could not be read back from this image")

    def read(self, pixels: Pixels) -> bytes | None:
        """Return the 8-byte code in an image's TrustMark, or None if it has none in facechain's format."""
        payload, is_found, _ = self._model.decode(pixels.to_pillow(), MODE="binary")
        return code_in(payload) if is_found else None


def open_trustmarks(folder: Path | None = None) -> TrustMarks:
    """Load the TrustMark models from `folder`, by default from the package's own download folder.

    Raises:
        MissingPackageError: the package is not installed.
        MarkError: a model is missing, or differs from the one that Adobe published.
    """
    package = find_spec("trustmark")
    if package is None or package.origin is None:
        raise MissingPackageError(
            "Adobe's trustmark package is not installed", advice=install_advice("trustmark")
        )
    models = folder or Path(package.origin).parent / "models"
    _check_present(models)  # before torch is loaded, which takes seconds
    try:
        with redirect_stdout(sys.stderr):  # the package prints how long its models were trained
            return TrustMarks(_load(models))
    except MarkError:
        raise
    except Exception as error:  # the package can raise anything
        raise MarkError(f"cannot load Adobe's trustmark package: {type(error).__name__}: {error}") from error


def _load(folder: Path) -> Any:
    from trustmark import trustmark as package

    _check_published(folder, package.MODEL_CHECKSUMS)

    class Offline(package.TrustMark):  # type: ignore[misc]
        """Adobe's TrustMark class, changed to load its models from `folder` and never to download them."""

        def load_model(self, config_path: str, weight_path: str, *others: Any, **options: Any) -> Any:
            places = (str(folder / Path(path).name) for path in (config_path, weight_path))
            return super().load_model(*places, *others, **options)

        def check_and_download(self, filename: str) -> None:
            """Do nothing: the model files were already verified."""

    encoding = package.TrustMark.Encoding.BCH_4
    return Offline(verbose=False, model_type=VARIANT, encoding_type=encoding, loadRemover=False)


def _check_present(folder: Path) -> None:
    missing = [name for name in MODELS if not (folder / name).is_file()]
    if missing:
        raise _models_error(folder, f"no {', '.join(missing)}")


def _check_published(folder: Path, sums: Mapping[str, str]) -> None:
    """Verify the model files against the package's checksums, because an altered model file could run other code."""
    for name in MODELS:
        with (folder / name).open("rb") as file:
            checksum = hashlib.file_digest(file, lambda: hashlib.md5(usedforsecurity=False)).hexdigest()
        if checksum != sums[name]:
            raise _models_error(folder, f"a {name} that Adobe did not publish")


def _models_error(folder: Path, content: str) -> MarkError:
    fetch = f"from trustmark import TrustMark; TrustMark(model_type='{VARIANT}', loadRemover=False)"
    return MarkError(
        "Adobe's TrustMark models were not found, and facechain does not download them automatically: "
        f"{folder} has {content}",
        advice="specify another folder with --trustmark-models, or let Adobe's package download them into its own folder: "
        f'{quote_program(sys.executable)} -c "{fetch}"',
    )
