"""`anonymize` with numbered folders, with RAY_ADDRESS, and on systems without ONNX Runtime."""

import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from facechain.cli.errors import ExitCode
from facechain.cli.main import run
from support.faces import made_faces, png
from support.namespaces import ONLY_LOOPBACK

ROOT = Path(__file__).parents[3]


def write_people(root, names):
    for name, image in zip(names, made_faces(people=len(names), per_person=1).images, strict=True):
        (root / name).mkdir(parents=True)
        (root / name / "a.png").write_bytes(png(image))
    return str(root)


@pytest.mark.parametrize("names", [("2001", "2002", "2003", "2004"), ("2019-4411", "2019-4412", "2020-0007")])
def test_numbered_people_are_released_with_a_warning(names, tmp_path, capsys):
    study = write_people(tmp_path / "study", names)
    assert run(["anonymize", study, "--aligned", "--k", "2", "--out", str(tmp_path / "out"), "--json"]) == 0
    answer = json.loads(capsys.readouterr().out)
    assert answer["people"] == len(names)
    assert f"such as {names[0]}, could be named after dates" in answer["warnings"][0]


@pytest.mark.netns
@pytest.mark.parametrize(
    "options, cluster",
    [((), "variable://, which RAY_ADDRESS names"), (("--ray-address", "option://"), "option://")],
)
def test_ray_address_variable_is_the_default_for_the_option(options, cluster, tmp_path):
    command = ["anonymize", write_people(tmp_path / "in", ["a"]), "--aligned", "--out", tmp_path / "out"]
    done = subprocess.run(
        [*ONLY_LOOPBACK, sys.executable, "-m", "facechain.cli", *command, "--engine", "ray", *options],
        env=os.environ | {"RAY_ADDRESS": "variable://"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == ExitCode.USAGE
    assert f"joining the Ray cluster at {cluster}\n" in done.stderr
    assert f"no Ray cluster answers ({cluster}: " in done.stderr


@pytest.mark.parametrize(
    "system, machine, python, has_wheel",
    [
        ("linux", "x86_64", "3.14", True),
        ("linux", "x86_64", "3.15", False),
        ("win32", "AMD64", "3.15", False),
        ("linux", "aarch64", "3.14", True),
        ("win32", "AMD64", "3.14", True),
        ("darwin", "arm64", "3.14", True),
        ("darwin", "x86_64", "3.14", False),
        ("linux", "armv7l", "3.14", False),
        ("freebsd14", "amd64", "3.14", False),
    ],
)
def test_onnx_runtime_is_required_only_where_it_has_a_wheel(system, machine, python, has_wheel):
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    (runtime,) = (entry for entry in map(Requirement, declared) if entry.name == "onnxruntime")
    place = {"sys_platform": system, "platform_machine": machine, "python_version": python}
    assert runtime.marker.evaluate(place) is has_wheel


def test_without_onnx_runtime_a_node_loads_and_anonymize_names_the_cause(tmp_path):
    script = (
        "import sys; sys.modules['onnxruntime'] = None; import facechain.node.run, facechain.client; "
        "from facechain.cli.main import main; main()"
    )
    command = ["anonymize", write_people(tmp_path / "in", ["a"]), "--aligned", "--out", tmp_path / "out"]
    done = subprocess.run(
        [sys.executable, "-c", script, *command], capture_output=True, text=True, check=False
    )
    assert done.returncode == ExitCode.REFUSED
    assert "ONNX Runtime is not installed" in done.stderr
    assert "install the package onnxruntime" in done.stderr
