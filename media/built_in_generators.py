"""Describes the generators that ship with the package.

A model is recognised by its hash, because anybody can use a name. The hashes are defined in `consensus`,
which needs them for the terms of use. The released wordings of data cards do not use this table, because
their text must never change.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, PORTRAITS_GENERATOR

_ASSETS: Final = Path(__file__).parents[1] / "gan" / "assets"


@dataclass(frozen=True, slots=True, kw_only=True)
class BuiltInGenerator:
    """A generator that ships with the package."""

    name: str
    hashes: frozenset[str]
    """The SHA-256 of each released version of its file, in hex."""
    file: Path
    """The path of the current version of the generator's file."""
    is_provable: bool
    """Whether the data on the chain is enough to regenerate exactly the same pixels.

    This must be true on any machine and with any micro-batch size. Only for such a generator does an audit
    say "Proven", and may `--keep` delete files that were never uploaded.
    """


CELEBA_32: Final = BuiltInGenerator(
    name="celeba-32", hashes=CELEBA_GENERATORS, file=_ASSETS / "generator.safetensors", is_provable=False
)
PORTRAITS: Final = BuiltInGenerator(
    name="portraits",
    hashes=frozenset({PORTRAITS_GENERATOR}),
    file=_ASSETS / "portraits" / "generator.onnx",
    is_provable=True,
)
GENERATORS: Final = (CELEBA_32, PORTRAITS)


def built_in_generator(weights: bytes | str | None) -> BuiltInGenerator | None:
    """Return the generator whose file has this SHA-256, given as bytes or in hex. Return None for any other model."""
    digest = weights.hex() if isinstance(weights, bytes) else weights
    return next((generator for generator in GENERATORS if digest in generator.hashes), None)


def is_provable(weights: bytes | str | None) -> bool:
    """Return whether the model with this SHA-256 is built in, and its images can be proven."""
    generator = built_in_generator(weights)
    return generator is not None and generator.is_provable
