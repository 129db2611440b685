"""Keeps the seed of a private batch, and stops a public batch from revealing it.

Anyone who has a seed can generate its images. A public batch may therefore reuse a private seed only if it contains
all the people of the private batches. Dropped candidates are replaced by later ones, so that can be known for certain
only once the batch is written. The producer asks both before and after.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.statement import seed_commitment
from facechain.gan.base.errors import ConfigError
from facechain.media.dataset.seed_store import UNKNOWN_USE, SeedStore, SeedUse, private_batches

from .producer import Producer

PRIVATE_SEED: Final = (
    "a private batch has this seed. A public batch would reveal the seed, allowing anyone to generate the "
    "private images"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class SeedGuard:
    """Applies the rules about seeds to one batch, whose `producer` has the seed that it will use."""

    producer: Producer
    is_drawn: bool
    """Whether the seed was drawn at random, and not named by the user."""

    @property
    def seeds(self) -> SeedStore:
        return self.producer.seeds

    @property
    def seed(self) -> bytes:
        return self.producer.options.seed

    def check_before(self, out: Path) -> list[SeedUse]:
        """Keep the seed of a private batch, and refuse to publish such a seed.

        Return the private batches whose people the finished batch must have, if its count does not ensure that.
        """
        options = self.producer.options
        if not options.public:
            self._keep_seed()
            return []
        return self._guard_public(out)

    def includes(self, required: Sequence[SeedUse], next_first: int) -> bool:
        """Return whether the finished batch, which ends before `next_first`, has all people of these batches."""
        return all(map(self._use(next_first).includes, required))

    def note_use(self, next_first: int) -> None:
        """Record which people the finished batch took from the seed."""
        self.seeds.note_use(self.seed, self._use(next_first))

    def _keep_seed(self) -> None:
        try:
            self.seeds.keep_private(self.seed)
        except ConfigError as error:
            if self.is_drawn:
                raise
            self.producer.settings.messages.warn(
                f"{error.message}. Keep your --seed, and do not use it for a public batch"
            )

    def _guard_public(self, out: Path) -> list[SeedUse]:
        options, commitment = self.producer.options, seed_commitment(self.seed)
        submitted = [] if self.is_drawn else list(self.producer.settings.submitted_uses(commitment))
        is_known = self.seeds.has(self.seed) or bool(submitted)
        if options.first and not is_known:
            if any(private_batches(out.parent, commitment)):  # a private batch may have no seed file
                raise self.error([UNKNOWN_USE])
            if not self.seeds.uses(self.seed):
                self.producer.settings.messages.warn(
                    "this batch will publish a seed that this data directory has no record of. If the seed "
                    "was used for a private batch, stop and add --private"
                )
        if not is_known or any(use.public for use in submitted):
            return []
        revealed = self.seeds.revealed_by(self._use(options.first + options.count), self.seed, submitted)
        # Rejected candidates and duplicates are replaced, so such a batch has more people than its count says.
        may_grow = self.producer.reference is not None or options.portraits is None
        if revealed and not (may_grow and self._count_with(revealed)):
            raise self.error(revealed)
        self.producer.settings.messages.warn(
            f"{PRIVATE_SEED}. This is allowed if the public batch includes all the people in the private one"
        )
        return revealed

    def _count_with(self, private: Sequence[SeedUse]) -> int | None:
        """Return the --count with which this batch has all people of the private ones, or None if none does."""
        options = self.producer.options
        stop = max(use.next_person for use in private) * options.per_person
        return stop - options.first if self.includes(private, stop) else None

    def error(self, revealed: Sequence[SeedUse]) -> ConfigError:
        """Return the error for a public batch that would reveal these private ones."""
        options, count = self.producer.options, self._count_with(revealed)
        publish_all = (
            f", or publish all the people in the private batch with --count {count}" if count else ""
        )
        override = self.seeds.offer_override(self._use(options.first + options.count), self.seed, revealed)
        return ConfigError(PRIVATE_SEED, advice=f"add --private{publish_all}{override}")

    def warn_of_repeats(self) -> None:
        """Warn if an earlier batch from this seed has some of the same people."""
        options = self.producer.options
        new = self._use(options.first + options.count)
        earlier = [use for use in self.seeds.uses(self.seed) if use.generator_sha256 == new.generator_sha256]
        if any(use.first_person < new.next_person and new.first_person < use.next_person for use in earlier):
            free = max(use.next_person for use in earlier) * options.per_person
            self.producer.settings.messages.warn(
                "an earlier batch from this seed already includes some of these people. To get new people, "
                f"use --first {free}"
            )

    def _use(self, stop: int) -> SeedUse:
        options = self.producer.options
        details = {
            "checkpoint_sha256": (self.producer.source.generator_digest or b"").hex(),
            "first_index": options.first,
            **(options.portraits.details() if options.portraits else {}),
        }
        return SeedUse.of(
            {name: str(value) for name, value in details.items()}, stop - 1, public=options.public
        )
