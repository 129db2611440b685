"""The seven folders are importable under one package, which costs little until somebody asks for more."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import facechain


def test_the_version_is_looked_up_when_it_is_asked_for() -> None:
    program = "import sys, facechain.cli.main; sys.exit('facechain.version' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)
    assert facechain.__version__.startswith("0.")


def test_the_package_has_no_other_names() -> None:
    assert not hasattr(facechain, "version_info")


@pytest.mark.parametrize("name", ["consensus", "system", "media", "node", "gan", "client", "cli"])
def test_folder_is_a_subpackage(name: str) -> None:
    module = import_module(f"facechain.{name}")
    assert module.__file__ is not None
    assert Path(module.__file__).resolve().parent.name == name
    assert module.__doc__
