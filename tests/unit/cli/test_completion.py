"""In real shells, Tab completes a file wherever one can be given."""

import fcntl
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import termios
from pathlib import Path

import pytest

from facechain.cli.main import run

SHELLS = {
    "bash": (["--norc", "-i"], ""),
    "zsh": (["-f", "-i"], "autoload compinit; compinit -u -D; "),
    "fish": (["--no-config", "-i"], "set fish_autosuggestion_enabled 0; "),
}
COMPLETED = {
    "audit sam": "sample.png",
    "retract sample.png --key gen": "genesis.json",
    "list --data-dir=ava": "avatars",
    "list --data-dir=~/ava": "avatars",
    "list --data-dir ava": "avatars",
    "network upgr": "upgrade",
    "fetch --trust-network=~/gen": "genesis.json",
}
SILENCE_SECONDS = 30


@pytest.mark.slow
@pytest.mark.parametrize("shell", SHELLS)
def test_tab_completes_files(shell, tmp_path, capsys):
    if (program := shutil.which(shell)) is None:
        pytest.skip(f"{shell} is not installed")
    assert run(["completion", shell]) == 0
    (tmp_path / "script").write_text(capsys.readouterr().out)
    (tmp_path / "avatars").mkdir()
    for name in ("sample.png", "genesis.json"):
        (tmp_path / name).touch()
    options, prelude = SHELLS[shell]
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    terminal, own_end = pty.openpty()
    with subprocess.Popen(
        [program, *options],
        stdin=own_end,
        stdout=own_end,
        stderr=own_end,
        cwd=tmp_path,
        env=os.environ | {"HOME": str(tmp_path), "PATH": path, "TERM": "dumb", "EDITOR": "", "VISUAL": ""},
        start_new_session=True,
        preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),  # noqa: PLW1509 - fish needs a controlling terminal
    ) as process:
        try:
            echoed(terminal, f"{prelude}source ./script; echo LINE ready END\n")
            for typed, name in COMPLETED.items():
                assert name in echoed(terminal, f"facechain {typed}\t\x01echo LINE \x05 END\n").split()[-1]
        finally:
            process.send_signal(signal.SIGKILL)
            os.close(terminal)
            os.close(own_end)


def echoed(terminal, keys):
    """Type `keys`, and return what the shell then prints between LINE and END."""
    os.write(terminal, keys.encode())
    shown = ""
    while not (found := re.search(r"[\r\n]LINE ([^\r\n]*) END\r\n", shown)):
        assert select.select([terminal], [], [], SILENCE_SECONDS)[0], shown
        shown += os.read(terminal, 65536).decode(errors="replace")
    return found[1]
