"""A node's settings: every key with its default, and a line that sets it."""

import json
import re
import tempfile
import tomllib
from functools import cache
from pathlib import Path

from click.testing import CliRunner

from released.surface.commands import find_command
from released.surface.losses import PACKAGE, Entries, Losses

FREE_DEFAULTS = {"data_dir", "wire_version"}  # one differs from user to user, and the other is ignored


@cache
def print_config(line: str = "") -> str | None:
    """Return what `node start --print-config` makes of a settings file, None when it is refused."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "settings.toml")
        file.write_text(line, "utf-8")
        words = ["node", "start", "--config", str(file), "--print-config"]
        done = CliRunner().invoke(find_command(PACKAGE)[0], words)
    return None if done.exception else done.stdout


def read_config() -> Entries:
    """Return every key with its default and a line that sets it."""
    printed, found = print_config() or "", {}
    defaults = {key: value for key, value in tomllib.loads(printed).items() if key not in FREE_DEFAULTS}
    for key in re.findall(r"^(?:# )?(\w+) =", printed, re.MULTILINE):
        values = [defaults[key]] if key in defaults else ["127.0.0.1:1", "name", 1]
        lines = (f"{key} = {json.dumps(value)}" for value in values)
        found[key] = {"default": defaults.get(key), "line": next(filter(print_config, lines))}
    return found


def compare_config(recorded: Entries, losses: Losses) -> None:
    """Set every recorded key, and compare the defaults."""
    present = read_config()
    for key, was in recorded.items():
        if print_config(was["line"]) is None:
            losses["config"].append(f"{key}: refused")
        elif key in present and present[key]["default"] != was["default"]:
            losses["config"].append(f"{key}: default was {was['default']}, is {present[key]['default']}")
