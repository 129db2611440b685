"""Names the kinds of private things that facechain publishes only on request, and words a refusal's ways forward.

The command's `--disclose KIND`, Python's `disclose=[...]` and the HTTP parameter `disclose` all take these values.
`media.privacy.rules` has the rules for each.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from enum import StrEnum
from typing import Final, NamedTuple, Self

from facechain.consensus.base.exit_codes import ReportedError, advice_of
from facechain.consensus.base.steps import Plan, Step, StepKind

from .option_advice import Interface, Options

type Spelling = Callable[[Options], str | None]
"""Says how to try again with these options. It returns None if its interface lacks one."""

_STRICTEST_FIRST: Final = ("--encrypt", "--private", "--unpublished", "--no-objects")


class Disclosure(StrEnum):
    """Something private that an author may choose to make public."""

    CROPS = "crops"
    """Real faces: crops, training images and references."""
    WITHHELD = "withheld"
    """Images that were submitted as unpublished, private or encrypted."""
    PROMPTS = "prompts"
    """Prompts and workflows in the metadata of published files."""
    METADATA = "metadata"
    """Positions, cameras' owners and serial numbers, contact details and previews of other images."""
    SEED = "seed"
    """The images of a private batch whose seed can be guessed, is public, or would become public."""
    PREVIEWS = "previews"
    """Small copies of unpublished images, for a node that is not the author's own."""
    UNFILTERED = "unfiltered"
    """Faces, or a generator, that may reveal the real people on whom it was trained."""
    MEASUREMENTS = "measurements"
    """A private run's evaluations and privacy reports, which its ε does not cover."""


def read_disclosures(
    given: Iterable[str] | str, error: Callable[[str], Exception] = ValueError
) -> frozenset[Disclosure]:
    """Parse the names of kinds, of which one text may list several with commas. Raise `error` for an unknown one."""
    texts = [given] if isinstance(given, str) else given
    names = {name.strip() for text in texts for name in text.split(",")} - {""}
    if unknown := names.difference(Disclosure):
        raise error(f"{min(unknown)[:40]!r} cannot be disclosed; the kinds are {', '.join(Disclosure)}")
    return frozenset(map(Disclosure, names))


class Refusal(NamedTuple):
    """What one rule holds against some images."""

    kind: Disclosure | None = None
    """None if nothing can allow it."""
    reason: str = ""
    """A sentence that names the files."""
    safer_step: str | None = None
    """Something that the author can do instead."""
    safer_option: str | None = None
    """A flag such as `--private`, with which nothing would be disclosed."""
    change: Options | None = None
    """The options with which the refused command takes the safer step, if it is a command that has them."""


class PrivacyRefusedError(ReportedError):
    """Base class of the errors with which the client, `mark` and the producer report refusals."""

    kinds: tuple[str, ...] = ()
    """The values for `disclose` with which the batch would pass. Empty if nothing can allow it."""
    _undone = "published"
    _interface = Interface(
        arguments={
            f"--{name}": name for name in ("disclose", "reference", "private", "encrypt", "unpublished")
        }
        | {"--no-objects": "upload=False"}
    )
    """The caller for whom the advice is worded at first."""
    _refusals: tuple[Refusal, ...] = ()
    _disclosed: tuple[str, ...] = ()

    @classmethod
    def of(
        cls, refusals: Sequence[Refusal], kinds: Collection[Disclosure] = (), disclosed: Iterable[str] = ()
    ) -> Self:
        """Combine the refusals of images whose author has `disclosed` other kinds. `kinds` default to their own."""
        refusals = [item for item in refusals if item.kind is None] or refusals
        reasons = "; and ".join(item.reason for item in refusals if item.reason)
        error = cls(f"nothing was {cls._undone}, because {reasons}")
        error.kinds = tuple(dict.fromkeys(map(str, kinds or filter(None, (item.kind for item in refusals)))))
        error._refusals, error._disclosed = tuple(refusals), tuple(disclosed)
        error.advice = error.ways_forward(cls._interface.spell)
        return error

    def ways_forward(self, spell: Spelling, *, first: str | None = None) -> Plan:
        """Return the steps that the author can take, the safest first. `first` replaces the safer ones."""
        if not self._refusals:
            return Plan(advice_of(self))
        steps = []
        for item in self._refusals:
            changed = item.change and spell(item.change)
            steps.append(Step(item.safer_step or "", *((": ", changed) if changed else ())))
        options = {item.safer_option for item in self._refusals}
        option = next((name for name in _STRICTEST_FIRST if name in options and None not in options), None)
        if safer := option and spell({option: None}):
            steps.append(Step("to keep the files from the public, ", safer))
        ordered = [first] if first else sorted(dict.fromkeys(steps), key=lambda step: step.command is None)
        kinds = ",".join(sorted({*self._disclosed, *self.kinds}))
        if override := self.kinds and spell({"--disclose": kinds}):
            last = Step("if you mean to disclose this permanently, ", override, kind=StepKind.REPEATS)
            return Plan(*ordered, last)
        return Plan(*ordered)
