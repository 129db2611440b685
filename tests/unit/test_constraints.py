"""`constraints.txt` says the version of everything that `make` installs, and asks nobody for less than it declares."""

import re
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).resolve().parents[2]


def constraints() -> list[Requirement]:
    lines = (ROOT / "constraints.txt").read_text().splitlines()
    return [Requirement(line) for line in lines if not line.startswith("#")]


def test_everything_that_make_installs_has_one_version_that_the_declared_range_admits() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    declared = [*project["project"]["dependencies"], *project["build-system"]["requires"]]
    for extra in ("generate", "test", "producer", "dev"):
        declared += project["project"]["optional-dependencies"][extra]
    pinned = {canonicalize_name(entry.name): entry.specifier for entry in constraints()}
    for requirement in map(Requirement, declared):
        (pin,) = pinned[canonicalize_name(requirement.name)]
        assert pin.operator == "=="
        assert requirement.specifier.contains(pin.version), requirement


def test_the_full_environment_includes_the_light_ones() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    assert set(extras["generate"]) <= set(extras["producer"])
    assert set(extras["generate"]) <= set(extras["test"]) <= {*extras["generate"], *extras["dev"]}


def test_constraints_name_no_package_host() -> None:
    text = (ROOT / "constraints.txt").read_text()
    assert not re.search(r"://|^\s*-", text, re.MULTILINE)
