"""Entry point of the `facechain` command, with the table of subcommands and the global options.

A subcommand's module is imported only when that subcommand runs, so that `facechain --help` takes little
longer than starting Python and click.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import TYPE_CHECKING, Final

import click

from ..media.system.platforms import IS_POSIX, UnsupportedSystemError, use_utf8_output
from .errors import ExitCode, report

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandEntry:
    """A subcommand's section and summary on the help page, and its import path as `module:attribute`."""

    section: str
    target: str
    summary: str


_NETWORK: Final = "Run a network"
_PROOF: Final = "Check and register images"
_MARKS: Final = "Marks in image files (signing needs the extra 'c2pa')"
_PHOTOGRAPHS: Final = "Photographs of real people"
_RIGHTS: Final = "Keys and roles"
_PRODUCER: Final = "Make synthetic faces (needs the extra 'producer')"
_TRIAL: Final = "Get started"

COMMANDS: Final = {
    "demo": CommandEntry(
        section=_TRIAL,
        target="cli.demo.commands:demo",
        summary="Run a network, register synthetic faces and audit them, in one go.",
    ),
    "testnet": CommandEntry(
        section=_TRIAL,
        target="cli.testnet.commands:testnet",
        summary="Run a test network of several nodes on this machine.",
    ),
    "completion": CommandEntry(
        section=_TRIAL,
        target="cli.completion:completion",
        summary="Print a shell completion script.",
    ),
    "detect": CommandEntry(
        section=_PROOF,
        target="cli.registry.detect:detect",
        summary="Check whether an image is marked or registered as AI-generated.",
    ),
    "audit": CommandEntry(
        section=_PROOF,
        target="cli.registry.audit:audit",
        summary="Find out who registered an image, when, and from which model.",
    ),
    "verify": CommandEntry(
        section=_PROOF,
        target="cli.registry.verify:verify",
        summary="Check a proof file or a signed result offline.",
    ),
    "submit": CommandEntry(
        section=_PROOF,
        target="cli.registry.submit:submit",
        summary="Register a batch of images on the chain.",
    ),
    "retract": CommandEntry(
        section=_PROOF,
        target="cli.registry.retract:retract",
        summary="Withdraw the registration of an image, a batch or a stage.",
    ),
    "erase": CommandEntry(
        section=_PROOF,
        target="cli.registry.erase:erase",
        summary="Delete the files of registered images from all nodes.",
    ),
    "outbox": CommandEntry(
        section=_PROOF,
        target="cli.registry.outbox:outbox",
        summary="List and drop the batches that you submitted.",
    ),
    "attest": CommandEntry(
        section=_PROOF,
        target="cli.registry.attest:attest",
        summary="Generate an image again, and confirm the match on the chain.",
    ),
    "headers": CommandEntry(
        section=_PROOF,
        target="cli.registry.headers:headers",
        summary="Download block headers to verify proofs offline.",
    ),
    "mark": CommandEntry(
        section=_MARKS,
        target="cli.marks.mark:mark",
        summary="Mark images as AI-generated, with Content Credentials.",
    ),
    "read": CommandEntry(
        section=_MARKS,
        target="cli.marks.read:read",
        summary="Show the marks in an image file, without asking a node.",
    ),
    "certificate": CommandEntry(
        section=_MARKS,
        target="cli.marks.certificate:certificate",
        summary="Create and check certificates for Content Credentials.",
    ),
    "compliance": CommandEntry(
        section=_MARKS,
        target="cli.marks.compliance:compliance",
        summary="Check a batch against the EU's Code of Practice on marking.",
    ),
    "anonymize": CommandEntry(
        section=_PHOTOGRAPHS,
        target="cli.anonymize.anonymize:anonymize",
        summary="Replace the faces in photographs with synthetic ones.",
    ),
    "node": CommandEntry(
        section=_NETWORK, target="cli.operate.node:node", summary="Start, inspect and stop a node."
    ),
    "peers": CommandEntry(
        section=_NETWORK,
        target="cli.operate.peers:peers",
        summary="List, add, remove and ban the peers of a running node.",
    ),
    "network": CommandEntry(
        section=_NETWORK,
        target="cli.operate.genesis_commands:network",
        summary="Create a network, or upgrade its protocol.",
    ),
    "db": CommandEntry(
        section=_NETWORK,
        target="cli.operate.db:db",
        summary="Check, repair, back up and prune a node's store.",
    ),
    "doctor": CommandEntry(
        section=_NETWORK,
        target="cli.operate.doctor:doctor",
        summary="Find problems with a node, and say how to fix them.",
    ),
    "mine": CommandEntry(
        section=_NETWORK,
        target="cli.operate.mining_benchmark:mine",
        summary="Measure how fast this machine mines.",
    ),
    "key": CommandEntry(
        section=_RIGHTS, target="cli.access.key:key", summary="Create and manage signing keys."
    ),
    "role": CommandEntry(section=_RIGHTS, target="cli.access.role:role", summary="Grant and revoke roles."),
    "view": CommandEntry(
        section=_RIGHTS, target="cli.access.viewers:view", summary="Share encrypted batches with viewers."
    ),
    "checkpoint": CommandEntry(
        section=_RIGHTS,
        target="cli.access.checkpoint:checkpoint",
        summary="Sign checkpoints, which make blocks final.",
    ),
    "crop": CommandEntry(
        section=_PRODUCER,
        target="cli.production.crop:crop",
        summary="Find, align and crop the faces in photographs, for training.",
    ),
    "train": CommandEntry(
        section=_PRODUCER, target="cli.production.train:train", summary="Train a generator on real faces."
    ),
    "train-anonymizer": CommandEntry(
        section=_PRODUCER,
        target="cli.production.train_anonymizer:train_anonymizer",
        summary="Train the networks that replace faces in photographs.",
    ),
    "evaluate": CommandEntry(
        section=_PRODUCER,
        target="cli.production.evaluate:evaluate",
        summary="Measure the quality of a generator against held-out people.",
    ),
    "generate": CommandEntry(
        section=_PRODUCER,
        target="cli.production.generate:generate",
        summary="Generate synthetic faces as PNG files.",
    ),
    "cluster": CommandEntry(
        section=_PRODUCER,
        target="cli.production.cluster:cluster",
        summary="Sort faces into clusters by mini-batch k-means.",
    ),
    "produce": CommandEntry(
        section=_PRODUCER,
        target="cli.production.produce:produce",
        summary="Generate, filter, cluster and register a batch of faces.",
    ),
    "privacy-report": CommandEntry(
        section=_PRODUCER,
        target="cli.production.privacy_report:privacy_report",
        summary="Test what a generator reveals about its training faces.",
    ),
    "expression": CommandEntry(
        section=_PRODUCER,
        target="cli.production.expression:expression",
        summary="Recognise facial expressions.",
    ),
    "ablation": CommandEntry(
        section=_PRODUCER,
        target="cli.production.ablation:ablation",
        summary="Repeat the paper's ablation study on a small budget.",
    ),
    "report": CommandEntry(
        section=_PRODUCER,
        target="cli.production.report:report",
        summary="Write a page with the paper's tables and figures for a run.",
    ),
}
"""All subcommands by name, in the order of the help page. Import paths are relative to the package `facechain`."""

SPELLINGS: Final = {"anonymise": "anonymize"}
"""Maps alternative spellings, which the help does not list, to command names."""

ON_WINDOWS: Final = ("detect", "audit", "verify", "read", "mark", "certificate", "anonymize")
"""The commands that also work on Windows. The others need Linux or macOS."""


class LazyGroup(click.Group):
    """A click group that imports each subcommand in `COMMANDS` on first use."""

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
        if not (ctx.resilient_parsing or IS_POSIX) and name in COMMANDS and name not in ON_WINDOWS:
            hint = f"run it in WSL; on Windows itself, these commands work: {', '.join(ON_WINDOWS)}"
            raise UnsupportedSystemError(f"'facechain {name}'", hint=hint)
        return super().resolve_command(ctx, [name, *args[1:]])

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
        for section in dict.fromkeys(entry.section for entry in COMMANDS.values()):
            rows = [(name, entry.summary) for name, entry in COMMANDS.items() if entry.section == section]
            with formatter.section(section):
                formatter.write_dl(rows)


def load(entry: CommandEntry) -> click.Command:
    """Import and return the click command that `entry` names."""
    module, _, attribute = entry.target.partition(":")
    command = getattr(import_module(f"{__package__.rpartition('.')[0]}.{module}"), attribute)
    if not isinstance(command, click.Command):
        raise TypeError(f"{entry.target} is not a click command")
    return command


def print_version(context: click.Context, _option: click.Parameter, asked: bool) -> None:  # noqa: FBT001 - click's callback signature
    """Print the version and exit, if `--version` was given."""
    if not asked or context.resilient_parsing:
        return
    from .. import __version__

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
@click.option("--debug", is_flag=True, show_envvar=True, help="Show the traceback of an error.")
def facechain(debug: bool) -> None:  # noqa: FBT001 - click passes options by keyword
    """Register synthetic images on a shared ledger, check their origin, and anonymise photographs.

    \b
    New here? `facechain demo` shows a network at work in half a minute.
    `facechain COMMAND -h` explains each command, with examples.

    \b
    To check an image, use:
      detect  to learn whether it is AI-generated (start here)
      audit   to learn who registered it, and to save a proof file
      verify  to check such a proof file, without a node
      read    to see only the marks in the file itself, without a node

    Every option can also be an environment variable, as in FACECHAIN_NODE_START_PEERS.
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
        return report(error, debug=_debug_asked(given))
    return result if isinstance(result, int) and not isinstance(result, bool) else ExitCode.OK


def main() -> None:
    """Run the command line and exit with its code. This is the `facechain` console script."""
    use_utf8_output()
    code = run()
    gc.freeze()  # skips the garbage collection at exit, which takes a second once torch is loaded
    sys.exit(code)


def _debug_asked(given: Sequence[str]) -> bool:
    """Return whether --debug precedes the subcommand or FACECHAIN_DEBUG is set."""
    context = facechain.make_context("facechain", list(given), resilient_parsing=True)
    return bool(context.params.get("debug"))
