"""What programs and scripts can rely on in the facechain that is installed, and what it lacks of an earlier release.

    python -m released.surface FILE                       compare the installed version with a record; prints JSON
    python -m released.surface --write FILE PACKAGE...    record the installed version, with the API of these packages

Additions are fine. Losses are what is gone or narrower, such as an option that must be given now, a variable that is no
longer read, a route that wants a token, or a parameter that has another place.

Needs click and what facechain itself needs, so that another installed version can run it. Modules that want a missing
extra are passed over and named.
"""

import gc
import importlib
import json
import os
import sys
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from released.surface.commands import compare_commands, read_commands
from released.surface.declared import compare_types, read_declared
from released.surface.losses import GROUPS, PACKAGE, Entries, Losses
from released.surface.modules import compare_modules
from released.surface.routes import compare_routes, read_routes
from released.surface.settings import compare_config, read_config


def read_exit_codes() -> dict[str, int]:
    """Return the exit codes by name."""
    return {code.name: int(code) for code in importlib.import_module(f"{PACKAGE}.cli.errors").ExitCode}


def read_surface(packages: Sequence[str]) -> Entries:
    """Return the surface of the installed version."""
    modules, types = read_declared(packages)
    return {
        "version": importlib.import_module(PACKAGE).__version__,
        "exit_codes": read_exit_codes(),
        "commands": read_commands(),
        "routes": read_routes(),
        "config": read_config(),
        "modules": modules,
        "types": types,
    }


def layout(value: Any, depth: int, indent: str = "") -> str:
    """Return JSON with a line for each entry, down to a depth."""
    if not (depth and value and isinstance(value, dict)):
        return json.dumps(value, ensure_ascii=False)
    inner = [
        f"{indent} {json.dumps(key)}: {layout(item, depth - 1, indent + ' ')}" for key, item in value.items()
    ]
    return "{\n" + ",\n".join(inner) + f"\n{indent}}}"


def compare(recorded: Entries) -> tuple[Losses, list[str]]:
    """Return what the installed version lacks, and the modules that could not be compared."""
    losses: Losses = {group: [] for group in GROUPS}
    gone = recorded["exit_codes"].items() - read_exit_codes().items()
    losses["commands"] += [f"exit code {code}, {name}: gone" for name, code in gone]
    parts = {"commands": compare_commands, "routes": compare_routes, "config": compare_config}
    for group, part in parts.items():
        try:
            part(recorded[group], losses)
        except Exception as error:  # noqa: BLE001 - the other parts are told all the same
            losses[group].append(f"cannot be read: {type(error).__name__}: {error}")
    skipped = compare_modules(recorded["modules"], losses)
    compare_types(recorded["types"], recorded["modules"], losses)
    return losses, skipped


def main(arguments: Sequence[str]) -> int:
    """Write or compare, with nobody's settings in the way."""
    warnings.simplefilter("ignore")
    for name in [name for name in os.environ if name.startswith(PACKAGE.upper())]:
        del os.environ[name]
    match arguments:
        case ["--write", file, *packages] if packages:
            Path(file).write_text(layout(read_surface(packages), 3) + "\n", "utf-8")
            return 0
        case [file] if not file.startswith("-"):
            losses, skipped = compare(json.loads(Path(file).read_text("utf-8")))
            click.echo(json.dumps({"losses": losses, "not_compared": skipped}, indent=1, ensure_ascii=False))
            return int(any(losses.values()))
    click.echo(__doc__, err=True)
    return 3


if __name__ == "__main__":
    gc.disable()  # nearly all objects here are those of imported modules
    code = main(sys.argv[1:])
    gc.freeze()
    sys.exit(code)
