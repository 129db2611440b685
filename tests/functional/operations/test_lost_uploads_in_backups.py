"""A backup takes the uploads that the node has lost from the backup that it replaces, and says how to repair the node."""

import json
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.testnet.process import clean_environment
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.given_up import given_up_marker
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from support.commands import failure, joined, output
from support.deadline import wait_until
from support.folder_trees import image, read_tree, write_tree
from support.live_folders import paths_in
from support.node_processes import WarmNodeProcess, run_command
from support.warm_start import warm_facechain

UNIT = Path(__file__).parents[3] / "docker/facechain-backup.service"
IMAGE, TABLE = image(1), b"x,y\n1,2\n"
KEPT = {"a/1.png": IMAGE, "a/2.png": image(2), "points.csv": TABLE}
ERASED = {"b/3.png": image(3), "ages.csv": b"age\n30\n"}


@dataclass
class Server:
    """A stopped node with the set KEPT, and a backup from before it erased the set ERASED."""

    root: Path
    batch: bytes

    @property
    def data(self):
        return self.root / "data"

    @property
    def latest(self):
        return self.root / "backups/latest"

    def stored(self, content):
        return next((self.data / "objects").rglob(sha256(content).hex()))

    def back_up(self, capsys):
        """Make the backup `new` beside `latest`, and return the contents of its files."""
        out = self.root / "backups/new"
        output(capsys, "db", "backup", "--out", str(out), "--data-dir", str(self.data))
        return set(read_tree(out).values())

    def verify(self, capsys, name, *options, code=0):
        return output(capsys, "db", "verify", "--data-dir", str(self.root / name), *options, code=code)

    def night(self, steps=slice(None)):
        """Run the steps of the shipped unit until one fails, and return the last one's result."""
        text = UNIT.read_text().replace("$$", "$").replace("/usr/local/bin/facechain", str(warm_facechain()))
        variables = clean_environment() | {"FACECHAIN_DATA_DIR": str(self.data)}
        for step in re.findall("^ExecStart=(.*)", text, re.MULTILINE)[steps]:
            done = subprocess.run(
                shlex.split(step),
                cwd=self.latest.parent,
                env=variables,
                capture_output=True,
                text=True,
                check=False,
            )
            if done.returncode:
                break
        return done


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    root = tmp_path_factory.mktemp("server")
    data = root / "data"

    def command(*words):
        done = run_command(*map(str, words), "--data-dir", str(data), "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    command("network", "init", "--name", "Lab", "--single-server", "--preset", "test", "--no-passphrase")
    with WarmNodeProcess(data, data / "genesis.json") as node:
        there = ("--api", node.api, "--wait", "1")
        links = [
            command("submit", "--batch", write_tree(root / name, files), "--publish-folder", *there)["link"]
            for name, files in (("kept", KEPT), ("erased", ERASED))
        ]
        command("db", "backup", "--out", root / "backups/latest")
        command("erase", links[1], "--key", "publisher", *there)
        gone = {sha256(content).hex() for content in ERASED.values()}
        wait_until(
            lambda: gone.isdisjoint(path.name for path in paths_in(data, "objects/**/*")),
            seconds=20,
            what="the erased files are deleted",
        )
        assert node.end() == 0
    return Server(root, bytes.fromhex(re.search("statement/([0-9a-f]{64})", links[0])[1]))


@pytest.fixture
def server(original, tmp_path):
    return Server(shutil.copytree(original.root, tmp_path / "my server"), original.batch)


def test_the_timer_keeps_lost_uploads_and_fails_until_its_advice_is_followed(server, capsys):
    shutil.rmtree(server.data / "objects")
    for _ in range(2):
        done = server.night()
        assert done.returncode == 2
        assert "the node has lost 4 of its uploads" in done.stderr
    assert {path.name for path in server.latest.parent.iterdir()} == {"latest", "previous"}
    for backup in server.latest.parent.iterdir():
        contents = set(read_tree(backup).values())
        assert contents >= set(KEPT.values())
        assert contents.isdisjoint(ERASED.values())

    store = (server.data / "store/data.mdb").read_bytes()
    assert run(shlex.split(re.search("`facechain (db restore .*?)`", done.stderr)[1])) == 0
    assert (server.data / "store/data.mdb").read_bytes() == store
    assert set(read_tree(server.data / "objects").values()) >= set(KEPT.values())
    assert server.night().returncode == 0


def test_the_unit_of_release_0_9_0_succeeds_and_keeps_lost_uploads(server):
    server.stored(IMAGE).unlink()
    done = server.night(steps=slice(2))
    assert server.night(steps=slice(2, -1)).returncode == done.returncode == 0
    assert IMAGE in read_tree(server.latest).values()
    assert run(shlex.split(re.search("`facechain (db restore .*?)`", joined(done.stderr))[1])) == 0
    assert server.stored(IMAGE).read_bytes() == IMAGE


@pytest.mark.parametrize("fault", ["absent", "rotted"])
def test_the_timer_keeps_previous_while_it_has_the_only_copy(server, capsys, fault):
    aside = server.latest.rename(server.root / "aside")
    path = server.stored(IMAGE)
    if fault == "absent":
        path.unlink()
    server.back_up(capsys)
    (server.root / "backups/new").rename(server.latest)
    aside.rename(server.latest.with_name("previous"))
    if fault == "rotted":
        path.unlink()
        (server.latest / path.relative_to(server.data)).write_bytes(IMAGE[:-1] + b"?")
    assert "the node has lost 1 of its uploads" in server.night().stderr
    assert IMAGE in read_tree(server.latest).values()
    assert {path.name for path in server.latest.parent.iterdir()} == {"latest", "previous"}
    assert not (server.latest.with_name("previous") / "latest").exists()


def test_a_lost_upload_that_was_withdrawn_is_kept_but_not_reported(server, capsys):
    with WarmNodeProcess(server.data, server.data / "genesis.json") as node:
        there = ("--data-dir", str(server.data), "--api", node.api, "--wait", "1")
        done = run_command(
            "retract", server.batch.hex(), "--reason", "outdated", "--yes", "--key", "publisher", *there
        )
        assert done.returncode == 0, done.stderr
        assert node.end() == 0
    server.stored(IMAGE).unlink()
    assert IMAGE in server.back_up(capsys)
    assert server.verify(capsys, "backups/new", "--require-uploads")["missing_uploads"] == []


@pytest.mark.parametrize("content", [IMAGE, TABLE], ids=["image", "attachment"])
@pytest.mark.parametrize("name", ["latest", "previous"])
def test_a_damaged_upload_is_taken_from_the_earlier_backup(server, capsys, content, name):
    server.latest.rename(server.latest.with_name(name))
    path = server.stored(content)
    path.write_bytes(content[:-1] + b"?")
    assert content in server.back_up(capsys)
    report = server.verify(capsys, "backups/new")
    assert report["uploads_from_earlier_backup"] == [path.relative_to(server.data).as_posix()]
    assert report["missing_uploads"] == []


def test_an_image_that_the_node_has_set_aside_is_taken_until_it_is_deleted_there(server, capsys):
    server.stored(IMAGE).write_bytes(b"damaged")
    with WarmNodeProcess(server.data, server.data / "genesis.json") as node:
        aside = wait_until(lambda: list(server.data.glob("objects/damaged/*")), seconds=20, what="the survey")
        assert node.end() == 0
    assert IMAGE in server.back_up(capsys)
    shutil.rmtree(server.root / "backups/new")
    aside[0].unlink()
    assert IMAGE not in server.back_up(capsys)


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_damaged_list_of_uploads_gives_nothing_up(server, capsys, is_restarted):
    shutil.rmtree(server.data / "objects")
    (server.data / "uploads.sqlite").write_bytes(b"no database" * 100)
    if is_restarted:
        with WarmNodeProcess(server.data, server.data / "genesis.json") as node:
            assert node.end() == 0
        assert b"no database" not in (server.data / "uploads.sqlite").read_bytes()
    contents = server.back_up(capsys)
    assert contents >= set(KEPT.values())
    assert contents.isdisjoint(ERASED.values())


@pytest.mark.parametrize(
    "content, give_up",
    [
        (IMAGE, lambda server: (server.data / "uploads.sqlite").unlink()),
        (IMAGE, lambda server: hide(server.data / "hidden", sha256(IMAGE))),
        (IMAGE, lambda server: hide_statement(server.data / "hidden", server.batch)),
        (TABLE, lambda server: hide(server.data / "hidden", given_up_marker(server.batch))),
        (TABLE, lambda server: hide_statement(server.data / "hidden", server.batch)),
    ],
    ids=["list deleted", "image hidden", "batch hidden", "attachments given up", "attaching batch hidden"],
)
def test_an_upload_that_was_given_up_is_not_taken(server, capsys, content, give_up):
    server.stored(content).unlink()
    give_up(server)
    assert content not in server.back_up(capsys)
    assert server.verify(capsys, "backups/new", "--require-uploads")["missing_uploads"] == []


def test_verify_names_missing_uploads_and_fails_only_on_request(server, capsys):
    shutil.rmtree(server.latest)
    lost, damaged = (server.stored(content) for content in (IMAGE, TABLE))
    lost.unlink()
    names = [path.relative_to(server.data).as_posix() for path in (lost, damaged)]
    assert server.verify(capsys, "data")["missing_uploads"] == names[:1]
    damaged.write_bytes(b"damaged")
    server.back_up(capsys)
    before = read_tree(server.root / "backups/new")
    assert server.verify(capsys, "backups/new")["missing_uploads"] == names
    assert run(["db", "verify", "--data-dir", str(server.root / "backups/new"), "--require-uploads"]) == 2
    printed = capsys.readouterr()
    assert f"missing upload: {names[0]}" in printed.out
    assert "either; if another backup has" in joined(printed.err)
    assert read_tree(server.root / "backups/new").keys() == before.keys()


def test_a_damaged_file_of_the_earlier_backup_is_not_taken(server, capsys):
    path = server.stored(IMAGE)
    path.unlink()
    name = path.relative_to(server.data).as_posix()
    (server.latest / name).write_bytes(b"damaged")
    assert b"damaged" not in server.back_up(capsys)
    assert server.verify(capsys, "backups/new")["missing_uploads"] == [name]


def test_restoring_only_uploads_does_not_go_with_replacing_the_chain(server, capsys):
    restore = ("db", "restore", str(server.latest), "--data-dir", str(server.data), "--uploads-only")
    code, line = failure(capsys, *restore, "--replace")
    assert (code, "keeps the chain" in line) == (3, True)
