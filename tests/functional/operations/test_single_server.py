"""`network init --single-server`, and the node that then mines, witnesses and names its publisher by itself."""

import json
import re
import shlex
import socket
from contextlib import AsyncExitStack, aclosing
from pathlib import Path
from urllib.request import urlopen

import pytest

from facechain.cli.common import key_files_and_passphrases
from facechain.cli.common.key_files_and_passphrases import Passphrases, open_key
from facechain.cli.main import run
from facechain.client.base.errors import ClientError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_url import is_local_link
from facechain.consensus.enums_and_permissions import Role
from facechain.node.api.base import events
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.config import load_config
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.store.instance_lock import InstanceLock
from facechain.system.data_dir import DataDir
from support.commands import failure, output
from support.deadline import wait_until
from support.node_processes import WarmNodeProcess, error_line, run_command
from support.submitting import images

INIT = ("network", "init", "--name", "Example Lab", "--single-server")
CHEAP_BLOCKS = ("--param", "pow-limit-bits=0x1f100000")
"""Everything else is the standard preset, so the next empty block is a minute away."""
SECONDS = 40.0


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "lab"))
    return tmp_path / "lab"


def files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def node_of(lab, *options):
    return WarmNodeProcess(lab, lab / "genesis.json", *options)


def publish(capsys, monkeypatch, node, count):
    """Register images until they are final, and return the author's name that an audit shows."""
    monkeypatch.setenv("FACECHAIN_API", node.api)
    folder = images(Path(f"images-{count}"), count)
    waiting = ("--wait", "final", "--timeout", str(SECONDS))
    output(capsys, "submit", "--batch", str(folder), "--title", f"Set {count}", *waiting)
    return output(capsys, "audit", str(max(folder.glob("*.png"))))["claims"][0]["story"]["author_name"]


def test_init_writes_two_keys_the_genesis_and_the_settings(lab, tmp_path, capsys):
    (tmp_path / "secret").write_text("open sesame\n")
    assert run([*INIT, "--public-url", "https://faces.example.org/", "--passphrase-file", "secret"]) == 0
    said = capsys.readouterr().err.splitlines()
    assert "offline" in said[0]
    assert "controls the whole network" in said[1]
    assert shlex.split(said[2])[2:] == ["facechain", "node", "start", "--passphrase-file", "secret"]
    genesis, config = read_genesis(lab / "genesis.json"), load_config(overrides={"data_dir": str(lab)})
    admin, publisher = (Keystore(lab / "keys").info(name) for name in (config.witness_key, config.mining_key))
    assert admin.public != publisher.public
    assert (admin.encrypted, publisher.encrypted) == (True, True)
    assert genesis.administrators == (admin.public,)
    assert [(grant.role, grant.subject) for grant in genesis.grants] == [(Role.PRODUCER, publisher.public)]
    assert (genesis.version, genesis.params.spacing_ms) == (3, 60_000)
    assert (config.mine, config.link_address) == (True, "https://faces.example.org")


@pytest.mark.parametrize(
    "name", ["genesis.json", "config.toml", "keys/admin.pem", "keys/publisher.pem", "store/data.mdb"]
)
def test_init_replaces_nothing(lab, capsys, name):
    (lab / name).parent.mkdir(parents=True)
    (lab / name).write_text("mine")
    code, line = failure(capsys, *INIT, "--no-passphrase")
    assert (code, f"{lab / name} already exists" in line) == (5, True)
    assert files(lab) == {lab / name: b"mine"}


@pytest.mark.parametrize(
    "options, cause",
    [
        ((), "passphrase for key admin and key publisher"),
        (("--no-passphrase", "--public-url", "faces.example.org"), "--public-url must be a URL"),
        (("--no-passphrase", "--name", "Lab; faces"), "--name is also the author's name"),
        (("--no-passphrase", "--param", "quorum=2"), "quorum"),
        (("--no-passphrase", "--admin", "alice"), "--admin cannot be used with --single-server"),
    ],
)
def test_a_refused_init_writes_nothing(lab, capsys, options, cause):
    code, line = failure(capsys, *INIT, *options)
    assert (code, cause in line) == (3, True), line
    assert files(lab) == {}


def test_a_dry_run_writes_nothing(lab, capsys):
    assert run([*INIT, "--dry-run"]) == 0
    assert json.loads(capsys.readouterr().out)["name"] == "Example Lab"
    assert files(lab) == {}


def test_a_name_with_combining_accents_is_composed(lab, capsys):
    output(capsys, *INIT, "--no-passphrase", "--name", "Universita\u0308t  Ulm")
    assert load_config(overrides={"data_dir": str(lab)}).author_name == "Universit\u00e4t Ulm"


def test_a_typed_passphrase_opens_both_keys(lab, capsys, monkeypatch):
    for name, passphrase in (("first", b"same"), ("second", b"same"), ("third", b"other")):
        Keystore(lab / "keys").new(name, passphrase)
    answers, passphrases = [b"other", b"same"], Passphrases(file=None, typed=[])
    monkeypatch.setattr(key_files_and_passphrases, "_prompt", lambda *_, **__: answers.pop())
    left = [
        (open_key(DataDir(root=lab), name, passphrases), len(answers))[1]
        for name in ("first", "second", "third")
    ]
    assert left == [1, 1, 0]


def test_the_node_makes_batches_final_under_its_name_also_after_a_restart_and_a_new_key(
    lab, capsys, monkeypatch
):
    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    with node_of(lab) as node:
        assert publish(capsys, monkeypatch, node, 1) == "Example Lab"
        assert node.status().content["witness"]["state"] == "vouched"
        assert run(["submit", "--batch", "images-1", "--verbose"]) == 0
        assert "the link works on this machine only" in capsys.readouterr().out
        # It locks the vote file while it asks the node, and the node's witness uses that file too.
        output(capsys, "checkpoint", "create", "1", "--key", "admin")
    with node_of(lab) as node:
        assert publish(capsys, monkeypatch, node, 2) == "Example Lab"
        assert len(output(capsys, "role", "list")["entries"]) == 3, "the name was proposed only once"
        output(capsys, "key", "new", "second", "--no-passphrase")
        renewal = (
            "producer",
            "second",
            "--grant",
            "--name",
            "Example Lab 2027",
            "--key",
            "admin",
            "--wait",
            "1",
        )
        output(capsys, "role", "propose", *renewal)
        assert node.end() == 0
    settings = lab / "config.toml"
    settings.write_text(settings.read_text().replace('"publisher"', '"second"'))
    with node_of(lab) as node:
        monkeypatch.setenv("FACECHAIN_API", node.api)
        output(
            capsys, "role", "propose", "producer", "publisher", "--revoke", "--key", "admin", "--wait", "1"
        )
        assert publish(capsys, monkeypatch, node, 3) == "Example Lab 2027"


def test_the_witness_waits_for_six_blocks_only_while_a_second_key_may_mine(lab, capsys, monkeypatch):
    def change(action):
        output(capsys, "role", "propose", "producer", "partner", action, "--key", "admin", "--wait", "1")

    def planned_depth():
        plan = re.search(r"block (\d+), once the tip reaches (\d+)", node.status().content["witness"]["text"])
        return plan and int(plan[2]) - int(plan[1])

    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    Keystore(lab / "keys").new("partner", None)
    with node_of(lab) as node:
        monkeypatch.setenv("FACECHAIN_API", node.api)
        for action, depth in (("--grant", 6), ("--revoke", 0)):
            change(action)
            wait_until(lambda depth=depth: planned_depth() == depth, seconds=SECONDS, what=f"depth {depth}")


def test_a_key_without_the_role_producer_is_not_named(lab, capsys, monkeypatch):
    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    output(capsys, "key", "new", "stranger", "--no-passphrase")
    with node_of(lab, "--mining-key", "stranger") as node:
        wait_until(
            lambda: "next vote" in node.status().content["witness"]["text"],
            seconds=SECONDS,
            what="the witness looks",
        )
        assert node.status().content["mempool"]["statements"] == 0


def mining_metrics(node):
    with urlopen(f"{node.api}/metrics") as answer:
        found = dict(re.findall(r"(?m)^facechain_(mining|hash_rate) (\S+)$", answer.read().decode()))
    return float(found["mining"]), float(found["hash_rate"])


def test_a_miner_whose_key_was_rotated_is_reported_as_paused(lab, capsys, monkeypatch):
    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    output(capsys, "key", "new", "second", "--no-passphrase")
    with node_of(lab) as node:
        publish(capsys, monkeypatch, node, 1)
        assert node.status().content["mining_paused"] is None
        assert mining_metrics(node)[0] == 1
        assert run(["key", "rotate", "second", "--key", "publisher", "--wait", "1"]) == 0
        wait_until(lambda: node.status().content["mining_paused"], seconds=SECONDS, what="the miner pauses")
        assert (node.status().content["mining"], node.status().content["hash_rate"]) == (True, 0)
        assert mining_metrics(node) == (0, 0)
        assert run(["node", "status"]) == 0
        text = capsys.readouterr().out
        assert re.search(r"(?m)^mining +paused: .*producer role", text)
        assert "change mining_key" in text


def test_the_only_administrator_is_replaced_by_following_the_advice(lab, capsys, monkeypatch):
    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    output(capsys, "key", "new", "admin-2", "--no-passphrase")
    with node_of(lab) as node:
        publish(capsys, monkeypatch, node, 1)
        code, advice = failure(capsys, "key", "rotate", "admin-2", "--key", "admin")
        assert (code, "--force" in advice) == (5, False)
        grant, show, revoke = map(shlex.split, re.findall(r"`facechain ([^`]+)`", advice))
        granted = output(capsys, *grant)["height"]
        assert output(capsys, *show)["height"] >= granted
        assert node.end() == 0
    setting, settings = re.search(r'witness_key = "[^"]+"', advice)[0], lab / "config.toml"
    settings.write_text(re.sub(r"(?m)^witness_key = .*", setting, settings.read_text()))
    with node_of(lab) as node:
        monkeypatch.setenv("FACECHAIN_API", node.api)
        assert output(capsys, *revoke)["in_force"]
        publish(capsys, monkeypatch, node, 2)
        output(capsys, "audit", str(max(Path("images-2").glob("*.png"))), "--proof", "later.fcproof")
    elsewhere = ("--trust-network", str(lab / "genesis.json"), "--data-dir", "stranger")
    image = str(max(Path("images-2").glob("*.png")))
    assert output(capsys, "verify", image, "later.fcproof", *elsewhere)["result"] == "verified"


def test_commands_find_the_tokens_that_the_settings_have_moved(lab, capsys, monkeypatch):
    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    with (lab / "config.toml").open("a") as settings:
        settings.write('api_token_file = "../secrets/write"\napi_admin_token_file = "../secrets/admin"\n')
    with node_of(lab) as node:
        publish(capsys, monkeypatch, node, 1)
        assert run(["peers", "ban", "192.0.2.1"]) == 0
    assert not (lab / "api-token").exists()


@pytest.mark.parametrize("as_json", [False, True])
def test_the_log_says_why_the_node_did_not_start(lab, capsys, as_json):
    output(capsys, *INIT, "--no-passphrase")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        form = "--log-json" if as_json else "--no-log-json"
        done = run_command(
            "node", "start", "--data-dir", str(lab), "--listen", address, "--api", "127.0.0.1:0", form
        )
    last = (lab / "node.log").read_text().splitlines()[-1]
    assert address in (json.loads(last)["message"] if as_json else last)
    assert (done.returncode != 0, "cannot run" in done.stderr) == (True, False), (
        "stderr has the cause only once"
    )


def test_an_early_failure_is_logged_unless_another_process_has_the_store(lab, capsys):
    output(capsys, *INIT, "--no-passphrase")
    start = ("node", "start", "--data-dir", str(lab), "--listen", "127.0.0.1:0", "--api", "127.0.0.1:0")
    with InstanceLock.acquire(lab / "store"):
        for options in ((), ("--mining-key", "absent")):
            assert run_command(*start, *options).returncode != 0
    assert (lab / "node.log").read_text() == ""
    assert run_command(*start, "--mining-key", "absent").returncode != 0
    assert "absent" in (lab / "node.log").read_text()


def test_the_node_goes_on_while_its_witness_cannot_record_votes(lab, capsys, monkeypatch):
    output(capsys, *INIT, "--no-passphrase", *CHEAP_BLOCKS)
    (lab / "votes").write_text("not a folder")
    with node_of(lab) as node:
        monkeypatch.setenv("FACECHAIN_API", node.api)
        output(capsys, "submit", "--batch", str(images(Path("images"), 1)), "--wait", "1")
        wait_until(
            lambda: "cannot vote" in node.status().content["witness"]["text"],
            seconds=SECONDS,
            what="it says why",
        )
        (lab / "votes").unlink()
        wait_until(lambda: node.status().content["checkpoint"], seconds=SECONDS, what="a checkpoint")


async def test_visitors_cannot_take_the_event_stream_of_a_witness(image_node, monkeypatch):
    monkeypatch.setattr(events, "LISTENERS_MAX", 1)
    async with AsyncExitStack() as stack:

        async def first_event(token):
            client = await stack.enter_async_context(NodeApi(image_node.url, token=token))
            return await anext(await stack.enter_async_context(aclosing(client.events())))

        await first_event(None)
        with pytest.raises(ClientError, match="too many open event streams"):
            await first_event(None)
        assert (await first_event(image_node.token))[0] == "tip"


def test_a_detect_only_node_refuses_a_witness(lab, capsys):
    output(capsys, *INIT, "--no-passphrase")
    with (lab / "config.toml").open("a") as settings:
        settings.write("api_detect_only = true\n")
    ports = ("--listen", "127.0.0.1:0", "--api", "127.0.0.1:0")
    assert "witness_key needs" in error_line(run_command("node", "start", "--data-dir", str(lab), *ports))


@pytest.mark.parametrize(
    "title, cause", [((), "neither --out nor --title"), (("--title", "!!!"), "--out faces`")]
)
def test_produce_needs_a_title_with_words_or_a_folder(lab, capsys, title, cause):
    code, line = failure(capsys, "produce", "--no-submit", *title)
    assert (code, cause in line) == (3, True), line


@pytest.mark.parametrize("host", ["127.0.0.1:7441", "127.3.0.1", "localhost", "[::1]:7441", "0.0.0.0"])
def test_a_loopback_link_is_local(host):
    assert is_local_link(f"http://{host}/statement/ab")
    assert not is_local_link(f"https://faces.example.org/{host}")
