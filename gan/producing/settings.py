"""Defines the settings that say how batches are made, as opposed to which images they contain.

To add a setting, add a field here and set it in `producer_options.producer_setup`, or in the command. Every layer passes on the
whole object. An option that changes a batch's images belongs in `ProduceOptions` instead, which is saved with a run.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from facechain.media.dataset.seed_store import SeedUse
from facechain.media.watermark.interface import Watermarks

from .damaged_folder import Submitted
from .imagestore import ImageStore


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerSettings:
    """The settings that all batches of one producer share."""

    draws_seeds: bool = False
    """Whether each batch that has a seed gets a random one, in place of the description's."""
    notes_seed_use: bool = True
    """Whether to note each batch's people in the seed store, which takes a small file for each seed."""
    discloses_unfiltered: bool = False
    """Whether a public batch that was begun without a release filter may be finished without the default one."""
    store: ImageStore | None = None
    """Where to keep a copy of each image."""
    watermarks: Watermarks | None = None
    """Embeds a watermark in each image."""
    is_on_ray: bool = False
    ray_address: str | None = None
    workers: int | None = None
    """The most micro-batches to generate at once."""
    names_folder: Path | None = None
    """Where to keep the names that a private batch from a folder omits."""
    submitted_uses: Callable[[bytes], Sequence[SeedUse]] = lambda _: ()
    """Returns the batches that were submitted from the seed with this commitment."""
    find_submitted: Callable[[Path], Submitted | None] = lambda _: None
    """Looks up a batch folder in the outbox, so that it can be repaired even if `batch.json` is lost."""
    on_message: Callable[[str], object] = lambda _: None
    """Receives notes for the user, and also the warnings if there is no `on_warning`. None of them has a seed."""
    on_warning: Callable[[str], object] | None = None

    def warn(self, text: str) -> None:
        """Pass a warning on to the user."""
        (self.on_warning or self.on_message)(f"warning: {text}")
