"""Hints on installing name the running Python and the packages of an extra, and `doctor` finds a clash of packages."""

import re
import shlex
import sys
import tomllib
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.media.onnx_network import runtime_version
from facechain.node.maintenance.doctor_checks import examine_onnx_runtime, examine_opencv
from facechain.node.maintenance.doctor_findings import CheckSeverity
from facechain.system.errors import MissingPackageError
from facechain.system.install_advice import install_advice

ROOT = Path(__file__).parents[3]


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Make a distribution count as installed."""
    monkeypatch.syspath_prepend(tmp_path)

    def write_metadata(name, version, *requirements):
        folder = tmp_path / f"{name.replace('-', '_')}-{version}.dist-info"
        folder.mkdir()
        lines = [f"Name: {name}", f"Version: {version}", *(f"Requires-Dist: {text}" for text in requirements)]
        (folder / "METADATA").write_text("\n".join(lines))

    return write_metadata


def test_the_command_names_this_python_and_only_the_packages_of_the_extra(install, monkeypatch) -> None:
    install("facechain-node", "1", "rich>=13", "ray[data]>=2; extra == 'ray'", "b; extra == 'ray2'")
    monkeypatch.setattr(sys, "executable", "/my env/python")
    command = install_advice("ray").command
    assert shlex.split(command) == ["/my env/python", "-m", "pip", "install", "ray[data]>=2"]
    monkeypatch.setitem(sys.modules, "pip", None)
    assert install_advice("ray").command == "uv pip install --python '/my env/python' 'ray[data]>=2'"


def test_advice_for_others_or_for_an_unknown_extra_only_names_the_extra() -> None:
    assert install_advice("c2pa", for_others=True) == "install the 'c2pa' extra"
    assert install_advice("unknown") == "install the 'unknown' extra"


def test_the_page_on_installing_lists_every_extra() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    rows = re.findall(r"^\| (`.*?) \|", (ROOT / "docs" / "install.md").read_text("utf-8"), re.MULTILINE)
    assert set(re.findall(r"`(\w+)`", " ".join(rows))) == set(extras) - {"dev", "test"}


@pytest.mark.parametrize(
    "case", [("opencv-python", "4.11.0.86", "4.11.0.86"), ("opencv-contrib-python", "4.9.0.80", "4.10.0.84")]
)
def test_doctor_says_how_to_keep_the_users_opencv(install, tmp_path, capsys, case) -> None:
    name, version, kept = case
    assert list(examine_opencv()) == []
    install(name, version)
    (tmp_path / "config.toml").write_text('listen = "127.0.0.1:0"\napi = "127.0.0.1:0"\n')
    run(["doctor", "--data-dir", str(tmp_path)])
    out = " ".join(capsys.readouterr().out.split())
    assert f"OpenCV warning {name} {version} and opencv-python-headless" in out
    assert f"pip uninstall {name} opencv-python-headless` and then `" in out
    assert f"pip install {name}=={kept}" in out


def test_doctor_finds_that_uninstalling_one_opencv_removed_the_files_of_the_other(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "cv2", None)
    (finding,) = examine_opencv()
    assert finding.state is CheckSeverity.PROBLEM
    assert "pip install opencv-python-headless==" in finding.advice


def test_doctor_says_how_to_keep_the_gpu_package_of_onnx_runtime(install, tmp_path, capsys) -> None:
    pytest.importorskip("onnxruntime")
    install("onnxruntime", "1.32.0")
    install("onnxruntime-gpu", "1.31.0")
    (tmp_path / "config.toml").write_text('listen = "127.0.0.1:0"\napi = "127.0.0.1:0"\n')
    run(["doctor", "--data-dir", str(tmp_path)])
    out = " ".join(capsys.readouterr().out.split())
    assert "ONNX Runtime warning onnxruntime-gpu 1.31.0 and onnxruntime 1.32.0 overwrite" in out
    assert "pip uninstall onnxruntime-gpu onnxruntime` and then `" in out
    assert "pip install 'onnxruntime-gpu[cuda,cudnn]'" in out


def test_an_emptied_onnx_runtime_is_a_missing_package(install, monkeypatch) -> None:
    install("onnxruntime-gpu", "1.32.0")
    monkeypatch.setitem(sys.modules, "onnxruntime", module_from_spec(ModuleSpec("onnxruntime", None)))
    (finding,) = examine_onnx_runtime()
    assert finding.state is CheckSeverity.PROBLEM
    with pytest.raises(MissingPackageError) as caught:
        runtime_version()
    assert caught.value.advice.endswith(finding.advice)
