"""`make test-fast` imports no heavy package, and still has the README's story and most of the unit tests."""

import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
SAMPLES = """
import asyncio, multiprocessing, subprocess, sys

def test_torch():
    import torch

def test_process():
    subprocess.run([sys.executable, "-c", ""])

def test_process_in_a_thread():
    asyncio.run(asyncio.to_thread(test_process))

def test_multiprocessing():
    multiprocessing.get_context("spawn").Process(target=print).start()

def test_passes():
    assert "torch" not in sys.modules

def test_fails():
    assert False
"""


def run_pytest(plugin: str, *arguments: str, cwd: Path) -> str:
    command = [sys.executable, "-m", "pytest", "-q", "-p", f"support.{plugin}", "-p", "no:cacheprovider"]
    variables = os.environ | {"PYTHONPATH": str(ROOT / "tests")}
    return subprocess.run(
        [*command, *arguments], cwd=cwd, env=variables, capture_output=True, text=True, check=False
    ).stdout


def test_heavy_tests_are_skipped_and_failures_are_not(tmp_path: Path) -> None:
    (tmp_path / "test_samples.py").write_text(SAMPLES)
    (tmp_path / "test_browser.py").write_text("import playwright.async_api")
    assert "1 failed, 1 passed, 5 skipped" in run_pytest("fast_suite", cwd=tmp_path)


def test_a_light_installation_skips_only_for_a_missing_package(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    for name in ("folder/conftest.py", "test_module.py"):
        (tmp_path / name).write_text("import not_installed")
    (tmp_path / "test_late.py").write_text(
        "def test_package(): import not_installed.part\ndef test_typo(): import facechain.misspelt"
    )
    assert "1 failed, 3 skipped" in run_pytest("light_installation", ".", cwd=tmp_path)


def test_no_shared_module_drags_torch_into_the_fast_suite() -> None:
    (story,) = re.findall(r"^README_STORY := (.*)$", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE)
    output = run_pytest("light_installation", "--collect-only", cwd=ROOT)
    assert "tests/unit/gan" not in output
    assert story in output.splitlines()
    collected = re.search(r"^(\d+)/\d+ tests collected \(\d+ deselected\) in", output, re.MULTILINE)
    assert collected, output[-2_000:]
    assert int(collected[1]) >= 4_500
