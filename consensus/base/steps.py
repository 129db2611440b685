"""The advice of errors and findings, as values that a program can read.

A `Step` is one sentence that tells the user what to do. It knows the commands that it names, and its kind. A `Plan`
is several steps, to be tried in order. Code decides by these values and never by the words, so any sentence may be
reworded.

Both are also strings, so they fit wherever advice is text. To extend a step, make it a part of a new one: an f-string
would keep only its words. So does an error's attribute `advice`, which is always a plain string; `advice_of(error)`
returns the step that was assigned to it.
"""

from enum import Flag, auto
from typing import Any, Self


class StepKind(Flag):
    """What a step does, as far as other advice has to fit in with it."""

    PLAIN = 0
    STARTS_NODE = auto()
    """Starts the node that the command tried to reach."""
    CHECKS_CONNECTION = auto()
    """Mends this machine's connection, which another node would not make better."""
    CHANGES_NODE = auto()
    """Leads to another node or data directory, where a waiting batch may not belong."""
    JOINS_NETWORK = auto()
    """Gives a node the genesis that it lacks."""
    GRANTS_ROLE = auto()
    """Gives the key a role."""
    REPEATS = auto()
    """Runs the failed command again, perhaps with other options."""
    RESUMES = auto()
    """Sends the batches that wait in the outbox."""
    DISCARDS = auto()
    """Deletes the unfinished work, so that nothing is left to continue."""


class AdviceText(str):
    """Base class of the strings that carry more than their words: a step, and the parts of one."""

    __slots__ = ()


class Command(AdviceText):
    """A command line that the user can run as it is printed. Its words are already quoted for the shell."""

    __slots__ = ()


class Step(AdviceText):
    """One sentence of advice, joined from text, commands and other steps.

    `Step("stop the node and run ", Command("facechain db reindex"))` shows its command in backticks. A step has
    the kinds of all steps in it.
    """

    parts: tuple[str, ...]
    kind: StepKind

    def __new__(cls, *parts: str, kind: StepKind = StepKind.PLAIN) -> Self:
        flat: list[str] = []
        for part in parts:
            flat += part.parts if isinstance(part, Step) else (part,)
            kind |= kind_of(part)
        step = super().__new__(
            cls, "".join(f"`{part}`" if isinstance(part, Command) else part for part in flat)
        )
        step.parts, step.kind = tuple(flat), kind
        return step

    def __getnewargs__(self) -> tuple[Any, ...]:
        return self.parts

    @property
    def commands(self) -> tuple[Command, ...]:
        """The commands that the sentence names, in their order."""
        return tuple(part for part in self.parts if isinstance(part, Command))

    @property
    def command(self) -> Command | None:
        """The first command that the sentence names, if there is one."""
        return next(iter(self.commands), None)


class Plan(Step):
    """Several steps, in the order in which to try them. As a string, they are joined by semicolons."""

    steps: tuple[Step, ...]

    def __new__(cls, *advice: str | None) -> Self:
        steps = tuple(step for each in advice for step in steps_of(each))
        plan = super().__new__(cls, joined("; ", *steps))
        plan.steps = steps
        return plan

    def __getnewargs__(self) -> tuple[Any, ...]:
        return self.steps


def steps_of(advice: str | None) -> tuple[Step, ...]:
    """Return the steps of any advice. A plain string is one step without a command."""
    if not advice:
        return ()
    return advice.steps if isinstance(advice, Plan) else (Step(advice),)


def kind_of(advice: str | None) -> StepKind:
    """Return the kind of any advice. That of a plain string is `PLAIN`."""
    return advice.kind if isinstance(advice, Step) else StepKind.PLAIN


def joined(separator: str, *advice: str | None) -> Step:
    """Return one step made of all the advice that is not empty, with `separator` between."""
    return Step(*[part for each in advice if each for part in (separator, each)][1:])


def step_lines(advice: str | None) -> list[str]:
    """Return the lines that show advice: a single step as it is, and several as a numbered list."""
    steps = steps_of(advice)
    if len(steps) == 1:
        return [steps[0]]
    return [f"{number}. {step}" for number, step in enumerate(steps, 1)]
