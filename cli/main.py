"""Entry point of the `facechain` command, with the table of subcommands and the global options.

A subcommand's module is imported only when that subcommand runs, so that `facechain --help` takes little
longer than starting Python and click.
"""

import gc
import os
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import import_module
from itertools import groupby
from typing import TYPE_CHECKING, Final

import click

from facechain.consensus.base.steps import Command, Step, StepKind, kind_of
from facechain.system.platforms import IS_POSIX, UnsupportedSystemError, escape_unwritable_output
from facechain.system.process_setup import (
    drop_unwritable_output,
    limit_blas_threads,
    open_closed_streams,
    replace_unknown_home,
)
from facechain.system.signals import obey_sigterm_as_first_process

from .errors import ARGUMENTS, ExitCode, UsageError, advice_of, report
from .help_pages import IS_BRIEF, use_plain_help

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

_GC_THRESHOLDS: Final = (5_000, 20, 20)
"""With the defaults, the garbage collector scans all imported modules several times, which takes a tenth of the start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandEntry:
    """One subcommand of `facechain`: its section and summary on the help page, and where its function is defined."""

    section: str
    target: str
    summary: str


_SECTIONS: Final = {
    "Get started": {
        "cli.demo.commands:demo": "Run a network, register synthetic faces and audit them, in one go.",
        "cli.testnet.commands:testnet": "Run a test network of several nodes on this machine.",
        "cli.operate.node:node": "Start, inspect and stop a node.",
        "cli.registry.submit:submit": "Register a batch of images on the chain.",
        "cli.registry.audit:audit": "Find out who registered an image, when, and from which model.",
        "cli.completion:completion": "Print a shell completion script.",
    },
    "Make and publish a data set (generating faces needs the 'generate' extra)": {
        "cli.production.produce:produce": "Generate, filter, cluster and register a batch of faces.",
        "cli.production.select:select": "Make a new batch from part of another.",
        "cli.production.generate:generate": "Generate synthetic faces as PNG files.",
        "cli.production.cluster_faces:cluster": "Sort faces into clusters by mini-batch k-means.",
        "cli.registry.outbox:outbox": "List and drop the batches that you submitted.",
        "cli.registry.retract:retract": "Withdraw the registration of an image, a batch or a stage.",
        "cli.registry.erase:erase": "Delete the files of registered images from all nodes.",
    },
    "Download and verify a data set": {
        "cli.registry.list_data_sets:list_command": "List a node's published data sets, newest first.",
        "cli.registry.fetch:fetch": "Download a published batch as a data set, with its labels and card.",
        "cli.registry.verify:verify": "Check a proof file or a signed result offline.",
        "cli.registry.attest_regenerated_image:attest": "Regenerate an image and confirm the match on the chain.",
        "cli.registry.download_block_headers:headers": "Download block headers to verify proofs offline.",
    },
    "Work with other images (signing needs the 'c2pa' extra)": {
        "cli.registry.detect:detect": "Check whether an image is marked or registered as AI-generated.",
        "cli.marks.read_marks_command:read": "Show the marks in an image file, without contacting a node.",
        "cli.marks.mark:mark": "Mark images as AI-generated, with Content Credentials.",
        "cli.marks.certificate:certificate": "Create and check certificates for Content Credentials.",
        "cli.marks.compliance:compliance": "Check a batch against the EU's Code of Practice on marking.",
        "cli.anonymize.anonymize:anonymize": "Replace the faces in photographs with synthetic ones.",
    },
    "Run a network": {
        "cli.operate.peers:peers": "List, add, remove and ban the peers of a running node.",
        "cli.operate.genesis_commands:network": "Create a network, or upgrade its protocol.",
        "cli.operate.db:db": "Check, repair, back up and prune a node's store.",
        "cli.operate.doctor:doctor": "Find problems with a node or your installation.",
        "cli.operate.mining_benchmark:mine": "Measure how fast this machine mines.",
    },
    "Keys and roles": {
        "cli.access.key:key": "Create and manage signing keys.",
        "cli.access.role:role": "Grant and revoke roles.",
        "cli.access.stolen_key:reinstate": "Propose to undo withdrawals of images, batches or stages.",
        "cli.access.encrypted_image_access:view": "Share encrypted batches with viewers.",
        "cli.access.checkpoint:checkpoint": "Sign checkpoints, which make blocks final.",
    },
    "Train and evaluate generators (training needs the 'producer' extra)": {
        "cli.production.crop:crop": "Find, align and crop the faces in photographs, for training.",
        "cli.registry.forget:forget": "Stop treating synthetic images as real faces.",
        "cli.production.train:train": "Train a generator on real faces.",
        "cli.production.train_anonymizer:train_anonymizer": "Train the networks that replace faces in photographs.",
        "cli.production.evaluate:evaluate": "Measure a generator or a set of images against held-out people.",
        "cli.production.privacy_report:privacy_report": "Test whether a generator or a set reveals real people.",
        "cli.production.expression:expression": "Recognise facial expressions.",
        "cli.production.ablation:ablation": "Repeat the paper's ablation study on a small budget.",
        "cli.production.paper_report:report": "Write a page with the paper's tables and figures for a run or a batch.",
    },
}
"""The sections of the help page. Each maps the `module:function` of its commands to their one-line summaries."""

COMMANDS: Final = {
    target.partition(":")[2].removesuffix("_command").replace("_", "-"): CommandEntry(
        section=section, target=target, summary=summary
    )
    for section, summaries in _SECTIONS.items()
    for target, summary in summaries.items()
}
"""All subcommands by name, in the order of the help page. Import paths are relative to the package `facechain`."""

_FIRST_SCREEN: Final = frozenset(
    {"demo", "testnet", "node", "produce", "generate", "submit"}
    | {"list", "fetch", "audit", "verify", "detect", "mark", "anonymize"}
)
"""The commands that `facechain -h` shows, under the same headings as `--help`."""

_CHECKING: Final = """\b
To check an image, use:
  detect  to learn whether it is AI-generated (start here)
  audit   to learn who registered it, and to save a proof file
  verify  to check such a proof file, without a node
  read    to see only the marks in the file itself, without a node

Any option can also be set in the environment, as in FACECHAIN_NODE_START_PEERS."""

SPELLINGS: Final = {"anonymise": "anonymize"}
"""Maps alternative spellings, which the help does not list, to command names."""

_GUESSES: Final = {
    **dict.fromkeys(("block", "blocks", "chain"), "node blocks"),
    **{name: f"node {name}" for name in ("status", "start", "stop")},
}
"""Maps words that people try as commands to the commands that they probably mean."""

ON_WINDOWS: Final = (
    "list",
    "fetch",
    "generate",
    "detect",
    "audit",
    "verify",
    "read",
    "mark",
    "certificate",
    "anonymize",
    "forget",
    "doctor",
)
"""The commands that also work on Windows. The others need Linux or macOS."""


class LazyGroup(click.Group):
    """A click group that imports each subcommand in `COMMANDS` on first use."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Note the arguments, and which form of help is wanted: click takes `-h` and `--help` for one option."""
        ctx.meta[ARGUMENTS] = tuple(args)
        ctx.meta[IS_BRIEF] = "--help" not in args
        return super().parse_args(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the command names in the order of the help page."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return the named command, or return None if there is no such command."""
        entry = COMMANDS.get(cmd_name)
        return load(entry) if entry else None

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Look up a subcommand, after replacing an alternative spelling such as `anonymise` by its main name.

        click derives environment variables from the name, so every spelling then reads the same variables.
        Raises UnsupportedSystemError for a command that cannot run on this operating system.
        """
        name = SPELLINGS.get(args[0], args[0])
        if name in _GUESSES and not ctx.resilient_parsing:
            meant = Command(f"facechain {_GUESSES[name]}")
            raise UsageError(f"No such command {name!r}", advice=Step("run ", meant))
        if not (ctx.resilient_parsing or IS_POSIX) and name in COMMANDS and name not in ON_WINDOWS:
            advice = f"run it in WSL; only these commands run natively on Windows: {', '.join(ON_WINDOWS)}"
            raise UnsupportedSystemError(f"'facechain {name}'", advice=advice)
        found, command, rest = super().resolve_command(ctx, [name, *args[1:]])
        if command is not None and not ctx.resilient_parsing:
            from facechain.cli.common.options import repeated_inputs
            from facechain.cli.common.output import say_warning

            for option in repeated_inputs(ctx, command, rest):
                say_warning(f"{option} takes one path, so only the last one is used")
        return found, command, rest

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete a command name without importing any command. If no name matches, complete the options."""
        from click.shell_completion import CompletionItem

        matches = [
            CompletionItem(name, help=entry.summary)
            for name, entry in COMMANDS.items()
            if name.startswith(incomplete)
        ]
        return matches or click.Command.shell_complete(self, ctx, incomplete)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands on the help page, section by section, without importing them."""
        is_brief = ctx.meta.get(IS_BRIEF)
        shown = {name: entry for name, entry in COMMANDS.items() if name in _FIRST_SCREEN or not is_brief}
        for title, entries in groupby(shown.items(), key=lambda item: item[1].section):
            with formatter.section(title):
                formatter.write_dl([(name, entry.summary) for name, entry in entries])
        formatter.write_paragraph()
        formatter.write_text(
            f"`facechain --help` shows all {len(COMMANDS)} commands." if is_brief else _CHECKING
        )


def load(entry: CommandEntry) -> click.Command:
    """Import and return the click command that `entry` names."""
    module, _, attribute = entry.target.partition(":")
    command = getattr(import_module(f"{__package__.rpartition('.')[0]}.{module}"), attribute)
    if not isinstance(command, click.Command):
        raise TypeError(f"{entry.target} is not a click command")
    use_plain_help(command)
    return command


def print_version(context: click.Context, _option: click.Parameter, asked: bool) -> None:  # noqa: FBT001 - click's callback signature
    """Print the version and exit, if `--version` was given."""
    if not asked or context.resilient_parsing:
        return
    from facechain import __version__

    click.echo(f"facechain, version {__version__}")
    context.exit()


@click.group(
    cls=LazyGroup,
    context_settings={
        "help_option_names": ["-h", "--help"],
        "show_default": True,
        "max_content_width": 100,
        "auto_envvar_prefix": "FACECHAIN",
    },
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=print_version,
    help="Show the version and exit.",
)
@click.option("--debug", is_flag=True, show_envvar=True, help="Show a traceback if an error occurs.")
def facechain(debug: bool) -> None:  # noqa: FBT001 - click passes options by keyword
    """Make synthetic faces, register them on a shared ledger, and prove where an image came from.

    \b
    New here? `facechain demo` shows a network in action in about a minute.
    `facechain COMMAND -h` explains each command, with examples.
    """  # noqa: D301 - click reads the backspace character as "do not wrap"


def run(arguments: Sequence[str] | None = None) -> int:
    """Run one command line (default: the process's) and return the exit code; never raises for an error."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    try:
        # Without arguments, click reads the process's, and expands `*.png` in them on Windows.
        result = facechain.main(args=arguments, prog_name="facechain", standalone_mode=False)
    except SystemExit as system_exit:
        if system_exit.code == 1:  # click exits with 1 on a broken pipe, but our code 1 means "not found"
            return ExitCode.BROKEN_PIPE
        return system_exit.code if isinstance(system_exit.code, int) else int(system_exit.code is not None)
    except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001 - this is the one place that catches all
        return report(error, debug=_debug_asked(given), fit=lambda found: _fitted_step(found, given))
    return result if isinstance(result, int) and not isinstance(result, bool) else ExitCode.OK


def main() -> None:
    """Run the command line and exit with its code. This is the `facechain` console script."""
    obey_sigterm_as_first_process()
    open_closed_streams()
    escape_unwritable_output()
    limit_blas_threads()
    replace_unknown_home()
    gc.set_threshold(*_GC_THRESHOLDS)
    # With its own allocator, pyarrow keeps about 40 MB more while it reads a Parquet file.
    os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
    code = run()
    drop_unwritable_output(sys.stderr)
    if code != ExitCode.OK:
        drop_unwritable_output(sys.stdout)
    if "triton" not in sys.modules:  # it would report its frozen objects as leaks
        gc.freeze()  # skips the garbage collection at exit, which takes a second once torch is loaded
    sys.exit(code)


def _fitted_step(error: BaseException, given: Sequence[str]) -> str | None:
    if not (advice_of(error) or isinstance(error, click.MissingParameter)):
        return None
    has_nodes = bool(IS_POSIX)  # with the constant, mypy for Windows would report dead code below
    if not has_nodes:  # Windows has no keys, nodes or test networks
        is_down = StepKind.STARTS_NODE in kind_of(advice_of(error))
        return "use --api URL to specify a running node on the network" if is_down else None
    from .next_steps import fitted_step

    return fitted_step(error, given)


def _debug_asked(given: Sequence[str]) -> bool:
    """Return whether --debug precedes the subcommand or FACECHAIN_DEBUG is set."""
    context = facechain.make_context("facechain", list(given), resilient_parsing=True)
    return bool(context.params.get("debug"))
