"""The committed pages on commands, settings, routes and the Python API say what the code says."""

import builtins
import json
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

from facechain import client, gan
from facechain.media import anonymization, marks
from support.declared_api import declared

DOCS = Path(__file__).parents[2] / "docs"
PAGES = ["commands.md", "settings.md", "python.md", "routes.md"]


@pytest.fixture
def reference(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(DOCS / "site")
    return import_module("reference")


@pytest.fixture(scope="module")
def renewed() -> dict[str, str]:
    """The pages from a new process, because click remembers the help option of a command that another test has run."""
    script = (
        f"import json, reference; print(json.dumps({{page: reference.renewed(page) for page in {PAGES}}}))"
    )
    return json.loads(subprocess.check_output([sys.executable, "-c", script], cwd=DOCS / "site"))


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES)
def test_the_page_is_not_stale(renewed: dict[str, str], page: str) -> None:
    committed = (DOCS / page).read_text("utf-8")
    assert committed.splitlines() == renewed[page].splitlines(), "run `make reference`"


def test_the_python_page_has_parameters_fields_methods_and_errors() -> None:
    page = (DOCS / "python.md").read_text("utf-8")
    for text in ("def anonymize_image(", "- `data: bytes`", "#### `NodeApi.status`", "- `ConfigError`: "):
        assert text in page


@pytest.mark.slow
def test_every_error_that_the_python_page_lists_can_be_imported(renewed: dict[str, str]) -> None:
    lists = "".join(re.findall(r"^Raises:\n\n((?:- .*\n?)+)", renewed["python.md"], re.MULTILINE))
    raised = set(", ".join(re.findall(r"^- `([\w, ]+)`:", lists, re.MULTILINE)).split(", "))
    assert {"ConfigError", "UsageError"} <= raised
    assert raised - set(dir(builtins)) - declared().keys() == set()


def test_the_page_of_routes_has_callers_parameters_bodies_fields_and_errors() -> None:
    page = (DOCS / "routes.md").read_text("utf-8")
    for text in (
        "Who may call: a signing token.",
        "| `Idempotency-Key` | header |",
        "- `seconds` (integer from 1 to ",
        "  - `behind_by` (integer): The number of",
        "| 429 | `backlog-full` |",
    ):
        assert text in page


@pytest.mark.slow
def test_prose_is_escaped_and_code_is_not(reference: ModuleType) -> None:
    assert reference.as_markdown("a <b> * `<c> *`\n\n    d * e") == "a \\<b> \\* `<c> *`\n\n    d * e"


def test_the_manual_names_the_whole_python_api() -> None:
    page = (DOCS / "python.md").read_text("utf-8")
    named = set(re.findall(r"^### `(\w+)`$", page, re.MULTILINE))
    assert named == {*client.__all__, *marks.__all__, *anonymization.__all__, *gan.__all__}
