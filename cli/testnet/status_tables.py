"""Formats a test network's branches and nodes as tables that fit the terminal, as plain rows, or as JSON."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.display import counted

if TYPE_CHECKING:
    from rich.console import RenderableType
    from rich.table import Table
    from rich.text import Text

    from .fork_detection import Branch
    from .node_status import NodeSnapshot
    from .state_file import NetworkRecord

HEADINGS: Final = (
    "NODE",
    "PID",
    "PEER ADDRESS",
    "API AND EXPLORER",
    "HEIGHT",
    "TIP",
    "BRANCH",
    "PEERS",
    "MEMPOOL",
    "DOUBLE-SIGNERS",
)
NARROW: Final = ("NODE", "HEIGHT", "TIP", "BRANCH", "PEERS", "MEMPOOL", "API AND EXPLORER")
"""The columns of the node table on a terminal that is too narrow for all of them."""
WIDE_FROM: Final = 134
"""The smallest terminal width, in characters, at which all columns are shown."""
BRANCH_HEADINGS: Final = ("BRANCH", "NODES", "HEIGHT", "TIP", "FORK POINT", "DEPTH")
NUMBERS: Final = frozenset({"NODES", "HEIGHT", "PEERS", "MEMPOOL", "DOUBLE-SIGNERS", "PID", "DEPTH"})
TIP_DIGITS: Final = 16
SHORT_DIGITS: Final = 8
BRANCHES_SHOWN: Final = 5
ROWS_MIN: Final = 3
"""The smallest number of node rows that are shown, however short the terminal is."""
MINER_MARK: Final = "*"
OTHER_LINES: Final = 4
"""The number of terminal lines that the status display needs besides its table rows: headings, a gap and the summary."""


def branch_names(branches: Sequence[Branch]) -> dict[str, str]:
    """Map each node's name to a label for the chain that it follows, such as "main" or "fork 1".

    A node that lags behind its chain's tip gets the number of missing blocks appended, as in "main -2".
    """
    return {
        node: f"{_name(place)} -{behind}" if behind else _name(place)
        for place, branch in enumerate(branches)
        for node, behind in branch.nodes.items()
    }


def _name(place: int) -> str:
    return f"fork {place}" if place else "main"


def summary(branches: Sequence[Branch]) -> str:
    """Return one line that says how many forks there are, and how many nodes are behind."""
    if not branches:
        return "no node is responding"
    behind = [count for branch in branches for count in branch.nodes.values() if count]
    parts = ["all nodes agree" if len(branches) == 1 and not behind else f"{len(branches) - 1} forks"]
    parts[0] = {"0 forks": "no fork", "1 forks": "1 fork"}.get(parts[0], parts[0])
    if behind:
        nodes = counted(len(behind), "node")
        parts.append(f"{nodes} behind by at most {max(behind)}")
    return ", ".join(parts)


def cells(view: NodeSnapshot, branch: str) -> dict[str, str]:
    """Return the cells of a node's table row, keyed by column heading."""
    node, status = view.node, view.status
    ended = "killed" if view.was_killed else "ended"
    silent = "no answer" if view.is_running else ended
    return {
        "NODE": node.name + MINER_MARK * node.mines,
        "PID": str(node.process.pid) if node.process is not None and view.is_running else "-",
        "PEER ADDRESS": node.peer or "-",
        "API AND EXPLORER": node.url or "-",
        "HEIGHT": "-" if status is None else str(status.height),
        "TIP": silent if status is None else status.tip.hex()[:TIP_DIGITS],
        "BRANCH": branch or "-",
        "PEERS": "-" if status is None else str(view.peers),
        "MEMPOOL": "-" if status is None else str(view.mempool),
        "DOUBLE-SIGNERS": "-" if status is None else str(view.equivocators),
    }


def rows(views: Sequence[NodeSnapshot], branches: Sequence[Branch]) -> list[tuple[str, ...]]:
    """Return one row for each node, with the cells in the order of `HEADINGS`."""
    names = branch_names(branches)
    return [
        tuple(cells(view, names.get(view.node.name, ""))[heading] for heading in HEADINGS) for view in views
    ]


def status_tables_for_terminal(
    record: NetworkRecord,
    views: Sequence[NodeSnapshot],
    branches: Sequence[Branch],
    *,
    width: int,
    height: int,
) -> RenderableType:
    """Return a test network's status for a terminal of the given size: its competing chains, its nodes and a summary."""
    from rich.console import Group
    from rich.text import Text

    forks = branches[:BRANCHES_SHOWN]
    room = max(height - OTHER_LINES - len(forks) - bool(record.groups), ROWS_MIN)
    shown = _fitting(views, branch_names(branches), room)
    parts = [summary(branches), f"{MINER_MARK} mines blocks"]
    if equivocators := max((view.equivocators for view in views), default=0):
        parts.insert(1, f"{counted(equivocators, 'key')} double-signed")
    if hidden := len(views) - len(shown):
        parts.insert(0, f"and {hidden} more nodes")
    words = [_line("; ".join(parts), "dim")]
    if record.groups:
        known = list(record.nodes)
        words.append(
            _line(
                f"partitioned: nodes {' | '.join(_spans(group, known) for group in record.groups)}",
                "yellow",
            )
        )
    return Group(_branch_table(forks), Text(), _node_table(shown, branches, wide=width >= WIDE_FROM), *words)


def _line(words: str, style: str) -> Text:
    from rich.text import Text

    return Text(words, style=style, overflow="ellipsis", no_wrap=True)


def _spans(group: Sequence[str], known: Sequence[str]) -> str:
    """Format the nodes named in `group` as ranges such as "1-3, 5", numbering them by their position in `known`."""
    numbers = sorted(known.index(name) + 1 for name in group)
    spans: list[list[int]] = []
    for number in numbers:
        if spans and spans[-1][1] == number - 1:
            spans[-1][1] = number
        else:
            spans.append([number, number])
    return ", ".join(str(first) if first == last else f"{first}-{last}" for first, last in spans)


def _fitting(views: Sequence[NodeSnapshot], names: Mapping[str, str], room: int) -> list[NodeSnapshot]:
    """Choose at most `room` nodes for the status table, preferring those that do not answer, are on a fork or lag."""

    def rank(view: NodeSnapshot) -> int:
        name = names.get(view.node.name, "")
        return 0 if not name else 1 if name.startswith("fork") else 3 if name == "main" else 2

    kept = sorted(views, key=rank)[:room]
    return [view for view in views if view in kept]


def _branch_table(branches: Sequence[Branch]) -> Table:
    table = _table(BRANCH_HEADINGS)
    for place, branch in enumerate(branches):
        at = "-"
        if branch.fork_height is not None and branch.fork_hash is not None:
            at = f"{branch.fork_height} {branch.fork_hash.hex()[:SHORT_DIGITS]}"
        depth = "-" if branch.depth is None else str(branch.depth)
        tip = branch.tip.hex()[:TIP_DIGITS]
        row = (_name(place), str(len(branch.nodes)), str(branch.height), tip, at, depth)
        table.add_row(*row, style="red" if place else "green")
    return table


def _node_table(views: Sequence[NodeSnapshot], branches: Sequence[Branch], *, wide: bool) -> Table:
    names, headings = branch_names(branches), HEADINGS if wide else NARROW
    table = _table(headings)
    for view in views:
        row = cells(view, names.get(view.node.name, ""))
        if not wide and view.status is not None:
            row["TIP"] = view.status.tip.hex()[:SHORT_DIGITS]
        where = row["BRANCH"]
        style = None if where == "main" else "yellow" if where.startswith("main") else "red"
        table.add_row(*(row[heading] for heading in headings), style=style)
    return table


def _table(headings: Sequence[str]) -> Table:
    from rich.table import Table

    table = Table(box=None, pad_edge=False, header_style="bold")
    for heading in headings:
        table.add_column(heading, no_wrap=True, justify="right" if heading in NUMBERS else "left")
    return table


def as_json(
    record: NetworkRecord,
    views: Sequence[NodeSnapshot],
    branches: Sequence[Branch],
    missing: Sequence[str] = (),
) -> dict[str, Any]:
    """Return the status of the network and its nodes as the object that --json prints.

    `missing` names the witness and the producer if they should be running but are not.
    """
    return {
        "dir": str(record.root),
        "network_id": record.network_id.hex(),
        "genesis": str(record.genesis_file),
        "wallet": str(record.wallet.root),
        "signing_token_file": str(record.signing_token_file),
        "producer_log": None if record.producer is None else str(record.producer_file),
        "missing": list(missing),
        "namespaces": record.lan is not None,
        "groups": [list(group) for group in record.groups],
        "tips": len({view.tip for view in views if view.tip is not None}),
        "branches": [branch.to_json() for branch in branches],
        "nodes": [_node_json(record, view) for view in views],
    }


def _node_json(record: NetworkRecord, view: NodeSnapshot) -> dict[str, Any]:
    node, status = view.node, view.status
    return {
        "name": node.name,
        "mines": node.mines,
        "running": view.is_running,
        "killed": view.was_killed,
        "pid": node.process.pid if node.process is not None and view.is_running else None,
        "peer": node.peer,
        "api": node.url,
        "dials": list(node.dials),
        "data_dir": str(record.data_dir(node.name).root),
        "log": str(record.data_dir(node.name).log_file),
        "height": None if status is None else status.height,
        "tip": None if status is None else status.tip.hex(),
        "peers": view.peers,
        "mempool": view.mempool,
        "equivocators": view.equivocators,
    }
