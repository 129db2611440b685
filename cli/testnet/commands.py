"""Defines the `facechain testnet` commands and their output. `TrialNetwork` manages the node processes."""

import os
import shlex
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.options import LongNameOption, examples, file_option, folder_option, json_option
from facechain.cli.common.output import columns, emit, say, say_warning
from facechain.cli.errors import CheckFailedError, CommandError, NotFoundError, UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Command, Step
from facechain.node.settings.value_types import Endpoint
from facechain.system.data_dir import default_data_dir
from facechain.system.processes import ProcessId
from facechain.system.signals import uninterrupted

from . import face_producer, status_tables
from .control_nodes import ANY_PORT, WITNESS, TrialNetwork
from .create import DEFAULT_DEGREE, UNSET, WALLET_KEYS, Topology, is_exported
from .fault_scenario_file import ScenarioAction, ScenarioStep, check_groups, check_names, read_scenario
from .fork_detection import branches_of
from .process import facechain_command, interrupt_on_termination, run_if_killed
from .state_file import NODE_PREFIX, NetworkRecord, node_names

if TYPE_CHECKING:
    from .node_status import NodeSnapshot

MAX_NODES: Final = 64
FOLDER: Final = "facechain-testnet"
REDRAW_SECONDS: Final = 1.0
FAILURE_LOG_LINES: Final = 50
ALL_ADDRESSES: Final = "0.0.0.0"  # noqa: S104 - only if the user asks for it


def _root(_context: click.Context, _parameter: click.Parameter, value: Path | None) -> Path:
    if value is not None:
        return value.absolute()
    return default_data_dir().with_name(FOLDER)


dir_option = folder_option(
    "--dir",
    "root",
    cls=LongNameOption,
    envvar="FACECHAIN_TESTNET_DIR",
    show_envvar=True,
    callback=_root,
    help=f"The test network's folder.  [default: {FOLDER}, next to the platform's user data folder]",
)


@click.group()
def testnet() -> None:
    """Run a test network of several nodes on this machine.

    The nodes are real processes with throwaway keys, and a block is mined about once a second. The nodes listen on
    loopback addresses. As root, you can give each one its own network namespace with `up --namespaces`.
    """


@testnet.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--nodes", "--mine", "--produce", "--keep", "--api", "--dir"],
        "Forks and faults": ["--miners", "--topology", "--degree", "--seed", "--namespaces", "--scenario"],
    },
    epilog=examples(
        "facechain testnet up --nodes 4 --mine --produce",
        "facechain testnet up --nodes 4 --mine --keep --json --api 127.0.0.1:7441",
        "facechain testnet up --nodes 8 --miners 2 --topology ring --scenario partition.toml",
    ),
)
@click.option(
    "--nodes", type=click.IntRange(1, MAX_NODES), default=4, show_default=True, help="Number of nodes."
)
@click.option("--mine", is_flag=True, help="Make the first node mine. Same as --miners 1.")
@click.option(
    "--produce",
    is_flag=True,
    help=f"Register {face_producer.COUNT} new portraits every {face_producer.EVERY_SECONDS} seconds, and stop "
    f"after {face_producer.BATCHES} batches. Implies --mine, and needs the 'generate' extra.",
)
@click.option(
    "--miners",
    type=click.IntRange(0, MAX_NODES),
    default=0,
    show_default=True,
    help="Number of nodes that mine, each with its own key.",
)
@click.option(
    "--topology",
    type=click.Choice([str(item) for item in Topology]),
    default=str(Topology.GOSSIP),
    show_default=True,
    help="How the nodes are connected. With gossip, they discover each other. The other layouts are fixed.",
)
@click.option(
    "--degree",
    type=click.IntRange(1, MAX_NODES),
    default=DEFAULT_DEGREE,
    show_default=True,
    help="Average number of connections per node, for --topology random.",
)
@click.option("--seed", type=int, default=0, show_default=True, help="Seed for --topology random.")
@click.option(
    "--namespaces",
    is_flag=True,
    help="Run each node in its own network namespace, connected by a bridge. Needs root, iproute2 and iptables.",
)
@click.option(
    "--api",
    metavar="HOST:PORT",
    help="Fixed address for the first node's API and explorer. The host is a loopback address, or 0.0.0.0 in a "
    "container.  [default: a free port on 127.0.0.1]",
)
@file_option(
    "--scenario",
    help="TOML file with faults to apply, step by step, once all nodes are running.",
)
@click.option("--keep", is_flag=True, help="Exit and leave the nodes running. Stop them with `testnet down`.")
@dir_option
@json_option
def up(
    *,
    nodes: int,
    mine: bool,
    produce: bool = False,
    miners: int,
    topology: str,
    degree: int,
    seed: int,
    namespaces: bool,
    api: str | None = None,
    scenario: Path | None,
    keep: bool,
    root: Path,
    as_json: bool,
) -> None:
    """Create a test network, and run its nodes until Ctrl-C.

    When the command ends, for whatever reason, the nodes stop and their files are removed. Use --keep to
    leave them running. If the start or a scenario fails, the end of each node's log is printed first.

    A scenario is a list of [[step]] tables. Each has an action, `do`, and an optional delay in seconds, `after`.
    The action is "partition" (with `groups`, lists of nodes), "heal", "kill", "restart", "freeze" or "thaw" (the
    last four with `nodes`), or "one-tip", which waits until the nodes agree (for up to `within` seconds).
    """
    if miners > nodes:
        raise UsageError(f"--miners {miners} is more than --nodes {nodes}")
    api = None if api is None else _check_api(api, namespaces=namespaces)
    steps = () if scenario is None else read_scenario(scenario, node_names(nodes))
    if produce:
        face_producer.check_installed()
    own = ProcessId.of(os.getpid())
    with interrupt_on_termination():
        _take_down_if_owned(root, lambda owner: not owner.is_running())
        try:
            network = TrialNetwork.found(
                root,
                count=nodes,
                mines=mine or produce or miners > 0,
                produces=produce,
                miners=max(miners, 1),
                topology=Topology(topology),
                degree=degree,
                seed=seed,
                namespaces=namespaces,
                owner=own,
                api=api,
            )
            with (
                run_if_killed(facechain_command("testnet", "down", "--dir", str(root))),
                _logs_on_failure(network),
            ):
                _run(network, steps, keep=keep, as_json=as_json)
        except BaseException:
            _take_down_if_owned(root, lambda owner: owner == own)
            raise


def _check_api(text: str, *, namespaces: bool) -> str:
    """Return the address that `--api` names. Raise UsageError if a test network cannot use it."""
    if namespaces:
        raise UsageError(
            "--api cannot be used with --namespaces, where each node has an address of its own",
            advice="leave out one of them",
        )
    advice = "write, for example, --api 127.0.0.1:7441"
    try:
        address = Endpoint.parse(text)
    except ValueError:
        raise UsageError(f"--api must be HOST:PORT, not {text[:80]!r}", advice=advice) from None
    if address.host == ALL_ADDRESSES:
        say_warning(f"with --api {address}, anyone who can reach this machine can read the network's data")
    elif not address.is_loopback:
        raise UsageError(
            f"the host in --api must be a loopback address or {ALL_ADDRESSES}, not {address.host}",
            advice=advice,
        )
    return str(address)


@contextmanager
def _logs_on_failure(network: TrialNetwork) -> Iterator[None]:
    """Print the end of each node's log if the `with` block fails, because the files are about to be removed."""
    try:
        yield
    except Exception:
        for node in network.nodes:
            if lines := network.last_lines(node.name, FAILURE_LOG_LINES):
                say(f"the end of {node.name}'s log:")
                for line in lines:
                    say(f"  {line}")
        raise


def _run(network: TrialNetwork, steps: Sequence[ScenarioStep], *, keep: bool, as_json: bool) -> None:
    """Start a test network's nodes, and apply the scripted faults in `steps`.

    Unless `keep` is set, then wait for Ctrl-C, stop the nodes and delete their files.
    """
    live = sys.stdout.isatty() and not as_json and not keep
    say(f"starting {_nodes(network)} in {network.record.root}")
    network.start_all()
    network.wait_connected()
    if live:
        _print_usage(network, keep=False)
    else:
        _show(network, as_json=as_json)
    with _live_display(network) if live else nullcontext((network.reload, say)) as (refresh, report):
        _play(network, steps, refresh, report)
        if keep:
            _print_usage(network, keep=True)
            network.keep()
            return
        with suppress(KeyboardInterrupt, NotFoundError):  # NotFoundError: another command took it down
            if not live:
                _print_usage(network, keep=False)
            _watch(network, refresh, report)
    _take_down(network)


def _play(
    network: TrialNetwork,
    steps: Sequence[ScenarioStep],
    refresh: Callable[[], None],
    report: Callable[[str], None],
) -> None:
    """Apply a list of scripted faults to a test network, each after its delay. Refresh the status display meanwhile."""
    for step in steps:
        due = time.monotonic() + step.after_seconds
        while (left := due - time.monotonic()) > 0:
            refresh()
            time.sleep(min(left, REDRAW_SECONDS))
        report(str(step))
        _run_step(network, step)


def _run_step(network: TrialNetwork, step: ScenarioStep) -> None:
    """Apply one scripted action to a test network, such as killing a node.

    The action may also be to wait until the nodes agree. CheckFailedError is raised if that times out.
    """
    if step.deed is ScenarioAction.PARTITION:
        network.partition(step.groups)
    elif step.deed is ScenarioAction.HEAL:
        network.heal()
    elif step.deed is ScenarioAction.RESTART:
        network.restart(step.nodes)
    elif step.deed is ScenarioAction.ONE_TIP:
        network.wait_agreed(seconds=step.within_seconds)
    else:
        change = {
            ScenarioAction.KILL: network.kill,
            ScenarioAction.FREEZE: network.freeze,
            ScenarioAction.THAW: network.thaw,
        }[step.deed]
        for name in step.nodes:
            change(name)


@testnet.command(
    epilog=examples(
        "facechain testnet partition node-1,node-2", "facechain testnet partition node-1 node-2,node-3 node-4"
    )
)
@click.argument("groups", nargs=-1, required=True, metavar="NAME,NAME… …")
@dir_option
def partition(*, groups: Sequence[str], root: Path) -> None:
    """Split the network into groups that cannot reach each other.

    Each argument is one group, and any nodes that you do not list form another. This replaces any earlier
    partition. On loopback, the nodes ban each other. With --namespaces, their packets are dropped and the
    connections time out.
    """
    network = TrialNetwork.open(root)
    known = list(network.record.nodes)
    named = [check_names("partition", group.split(","), known) for group in groups]
    divided = check_groups("partition", named, known)
    network.partition(divided)
    say("partitioned: " + " | ".join(map(", ".join, divided)))


@testnet.command(epilog=examples("facechain testnet heal"))
@dir_option
def heal(*, root: Path) -> None:
    """End a partition, so that all nodes can reach each other again."""
    TrialNetwork.open(root).heal()
    say("healed; the nodes will reconnect within seconds")


@testnet.command(epilog=examples("facechain testnet kill node-2"))
@click.argument("names", nargs=-1, required=True, metavar="NAME…")
@dir_option
def kill(*, names: Sequence[str], root: Path) -> None:
    """Kill nodes with SIGKILL, to simulate a crash. `testnet restart` starts them again."""
    network = _open_with_nodes(root, names)
    try:
        network.check_hosts()
    except CheckFailedError as error:  # killing a process does not touch the namespaces
        say_warning(str(error))
    for name in names:
        network.kill(name)
        say(f"{name} was killed")


@testnet.command(epilog=examples("facechain testnet restart node-2", "facechain testnet restart"))
@click.argument("names", nargs=-1, metavar="[NAME]…")
@dir_option
def restart(*, names: Sequence[str], root: Path) -> None:
    """Restart nodes at the same addresses. Running nodes are shut down first.

    Without names, start every node that is not running, for example after a reboot. Either way, the witness and the
    producer are started too if they are missing.
    """
    network = _open_with_nodes(root, names)
    with uninterrupted():
        started = network.restart(
            names or [node.name for node in network.nodes if not network.runs(node.name)]
        )
    say(f"started: {', '.join(started)}" if started else "everything is already running")


def _open_with_nodes(root: Path, names: Sequence[str]) -> TrialNetwork:
    network = TrialNetwork.open(root)
    check_names("test network", names, list(network.record.nodes))
    return network


@testnet.command(epilog=examples("facechain testnet status", "facechain testnet status --json"))
@dir_option
@json_option
def status(*, root: Path, as_json: bool) -> None:
    """Print the nodes and their tips. The exit code is 2 if any node is not running.

    A missing witness or producer only causes a warning.
    """
    network = TrialNetwork.open(root)
    views = _show(network, as_json=as_json)
    silent = [view for view in views if view.status is None]
    network.check_hosts()
    restart = Command(f"facechain testnet restart --dir {shlex.quote(str(root))}")
    for name, log in network.missing_clients().items():
        effect = "no block becomes final" if name == WITNESS else "no new faces arrive"
        say_warning(Step(f"the {name} is not running, so {effect}; see {log}, and start it with ", restart))
    if silent:
        raise _silent_nodes(network, silent, restart)


def _silent_nodes(network: TrialNetwork, views: Sequence[NodeSnapshot], restart: Command) -> CheckFailedError:
    """Return the error for nodes that did not respond. It tells apart those that were killed on purpose."""
    killed = [view.node.name for view in views if view.was_killed]
    others = [view.node.name for view in views if not view.was_killed]
    facts = [f"no response from {', '.join(others)}"] if others else []
    if killed:
        facts.append(f"{', '.join(killed)} {'was' if len(killed) == 1 else 'were'} killed")
    advice: str = Step("start what is not running with ", restart)
    if others:
        log = f"see {network.record.output_file(others[0])}"
        advice = log if all(view.is_running for view in views) else Step(f"{log}, and ", advice)
    return CheckFailedError(f"test network: {'; '.join(facts)}", advice=advice)


@testnet.command(epilog=examples("facechain testnet down"))
@dir_option
def down(*, root: Path) -> None:
    """Stop all nodes and remove the network's files.

    Any keys, seeds and certificates that you made in the network's folder are first moved to a folder beside it.
    """
    try:
        network = TrialNetwork.open(root)
    except NotFoundError:
        if is_exported(root):
            say(f"this shell still points to an earlier test network; run: {UNSET}")
        raise
    _take_down(network)


def _take_down(network: TrialNetwork) -> None:
    with uninterrupted():
        done = network.take_down()
    if done is None:
        say("the network was taken down by another command")
        return
    killed, kept, is_gone = done
    if kept is not None:
        say(f"moved the keys, seeds and certificates that you made to {kept}")
    if killed:
        say(f"killed the nodes that did not stop on SIGTERM: {', '.join(killed)}")
    if is_gone:
        say(f"stopped {_nodes(network)} and removed {network.record.root}")
    else:
        say(f"stopped {_nodes(network)}; {network.record.root} contains other files and was kept")
    say("in each shell where you ran the export line, now run:")
    say(f"  {UNSET}")


def _nodes(network: TrialNetwork) -> str:
    return counted(len(network.nodes), "node")


def _take_down_if_owned(root: Path, is_ours: Callable[[ProcessId], bool]) -> None:
    """Stop and delete the test network in `root` if `is_ours` returns True for the process that started it.

    Nothing happens if the folder has no test network, or if the network was left running with `--keep`.
    """
    try:
        network = TrialNetwork.open(root)
    except CommandError:  # the folder holds no test network
        return
    owner = network.record.owner
    if owner is not None and is_ours(owner):
        if owner.pid != os.getpid():
            say(f"cleaning up {root}, left behind by a killed 'testnet up' (process {owner.pid})")
        _take_down(network)


def _watch(network: TrialNetwork, refresh: Callable[[], None], report: Callable[[str], None]) -> None:
    """Refresh the network's status in an endless loop, and report nodes that stop or start again."""
    running = {node.name for node in network.nodes if network.runs(node.name)}
    while True:
        refresh()
        now = {node.name for node in network.nodes if network.runs(node.name)}
        for name in sorted(running - now):
            report(f"{name} exited: {network.last_words(name)}")
        for name in sorted(now - running):
            report(f"{name} is running again")
        if running and not now:
            report(
                "all nodes have stopped; start them with 'facechain testnet restart', or press Ctrl-C to quit"
            )
        running = now
        time.sleep(REDRAW_SECONDS)


def _show(network: TrialNetwork, *, as_json: bool) -> tuple[NodeSnapshot, ...]:
    """Poll the nodes, print their status and return it. The format is JSON, a terminal table or plain columns."""
    views = network.poll_nodes()
    branches = branches_of(views)
    if as_json:
        emit(
            status_tables.as_json(network.record, views, branches, list(network.missing_clients())),
            as_json=True,
            lines=(),
        )
    elif sys.stdout.isatty():
        from rich.console import Console

        console = Console()
        everything = len(views) + len(branches) + status_tables.OTHER_LINES + 1
        console.print(
            status_tables.status_tables_for_terminal(
                network.record, views, branches, width=console.width, height=everything
            )
        )
    else:
        for line in columns(status_tables.HEADINGS, status_tables.rows(views, branches)):
            click.echo(line)
        say(status_tables.summary(branches))
    return views


@contextmanager
def _live_display(network: TrialNetwork) -> Iterator[tuple[Callable[[], None], Callable[[str], None]]]:
    """Yield two functions: one redraws the live status table in place, and the other prints a line above it."""
    from rich.live import Live
    from rich.text import Text

    with Live(auto_refresh=False) as screen:

        def redraw() -> None:
            views = network.poll_nodes()
            size = screen.console.size
            tables = status_tables.status_tables_for_terminal(
                network.record, views, branches_of(views), width=size.width, height=size.height - 1
            )
            screen.update(tables, refresh=True)

        yield redraw, lambda line: screen.console.print(Text(line))


def join_command(record: NetworkRecord, peer: str) -> tuple[str, str]:
    """Return the two halves of the command that adds the user's own node to a test network."""
    return (
        f"facechain node start --peers {peer} --network-id {record.network_id.hex()}",
        # A data directory belongs to one network, so its name must differ for the next test network.
        f"--data-dir node-{record.network_id.hex()[:8]} --listen {ANY_PORT} --api {ANY_PORT}",
    )


def _print_usage(network: TrialNetwork, *, keep: bool) -> None:
    """Print instructions for using and stopping the test network."""
    record, folder = network.record, f" --dir {shlex.quote(str(network.record.root))}"
    if not any(node.mines for node in network.nodes):
        say("no node is mining, so the height will stay at 0; add --mine to make the first node mine")
    say("to use this network from a terminal, run:")
    say(f"  {record.export_line}")
    if (peer := network.nodes[0].peer) is not None:
        say("add a node of your own with:")
        start, rest = join_command(record, peer)
        say(f"  {start} \\")
        say(f"    {rest}")
    if record.producer is not None:
        count, every = face_producer.COUNT, face_producer.EVERY_SECONDS
        say(f"watch the faces arrive at {network.nodes[0].url}")
        say(
            f"  {count} every {every} s, until there are {count * face_producer.BATCHES:,}; log: {record.producer_file}"
        )
    say(f"keys: {', '.join(WALLET_KEYS)}; logs: {record.root}/{NODE_PREFIX}*/{record.wallet.log_file.name}")
    say(f"stop it with: facechain testnet down{folder}" if keep else "stop it with Ctrl-C")
