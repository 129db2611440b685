"""A mutant counts as killed only if the mutant is what made a test fail."""

from pathlib import Path

import pytest

from mutation.mutate import run_trials

SOURCE = """
def checked():
    return 1

def prepare():
    return 1

def dependent():
    return 1

def flaky():
    return 1
"""
TESTS = """
import os
from pathlib import Path
from facechain import example

def test_checked():
    assert example.checked() == 1

def test_prepare():
    example.prepare()
    example.prepared_by = os.getpid()

def test_needs_the_test_before_it():
    example.dependent()
    assert example.prepared_by == os.getpid()

def test_fails_in_its_third_run():
    example.flaky()
    with Path("runs").open("a") as runs:
        runs.write("x")
        assert runs.tell() != 3
"""


def test_flaky_and_order_dependent_tests_kill_no_mutant(tmp_path):
    pytest.importorskip("mutmut")
    files = {
        "__init__.py": "",
        "example.py": SOURCE,
        "tests/test_example.py": TESTS,
        "setup.cfg": "[mutmut]\nsource_paths = .\n",
    }
    for name, target in {".layout/facechain": tmp_path, "tests/mutation": Path(__file__).parent}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).symlink_to(target)
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    modules = {"example.py": {"functions": None, "numbers": None}}
    plan = {"workers": 2, "sample": None, "seed": 1, "modules": modules}
    outcome = run_trials(tmp_path, ["tests/test_example.py"], plan)["example.py"]
    assert outcome["killed"] == 1
    assert {mutant["function"]: mutant["status"] for mutant in outcome["survivors"]} == {
        "prepare": "survived",
        "dependent": "undecided",
        "flaky": "undecided",
    }
