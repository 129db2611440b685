"""What the manual of the newest release offered to programs and scripts is still there."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from released.records import SURFACE
from released.surface.commands import narrower
from released.surface.declared import compare_types, read_declared
from released.surface.losses import GROUPS
from support.warm_start import warm_python

MARKS = ["facechain.media.marks"]


def test_nothing_is_gone_or_narrower(environment: Path) -> None:
    source = (
        f"import sys; sys.path.insert(0, {str(Path(__file__).parents[1])!r}); "
        f"from released.surface.__main__ import main; main([{str(SURFACE)!r}])"
    )
    is_own = environment == Path(sys.prefix)
    command = warm_python(source) if is_own else [environment / "bin" / "python", "-c", source]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    compared = json.loads(done.stdout)
    assert compared["losses"] == {group: [] for group in GROUPS}
    if compared["not_compared"]:
        pytest.skip(f"not installed: {', '.join(compared['not_compared'])}")


def test_an_option_may_not_become_repeatable() -> None:
    once = {"required": False, "default": None, "takes": "text", "choices": [], "variables": []}
    repeatable = {**once, "takes": "text, repeatable"}
    assert list(narrower(once, repeatable)) == ["took text, takes text, repeatable"]


def type_losses(recorded: dict) -> list[str]:
    losses = {group: [] for group in GROUPS}
    compare_types(recorded, MARKS, losses)
    return [text for texts in losses.values() for text in texts]


def test_a_type_may_be_renamed() -> None:
    _, types = read_declared(MARKS)
    assert types
    assert type_losses({f"Old{name}": members for name, members in types.items()}) == []


def test_a_type_may_not_lose_a_member() -> None:
    name, members = next(iter(read_declared(MARKS)[1].items()))
    wider = {**members, "colour": None}
    assert type_losses({name: wider}) == [f"type {name}.colour: gone"]
    assert type_losses({"Renamed": wider}) == ["type Renamed: gone"]


def test_a_method_of_a_type_may_not_lose_a_parameter() -> None:
    _, types = read_declared(MARKS)
    name, method = next((name, key) for name in types for key, text in types[name].items() if text == "()")
    assert type_losses({name: {method: "(colour)"}}) == [f"type {name}.{method}, colour: gone"]
