"""Wheel, sdist and editable install hold the same package, and what is installed without extras is a validator."""

import json
import re
import shutil
import signal
import subprocess
import sys
import urllib.request
import zipfile
from email import message_from_string
from email.message import Message
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

import facechain
from facechain.version import RELEASED
from support.deadline import wait_until
from support.environments import Environment, make_environment
from support.ports import free_ports
from support.submitting import images

ROOT = Path(__file__).resolve().parents[3]
FOLDERS = ("cli", "client", "consensus", "gan", "media", "node", "system")
PRODUCER_ONLY = ("torch", "torchvision", "sklearn", "safetensors", "matplotlib", "fsspec", "tqdm")
needs_git = pytest.mark.skipif(not (ROOT / ".git").exists(), reason="this source is no git repository")
IMPORT_EVERYTHING = """
import importlib, pkgutil, sys, facechain
for name in ("client", "consensus", "node"):
    package = importlib.import_module(f"facechain.{name}")
    for found in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        try:
            importlib.import_module(found.name)
        except ModuleNotFoundError as missing:
            if missing.name not in ("llvmlite", "torch") or ".mining." not in found.name:  # faster searches
                raise
print(facechain.__file__)
"""


def packaged_files() -> set[str]:
    """Name every file of the source folders as it must be called in the wheel."""
    return {
        f"facechain/{path.relative_to(ROOT)}"
        for folder in FOLDERS
        for path in (ROOT / folder).rglob("*")
        if path.is_file() and "__pycache__" not in path.parts
    } | {f"facechain/{path.name}" for path in (ROOT / ".layout" / "facechain").iterdir() if not path.is_dir()}


def build(*arguments: str, source: Path, into: Path) -> Path:
    subprocess.run(
        [sys.executable, "-m", "build", "--no-isolation", *arguments, "--outdir", str(into), str(source)],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    (built,) = into.glob("facechain_node-*")
    return built


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("--wheel", source=ROOT, into=tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def base(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Environment:
    """An environment with the wheel and what it requires without extras."""
    environment = make_base(wheel, tmp_path_factory.mktemp("base"))
    environment.install(wheel)
    return environment


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository with the files of the last commit, committed again now. It has no history to be cloned."""
    folder = tmp_path_factory.mktemp("repository")
    git = ("git", "-C", folder, "-c", "user.name=a", "-c", "user.email=a@example.org")
    for step in (
        ("init", "--quiet"),
        ("config", "core.compression", "0"),
        ("fetch", "--quiet", "--depth=1", "--no-tags", ROOT, "HEAD"),
        ("read-tree", "--reset", "-u", "FETCH_HEAD"),
        ("commit", "--quiet", "-m", "a step"),
    ):
        subprocess.run([*git, *step], check=True)
    # pip cannot clone a shallow repository. The new commit has no parent, so nothing is missing.
    (folder / ".git" / "shallow").unlink()
    return folder


@pytest.fixture(scope="module")
def from_git(wheel: Path, repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Environment:
    """The same, with the last commit, which pip clones and builds."""
    environment = make_base(wheel, tmp_path_factory.mktemp("git"), "hatchling")
    environment.install(f"git+{repository.as_uri()}")
    return environment


def make_base(wheel: Path, folder: Path, *more: str) -> Environment:
    required = [text for text in metadata(wheel).get_all("Requires-Dist", []) if "extra ==" not in text]
    return make_environment(folder / "venv", [*required, *more])


def metadata(wheel: Path) -> Message:
    with zipfile.ZipFile(wheel) as archive:
        (name,) = (name for name in archive.namelist() if name.endswith(".dist-info/METADATA"))
        return message_from_string(archive.read(name).decode())


def test_wheel_holds_the_package_and_nothing_beside_it(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = set(archive.namelist())
    assert {name for name in names if name.startswith("facechain/")} == packaged_files()
    assert {name.split("/")[0] for name in names if not name.startswith("facechain/")} == {
        f"{wheel.name.removesuffix('-py3-none-any.whl')}.dist-info"
    }
    assert any(name.endswith("licenses/LICENSE") for name in names)


def test_every_packaged_model_has_terms_that_the_metadata_declares(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
        terms = archive.read(
            next(name for name in names if name.endswith("licenses/LICENSE-MODELS"))
        ).decode()
    licences = ["Apache-2.0", *re.findall(r"^\d\. (\S+)$", terms, re.MULTILINE)]
    assert metadata(wheel)["License-Expression"] == " AND ".join(licences)
    listed = re.findall(r"^    (\S+/\S+)  ", terms, re.MULTILINE)
    models = [name.removeprefix("facechain/") for name in names if name.endswith((".onnx", ".safetensors"))]
    assert models
    assert [name for name in models if not any(fnmatch(name, pattern) for pattern in listed)] == []


def test_metadata_names_the_distribution_and_keeps_torch_out_of_the_base(wheel: Path) -> None:
    described = metadata(wheel)
    assert described["Name"] == "facechain-node"
    required = [Requirement(text) for text in described.get_all("Requires-Dist", [])]
    assert {entry.name for entry in required if entry.marker is None}.isdisjoint(PRODUCER_ONLY)
    assert set(described.get_all("Provides-Extra", [])) >= {"producer", "s3", "c2pa", "ray", "dp", "dev"}


def test_sdist_builds_the_same_wheel(wheel: Path, tmp_path: Path) -> None:
    sdist = build("--sdist", source=ROOT, into=tmp_path / "sdist")
    shutil.unpack_archive(sdist, tmp_path / "unpacked")
    (source,) = (tmp_path / "unpacked").iterdir()
    assert (source / "SECURITY.md").is_file()
    rebuilt = build("--wheel", source=source, into=tmp_path / "rebuilt")
    assert contents(rebuilt) == contents(wheel)


def contents(wheel: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(wheel) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def test_a_users_type_checker_knows_the_clients_types(base: Environment, tmp_path: Path) -> None:
    pytest.importorskip("mypy")
    (tmp_path / "program.py").write_text(
        "import facechain.client\n"
        "from facechain.client import NodeClient\n"
        "same: type[facechain.client.NodeClient] = NodeClient\n"
        "wrong: int = NodeClient()\n"
    )
    options = ("--strict", "--cache-dir", "/dev/null", "--python-executable", base.python)
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", *options, "program.py"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert re.findall(r"program.py:(\d): error.*\[(.*)\]", checked.stdout) == [("4", "assignment")]


def test_base_install_is_a_validator_without_torch(base: Environment, tmp_path: Path) -> None:
    missing = base.run(
        "python",
        "-c",
        f"import importlib.util as u; print(*filter(u.find_spec, {PRODUCER_ONLY}))",
        cwd=tmp_path,
    )
    assert missing.stdout.split() == []
    imported = base.run("python", "-W", "error::ResourceWarning", "-c", IMPORT_EVERYTHING, cwd=tmp_path)
    assert imported.stderr == ""
    assert Path(imported.stdout.strip()).is_relative_to(base.site)
    helped = base.run("facechain", "--help", cwd=tmp_path)
    assert (helped.returncode, helped.stderr) == (0, "")


@pytest.mark.parametrize("installed", ["base", pytest.param("from_git", marks=needs_git)])
def test_an_installed_validator_registers_and_audits(
    installed: str, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    environment: Environment = request.getfixturevalue(installed)
    peers, api = free_ports(2)

    def run(*arguments: str) -> str:
        done = environment.run("facechain", *arguments, "--data-dir", "data", cwd=tmp_path)
        assert done.returncode == 0, done.stderr
        return done.stdout

    run("key", "new", "a", "--no-passphrase")
    genesis = ("--preset", "test", "--admin", "a", "--producer", "a", "--out", "genesis.json")
    run("network", "init", "--name", "trial", *genesis)
    images(tmp_path / "faces")
    where = ("--data-dir", "data", "--listen", f"127.0.0.1:{peers}", "--api", f"127.0.0.1:{api}")
    mine = ("--genesis", "genesis.json", "--mine", "--mining-key", "a")
    with environment.started(
        "facechain", "node", "start", *where, *mine, cwd=tmp_path, log=tmp_path / "log"
    ) as node:
        wait_until(lambda: status(api), seconds=60, what="an answer")
        url = ("--api", f"http://127.0.0.1:{api}")
        run("submit", "--batch", "faces", "--key", "a", "--wait", "1", *url)
        (image, *_) = (tmp_path / "faces").iterdir()
        run("audit", str(image), *url)  # ends with another code than 0 unless it is verified
        told = environment.run("facechain", "--version", cwd=tmp_path).stdout
        assert told == f"facechain, version {status(api)['version']}\n"
        node.send_signal(signal.SIGTERM)
        assert node.wait(timeout=200) == 0, (tmp_path / "log").read_text()


def status(port: int) -> dict[str, Any]:
    """Return what a node says of itself; nothing while it does not answer."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/v1/status", timeout=60) as answer:
            return dict(json.load(answer))
    except OSError:
        return {}


@needs_git
def test_a_newer_build_takes_the_place_of_an_older_one(wheel: Path, repository: Path, tmp_path: Path) -> None:
    newer = build("--wheel", source=repository, into=tmp_path / "newer")
    environment = make_environment(tmp_path / "venv", ["click"])
    versions = []
    for package in (wheel, newer):
        environment.install(package)
        versions.append(environment.run("facechain", "--version", cwd=tmp_path).stdout.split()[-1])
    assert versions == [metadata(package)["Version"] for package in (wheel, newer)]
    assert Version(RELEASED) <= Version(versions[0]) < Version(versions[1])


def test_editable_install_imports_the_checkout(tmp_path: Path) -> None:
    code = f"import hatchling.build as b; print(b.build_editable({str(tmp_path)!r}))"
    built = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, check=True, capture_output=True, text=True
    ).stdout.split()[-1]
    environment = make_environment(tmp_path / "venv", ["click"])
    environment.install(tmp_path / built)
    where = environment.run("python", "-c", "import facechain.cli.main as m; print(m.__file__)", cwd=tmp_path)
    assert where.stderr == ""
    assert Path(where.stdout.strip()).resolve() == ROOT / "cli" / "main.py"
    told = environment.run("facechain", "--version", cwd=tmp_path).stdout
    assert told == f"facechain, version {facechain.__version__}\n"
