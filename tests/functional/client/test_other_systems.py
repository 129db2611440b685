"""Commands on imitations of macOS and Windows, in which Python lacks the calls that it lacks there."""

import json
import os
import signal
import subprocess
import sys
import zipfile
from pathlib import Path

import psutil
import pytest

from facechain.cli.main import COMMANDS, ON_WINDOWS
from facechain.cli.testnet.process import IMPORT_ROOT
from support.chain import SUBMITTER
from support.commands import joined, output
from support.faces import made_faces, write_folder
from support.folder_trees import image as image_file
from support.folder_trees import read_tree, write_tree
from support.portrait import portrait_file
from support.portrait_batches import checkpoint, register
from support.submitting import submit

IMITATION = Path(__file__).parents[2] / "support" / "other_systems"
COMMANDS_IN_TURN = """
import json, sys
from facechain.cli.main import main

codes = []
for sys.argv[1:] in json.loads(sys.argv[1]):
    try:
        main()
    except SystemExit as end:
        codes.append(int(end.code))
print(codes)
"""


def start_on(system, program, *arguments):
    variables = {
        "IMITATED_SYSTEM": system,
        "PYTHONPATH": os.pathsep.join((str(IMITATION), IMPORT_ROOT)),
        "PYTHONWARNDEFAULTENCODING": "1" if system == "windows" else "",
    }
    return subprocess.Popen(
        [sys.executable, "-c", program, *map(str, arguments)],
        env=os.environ | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
    )


def python_on(system, program, *arguments):
    with start_on(system, program, *arguments) as process:
        out, err = process.communicate()
    assert (process.returncode, "sitecustomize" in err) == (0, False), err
    return out, err


def run_on(system, *commands, code=0):
    """Run commands one after another in one process, check their exit codes, and return stdout and stderr."""
    out, err = python_on(system, COMMANDS_IN_TURN, json.dumps(commands, default=str))
    assert json.loads(out.splitlines()[-1]) == [code] * len(commands), err
    return out, err


def test_windows_marks_reads_detects_audits_and_verifies(image_node, data_dir, tmp_path, capsys) -> None:
    marked, proof = tmp_path / "marked", tmp_path / "a.fcproof"
    with zipfile.ZipFile(tmp_path / "images.zip", "w") as archive:
        archive.writestr("C:猫.png", portrait_file(1))
    run_on("windows", ["certificate", "new", "Łódź Lab"])
    for path in (data_dir / "certificate").iterdir():
        path.chmod(0o666)  # as Windows reports every file
    mark = [
        "mark",
        tmp_path / "images.zip",
        "--out",
        marked,
        "--watermark",
        "--author",
        SUBMITTER.public.hex(),
    ]
    run_on("windows", mark, mark)
    (image,) = marked.glob("*.png")
    assert (image.name, list(marked.glob(".*"))) == ("C_猫.png", [])
    output(capsys, *submit(marked, "--wait", "1"))
    output(capsys, "headers", "sync", "--out", str(tmp_path / "headers"))
    out, _ = run_on(
        "windows",
        ["read", image],
        ["detect", image, "--verbose"],
        ["audit", image, "--proof", proof],
        ["verify", image, proof, "--headers", tmp_path / "headers"],
    )
    assert "Łódź Lab" in out


def test_windows_fetches_proves_and_generates_portraits(image_node, data_dir, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    batch = register(image_node, Path("batch"), 2)
    checkpoint(image_node)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "recipient"))
    link = f"{image_node.url}/statement/{batch.group.hex()}?network={image_node.genesis.network_id.hex()}"
    out, err = run_on(
        "windows",
        ["list"],
        ["fetch", f"'{link}'", "--out", "my faces"],  # as cmd.exe passes on a link from an older node's page
        ["fetch", "--from", "my faces/batch.fcproof", "--out", "again"],
        ["verify", "again", "--regenerate", "--exact"],
        ["generate", "--generator", "portraits", "--count", "1", "--out", "more"],
        ["doctor"],
    )
    assert 'facechain fetch "http' in err
    assert 'facechain audit "my faces" --regenerate' in out


def test_windows_fetches_the_names_that_it_allows_and_lists_the_others(image_node, tmp_path, capsys) -> None:
    allowed = {"Zoë/猫 & 100%.png": image_file(1), "README.md": b"\r\n\n\x1a", "large": bytes(5 * 2**20)}
    others = {"why?/1.png": image_file(2), "nul.png": image_file(3), "x" * 250 + "/1.png": image_file(4)}
    others |= dict.fromkeys(("README.md:stream", "README.md.", "CONOUT$"), b"text")
    ours, theirs = write_tree(tmp_path / "ours", allowed | others), tmp_path / "theirs"
    link = output(capsys, *submit(ours, "--publish-folder", "--wait", "1", "--yes"))["link"]
    checkpoint(image_node)
    fetch = ["fetch", link, "--out", theirs]
    out, _ = run_on("windows", [*fetch, "--json"], fetch, ["verify", theirs], code=1)
    assert json.JSONDecoder().raw_decode(out)[0]["unsupported_paths"].keys() == others.keys()
    assert "INCOMPLETE: 1 of 4" in out
    assert read_tree(theirs) == allowed
    run_on("windows", ["verify", theirs, "--subset"])


def test_windows_anonymises_and_ends_a_review_on_ctrl_c(data_dir, tmp_path) -> None:
    pytest.importorskip("onnxruntime")
    write_folder(made_faces(people=2, per_person=1), tmp_path / "crops")
    command = ["anonymize", tmp_path / "crops", "--out", tmp_path / "crops" / "out", "--aligned"]
    commands = json.dumps([command, [*command, "--review"]], default=str)
    with start_on("windows", COMMANDS_IN_TURN, commands) as process:
        if any("Each decision is saved" in line for line in process.stderr):
            process.send_signal(signal.SIGINT)
        out, err = process.communicate()
    assert out.splitlines()[-1] == "[0, 0]", err
    assert len(list((tmp_path / "crops" / "out").rglob("*.png"))) == 2


def test_on_windows_every_other_command_says_what_it_needs(data_dir) -> None:
    others = [name for name in COMMANDS if name not in ON_WINDOWS]
    _, err = run_on("windows", *([name, "-h"] for name in others), code=5)
    assert [line.partition(";")[0] for line in joined(err).splitlines()] == [
        f"error: 'facechain {name}' needs Linux or macOS" for name in others
    ]


def test_windows_locks_a_folder_and_removes_only_abandoned_temporary_files(tmp_path) -> None:
    program = """
import os, sys
from pathlib import Path
from facechain.media.errors import TargetExistsError
from facechain.system.files.atomic_write import write_atomically, write_file
from facechain.media.files.result_folder import ResultFolder
from facechain.system.command_lines import split_words

folder = Path(sys.argv[1])
with (folder / f".facechain-{'c' * 16}.tmp").open("rb"):
    write_file(folder / "a", b"\\r\\n\\x1a", modified_s=1_000, replace=False)
write_atomically(folder / "b", lambda path: path.write_bytes(b"x"))
print(split_words(r'"C:\\Program Files\\sign.exe" C:\\key.pem'))
with ResultFolder(folder).locked(wait=False):
    try:
        with ResultFolder(folder / ".." / folder.name).locked(wait=False):
            pass
    except TargetExistsError:
        print("taken", flush=True)
    if sys.argv[2] == "crash":
        os._exit(0)
"""
    abandoned, recent, held = (tmp_path / f".facechain-{letter * 16}.tmp" for letter in "abc")
    for path in (abandoned, recent, held):
        path.touch()
    for path in (abandoned, held):
        os.utime(path, (0, 0))
    for end in ("crash", "leave"):
        out, _ = python_on("windows", program, tmp_path, end)
        assert out.splitlines() == [str([r"C:\Program Files\sign.exe", r"C:\key.pem"]), "taken"]
        assert sorted(tmp_path.iterdir()) == [recent, held, tmp_path / "a", tmp_path / "b"]
        assert (tmp_path / "a").stat().st_mtime == 1_000
        (tmp_path / "a").unlink()


@pytest.mark.slow
def test_macos_starts_finds_and_stops_the_nodes_of_a_test_network(tmp_path) -> None:
    net = ("--dir", tmp_path / "net")
    try:
        _, err = run_on(
            "macos",
            ["testnet", "up", "--nodes", "2", "--keep", *net],
            ["node", "stop", "--data-dir", tmp_path / "net" / "node-1"],
            ["testnet", "kill", "node-2", *net],
        )
    finally:
        run_on("macos", ["testnet", "down", *net])
    assert "stopped" in err.lower()
    assert not [found for found in psutil.process_iter(["cmdline"]) if str(tmp_path) in str(found.info)]
