"""A run survives hung processes, and names each failure before it goes on."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import subprocess
from concurrent.futures import ThreadPoolExecutor
import pytest

HANG = ["sh", "-c", "sleep 600; true"]

@pytest.fixture(scope="module")
def shared():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        yield process

@pytest.fixture
def never_ending():
    with subprocess.Popen(HANG):
        yield

def test_shared_process_starts(shared):
    subprocess.run(["sleep", "0.05"])

@pytest.mark.timeout(2)
def test_hung_child(shared):
    with subprocess.Popen(HANG, stdout=subprocess.PIPE) as child:
        child.stdout.read()

@pytest.mark.timeout(2)
def test_hung_child_of_a_thread():
    with ThreadPoolExecutor() as pool:
        pool.submit(subprocess.run, HANG, capture_output=True).result()

def test_shared_process_survives(shared):
    assert shared.poll() is None

@pytest.mark.timeout(2)
def test_hung_fixture(never_ending):
    assert False

@pytest.mark.parametrize("number", range(3))
def test_last(number):
    print("the last test runs")
    pytest.skip("a program is missing")
"""


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    folder = tmp_path_factory.mktemp("run")
    (folder / "test_sample.py").write_text(TESTS)
    plugins = ("-ppytest_timeout", "-psupport.hung_processes", "-psupport.run_report")
    variables = {"PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-s", *plugins]
    return subprocess.run(
        command, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False
    ).stdout


def test_only_the_hung_tests_fail(output):
    assert "3 failed, 2 passed, 3 skipped, 1 error" in output


def test_a_failure_is_named_before_later_tests_run(output):
    assert output.index("test_sample.py::test_hung_child ") < output.index("the last test runs")


def test_skipped_tests_are_summed_up_by_reason(output):
    assert "skipped 3: a program is missing" in output


SKIPS = """
import pytest

@pytest.mark.{marker}
def test_one():
    pytest.skip({reason!r})

def test_two():
    pass
"""


@pytest.mark.parametrize(
    "marker, reason, options, named",
    [
        ("slow", "no right to use FUSE", (), None),
        (
            "slow",
            "zsh is not installed",
            ("-pxdist.plugin", "-n1"),
            "test_sample.py::test_one: zsh is not installed",
        ),
        ("browser", "no right to use FUSE", (), "chromium is not installed (apt-get install chromium)"),
        ("slow", "no right to use FUSE", ("-m", "not slow"), "deselected by markexpr: not slow"),
    ],
)
def test_continuous_integration_fails_for_what_the_list_does_not_allow(
    tmp_path, marker, reason, options, named
):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "test_sample.py").write_text(SKIPS.format(marker=marker, reason=reason))
    variables = {
        "PYTHONPATH": str(Path(__file__).parents[1]),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PATH": "",
    }
    command = [sys.executable, "-m", "pytest", "-psupport.allowed_skips", "-psupport.machine_needs", *options]
    done = subprocess.run(
        command, cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert "1 passed" in done.stdout
    assert done.returncode == (0 if named is None else 1)
    assert named in done.stdout if named else "Left out" not in done.stdout
