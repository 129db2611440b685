"""Final blocks are lost for good, and the operator runs the printed commands. Nodes and commands are real processes."""

import json
import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from facechain.cli.testnet.process import clean_environment
from facechain.client.marking.queue import queue_folder
from facechain.client.submitting.outbox.marking_queues import DATABASE
from support.deadline import wait_until
from support.node_processes import WarmNodeProcess
from support.ports import free_ports
from support.submitting import images
from support.warm_start import warm_facechain

GIVE_UP = "facechain db restore --abandon-final-blocks"
FAST = "--param spacing-ms=500 --param heartbeat-ms=400 --param pow-limit-bits=0x2000ffff"


class Machine:
    """A data directory, and the commands that run with it. They ask the node at `api`."""

    def __init__(self, name, api=None):
        self.root = Path(name).absolute()
        self.api = api or f"127.0.0.1:{free_ports(1)[0]}"

    def run(self, line, code=0):
        variables = {"FACECHAIN_DATA_DIR": str(self.root), "FACECHAIN_API": f"http://{self.api}"}
        variables |= {"FACECHAIN_NODE_API": self.api, "FACECHAIN_NODE_LISTEN": "127.0.0.1:0"}
        done = subprocess.run(
            [warm_facechain(), *shlex.split(line.removeprefix("facechain "))],
            env=clean_environment() | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == code, done.stdout
        return done.stdout

    @contextmanager
    def running(self, *options):
        with WarmNodeProcess(
            self.root, Path("lab/genesis.json").absolute(), "--api", self.api, *options
        ) as node:
            yield node
            assert node.end() == 0

    def status(self):
        return json.loads(self.run("node status --json"))

    def publish(self, name):
        """Register a new folder until it is final, and return its link."""
        images(Path(name), 1, start=len(name))
        return re.search(r"http\S+/statement/\S+", self.run(f"submit --batch {name} --wait final"))[0]

    def findings(self):
        """Return the advice for each finding that is not good, apart from those about this machine."""
        rows = json.loads(self.run("doctor --json"))
        skipped = {"disk", "inodes", "open files"}
        return {
            row["name"]: row["cure"] for row in rows if row["state"] != "good" and row["name"] not in skipped
        }

    def give_up(self, advice):
        """Run the advised command as it is printed, and then the one that it prints for a script."""
        before = self.records()
        refusal = self.run(command(advice, GIVE_UP), code=5)
        assert self.records() == before
        return refusal, self.run(command(refusal, GIVE_UP))

    def records(self):
        return {
            path: path.read_bytes()
            for name in ("final-block.json", "votes/**/*.jsonl")
            for path in self.root.glob(name)
        }

    @property
    def log(self):
        return (self.root / "node.log").read_text()


def command(text, start):
    """Return the only command in `text` that begins with `start`."""
    (found,) = {line for line in re.findall(r"`([^`]+)`", text) if line.startswith(start)}
    return found


def numbered(text):
    return re.findall(r"(?m)(?<=\s)\d\. (?:if|unless) .*$", text)


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A single server that has not started yet."""
    monkeypatch.chdir(tmp_path)
    lab = Machine("lab")
    lab.run(f"network init --name Lab --single-server --no-passphrase {FAST}")
    return lab


def test_a_restored_server_signs_nothing_until_it_gives_up_and_then_every_link_works(lab):
    with lab.running():
        lab.publish("a")
        lab.run("db backup --out backup")
        link = lab.publish("bb")
    restored = lab.run("db restore backup --replace --yes")
    plan = numbered(restored)
    assert (restored.count("lost final blocks"), len(plan)) == (1, 3)
    assert numbered(lab.run("doctor")) == plan

    images(Path("ccc"), 1, start=3)
    with lab.running():
        assert (numbered(lab.log), numbered(lab.run("doctor"))) == (plan, plan)
        assert [name for name, advice in lab.findings().items() if GIVE_UP in advice] == ["final blocks"]
        assert command(lab.run("node status"), GIVE_UP) == command(restored, GIVE_UP)
        status = lab.status()
        assert str(lab.root.parent) not in json.dumps(status)
        assert status["lost_final_blocks"]["cure"] == status["mining_waits"]["cure"]
        signed = set(lab.root.glob("outbox/**/*.statement"))
        assert "lost final blocks" in lab.run("submit --batch ccc", code=4)
        assert (len(signed) >= 2, set(lab.root.glob("outbox/**/*.statement"))) == (True, signed)
        for line in (
            "retract a/00000001.png --reason mistake --key publisher",
            "role quorum 1 --key admin",
            f"role approve {'ab' * 32} --key admin",
            f"view grant '{link}' admin --key publisher",
            "checkpoint create 1 --key admin",
        ):
            assert "repeat your command" in lab.run(line, code=4)
        assert lab.status()["mempool"] == status["mempool"]
        assert "is in use" in lab.run(command(restored, GIVE_UP), code=5)

    question, answer = lab.give_up(restored)
    assert re.search(r"abandons the final blocks up to \d+, and .* of key \w+ for block", question)
    assert "ABANDONED: " in answer
    with lab.running():
        lab.run(command(answer, "facechain submit --resume"))
        assert len(set(lab.root.glob("outbox/**/*.statement"))) > len(signed), "the waiting batch is sent too"
        lab.run("submit --batch ccc --wait final")
        Machine("reader").run(f"fetch '{link}' --out copy --api http://{lab.api}")
        assert lab.findings() == {}
        assert lab.run("node status").splitlines()[0].split() == ["node", f"http://{lab.api}"]
    assert lab.run(GIVE_UP).startswith("UNCHANGED: ")


def test_a_lost_store_is_given_up_only_as_far_as_no_backup_has_it(lab):
    with lab.running():
        lab.publish("a")
        lab.run("db backup --out old")
        lab.publish("bb")
        lab.run("db backup --out newer")
        lab.publish("ccc")
    store, before = lab.root / "store", lab.records()
    store.rename("disk")
    store.symlink_to("/unmounted/store")
    assert "mount its disk" in lab.run(f"{GIVE_UP} --yes", code=5)
    assert "mount its disk" in lab.run("doctor", code=2)
    store.unlink()

    advice, refusal = lab.findings()["final blocks"], lab.run(f"{GIVE_UP} --yes", code=5)
    assert advice.startswith("if the store's disk")
    assert (lab.records(), store.exists()) == (before, False)
    restore = command(refusal, "facechain db restore /")
    assert (restore, "/newer --replace" in restore) == (command(advice, "facechain db restore /"), True)
    lab.give_up(lab.run(restore))
    with lab.running():
        lab.run("submit --resume --wait final")
        assert lab.findings() == {}


def test_the_printed_first_step_brings_the_blocks_back_and_nothing_is_given_up(lab):
    second = Machine("second")
    with lab.running():
        lab.run("db backup --out backup")
        link = lab.publish("a")
    shutil.copytree(lab.root / "store", second.root / "store")
    advice = lab.run("db restore backup --replace --yes")
    with lab.running() as node, second.running() as peer:
        lab.run(command(advice, "facechain peers add").replace("HOST:PORT", peer.peer))
        node.wait_for(lambda status: not status.content["mining_waits"], seconds=60, what="the lost blocks")
        assert link in lab.run("submit --batch a --wait final")
    assert not (lab.root / "votes/abandoned").exists()


def test_one_step_brings_back_a_server_that_has_neither_store_nor_backup(lab):
    with lab.running():
        link = lab.publish("a")
    (lab.root / "store").rename("unreadable")
    advice = lab.run(command(lab.run("db verify", code=5), "facechain doctor"))
    assert "MINING_CATCH_UP" not in advice
    question, _ = lab.give_up(advice)
    assert ("mount it instead" in question, (lab.root / "store").exists()) == (True, False)
    with lab.running():
        assert link in lab.run("submit --resume --wait final")


def test_nothing_is_given_up_while_the_node_runs_on_a_renamed_store(lab):
    with lab.running():
        lab.publish("a")
        (lab.root / "store").rename("renamed")
        assert "still running" in lab.run(f"{GIVE_UP} --yes", code=5)
        Path("renamed").rename(lab.root / "store")
    assert not (lab.root / "votes/abandoned").exists()


def test_doctors_commands_about_bans_and_the_outbox_run_as_printed(lab):
    second = Machine("second")
    elsewhere = Machine("elsewhere", second.api)
    with second.running():
        second.run("peers ban 127.0.0.9")
        advice = second.findings()["peers"]
        assert "127.0.0.9" in elsewhere.run(command(advice, "facechain peers bans"))
        elsewhere.run(command(advice, "facechain peers unban").replace("PEER", "127.0.0.9"))
        assert "unban" not in second.findings()["peers"]
        queue = queue_folder(second.root, bytes(32)) / DATABASE
        queue.parent.mkdir(mode=0o700, parents=True)
        queue.write_text("no database")
        (second.root / "outbox").chmod(0o700)
        listing = command(second.findings()["outbox"], "facechain outbox list")
    assert str(queue.parent) in elsewhere.run(listing, code=5)


def test_a_witness_in_its_own_directory_is_healthy_and_is_released_by_asking_the_node(lab):
    with lab.running():
        lab.publish("a")
    witness, settings = Machine("witness", lab.api), lab.root / "config.toml"
    settings.write_text(re.sub(r"(?m)^witness_.*\n", "", settings.read_text()))
    (witness.root / "keys").mkdir(mode=0o700, parents=True)
    shutil.move(lab.root / "keys/admin.pem", witness.root / "keys")
    shutil.move(lab.root / "votes", witness.root)
    for name in ("genesis.json", "api-token"):
        shutil.copy2(lab.root / name, witness.root)
    (votes,) = witness.root.glob("votes/*.jsonl")
    kept_votes = votes.read_bytes()

    with lab.running() as node:
        kept = node.status().height
        lost = node.wait_for(lambda status: status.height > kept + 1, seconds=60, what="more blocks").height
        witness.run(f"checkpoint create {lost} --key admin --wait 1")
        assert (witness.findings(), f"http://{lab.api} is responding" in witness.run("doctor")) == ({}, True)
        assert witness.run(f"{GIVE_UP} --yes").startswith("UNCHANGED: ")
    lab.run(f"db rollback --to {kept} --refuse --force")
    before = witness.records()
    assert "nothing was changed" in witness.run(f"{GIVE_UP} --yes", code=4)
    assert (witness.records(), list(witness.findings())) == (before, ["node"])

    with lab.running() as node:
        node.wait_for(lambda status: status.height > lost, seconds=60, what="other blocks")
        vote = f"checkpoint create {lost} --key admin --wait 1"
        refusal = witness.run(vote, code=5)
        assert command(witness.findings()["votes"], GIVE_UP) == command(refusal, GIVE_UP)
        assert f"the node at http://{lab.api} " in witness.give_up(refusal)[0]
        assert (votes.read_bytes(), (witness.root / "store").exists()) == (kept_votes, False)
        witness.run(vote)
        assert witness.findings() == {}


def test_a_rebuilt_mirror_names_one_step_and_that_step_ends_its_wait(lab):
    mirror = Machine("mirror")
    with ExitStack() as stack:
        node = stack.enter_context(lab.running())
        lab.publish("a")
        lab.run("db backup --out backup")
        lab.publish("bb")
        lost = lab.status()["checkpoint"]["height"]
        stack.enter_context(mirror.running("--mirror", "--peers", node.peer))
        wait_until(
            lambda: (mirror.status()["data_sets"] or {}).get("whole") == 2, seconds=60, what="both sets"
        )
        wait_until(
            lambda: (mirror.status()["checkpoint"] or {}).get("height", 0) >= lost,
            seconds=60,
            what="the checkpoint",
        )
    lost = json.loads((mirror.root / "final-block.json").read_text())["height"]
    lab.give_up(lab.run("db restore backup --replace --yes"))
    mirror.run("db backup --out mirror-backup")  # it has the old blocks, which no node wants back
    (mirror.root / "store").rename(mirror.root / "old-store")
    uploads = sorted(mirror.root.glob("objects/??/*"))

    with lab.running() as node:
        node.wait_for(lambda status: status.height > lost, seconds=60, what="other blocks")
        with mirror.running("--peers", node.peer):
            wait_until(lambda: "in their place" in mirror.log, seconds=60, what="the diagnosis")
            step = mirror.findings()["final blocks"]
            assert (re.findall("`(.+?)`", step), step in mirror.log) == (
                [f"{GIVE_UP} --data-dir {mirror.root}"],
                True,
            )
            assert mirror.status()["syncing"], "a node that is behind deletes no upload"
        assert (len(uploads), sorted(mirror.root.glob("objects/??/*"))) == (2, uploads)
        mirror.give_up(step)
        with mirror.running("--peers", node.peer) as rebuilt:
            rebuilt.wait_for(lambda status: not status.syncing, seconds=60, what="the end of the wait")
            assert "final blocks" not in mirror.findings()


@pytest.mark.parametrize(
    "line, code", [("db restore", 3), (f"{GIVE_UP} --replace", 3), (f"{GIVE_UP} --yes", 5)]
)
def test_a_directory_without_node_or_votes_stays_empty(tmp_path, line, code):
    Machine(tmp_path / "unmounted").run(line, code)
    assert list(tmp_path.iterdir()) == []
