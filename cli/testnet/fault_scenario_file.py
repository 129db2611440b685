"""Parses scenario files, which list faults to apply to a test network step by step.

A scenario is a TOML file. It is checked completely before any node starts:

    [[step]]
    do = "partition"                    # nodes that are not listed form one more group
    groups = [["node-1", "node-2"]]

    [[step]]
    after = 10                          # seconds to wait before this step
    do = "heal"

    [[step]]
    do = "one-tip"                      # wait until all running nodes agree on a block
    within = 20                         # fail after this many seconds

The other steps are "kill" (SIGKILL), "restart", "freeze" (SIGSTOP) and "thaw" (SIGCONT). Each takes `nodes`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any, Final

from facechain.cli.errors import UsageError
from facechain.node.settings.text_files import read_toml, unreadable_byte

MAX_FILE_BYTES: Final = 1 << 20
MAX_STEPS: Final = 1_000
MAX_SECONDS: Final = 86_400.0
DEFAULT_WITHIN_SECONDS: Final = 20.0


class ScenarioAction(StrEnum):
    """What one step of a test network's fault scenario does. The step's `do` field selects it."""

    PARTITION = "partition"
    HEAL = "heal"
    KILL = "kill"
    RESTART = "restart"
    FREEZE = "freeze"
    THAW = "thaw"
    ONE_TIP = "one-tip"


_FIELDS: Final[Mapping[ScenarioAction, frozenset[str]]] = {
    ScenarioAction.PARTITION: frozenset({"groups"}),
    ScenarioAction.HEAL: frozenset(),
    ScenarioAction.KILL: frozenset({"nodes"}),
    ScenarioAction.RESTART: frozenset({"nodes"}),
    ScenarioAction.FREEZE: frozenset({"nodes"}),
    ScenarioAction.THAW: frozenset({"nodes"}),
    ScenarioAction.ONE_TIP: frozenset({"within"}),
}
"""The fields that a scenario step takes for each action, besides `do` (the action) and `after` (the delay).

All are required, except the time limit `within`.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScenarioStep:
    """One scripted action on a test network, such as killing a node, with its delay and the nodes that it applies to."""

    deed: ScenarioAction
    after_seconds: float = 0.0
    """Seconds to wait after the previous step of the fault scenario has ended, before this step starts."""
    nodes: tuple[str, ...] = ()
    groups: tuple[tuple[str, ...], ...] = ()
    within_seconds: float = DEFAULT_WITHIN_SECONDS

    def __str__(self) -> str:
        names = " | ".join(map(",".join, self.groups)) or ",".join(self.nodes)
        return f"{self.deed} {names}".rstrip()


def read_scenario(path: Path, known: Sequence[str]) -> tuple[ScenarioStep, ...]:
    """Parse a TOML file that lists faults to apply to a test network, whose nodes have the names `known`.

    Raises UsageError if the file is invalid.
    """
    try:
        with path.open("rb") as file:
            text = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        raise UsageError(f"cannot read the scenario {path}: {error.strerror}") from error
    if len(text) > MAX_FILE_BYTES:
        raise UsageError(f"the scenario {path} is larger than {MAX_FILE_BYTES} bytes")
    try:
        content = read_toml(text)
    except UnicodeDecodeError as error:
        raise UsageError(f"{path} is not UTF-8 text: {unreadable_byte(error)}") from error
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{path} is not valid TOML: {error}") from error
    steps = content.get("step")
    if set(content) != {"step"} or not isinstance(steps, list) or not 0 < len(steps) <= MAX_STEPS:
        raise UsageError(
            f"{path} must contain 1 to {MAX_STEPS} [[step]] tables and nothing else, but has "
            f"{', '.join(content) or 'nothing'}"
        )
    return tuple(_step(f"{path}: step {number}", item, known) for number, item in enumerate(steps, 1))


def _step(where: str, item: object, known: Sequence[str]) -> ScenarioStep:
    if not isinstance(item, dict):
        raise UsageError(f"{where} must be a table, not {item!r:.80}")
    try:
        deed = ScenarioAction(item.get("do", ""))
    except ValueError:
        raise UsageError(
            f"{where}: `do` must be one of {', '.join(ScenarioAction)}, not {item.get('do')!r:.80}"
        ) from None
    given, allowed = set(item) - {"do", "after"}, _FIELDS[deed]
    if given - allowed or allowed - given - {"within"}:
        wanted = ", ".join(sorted(allowed)) or "no fields"
        raise UsageError(
            f"{where}: {deed} takes {wanted} besides `after`, but has {', '.join(sorted(given)) or 'none'}"
        )
    return ScenarioStep(
        deed=deed,
        after_seconds=_seconds(where, item, "after", 0.0),
        nodes=_names(where, item.get("nodes", []), known) if "nodes" in allowed else (),
        groups=_groups(where, item["groups"], known) if "groups" in allowed else (),
        within_seconds=_seconds(where, item, "within", DEFAULT_WITHIN_SECONDS),
    )


def _seconds(where: str, item: Mapping[str, Any], name: str, default: float) -> float:
    value = item.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= MAX_SECONDS:
        raise UsageError(f"{where}: {name} must be 0 to {MAX_SECONDS:g} seconds, not {value!r:.80}")
    return float(value)


def _groups(where: str, value: object, known: Sequence[str]) -> tuple[tuple[str, ...], ...]:
    if not isinstance(value, list) or not value:
        raise UsageError(f"{where}: groups must be lists of nodes, not {value!r:.80}")
    return check_groups(f"{where}: groups", [_names(where, item, known) for item in value], known)


def check_groups(
    where: str, groups: Sequence[Sequence[str]], known: Sequence[str]
) -> tuple[tuple[str, ...], ...]:
    """Check the groups of nodes into which the user wants to split a test network, and return them.

    Nodes of `known` that are in no group are added as one more group. Raises UsageError, with `where` at the
    start of its message, if a node is named twice or there would be only one group.
    """
    named = [name for group in groups for name in group]
    twice = sorted({name for name in named if named.count(name) > 1})
    if twice:
        raise UsageError(
            f"{where}: {', '.join(twice)} is listed twice", advice="put each node in one group only"
        )
    rest = tuple(name for name in known if name not in named)
    complete = tuple(map(tuple, groups)) + ((rest,) if rest else ())
    if len(complete) < 2:
        raise UsageError(
            f"{where}: all nodes are in one group", advice="a partition needs at least two groups"
        )
    return complete


def _names(where: str, value: object, known: Sequence[str]) -> tuple[str, ...]:
    if not isinstance(value, list) or not value:
        raise UsageError(f"{where}: nodes must be a list of names, not {value!r:.80}")
    return check_names(where, value, known)


def check_names(where: str, names: Sequence[object], known: Sequence[str]) -> tuple[str, ...]:
    """Return `names` as a tuple. Raises UsageError if one is not among the node names `known`."""
    for name in names:
        if name not in known:
            raise UsageError(
                f"{where}: there is no node {name!r:.80}", advice=f"choose from {', '.join(known)}"
            )
    return tuple(map(str, names))
