"""Continuous integration installs with uv, which must use the package index that pip is set up for."""

import os
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[3] / ".ci" / "run"
PIP_CONF = """
[global]
index-url = https://global.example/simple
extra-index-url =
    https://one.example/simple
    https://two.example/simple
find-links = /wheels /more
[install]
index-url = https://install.example/simple
"""


def settings_for_uv(folder, **variables):
    """Run the script's function alone, and return uv's variables, or None if the installation is left to pip."""
    functions = re.findall(r"^\w+\(\) \{\n.*?^\}$", SCRIPT.read_text(), re.MULTILINE | re.DOTALL)
    done = subprocess.run(
        ["bash", "-uo", "pipefail", "-c", "\n".join([*functions, "share_index_with_uv && env"])],
        cwd=folder,
        env={"PATH": os.environ["PATH"], "PIP_CONFIG_FILE": os.devnull, **variables},
        capture_output=True,
        text=True,
        check=False,
    )
    assert not done.stderr
    return None if done.returncode else dict(re.findall(r"^(UV_\w+)=(.*)", done.stdout, re.MULTILINE))


@pytest.fixture(autouse=True)
def checkout(tmp_path):
    if find_spec("pip") is None:
        pytest.skip("this environment has no pip")
    (tmp_path / ".venv").symlink_to(sys.prefix)
    (tmp_path / "pip.conf").write_text(PIP_CONF)


def test_uv_gets_the_index_of_pip(tmp_path):
    assert settings_for_uv(tmp_path) == {}
    assert settings_for_uv(tmp_path, PIP_NO_INDEX="1") is None
    configured = settings_for_uv(tmp_path, PIP_CONFIG_FILE="pip.conf")
    assert configured["UV_DEFAULT_INDEX"] == "https://install.example/simple"
    assert configured["UV_EXTRA_INDEX_URL"] == "https://one.example/simple https://two.example/simple"
    assert configured["UV_FIND_LINKS"] == "/wheels,/more"
    named = settings_for_uv(
        tmp_path, PIP_CONFIG_FILE="pip.conf", PIP_INDEX_URL="https://named.example/simple"
    )
    assert named["UV_DEFAULT_INDEX"] == "https://named.example/simple"


def test_uv_gets_only_the_index_that_outranks_the_others_even_if_pip_is_quiet(tmp_path):
    (tmp_path / "pip").mkdir()
    (tmp_path / "pip" / "pip.conf").write_text("[install]\nindex-url = https://system.example/simple\n")
    found = settings_for_uv(
        tmp_path, XDG_CONFIG_DIRS=str(tmp_path), PIP_CONFIG_FILE="pip.conf", PIP_QUIET="1"
    )
    assert found["UV_DEFAULT_INDEX"] == "https://install.example/simple"
