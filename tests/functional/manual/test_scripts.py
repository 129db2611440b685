"""The benchmarks and long checks that the manual cites import only what exists, although CI doesn't run them."""

import ast
import importlib
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[2]


def is_missing(module, name):
    try:
        if not hasattr(importlib.import_module(module), name):
            importlib.import_module(f"{module}.{name}")
    except ModuleNotFoundError as error:
        return error.name.startswith("facechain")  # any other package is an extra that isn't installed
    return False


@pytest.mark.parametrize("pattern", ["bench/**/*.py", "*/check_*.py", "soak/*.py"])
def test_scripts_import_only_names_that_exist(pattern):
    imports = [
        (script.name, node.module, alias.name)
        for script in TESTS.glob(pattern)
        for node in ast.walk(ast.parse(script.read_bytes()))
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("facechain")
        for alias in node.names
    ]
    assert imports
    assert [(script, module, name) for script, module, name in imports if is_missing(module, name)] == []
