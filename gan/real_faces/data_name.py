"""The public name of a training run's data, which goes on the chain with every batch from the run's generator.

The name of the folder may itself be confidential, so a new run uses a neutral name unless the user chooses one.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self

from facechain.consensus.payloads import MAX_NAME_BYTES
from facechain.gan.base.errors import ConfigError
from facechain.media.dataset.local_names import NAME_KIND, NEUTRAL_NAME, NameKind

from .dataset_comparison import FILES


@dataclass(frozen=True, slots=True, kw_only=True)
class DataName:
    """A name for a run's data, and how the data got it."""

    text: str = NEUTRAL_NAME
    kind: str | None = NameKind.NEUTRAL.value
    """A `NameKind`, or None for a run that records no kind, and used the name of the data's folder."""

    @classmethod
    def chosen(cls, text: str) -> Self:
        """Return the name that the user has given. Raise `ConfigError` if it does not fit a record."""
        if not (text.strip() and text.isprintable() and len(text.encode()) <= MAX_NAME_BYTES):
            raise ConfigError(
                f"the data's name must be a single line of text, at most {MAX_NAME_BYTES} bytes long"
            )
        return cls(text=text, kind=NameKind.CHOSEN.value)

    @classmethod
    def saved_in(cls, facts: Mapping[str, Any]) -> Self:
        """Return the name in the content of a run's `dataset.json`."""
        if "source" not in facts:
            return cls()
        return cls(text=str(facts["source"]), kind=facts.get(FILES, {}).get(NAME_KIND))

    def details(self) -> dict[str, str]:
        """Return what the data's provenance record says about the name."""
        return {} if self.kind is None else {NAME_KIND: self.kind}

    def added_to(self, facts: Mapping[str, Any]) -> dict[str, Any]:
        """Return the content of a `dataset.json` with this name."""
        return {**facts, "source": self.text, FILES: {**facts.get(FILES, {}), **self.details()}}
