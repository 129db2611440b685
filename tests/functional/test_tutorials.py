"""The README and the tutorials work as they are written, in a real shell, and print what they show.

How a page is read:

- A `sh` block is typed into the shell. If "In a second terminal" (or a third) introduces it, it keeps running.
- The `text` block after it has lines that the commands must print, in that order. `…` stands for any text.
- The exit code is 0, unless the page names another one before the next `sh` block.
- A command with `…` in it is copied from the output of an earlier command.
- `LINK` stands for the first link to a batch that a command printed.
- A `python` block is saved under the name in its first line.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from huggingface_hub import try_to_load_from_cache
from PIL import Image

from facechain.cli.testnet.control_nodes import TrialNetwork
from facechain.media.anonymization.detection import yunet
from support.deadline import wait_until
from support.photographs import YUNET, file_of, scene
from support.warm_start import warm_facechain

ROOT = Path(__file__).parents[2]
TUTORIALS = ROOT / "docs" / "tutorials"
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ANY_TEXT = r"(?:.|\n(?=  ))*?"
"""What `…` stands for. A wrapped line continues with an indent."""
PHOTOS = os.environ.get("FACECHAIN_TEST_PHOTOS", "")
OWN_HOST = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child")
"""A shell that starts like this has ports of its own, and takes all its processes with it when it ends."""


@dataclass
class Step:
    commands: str
    keeps_running: bool = False
    shown: str = ""
    exit_code: int = 0


def steps_of(name: str, folder: Path = TUTORIALS) -> list[Step]:
    parts = BLOCK.split((folder / f"{name}.md").read_text("utf-8"))
    steps: list[Step] = []
    for before, language, block, after in zip(
        parts[:-1:3], parts[1::3], parts[2::3], parts[3::3], strict=True
    ):
        if language == "sh":
            steps.append(Step(block, keeps_running=bool(re.search(r"In a (second|third) terminal", before))))
        elif language == "python":
            steps.append(Step(f"cat > {block.split()[1]} <<'END'\n{block}END\n"))
        else:
            assert (language, steps[-1].shown) == ("text", ""), f"this block would not be tested:\n{block}"
            steps[-1].shown = block
        if named := re.search(r"exit\scode\s(?:is\s)?(\d+)", after):
            steps[-1].exit_code = int(named[1])
    return steps


def shell_steps_of(guide: str) -> list[Step]:
    """Return the steps of a guide, whose Python blocks are illustrations and not steps."""
    return [step for step in steps_of(guide, ROOT / "docs") if not step.commands.startswith("cat > ")]


def find(lines: str, output: str) -> re.Match[str] | None:
    """Find the lines in the output. Spaces and line breaks may differ, because they depend on the terminal."""
    patterns = (
        "^ *" + ANY_TEXT.join(r"\s+".join(map(re.escape, part.split())) for part in line.split("…")) + " *$"
        for line in lines.splitlines()
        if line.strip()
    )
    return re.search(r"(?s:.*?)".join(patterns), output, re.MULTILINE)


class Terminal:
    def __init__(self, shell: subprocess.Popen[str], logs: Path) -> None:
        self.shell, self.logs, self.printed, self.count = shell, logs, "", 0
        self.type("trap 'code=$?' ERR")

    def type(self, line: str) -> None:
        print(line, file=self.shell.stdin, flush=True)

    def follow(self, step: Step) -> str:
        """Run a step, check it, and return its output."""
        commands = step.commands
        if "…" in commands:
            copied = find(commands, self.printed)
            assert copied, f"no command printed {commands}"
            commands = f"{copied[0]}\n"
        if "LINK" in commands:
            link = re.search(r"^link\s+(\S+)$", self.printed, re.MULTILINE)
            assert link, "no command printed a link"
            commands = commands.replace("LINK", link[1])
        self.count += 1
        log = self.logs / f"{self.count}.txt"
        log.touch()
        ending = "&" if step.keeps_running else ";"
        self.type(f"code=0; {{ {commands}}} >'{log}' 2>&1 </dev/null {ending} echo $code")
        exit_code = int(self.shell.stdout.readline())
        if step.keeps_running:
            shown = f"{step.shown!r} in {log}"
            wait_until(lambda: find(step.shown, log.read_text("utf-8")), seconds=20, what=shown)
        output = log.read_text("utf-8")
        assert exit_code == step.exit_code, f"$ {commands}{output}"
        assert find(step.shown, output), f"$ {commands}{output}\nThe page shows:\n{step.shown}"
        self.printed += output
        return output


@contextmanager
def terminal(home: Path, *prefix: str, is_warm: bool = False) -> Iterator[Terminal]:
    """Open a shell for a user who has only installed facechain. Whatever it starts is ended afterwards.

    With `is_warm`, the command has its imports done already.
    """
    programs = (warm_facechain() if is_warm else Path(sys.executable)).parent
    (home / "logs").mkdir()
    environment = os.environ | {
        "HOME": str(home),
        "XDG_DATA_HOME": str(home / "data"),
        "HF_HUB_CACHE": str(home / "hub"),
        "HF_HUB_OFFLINE": "1",
        "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
        "no_proxy": "127.0.0.1",
    }
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with subprocess.Popen(
        [*prefix, "bash"], cwd=home, env=environment, start_new_session=True, **pipes
    ) as shell:
        try:
            yield Terminal(shell, home / "logs")
        finally:
            os.killpg(shell.pid, signal.SIGKILL)
            if (home / "data/facechain-testnet/testnet.json").exists():
                TrialNetwork.open(home / "data/facechain-testnet").take_down()


def provide_detector(cache: Path) -> bool:
    """Put YuNet where the command would download it to, if this machine has the file."""
    file = YUNET or try_to_load_from_cache(yunet.REPOSITORY, yunet.FILE)
    if not isinstance(file, str):
        return False
    repository, commit = cache / f"models--{yunet.REPOSITORY.replace('/', '--')}", "0" * 40
    (repository / "snapshots" / commit).mkdir(parents=True)
    shutil.copy(file, repository / "snapshots" / commit / yunet.FILE)
    (repository / "refs").mkdir()
    (repository / "refs/main").write_text(commit)
    return True


def checkpoint_finding(reader: Terminal) -> dict[str, str]:
    findings = json.loads(reader.follow(Step("facechain doctor --data-dir alice --json\n")))
    return next(finding for finding in findings if finding["name"] == "checkpoint")


@pytest.mark.netns
def test_network(tmp_path: Path) -> None:
    """Besides the page's steps: a reader who leaves out the checkpoint is told what is missing."""
    steps = [Step("ip link set lo up\n"), *steps_of("first-network")]
    (checkpoint,) = (place for place, step in enumerate(steps) if "checkpoint create" in step.commands)
    save_proof, verify = (
        next(step.commands for step in steps if step.commands.startswith(f"facechain {command}"))
        for command in ("audit", "verify")
    )
    with terminal(tmp_path, *OWN_HOST) as reader:
        for step in steps[:checkpoint]:
            reader.follow(step)
        assert "checkpoint create" in reader.follow(Step(save_proof))
        reader.follow(Step(f"{verify}rm -r image.fcproof carol\n", exit_code=8))
        assert "checkpoint witness" in checkpoint_finding(reader)["cure"]
        reader.follow(steps[checkpoint])
        assert checkpoint_finding(reader)["state"] == "good"
        for step in steps[checkpoint + 1 :]:
            assert "checkpoint create" not in reader.follow(step)


def test_mark(tmp_path: Path) -> None:
    with terminal(tmp_path, is_warm=True) as reader:
        for step in steps_of("mark"):
            reader.follow(step)


def test_produce(tmp_path: Path) -> None:
    with terminal(tmp_path, is_warm=True) as reader:
        for step in shell_steps_of("producer"):
            reader.follow(step)


@pytest.mark.skipif(
    not (PHOTOS and YUNET), reason="FACECHAIN_TEST_PHOTOS and FACECHAIN_TEST_YUNET are not both set"
)
@pytest.mark.timeout(3600)
def test_produce_from_own_photographs(tmp_path: Path) -> None:
    provide_detector(tmp_path / "hub")
    with terminal(tmp_path) as reader:
        reader.follow(Step(f"ln -s '{Path(PHOTOS).resolve()}' photos\n"))
        start_network = shell_steps_of("producer")[:2]
        for step in (*start_network, *shell_steps_of("training-privacy")):
            reader.follow(step)


def test_anonymize(tmp_path: Path) -> None:
    """The reader's photograph is a generated face. Without the detector, `anonymize` gets `--aligned`."""
    has_detector = provide_detector(tmp_path / "hub")
    with terminal(tmp_path, is_warm=True) as reader:
        reader.follow(Step("facechain generate --count 1 --first 5 --seed tutorial --out faces\n"))
        (tmp_path / "photos").mkdir()
        with Image.open(tmp_path / "faces/00000005.png") as face:
            face.resize((96, 96)).save(tmp_path / "photos/party.jpg")
        for step in shell_steps_of("anonymize"):
            if not has_detector:
                step.commands = step.commands.replace("facechain anonymize", "facechain anonymize --aligned")
            reader.follow(step)
    assert (tmp_path / "public/contact-sheet.html").exists()


def test_readme(tmp_path: Path) -> None:
    """The reader brings the images that the page asks for. Without the detector, `anonymize` gets `--aligned`."""
    has_detector = provide_detector(tmp_path / "hub")
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos/party.jpg").write_bytes(file_of(scene(256, 256), "JPEG"))
    (tmp_path / "outputs").mkdir()
    (tmp_path / "outputs/image.png").write_bytes(file_of(scene(512, 512), "PNG"))
    with terminal(tmp_path) as reader:
        for step in steps_of("README", ROOT):
            if not has_detector:
                step.commands = step.commands.replace("facechain anonymize", "facechain anonymize --aligned")
            reader.follow(step)
    assert (tmp_path / "public/contact-sheet.html").exists()
    assert (tmp_path / "marked/image.png").exists()
    assert not (tmp_path / "data/facechain-testnet").exists()


def test_a_line_that_was_not_printed_is_noticed() -> None:
    output = "height   15, as far as\nthe network\npeers    1\n"
    assert find("height …, as far as the network\npeers 1\n", output)
    assert not find("peers 2\n", output)
    assert not find("height 1\n", output)
    assert not find("peers 1\nheight …\n", output)
