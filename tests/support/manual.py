"""Types the commands of a page of the manual into a real shell, and compares their output with the page.

How a page is read:

- A `sh` block is typed into the shell. If "In a second terminal" (or a third) introduces it, it keeps running.
- The `text` block after it has lines that the commands must print, in that order. `…` stands for any text.
- The exit code is 0, unless the page names another one before the next `sh` block.
- A command with `…` in it is copied from the output of an earlier command.
- `LINK` stands for the newest link to a batch when the page first uses it.
- A `python` block is saved under the name in its first line, if that is a comment. Otherwise it is run.
"""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from facechain.cli.testnet.control_nodes import TrialNetwork
from support.deadline import wait_until
from support.live_folders import paths_in
from support.warm_start import warm_facechain

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ANY_TEXT = r"(?:.|\n(?=  ))*?"
"""What `…` stands for. A wrapped line continues with an indent."""
OWN_HOST = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child")
"""A shell that starts like this has ports of its own, and takes all its processes with it when it ends."""
STILL_FETCHING = re.compile("is fetching them from its peers|have not arrived yet|are still being counted")
"""What `doctor` says while new files are on their way to a node."""


@dataclass
class Step:
    commands: str
    keeps_running: bool = False
    shown: str = ""
    exit_code: int = 0
    is_python: bool = False


def steps_of(name: str, folder: Path = DOCS, *, section: str = "") -> list[Step]:
    text = (folder / f"{name}.md").read_text("utf-8")
    if section:
        text = text.split(f"\n## {section}\n")[1].partition("\n## ")[0]
    parts = BLOCK.split(text)
    steps: list[Step] = []
    for before, language, block, after in zip(
        parts[:-1:3], parts[1::3], parts[2::3], parts[3::3], strict=True
    ):
        if language == "sh":
            steps.append(Step(block, keeps_running=bool(re.search(r"In a (second|third) terminal", before))))
        elif language == "python":
            program = f"cat > {block.split()[1]}" if block.startswith("# ") else "python -"
            steps.append(Step(f"{program} <<'END'\n{block}END\n", is_python=True))
        else:
            assert (language, steps[-1].shown) == ("text", ""), f"this block would not be tested:\n{block}"
            steps[-1].shown = block
        if named := re.search(r"exit\scode\s(?:is\s)?(\d+)", after.partition("\n#")[0]):
            steps[-1].exit_code = int(named[1])
    return steps


def shell_steps_of(guide: str, section: str = "") -> list[Step]:
    """Return the steps of a guide, whose Python blocks are illustrations and not steps."""
    return [step for step in steps_of(guide, section=section) if not step.is_python]


def line_pattern(line: str) -> str:
    """Return what matches one line of a page. Spaces and line breaks may differ, because they depend on the terminal."""
    parts = (r"\s+".join(map(re.escape, part.split())) for part in line.split("…"))
    return f"^ *{ANY_TEXT.join(parts)} *$"


def find(lines: str, output: str) -> re.Match[str] | None:
    """Find the lines in the output, in their order."""
    patterns = (line_pattern(line) for line in lines.splitlines() if line.strip() not in {"", "…"})
    return re.search(r"(?s:.*?)".join(patterns), output, re.MULTILINE)


class Terminal:
    def __init__(self, shell: subprocess.Popen[str], logs: Path) -> None:
        self.shell, self.logs, self.printed, self.count = shell, logs, "", 0
        self.link = ""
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
            links = re.findall(r"^link\s+(\S+)$", self.printed, re.MULTILINE)
            assert links, "no command printed a link"
            self.link = self.link or links[-1]
            commands = commands.replace("LINK", self.link)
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

    def doctor(self, data_dir: Path) -> dict[str, str]:
        """Run `doctor` on a data directory, which must have no problem. Return its warnings, by the check's name.

        Those about this machine's disk and limits are left out. New files reach the other nodes some seconds
        after their block, so this first waits for those that are on their way.
        """
        outputs: list[str] = []

        def has_finished_fetching() -> bool:
            outputs.append(self.follow(Step(f"facechain doctor --data-dir '{data_dir}' --json\n")))
            return not STILL_FETCHING.search(outputs[-1])

        try:
            wait_until(has_finished_fetching, seconds=15, what=f"all new files in {data_dir}")
        except AssertionError as error:
            error.add_note("".join(outputs[-1:]))
            raise
        rows = (row for row in json.loads(outputs[-1]) if row["name"] not in {"disk", "inodes", "open files"})
        return {row["name"]: row["found"] for row in rows if row["state"] != "good"}

    def warnings(self, home: Path) -> dict[str, dict[str, str]]:
        """Return the warnings of `doctor` for every data directory below `home` that has any. Backups are left out."""
        folders = {
            path.parent for mark in ("keys", "audits", "fetched") for path in paths_in(home, f"**/{mark}")
        }
        folders = {folder for folder in folders if folder.name != "objects"}
        found = {
            str(folder.relative_to(home)): self.doctor(folder)
            for folder in sorted(folders)
            if not (folder / "backup-contents.jsonl").exists()
        }
        assert found, f"there is no data directory in {home}"
        return {name: rows for name, rows in found.items() if rows}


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
