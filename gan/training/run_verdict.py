"""Judge a finished run: how varied its faces are, and whether its losses have settled.

The check of the losses is the equilibrium check at the end of algorithm 1 in the PPSA-GAN paper. The paper
does not define it. Neither check shows that the faces are good. They show only whether training has plainly
failed or is unfinished.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Final, Self

LOW_VARIETY: Final = 0.4
"""The variety below which faces count as too uniform.

Real faces score 1. One face drawn 64 times scored 0.17.
"""
FEW_FACES: Final = (
    "the generator draws only a few distinct faces, or one face in varying light, so it has collapsed or has not "
    "learned enough yet"
)
LOSSES: Final = {"d_loss": "discriminator loss", "g_loss": "generator loss"}
"""Maps each loss in a run's statistics to its name in messages. A run may lack `d_loss`."""
PARTS: Final = 5
"""The number of equal parts into which a run is divided. The losses of the last two are compared."""
REPORTS_MIN: Final = 2
"""The minimum number of progress reports in each of the two parts of a run that are compared."""
SETTLED_SHARE: Final = 0.1
SETTLED_DIFFERENCE: Final = 0.02
"""The absolute change in a loss's mean that always counts as settled, for losses near zero.

A larger change counts as settled if it is at most `SETTLED_SHARE` of the earlier mean.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunVerdict:
    """What the samples and the statistics say about a run."""

    variety: float
    """How much the generated faces differ from each other, as a share of how much real faces do."""
    losses: Mapping[str, tuple[float, float]]
    """The mean of each loss in the run's second-to-last and last part. Empty if the run is too short."""
    has_few_faces: bool = False
    """Whether the samples repeat a few faces, which a high `variety` does not rule out."""

    @classmethod
    def of(cls, variety: float, stats: Sequence[Mapping[str, float]], *, has_few_faces: bool = False) -> Self:
        """Judge a run by the `variety` of its last samples and the rows of its `stats.jsonl`."""
        length = stats[-1]["images_seen"] if stats else 0
        before, last = (
            [row for row in stats if part * length < row["images_seen"] * PARTS <= (part + 1) * length]
            for part in (PARTS - 2, PARTS - 1)
        )
        if min(len(before), len(last)) < REPORTS_MIN:
            return cls(variety=variety, losses={}, has_few_faces=has_few_faces)
        names = [name for name in LOSSES if any(row.get(name) for row in last)]
        means = {
            name: (fmean(row[name] for row in before), fmean(row[name] for row in last)) for name in names
        }
        return cls(variety=variety, losses=means, has_few_faces=has_few_faces)

    @property
    def is_varied(self) -> bool:
        """Whether the variety of the faces is at least `LOW_VARIETY`."""
        return self.variety >= LOW_VARIETY

    @property
    def has_settled(self) -> bool | None:
        """Whether all losses have stopped changing, or None if the run is too short to tell."""
        if not self.losses:
            return None
        return all(
            abs(last - before) <= max(SETTLED_SHARE * abs(before), SETTLED_DIFFERENCE)
            for before, last in self.losses.values()
        )

    def describe_variety(self) -> str:
        """Return a sentence on the variety."""
        text = f"the generated faces have {self.variety:.0%} of the variety of real faces"
        if self.is_varied and self.has_few_faces:
            return f"{text}, but that figure counts differences between the same few faces"
        return text if self.is_varied else f"{text}, so they look very similar to each other"

    def describe_losses(self) -> str:
        """Return a sentence on the equilibrium, with the figures behind it."""
        if self.has_settled is None:
            return "the run is too short to tell whether its losses have settled"
        changes = ", and ".join(
            f"the {LOSSES[name]} went from {before:.3g} to {last:.3g}"
            for name, (before, last) in self.losses.items()
        )
        state = "have settled (equilibrium)" if self.has_settled else "have not settled (no equilibrium yet)"
        if self.has_settled and self.has_few_faces:
            state = "have settled, but so do those of a collapsed run"
        return f"the losses {state}: over the last two fifths of the run, {changes}"
