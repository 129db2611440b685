"""The only copy of a chain is damaged, and its operator runs the printed command. Nothing else may be lost."""

import asyncio
import os
import shutil
import sys
import time
from pathlib import Path

import click
import pytest

from facechain.cli.main import run
from facechain.cli.operate.recovery import give_up
from facechain.client.base.final_blocks import FinalBlocksLost
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_requests import NodeBusy
from facechain.client.submitting.outbox.statement_signing import Author, sign_now
from facechain.client.witnessing.lost_votes import ask_for_lost_votes
from facechain.client.witnessing.vote_file import Vote
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Cancel
from facechain.node import repair_advice
from facechain.node.api.auth.token_file import load_or_create_token
from facechain.node.api.views.node_status import live_status
from facechain.node.keys.node_key import open_node_key
from facechain.node.maintenance.backups.loss_plan import backups_near
from facechain.node.maintenance.doctor_status_checks import examine_status
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.maintenance.lost_blocks import reading_store, record_of
from facechain.node.mining import catch_up
from facechain.node.mining.recent_peers import RecentPeers
from facechain.node.settings.last_start import note_start
from facechain.node.store.catch_up_marker import CATCH_UP_NAME
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import DataDir
from support.chain import ADMIN, PRODUCER, keys, make_genesis
from support.commands import failure, output
from support.lab import GENESIS, Lab, follow
from support.live import TOKEN, live_node
from support.submitting import PAST_MS

TIP, FINAL = 7, 6
NOBODY = 65534
COUNTED = "blocks: 5, final blocks: 4, data sets: 2, withdrawals: 1, erasures: 0"
SETTINGS = 'listen = "127.0.0.1:0"\napi = "127.0.0.1:0"\nmine = true\nmining_key = "publisher"\nwitness_key = "admin"\n'


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    """The folder in which the first test leaves a copy of the undamaged server."""
    return tmp_path_factory.mktemp("server") / "copy"


@pytest.fixture
def lab(template, tmp_path, capsys, monkeypatch):
    """A stopped server without a record of its final block. Its backup ends at block 2, before two more sets."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0)
    lab = Lab(capsys, monkeypatch)
    lab.data = lab.layout.store / "data.mdb"
    if template.exists():
        shutil.copytree(template, tmp_path, dirs_exist_ok=True)
        return lab
    lab.layout.config_file.write_text(SETTINGS)
    open_node_key(lab.layout.root)
    with lab.running():
        lab.publish("a")
    lab.json("db backup --out backup --with-keys")
    with lab.running():
        lab.json(f"retract {lab.publish('bb')[0]} --reason mistake --key publisher --wait 1")
        lab.publish("ccc")
    shutil.copytree(tmp_path, template)
    return lab


def height(lab):
    return lab.json("db stats")["height"]


def lost_final_block(layout):
    with reading_store(layout.store) as reader:
        return record_of(layout, reader).lost_in(reader)


def findings(lab, code=0):
    """Return the findings of `doctor` that are not good, apart from those about this machine."""
    (lab.layout.store / "instance.lock").unlink(missing_ok=True)  # it names this process, which still runs
    rows = output(lab.capsys, "doctor", code=code)
    rows = [
        row for row in rows if row["name"] not in {"disk", "inodes", "open files", "OpenCV", "ONNX Runtime"}
    ]
    return {row["name"]: f"{row['found']}; {row['cure']}" for row in rows if row["state"] != "good"}


def repair(lab, advice, start, **words):
    """Run an advised command, and answer its question with yes."""
    code, said = follow(advice, start, **words), lab.capsys.readouterr().err
    if "no terminal" in said:
        code, said = follow(said.rpartition("next:")[2], start), lab.capsys.readouterr().err
    assert code == 0, said
    return said


def damage(lab, table, at):
    with LmdbStore.open(lab.layout.store) as store:
        store.transact(lambda writer: writer.put(table, writer.get(Table.ACTIVE, height_key(at)), b"\xc1"))


def start_once(lab, **settings):
    async def status():
        async with live_node(lab.layout.root, GENESIS, **settings) as server:
            return live_status(server.node)

    return asyncio.run(status())


@pytest.mark.parametrize("source", ["record", "votes"])
def test_an_emptied_store_waits_until_a_peer_brings_its_final_blocks(lab, caplog, source):
    if source == "record":
        start_once(lab)
        lab.votes.path.unlink()
    shutil.copytree(lab.layout.store, "second/store")
    lab.data.write_bytes(b"")
    assert f"lost final blocks up to {FINAL}" in findings(lab)["final blocks"]

    async def recover():
        async with (
            live_node(lab.layout.root, GENESIS, mining=PRODUCER) as server,
            live_node(Path("second").absolute(), GENESIS) as second,
        ):
            status = live_status(server.node)
            assert (status["syncing"], status["sync"]["behind_by"], status["height"]) == (True, FINAL, 0)
            assert status["mining_waits"]
            assert next(examine_status(status)).advice == status["lost_final_blocks"]["cure"]
            await server.node.peer_control.add("127.0.0.1", second.addresses.peer.port)
            await server.until(lambda: not server.node.status().mining_waits)
            assert server.node.status().lost_final_block is None
            assert server.node.chain.tree.active[TIP].hash == second.node.chain.tree.active[TIP].hash

    asyncio.run(recover())
    assert f"`facechain peers add HOST:PORT --data-dir {lab.layout.root}`" in caplog.text


def test_a_node_that_lacks_final_blocks_takes_new_statements_only_from_its_peers(lab):
    lab.restore("--replace")
    shutil.copytree(lab.layout.store, "second/store")
    author = Author(key=ADMIN, network_id=None)

    async def submit():
        async with (
            live_node(lab.layout.root, GENESIS) as server,
            live_node(Path("second").absolute(), GENESIS, peers=[server]) as second,
            NodeApi(f"http://{server.addresses.api}", token=TOKEN) as own,
            NodeApi(f"http://{second.addresses.api}", token=TOKEN) as other,
        ):
            with pytest.raises(FinalBlocksLost):
                await author.say(own, Kind.CANCEL, Cancel(note=""), wait=0, timeout=0)
            sequence = (await own.account(ADMIN.public)).next_sequence
            statement = await sign_now(
                ADMIN, GENESIS.network_id, Kind.CANCEL, Cancel(note=""), sequence=sequence
            )
            with pytest.raises(NodeBusy) as refusal:
                await own.submit(statement)
            assert (refusal.value.code, len(server.node.pool)) == ("final-blocks-lost", 0)
            await other.submit(statement)
            await server.until(lambda: len(server.node.pool))
            assert (await own.submit(statement)).id == statement.id

    asyncio.run(submit())


def test_the_nightly_backup_is_found_and_named(lab, capsys, monkeypatch, tmp_path):
    monkeypatch.setattr("facechain.node.maintenance.backups.loss_plan.SERVICE_BACKUPS", tmp_path / "nightly")
    lab.json("db backup --out nightly/latest")
    shutil.rmtree(lab.layout.store)
    code, advice = failure(capsys, "db", "restore", "--abandon-final-blocks", "--yes")
    assert (code, lab.votes.abandoned(), "nightly/latest --replace" in advice) == (5, [], True)
    repair(lab, advice, "facechain db restore")
    assert (height(lab), findings(lab)) == (TIP, {})


def test_a_backup_of_blocks_that_were_given_up_earlier_is_never_advised(lab):
    lab.json("db backup --out given-up")
    lab.restore("--replace", "--abandon-final-blocks")
    with lab.running():
        lab.publish_elsewhere("dddd")
    lab.json("db backup --out next-day")
    with lab.running():
        lab.publish_elsewhere("eeeee")
    lab.json("db restore next-day --replace --yes")
    assert "db restore BACKUP --replace" in findings(lab)["final blocks"]
    assert lab.json("db restore --abandon-final-blocks --yes")["released_votes"] == 1


def test_backups_are_looked_for_from_a_folder_that_the_user_may_not_enter(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    user = os.geteuid()
    tmp_path.chmod(0)
    os.seteuid(user or NOBODY)
    try:
        found = list(backups_near(DataDir(root=tmp_path / "node")))
    finally:
        os.seteuid(user)
        tmp_path.chmod(0o700)
    assert [path.name for path in found] == ["latest", "previous"]


def test_a_witness_keeps_its_votes_while_a_restored_node_waits_for_its_peers(lab):
    witness, peers = DataDir(root=Path("witness").absolute()).create(), RecentPeers(lab.layout.root)
    shutil.move(lab.layout.root / "votes", witness.root)
    shutil.rmtree(lab.layout.store)  # as on a new server, nothing there tells of the final blocks
    lab.restore()
    peers.note([bytes(32)], day=int(time.time()) // catch_up.DAY_SECONDS)

    async def give_up_beside(**options):
        async with live_node(lab.layout.root, GENESIS, **options) as server:
            lab.monkeypatch.setenv("FACECHAIN_API", f"http://name:secret@{server.addresses.api}")
            lab.monkeypatch.delenv("FACECHAIN_API_TOKEN", raising=False)
            return await asyncio.to_thread(give_up, witness, lambda _: None)

    shutil.rmtree(lab.layout.root / "votes")
    with pytest.raises(MaintenanceRefused, match="is behind"):
        asyncio.run(give_up_beside(mining=PRODUCER))
    assert not (witness.root / "votes/abandoned").exists()
    loss = asyncio.run(give_up_beside())
    assert (len(loss.votes), "secret" in loss.node) == (1, False)


def test_a_vote_that_is_cast_while_the_node_is_refused_is_not_lost(lab):
    class VotingMeanwhile(NodeApi):
        async def checkpoints(self, **options):
            answer = await super().checkpoints(**options)
            with lab.votes.held() as votes:
                votes.keep(Vote(height=TIP + 1, hash=bytes(32), sequence=0, time_ms=0))
            return answer

    async def ask():
        async with (
            live_node(lab.layout.root, GENESIS) as server,
            VotingMeanwhile(f"http://{server.addresses.api}") as client,
        ):
            return await ask_for_lost_votes(client, lab.layout, GENESIS.network_id)

    assert asyncio.run(ask()) == []


def test_another_nodes_backup_is_never_advised(lab):
    shutil.copytree(lab.layout.root, "other")
    lab.json("db backup --out others-backup --data-dir other")
    lab.restore("--replace")
    assert "db restore BACKUP --replace" in findings(lab)["final blocks"]


@pytest.mark.parametrize(
    "line, word",
    [
        ("verify", "INTACT"),
        ("stats", "STORED"),
        ("backup --out new", "BACKED UP"),
        ("restore backup --replace --yes", "RESTORED"),
        ("restore backup --uploads-only", "RESTORED"),
        (f"rollback --to {FINAL}", "ROLLED BACK"),
        ("reindex", "REINDEXED"),
        ("prune --keep 2 --yes", "PRUNED"),
        ("snapshot export --out chain", "EXPORTED"),
    ],
)
def test_a_db_command_begins_with_a_headline_and_has_plain_labels(lab, capsys, line, word):
    assert run(["db", *line.split()]) == 0
    headline, *rows = capsys.readouterr().out.partition("\n\n")[0].splitlines()
    assert headline.startswith(f"{word}: ")
    assert [row for row in rows if "_" in row.partition("  ")[0]] == []


def test_abandoned_votes_prove_no_loss_even_if_a_backup_brings_them_back(lab):
    votes = lab.votes.path.read_bytes()
    lab.restore("--replace", "--abandon-final-blocks")
    (lab.layout.root / "final-block.json").write_text("{")
    lab.votes.path.write_bytes(votes)
    assert lost_final_block(lab.layout) is None


@pytest.mark.parametrize("quorum", [1, 2])
def test_a_vote_proves_a_loss_only_if_it_is_a_quorum(tmp_path, capsys, monkeypatch, quorum):
    monkeypatch.chdir(tmp_path)
    admins = (ADMIN, *keys(quorum - 1, start=70))
    lab = Lab(capsys, monkeypatch, make_genesis(administrators=admins, quorum=quorum, time_ms=PAST_MS))
    with lab.running(), lab.votes.held() as votes:
        votes.keep(Vote(height=9, hash=bytes(32), sequence=0, time_ms=0))
    assert (lost_final_block(lab.layout) is not None) is (quorum == 1)


@pytest.mark.parametrize("way", ["db rollback --to 0 --force", "db reindex --force", "setting"])
def test_a_server_without_a_backup_can_give_its_blocks_up_and_vote_again(lab, caplog, way):
    start_once(lab)
    shutil.rmtree(lab.layout.store)
    assert start_once(lab)["lost_final_blocks"]["height"] == FINAL
    if way == "setting":
        start_once(lab, mining_catch_up=False)
        said = next(line for line in caplog.messages if "to release it" in line)
    else:
        assert run(way.split()) == 0
        said = lab.capsys.readouterr().err
    assert (start_once(lab)["lost_final_blocks"], lab.votes.abandoned()) == (None, [])
    command = f"`facechain db restore --abandon-final-blocks --data-dir {lab.layout.root}`"
    assert (command in said, command in findings(lab)["votes"]) == (True, True)
    lab.monkeypatch.setattr("facechain.cli.operate.db.confirm", lambda _: True)
    repair(lab, said, "facechain db restore")
    assert findings(lab) == {}


@pytest.mark.parametrize(
    "command, keeps",
    [
        ("db restore --abandon-final-blocks", True),
        ("db rollback --to 0 --force", True),
        (f"db rollback --to {FINAL}", False),
    ],
)
def test_uploads_are_kept_after_final_blocks_may_have_been_dropped(lab, command, keeps):
    assert run(command.split()) == 0
    assert lab.layout.last_restore_file.exists() is keeps


def test_no_backup_is_made_beside_one_that_has_some_of_the_lost_blocks(lab, capsys):
    Path("backup").rename("latest")
    lab.data.write_bytes(b"")
    start_once(lab)
    code, advice = failure(capsys, "db", "backup", "--out", "new")
    assert (code, Path("new").exists()) == (5, False)
    assert "lost final blocks" in lab.json("db backup --out elsewhere/new")["warnings"][0]
    repair(lab, advice, "facechain db restore")
    assert lab.json("db backup --out new")["height"] == 2


@pytest.mark.parametrize("has_links", [True, False])
def test_a_restore_counts_what_it_drops_and_can_be_undone(lab, capsys, monkeypatch, has_links):
    if not has_links:
        monkeypatch.setattr(Path, "hardlink_to", lambda *_: os.link("/", "/"))
    lab.votes.path.unlink()
    refusal = failure(capsys, "db", "restore", "backup")[1]
    assert refusal.index("--uploads-only") < refusal.index("--replace") < refusal.index(COUNTED)
    assert run(["db", "restore", "backup", "--replace", "--yes"]) == 0
    said = capsys.readouterr().err
    assert (COUNTED in said, height(lab), lost_final_block(lab.layout).height) == (True, 2, FINAL)
    lab.json("db backup --out new")
    assert len(list(Path("new").rglob("data.mdb"))) == 1
    assert "former store" not in repair(lab, said, "facechain db restore /")
    assert (height(lab), findings(lab)) == (TIP, {})


@pytest.mark.parametrize(
    "line,piped,is_refused",
    [
        ("restore backup --replace", None, True),
        ("restore backup --replace", "stdout", True),
        ("restore backup --replace", "stdin", True),
        ("restore backup --replace --yes", None, False),
        ("restore backup --replace --abandon-final-blocks", None, False),
        ("reindex --force", None, False),
        ("prune --keep 2", None, True),
        ("prune --keep 2 --yes", None, False),
    ],
)
def test_only_a_person_at_a_terminal_is_refused(lab, capsys, monkeypatch, *, line, piped, is_refused):
    if "reindex" in line:
        damage(lab, Table.BODIES, 3)
    for name in ("stdin", "stdout", "stderr"):
        monkeypatch.setattr(getattr(sys, name), "isatty", lambda name=name: name != piped)
    monkeypatch.setattr(click, "confirm", lambda *_, **__: False)
    before = lab.data.read_bytes()
    assert run(["db", *line.split()]) == (5 if is_refused else 0)
    assert ("warning" in capsys.readouterr().err, lab.data.read_bytes() == before) == (True, is_refused)


@pytest.mark.parametrize("way", ["force", "setting", "option"])
def test_reindex_cuts_below_the_checkpoint_only_with_force_or_a_peer(lab, capsys, way):
    damage(lab, Table.BODIES, 3)
    before = lab.data.read_bytes()
    assert follow(failure(capsys, "db", "verify")[1], "facechain db") == 5
    assert ("final blocks: 4" in capsys.readouterr().err, lab.data.read_bytes()) == (True, before)
    if way == "setting":
        lab.layout.config_file.write_text('peers = ["127.0.0.1:1"]')
    elif way == "option":
        note_start(lab.layout, None, has_peers=True)
    done = lab.json("db reindex --force" if way == "force" else "db reindex --yes")
    assert (done["height"], Path(done["former_store"], "store/data.mdb").read_bytes()) == (2, before)
    assert (lost_final_block(lab.layout) is None) is (way == "force")


@pytest.mark.parametrize(
    "table, options, waits",
    [(Table.BODIES, "", True), (Table.BODIES, "--force", False), (Table.UNDO, "", False)],
)
def test_node_waits_for_its_peers_if_a_reindex_has_dropped_blocks(lab, table, options, waits):
    damage(lab, table, TIP)
    lab.json(f"db reindex {options}")
    assert (lab.layout.store / CATCH_UP_NAME).exists() is waits


def test_reindex_leaves_out_a_block_above_the_checkpoint_and_keeps_the_former_store(lab):
    damage(lab, Table.BODIES, TIP)
    done = lab.json("db reindex")
    assert (done["height"], Path(done["former_store"]).is_dir()) == (FINAL, True)


def test_damaged_undo_data_are_rebuilt(lab):
    damage(lab, Table.UNDO, 3)
    assert "former store" not in repair(lab, findings(lab, 2)["store"], "facechain db")
    assert (height(lab), findings(lab)) == (TIP, {})


def test_an_unreadable_store_is_replaced_and_kept(lab):
    lab.json("db backup --out newer")
    os.truncate(lab.data, 20_000)
    repair(lab, findings(lab, 2)["store"], "facechain db", BACKUP="newer")
    (former,) = lab.layout.store.glob("former/*/store/data.mdb")
    assert (height(lab), findings(lab), former.stat().st_size) == (TIP, {}, 20_000)


@pytest.mark.parametrize("name", ["keys/publisher.pem", "keys/admin.pem", "node-key.pem", "genesis.json"])
def test_one_damaged_file_is_copied_from_the_backup(lab, name):
    path = lab.layout.root / name
    whole = path.read_bytes()
    flipped = whole.replace(b"MC4C", b"MC5C").replace(b"{", b"[")
    for content in (b"", whole[:112], b"\xff" + whole[1:], flipped):
        path.write_bytes(content)
        (advice,) = findings(lab, 2).values()
        repair(lab, advice, "cp")
        assert ("db restore" in advice, path.read_bytes()) == (False, whole)
    assert (height(lab), findings(lab)) == (TIP, {})


@pytest.mark.parametrize("name", ["p2p-tls.pem", "api-token"])
def test_doctor_names_a_damaged_file_that_the_node_can_make_again(lab, name):
    start_once(lab)
    load_or_create_token(lab.layout.api_token_file)
    os.truncate(lab.layout.root / name, 9)
    (advice,) = findings(lab, 2).values()
    assert name in advice
    (lab.layout.root / name).unlink()
    assert (start_once(lab)["height"], findings(lab)) == (TIP, {})


def test_doctor_names_settings_with_which_the_node_refuses_to_start(lab):
    lab.layout.config_file.write_text(f"{SETTINGS}api_detect_only = true\n")
    assert "remove one of the two settings" in findings(lab, 2)["settings"]


def test_a_damaged_vote_costs_no_other_vote(lab):
    first, second, third = lab.votes.read()
    lab.votes.path.write_bytes(first.encode() + b"\0" + second.encode() + third.encode())
    repair(lab, findings(lab)["votes"], "sed")
    assert (lab.votes.read(), findings(lab)) == ([first, third], {})


def test_a_lost_upload_comes_back_and_the_chain_stays(lab):
    (saved,) = Path("backup/objects").glob("??/*")
    lost = lab.layout.root / saved.relative_to("backup")
    lost.unlink()
    alerts = (Path(__file__).parents[3] / "docker/monitoring/alerts.yaml").read_text()
    assert repair_advice.LOST_FILES in alerts
    repair(lab, alerts, "facechain db")
    assert (lost.read_bytes(), height(lab)) == (saved.read_bytes(), TIP)


def test_prune_counts_the_sets_and_doctor_names_them(lab, capsys):
    lab.layout.config_file.write_text(f'{SETTINGS}peers = ["127.0.0.1:1"]\n')
    assert run(["db", "prune", "--keep", "2"]) == 5
    assert "prove 2 data sets" in capsys.readouterr().err
    lab.layout.config_file.write_text(SETTINGS)
    lab.json("db prune --keep 2 --yes")
    advice = findings(lab)["data sets"]
    assert lab.json("outbox list")[0]["batch"] in advice
    assert "db restore" not in advice, "a backup from before the pruning lacks the later blocks"


def test_a_damaged_receipt_is_no_bug(lab, capsys):
    receipt = next(lab.layout.root.glob("outbox/groups/*/receipt.json"))
    receipt.write_text(receipt.read_text().replace('"complete"', '"bomplete"'))
    capsys.readouterr()
    assert run(["outbox", "list"]) == 0
    assert f"{receipt} is damaged" in capsys.readouterr().err


def test_only_a_restore_that_brings_tokens_back_names_them(lab, capsys):
    assert run(["node", "token", "new", "museum"]) == 0
    load_or_create_token(lab.layout.api_token_file)
    assert run(["db", "backup", "--out", "newer"]) == run(["node", "token", "drop", "museum"]) == 0
    capsys.readouterr()
    assert lab.json("db restore newer --replace --yes")["warnings"] == []
    lab.move("new")
    said = " ".join(lab.json("db restore newer")["warnings"])
    assert (": museum;" in said, "api-token" in said) == (True, True)
    repair(lab, said, "facechain node token drop", NAME="museum")
    assert list(lab.layout.tokens.glob("*.json")) == []


def test_a_key_that_the_restore_kept_is_added_under_another_name(lab):
    saved = lab.json("key show publisher")["public_key"]
    (lab.layout.keys / "publisher.pem").unlink()
    repair(lab, findings(lab, 2)["mining key"], "facechain key list")
    lab.json("key new publisher --no-passphrase")
    lab.monkeypatch.setenv("FACECHAIN_PASSPHRASE", "sesame")
    repair(lab, lab.restore("--replace"), "facechain key import", NEW_NAME="former")
    assert lab.json("key show former")["public_key"] == saved
