"""What the pages about tests name is there, and what is there they name."""

import re
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TESTS = ROOT / "tests"
PAGE = (TESTS / "README.md").read_text(encoding="utf-8")
CASES = (TESTS / "cases.md").read_text(encoding="utf-8")
NAMED = re.compile(r"`((?:\w+/)*test_\w+\.py)(?:::(test_\w+))?`")


def holds(path: Path, test: str) -> bool:
    return re.search(rf"^(async )?def {test}\(", path.read_text(encoding="utf-8"), re.MULTILINE) is not None


@pytest.mark.slow
def test_every_case_names_a_test_that_is_there() -> None:
    cases = [line for line in CASES.splitlines() if line.startswith("| ") and not line.endswith(" | test |")]
    assert len(cases) >= 40
    assert [line for line in cases if not NAMED.search(line)] == []
    missing = [
        f"{file}::{test}"
        for file, test in NAMED.findall(CASES + PAGE)
        if not any(not test or holds(path, test) for path in TESTS.rglob(file.removeprefix("tests/")))
    ]
    assert missing == []


@pytest.mark.parametrize("title", ["Privacy of images", "Privacy of training", "What a proof shows"])
def test_the_promises_about_privacy_and_trust_are_among_the_cases(title: str) -> None:
    (section,) = (part for part in CASES.split("\n## ") if part.startswith(title))
    assert len(NAMED.findall(section)) >= 20


def test_every_safety_promise_names_its_guide_and_existing_tests() -> None:
    (section,) = (part for part in PAGE.split("\n## ") if part.startswith("Safety promises"))
    _header, *rows = re.findall(r"^\| (.*?) \| .* \| (.*) \|$", section, re.MULTILINE)
    assert rows
    files = [path.as_posix() for path in TESTS.rglob("test_*.py")]
    for guide, tests in rows:
        assert (ROOT / "docs" / f"{guide}.md").exists()
        for name in tests.split(", "):
            file, test = name.strip("`").split("::")
            assert any(holds(Path(path), test) for path in files if path.endswith(f"/{file}")), name


def test_the_page_names_every_family_of_tests() -> None:
    folders = {path.parent.relative_to(TESTS).parts[0] for path in TESTS.glob("*/**/*.py")}
    assert len(folders) >= 10
    assert sorted(name for name in folders if f"`tests/{name}`" not in PAGE) == []


def test_the_page_names_every_target_of_the_makefile() -> None:
    (targets,) = re.findall(r"^\.PHONY: (.*)$", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)
    told = set(re.findall(r"(?:^    |`)make ([a-z-]+)", PAGE, re.MULTILINE))
    assert set(targets.split()) - {"help", "demo", "clean"} <= told
    assert told <= set(targets.split())


def test_the_page_names_every_marker() -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    markers = [line.partition(":")[0] for line in settings["tool"]["pytest"]["ini_options"]["markers"]]
    assert markers
    assert [name for name in markers if f"`{name}`" not in PAGE] == []
