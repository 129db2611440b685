"""Defines the gate's refusal, and words its ways forward for a command, a Python program or an HTTP client."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from facechain.client.base.errors import RefusedError, UsageError
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.media.disclosure import Disclosure, read_disclosures

type Spelling = Callable[[Mapping[str, str | None]], str | None]
"""Says how to try again with these options of `facechain submit`. It returns None if its interface lacks one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """What one check holds against a batch."""

    reason: str
    """A sentence that names the files."""
    safer_option: str | None = None
    """A flag of `facechain submit`, such as `--private`, with which nothing would be disclosed."""
    safer_step: str | None = None
    """Something else that the author can do instead."""


def in_python(options: Mapping[str, str | None]) -> str:
    """Spell options of `facechain submit` as the keywords of `NodeClient.submit`."""
    arguments = (
        "upload=False"
        if name == "--no-objects"
        else f"{name.removeprefix('--')}={True if value is None else value.split(',')}"
        for name, value in options.items()
    )
    return f"pass {', '.join(arguments)}"


class DisclosureRefusedError(RefusedError):
    """A batch would make something private public, and its author has not asked for that."""

    code: str = "disclosure-refused"
    saved_as: str | None = None
    """The name of the refused draft, if it waits in the outbox."""

    kinds: tuple[str, ...] = ()
    """The values for `disclose` with which the batch would pass. Empty if nothing can allow it."""
    _refusals: tuple[Refusal, ...] = ()
    _disclosed: tuple[str, ...] = ()

    @classmethod
    def of(
        cls, refusals: Sequence[Refusal], kinds: Collection[Disclosure] = (), disclosed: Iterable[str] = ()
    ) -> Self:
        """Combine what the checks of `kinds` have found in a batch whose author has `disclosed` other kinds."""
        error = cls(f"nothing was published, because {'; and '.join(item.reason for item in refusals)}")
        error.kinds, error._refusals, error._disclosed = (
            tuple(map(str, kinds)),
            tuple(refusals),
            tuple(disclosed),
        )
        error.advice = error.ways_forward(in_python)
        return error

    def ways_forward(self, spell: Spelling, *, first: str | None = None) -> Plan:
        """Return the steps that the author can take, the safest first. `first` replaces the safer ones."""
        options = {item.safer_option for item in self._refusals}
        option = next(
            (name for name in ("--encrypt", "--private", "--unpublished", "--no-objects") if name in options),
            None,
        )
        safer = None if option is None or None in options else spell({option: None})
        steps = [
            safer and Step("to keep the files from the public, ", safer),
            *dict.fromkeys(item.safer_step for item in self._refusals),
        ]
        override = self.kinds and spell({"--disclose": ",".join(sorted({*self._disclosed, *self.kinds}))})
        return Plan(
            *([first] if first else steps),
            Step("if you mean to disclose this permanently, ", override, kind=StepKind.REPEATS)
            if override
            else None,
        )


class PixelsErasedError(DisclosureRefusedError):
    """A batch has new files with the pixels of erased ones. Once it is signed, no key could publish those files."""

    code: str = "pixels-erased"


class NotConfirmedError(RefusedError):
    """A batch looks like a mistake, and nobody could be asked about it."""

    code: str = "not-confirmed"


def disclosed_kinds(given: Iterable[str] | str) -> frozenset[Disclosure]:
    """Parse a program's argument `disclose`. Raises UsageError."""
    try:
        return read_disclosures(given)
    except ValueError as error:
        raise UsageError(str(error)) from error
