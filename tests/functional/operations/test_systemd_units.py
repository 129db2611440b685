"""The commands of the units in docker/ run with what systemd gives them: variables, a credential, a socket and a journal."""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
from contextlib import contextmanager, redirect_stderr
from pathlib import Path
from urllib.request import urlopen

import pytest

from facechain.cli import next_steps
from facechain.cli.common.output import say, say_error, say_warning
from facechain.cli.main import run
from facechain.cli.testnet.process import clean_environment
from facechain.client.base.connection_errors import START_THE_NODE
from facechain.client.base.errors import UnreachableError
from support.commands import failure, output
from support.deadline import wait_until
from support.manual import shell_steps_of
from support.node_processes import ANY_PORT, START_SECONDS, WarmNodeProcess
from support.ports import free_ports
from support.stored_chain import fill_store
from support.submitting import images
from support.warm_start import warm_facechain

DOCKER = Path(__file__).parents[3] / "docker"
SERVICES = ("facechain", "facechain-witness", "facechain-producer")
PASSPHRASE = "open sesame\n"


class Unit:
    """A shipped unit, for which the folder `root` stands for /var/lib and /run/credentials."""

    def __init__(self, name, root):
        self.credentials, self.journal = root / f"{name}.service", root / f"{name}.journal"
        self.text = (DOCKER / f"{name}.service").read_text().replace("$$", "$")
        places = {
            "%S": root,
            "%C": root,
            "%d": self.credentials,
            "/usr/local/bin/facechain": warm_facechain(),
        }
        for word, place in places.items():
            self.text = self.text.replace(word, str(place))
        self.variables = clean_environment() | {
            "FACECHAIN_NODE_API": ANY_PORT,
            "FACECHAIN_NODE_LISTEN": ANY_PORT,
            "FACECHAIN_API": f"http://127.0.0.1:{free_ports(1)[0]}",
            "CREDENTIALS_DIRECTORY": str(self.credentials),
        }
        self.variables |= dict(pair.split("=") for line in self["Environment"] for pair in line.split())

    def __getitem__(self, setting):
        return re.findall(rf"^{setting}=(.*)$", self.text, re.MULTILINE)

    @contextmanager
    def started(self, passphrase):
        name, default = self["SetCredential"][0].split(":")
        self.credentials.mkdir(exist_ok=True)
        (self.credentials / name).write_text(default if passphrase is None else passphrase)
        command = shlex.split(self["ExecStart"][0].replace("--key faces", "--count 1"))
        with self.journal.open("w") as journal:
            found = self.journal.stat()
            variables = {"JOURNAL_STREAM": f"{found.st_dev}:{found.st_ino}"} | self.variables
            with subprocess.Popen(
                command, env=variables, stdin=subprocess.DEVNULL, stderr=journal
            ) as process:
                try:
                    yield process
                finally:
                    process.terminate()

    def last_words(self, passphrase):
        with self.started(passphrase) as process:
            assert str(process.wait(START_SECONDS)) in self["RestartPreventExitStatus"][0].split()
        return self.journal.read_text().splitlines()[-2:]


@pytest.fixture(scope="module")
def created(tmp_path_factory):
    folder = tmp_path_factory.mktemp("created")
    (folder / "passphrase").write_text(PASSPHRASE)
    there = ("--data-dir", str(folder / "facechain"), "--passphrase-file", str(folder / "passphrase"))
    assert run(["network", "init", "--name", "Lab", "--single-server", "--preset", "test", *there]) == 0
    return folder


@pytest.fixture
def root(created, tmp_path):
    return shutil.copytree(created, tmp_path / "lib")


@pytest.mark.parametrize("name", SERVICES)
def test_a_unit_reports_that_it_is_ready(name, root):
    unit = Unit(name, root)
    assert unit["Type"] == ["notify"]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("")  # Linux chooses a free abstract name
        manager.settimeout(START_SECONDS)
        unit.variables["NOTIFY_SOCKET"] = f"@{manager.getsockname()[1:].decode()}"
        with unit.started(PASSPHRASE):
            assert manager.recv(100) == b"READY=1"
            if name == "facechain":
                api = json.loads((root / "facechain/node.json").read_text())["api"]
                with urlopen(f"http://{api}/healthz") as answer:
                    assert answer.status == 200
            line = r"(?m)^<4>\S+ waiting\b" if name == "facechain-producer" else r"(?m)^<6>"
            wait_until(lambda: re.search(line, unit.journal.read_text()), seconds=START_SECONDS, what=line)


@pytest.mark.parametrize("name", SERVICES)
@pytest.mark.parametrize(
    "passphrase, fault", [("open sesane\n", "wrong"), ("\n", "wrong"), (None, "missing")]
)
def test_a_unit_without_its_passphrase_gives_up_and_names_the_file(name, root, passphrase, fault):
    unit = Unit(name, root)
    error, step = unit.last_words(passphrase)
    assert re.match(f"<3>error: .*{fault}", error)
    assert unit["LoadCredential"][0].split(":")[1] in error.split()
    assert re.fullmatch(f"<3>next: .*`systemctl restart {name}.service`", step)


def test_a_unit_of_an_earlier_release_gives_up_too(root):
    unit = Unit("facechain", root)
    del unit.variables["FACECHAIN_PASSPHRASE_ORIGINAL"]
    unit.variables["JOURNAL_STREAM"] = "1:1"  # as if its output were redirected
    assert re.match("error: .*usually /etc/facechain/passphrase", unit.last_words("wrong")[0])


def test_outside_a_unit_a_wrong_passphrase_file_keeps_exit_code_5(root, capsys):
    (root / "passphrase").write_text("wrong")
    there = ("--data-dir", str(root / "facechain"), "--passphrase-file", str(root / "passphrase"))
    code, message = failure(capsys, "node", "start", "--api", ANY_PORT, "--listen", ANY_PORT, *there)
    assert (code, f"'publisher' in {root / 'passphrase'};" in message) == (5, True)


def test_a_commands_messages_have_their_priority(tmp_path, monkeypatch):
    with (tmp_path / "journal").open("w") as journal, redirect_stderr(journal):
        found = os.fstat(journal.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{found.st_dev}:{found.st_ino}")
        say_error("a")
        say_warning("b")
        say("note: c")
    assert (tmp_path / "journal").read_text() == "<3>error: a\n<4>warning: b\n<6>note: c\n"


def test_the_advice_for_a_stopped_service_is_systemctl(root, monkeypatch):
    (root / "link").symlink_to(root / "facechain")
    monkeypatch.delenv("FACECHAIN_API", raising=False)
    monkeypatch.setattr(next_steps, "SERVICE_DATA_DIR", root / "facechain")
    error = UnreachableError("no node answers", advice=START_THE_NODE)
    for unit, step in (
        (root / "none", "facechain node start"),
        (DOCKER / "facechain.service", "systemctl start"),
    ):
        monkeypatch.setattr(next_steps, "SERVICE_UNIT", unit)
        assert step in next_steps.fitted_step(error, ["submit", "--data-dir", str(root / "link")])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act for another user")
def test_roots_killed_node_leaves_only_files_of_the_service(root, capsys):
    data, secret = root / "facechain", ("--passphrase-file", str(root / "passphrase"))
    (data / "output.log").touch()
    subprocess.run(["chown", "-R", "10001:10001", data], check=True)
    with WarmNodeProcess(data, data / "genesis.json", *secret) as node:
        there = ("--data-dir", str(data), "--api", node.api, *secret)
        output(capsys, "submit", "--batch", str(images(root / "faces", 2)), "--wait", "final", *there)
    assert any((data / "objects").iterdir())
    assert [path for path in data.rglob("*") if path.lstat().st_uid == 0] == []


def back_up(root, unit=None):
    """Run the steps of the backup's unit until one fails. Return whether none did, and the folders that are left."""
    unit, folder = unit or Unit("facechain-backup", root), root / "backups"
    folder.mkdir(exist_ok=True)
    codes = (subprocess.call(shlex.split(step), cwd=folder, env=unit.variables) for step in unit["ExecStart"])
    return not any(codes), {path.name: (path / "api-token").read_text() for path in folder.glob("[lp]*")}


def test_the_nightly_backup_keeps_two_copies_and_never_loses_the_latest(tmp_path):
    data = tmp_path / "facechain"
    fill_store(data / "store")
    for day in ("Monday", "Tuesday", "Wednesday"):
        (data / "api-token").write_text(day)
        result = back_up(tmp_path)
    assert result == (True, {"previous": "Tuesday", "latest": "Wednesday"})

    (data / "api-token").write_text("Thursday")
    without_room = Unit("facechain-backup", tmp_path)
    without_room.text = without_room.text.replace("-lt 1024", f"-lt {2**50}")
    assert back_up(tmp_path, without_room) == (False, {"latest": "Wednesday"})
    assert not (tmp_path / "backups/new").exists()

    (tmp_path / "backups/latest").rename(tmp_path / "backups/previous")  # as if stopped between the renames
    shutil.rmtree(data / "store")
    assert back_up(tmp_path) == (False, {"previous": "Wednesday"})


def test_the_manuals_backup_works_again_on_the_same_day(tmp_path):
    fill_store(tmp_path / "facechain/store")
    (step,) = (step for step in shell_steps_of("recovery") if "db backup" in step.commands)
    variables = Unit("facechain-backup", tmp_path).variables | {"HOME": str(tmp_path)}
    for time in ("10:00:00", "10:00:01"):
        shell = f'PATH={warm_facechain().parent}:$PATH; date() {{ command date -d {time} "$@"; }}\n'
        subprocess.run(["bash", "-ec", shell + step.commands], env=variables, check=True)
    assert len(list(tmp_path.glob("backup-*"))) == 2
