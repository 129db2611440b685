"""The Makefile names its targets, and says what is wrong with a Python that will not do."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
READ_BY_MAKE = ("Makefile", "pyproject.toml", "constraints.txt", ".python-version")
OLD_PYTHON = """#!/bin/sh
[ "$1" = --version ] && echo Python 3.9.1
exit 1
"""


def make(*arguments: str, cwd: Path, path: str) -> subprocess.CompletedProcess[str]:
    """Run make without this process's variables, which include those on the command line of `make test`."""
    return subprocess.run(
        ["make", *arguments],
        cwd=cwd,
        env={"PATH": path, "LC_ALL": "C.UTF-8"},
        capture_output=True,
        text=True,
        check=False,
    )


def test_help_lists_every_target_that_is_no_file() -> None:
    listed = {line.split()[0] for line in make(cwd=ROOT, path=os.environ["PATH"]).stdout.splitlines()}
    (phony,) = (
        line.removeprefix(".PHONY:").split()
        for line in (ROOT / "Makefile").read_text().splitlines()
        if line.startswith(".PHONY:")
    )
    assert listed == set(phony)
    assert listed >= {"demo", "test", "lint", "bench", "clean"}


@pytest.mark.parametrize("arguments", [[], ["ARGS=-k 'a or b'"]])
def test_the_long_tests_are_exactly_those_that_make_test_skips(arguments: list[str]) -> None:
    def pytest_line(target: str) -> str:
        done = make("--dry-run", target, *arguments, cwd=ROOT, path=os.environ["PATH"])
        assert done.returncode == 0, done.stderr
        line = done.stdout.splitlines()[-1].strip()
        assert line.endswith("-k 'a or b'") == bool(arguments)
        return line

    skipped = re.findall(r"--ignore=(\S+)", pytest_line("test"))
    assert skipped
    assert [name for name in skipped if not (ROOT / name).exists()] == []
    assert re.findall(r"\S*tests/\S+", pytest_line("test-long")) == skipped


@pytest.mark.parametrize("named", [[], ["PYTHON=python3"]])
def test_old_python_is_named_and_nothing_is_left_behind(tmp_path: Path, named: list[str]) -> None:
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in ("python3", "python3.14"):
        (programs / name).write_text(OLD_PYTHON)
        (programs / name).chmod(0o755)
    for name in READ_BY_MAKE:
        shutil.copy(ROOT / name, tmp_path)
    done = make("demo", *named, cwd=tmp_path, path=f"{programs}:/usr/bin:/bin")
    assert done.returncode == 2
    assert done.stdout == ""
    assert "expected Python 3.14 or newer, got Python 3.9.1; install it, or name one" in done.stderr
    assert not (tmp_path / ".venv").exists()


def checkout_with(folder: Path, programs: dict[str, str]) -> str:
    """Copy the Makefile into `folder`, write these shell scripts there, and return a PATH that starts with it."""
    for name in READ_BY_MAKE:
        shutil.copy(ROOT / name, folder)
    for name, script in programs.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    return f"{folder}:/usr/bin:/bin"


def test_on_macos_a_failed_installation_is_repeated_and_the_tests_are_refused_first(tmp_path: Path) -> None:
    pip = 'echo "pip failed with [$PIP_BUILD_CONSTRAINT]" >&2; exit 1'
    path = checkout_with(tmp_path, {"uname": "echo Darwin", ".venv/bin/python": pip})
    for _ in range(2):
        said = make(".SHELLFLAGS=-c", "demo", cwd=tmp_path, path=path).stderr
        assert "pip failed" in said
        assert "[constraints.txt]" not in said
    said = make("test", cwd=tmp_path, path=path).stderr
    assert "the tests need Linux" in said
    assert "pip failed" not in said


def test_a_python_that_has_onnx_runtime_is_preferred(tmp_path: Path) -> None:
    def python(minor: int) -> str:
        pretend = f'exec "{sys.executable}" -c "import sys; sys.version_info = (3, {minor}, 0); $2"'
        return f'[ "$1" = -c ] && {pretend}; echo Python 3.{minor}'

    path = checkout_with(tmp_path, {"python3": python(15), "python3.14": python(14)})
    assert "creating .venv with Python 3.14" in make(".venv/bin/python", cwd=tmp_path, path=path).stderr
    assert "may have no build" in make(".venv/bin/python", "PYTHON=python3", cwd=tmp_path, path=path).stderr
