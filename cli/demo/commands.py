"""Defines `facechain demo`, which tries out facechain on a local network, cleans up and prints a JSON summary."""

import json
import tempfile
from dataclasses import asdict
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.options import examples, file_option
from facechain.cli.errors import CheckFailedError
from facechain.cli.testnet.process import interrupt_on_termination
from facechain.system.signals import uninterrupted

if TYPE_CHECKING:
    from .steps import Demonstration

NEEDED: Final = ("sklearn", "matplotlib", "safetensors", "fsspec")
SHEET: Final = Path("demo-out/contact-sheet.png")


@click.command(epilog=examples("facechain demo", "facechain demo --sheet faces.png --keep"))
@file_option("--sheet", default=SHEET, help="Where to write the contact sheet (PNG).")
@click.option("--keep", is_flag=True, help="Leave the network running, so that you can open its explorer.")
def demo(*, sheet: Path, keep: bool) -> None:
    """Run a network, register synthetic faces and audit them, in one go.

    The demo starts three validators and a miner. It generates and registers 1,000 faces, and audits four images.
    Next, it sends two invalid blocks to one validator, and kills and restarts another to show it catching up.
    Finally, it stops the miner, fetches the batch from a mirror, and verifies every image by regenerating it.

    The demo takes about a minute, and the last line of its output is a JSON summary.
    """
    from .steps import Demonstration

    _check_installed()
    with interrupt_on_termination():
        demonstration = Demonstration(
            root=Path(tempfile.mkdtemp(prefix="facechain-demo-")), sheet=sheet.absolute()
        )
        try:
            demonstration.run()
        finally:
            _finish(demonstration, keep=keep)
    failures = demonstration.outcome.failures()
    if failures:
        raise CheckFailedError(f"the demo failed: {'; '.join(failures)}")


def _check_installed() -> None:
    """Raise ModuleNotFoundError at once if a package is missing that `facechain produce` will need later."""
    for name in NEEDED:
        if find_spec(name) is None:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)


def _finish(demonstration: Demonstration, *, keep: bool) -> None:
    """Stop the demo's nodes unless `keep` is set, and print the JSON summary, also after a failure."""
    with uninterrupted():
        try:
            demonstration.end(keep=keep)
        finally:
            click.echo(json.dumps(asdict(demonstration.outcome)))
