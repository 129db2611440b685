"""The committed pages on commands, settings and the Python API say what the code says."""

from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

DOCS = Path(__file__).parents[2] / "docs"


@pytest.fixture
def reference(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(DOCS / "site")
    return import_module("reference")


@pytest.mark.slow
@pytest.mark.parametrize("page", ["commands.md", "settings.md", "python.md"])
def test_the_page_is_not_stale(reference: ModuleType, page: str) -> None:
    committed = (DOCS / page).read_text("utf-8")
    assert committed.splitlines() == reference.renewed(page).splitlines(), "run `make reference`"


def test_the_python_page_has_parameters_fields_methods_and_errors() -> None:
    page = (DOCS / "python.md").read_text("utf-8")
    for text in ("def anonymize_image(", "- `data: bytes`", "#### `NodeApi.status`", "- `ConfigError`: "):
        assert text in page


@pytest.mark.slow
def test_prose_is_escaped_and_code_is_not(reference: ModuleType) -> None:
    assert reference.as_markdown("a <b> * `<c> *`\n\n    d * e") == "a \\<b> \\* `<c> *`\n\n    d * e"
