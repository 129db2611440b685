"""After a restore, marked images come back, and lost withdrawals, erasures and role changes are named."""

import asyncio
import json
import shlex
import shutil
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.cli.operate.doctor import _examine_outbox, _examine_stored_votes
from facechain.client import AsyncMarkingClient, MarkingClient
from facechain.client.administering.lost_decisions import find_lost_decisions
from facechain.client.base.api_tokens import ask_node
from facechain.client.base.final_blocks import FinalBlocksLost
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.outbox import archive as outbox_archive
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.unattended import UnattendedSubmitter
from facechain.client.submitting.upkeep import lost_batches
from facechain.consensus.statement import Statement
from facechain.node.keys.keystore import Keystore
from support.chain import ADMIN, PRODUCER, STRANGER, keys, make_genesis
from support.commands import failure
from support.lab import GENESIS, Lab, follow
from support.live import live_node
from support.marking import signer_files
from support.submitting import PAST_MS, images

BOB, CAROL, NEXT = keys(3, start=70)
THREE = make_genesis(administrators=(ADMIN, BOB, CAROL), quorum=2, heartbeat_ms=0, time_ms=PAST_MS, version=3)
GRANT = f"role propose submitter {STRANGER.public.hex()} --grant --name Museum --key admin"


@pytest.fixture
def lab(request, tmp_path, capsys, monkeypatch):
    """A stopped server whose backup has one set of three images."""
    monkeypatch.chdir(tmp_path)
    lab = Lab(capsys, monkeypatch, getattr(request, "param", GENESIS))
    for name, key in (("bob", BOB), ("next", NEXT), ("museum", STRANGER)):
        Keystore(lab.layout.keys).add(name, key, None)
    images(Path("set"))
    with lab.running():
        (lab.batch,) = lab.publish("set")
    lab.json("db backup --out backup")
    return lab


def lose(lab, *lines):
    with lab.running():
        for line in lines:
            lab.json("", *shlex.split(line), "--wait", "1")
    lab.restore("--replace", "--abandon-final-blocks")


def named(lab):
    """Return what `submit --resume` names, after checking that `doctor` agrees."""
    lost = lab.json("submit --resume").get("lost_decisions", [])
    rows = ask_node(lab.node.url, lab.layout, partial(_examine_outbox, layout=lab.layout))
    assert [row.found for row in rows] == [f"the chain has lost {item['what']}" for item in lost]
    return lost


def named_while_stopped(lab):
    return [row for row in _examine_stored_votes(lab.layout) if row.name.startswith("lost decision")]


def typed(lab, command):
    code, said = run(shlex.split(command)[1:]), lab.capsys.readouterr().err
    assert code == 0, said


def test_each_lost_decision_is_named_in_order_until_its_command_has_run(lab):
    retract = 'retract set/00000000.png --reason "it\'s a $PERSON" --key publisher'
    revoke = f"role propose submitter {NEXT.public.hex()} --revoke --suspect-since 2 --key admin"
    undo, erase = "reinstate set/00000000.png --key admin", "erase set/00000001.png --key publisher"
    lose(lab, retract, undo, retract, erase, GRANT, "key rotate next --key museum", revoke)
    stopped = [row.found for row in named_while_stopped(lab)]
    with lab.running():
        lost = named(lab)
        assert stopped == [f"the store is missing {item['what']}" for item in lost]
        kinds = "withdrawal reinstatement withdrawal erasure grant rotation revocation"
        assert " ".join(item["what"].split()[1] for item in lost) == kinds
        assert lab.result("audit set/00000000.png", "reader") == "verified", "nothing is sent unasked"
        while lost:
            typed(lab, lost.pop(0)["repeat"])
            assert named(lab) == lost
        assert lab.result("audit set/00000000.png", "reader") == "withdrawn"
    assert named_while_stopped(lab) == []


def test_lost_decisions_keep_their_order_after_the_clock_was_set_back(lab):
    with lab.running():
        lab.json("retract set/00000000.png --reason consent --key publisher --wait 1")
        (saved,) = Path("lab/outbox/decisions").rglob("*.json")
        saved.rename(saved.with_name(f"{2 * int(saved.name[:20]):020d}{saved.name[20:]}"))
    lose(lab, "reinstate set/00000000.png --key admin")
    with lab.running():
        assert [item["what"].split()[1] for item in named(lab)] == ["withdrawal", "reinstatement"]


@pytest.mark.parametrize("withdrawn_again", [(), (1,), (0, 1)])
def test_a_reinstatement_that_is_mined_again_with_its_withdrawal_is_named(lab, withdrawn_again):
    files = ["set/00000000.png", "set/00000001.png"]
    retract = [f"retract {file} --reason consent --key publisher" for file in files]
    lose(lab, *retract, f"reinstate {' '.join(files)} --key admin", *(retract[at] for at in withdrawn_again))
    saved = sorted(Path("lab/outbox/decisions").rglob("*.json"))
    with lab.running():
        lab.node.node.blocks_after_submit = 0
        for path in saved:  # as a peer's mempool would bring them back
            statement = Statement.decode(bytes.fromhex(json.loads(path.read_text())["statement"]))
            ask_node(lab.node.url, lab.layout, partial(NodeApi.submit, statement=statement))
        lab.node.seal()
        lab.node.node.blocks_after_submit = 1
        assert lab.result("audit set/00000000.png", "reader") == "withdrawn"
        for item in named(lab):
            typed(lab, item["repeat"])
        assert named(lab) == []
        results = [lab.result(f"audit {file}", "reader") for file in files]
        assert results == ["withdrawn" if at in withdrawn_again else "verified" for at in (0, 1)]


def test_a_later_withdrawal_does_not_make_a_reinstatement_lost(lab):
    retract = "retract set/00000000.png --reason consent --key publisher --wait 1"
    with lab.running():
        lab.json(retract)
        lab.node.node.blocks_after_submit = 0
        lab.json("retract set/00000001.png --reason consent --key publisher --wait 0")
        lab.node.node.blocks_after_submit = 1
        lab.json("reinstate set/00000000.png --key admin --wait 1")
        lab.json(retract)
        assert named(lab) == []


def test_an_earlier_releases_withdrawal_is_named_only_once_the_store_lacks_it(lab):
    with lab.running():
        lab.json(f"retract {lab.batch} --reason consent --key publisher --wait 1")
    shutil.rmtree("lab/outbox/decisions")
    assert named_while_stopped(lab) == []
    lose(lab)
    (row,) = named_while_stopped(lab)
    assert (follow(row.advice, "facechain outbox drop"), named_while_stopped(lab)) == (0, [])


def test_a_withdrawal_is_named_while_the_node_waits_for_its_final_blocks(lab):
    with lab.running():
        lab.json(f"retract {lab.batch} --reason consent --key publisher --wait 1")
        lab.json("", *lab.vote)
    lab.restore("--replace")

    async def examine():
        async with live_node(lab.layout.root, GENESIS) as server:
            check = partial(_examine_outbox, layout=lab.layout)
            return await asyncio.to_thread(ask_node, f"http://{server.addresses.api}", lab.layout, check)

    lab.monkeypatch.delenv("FACECHAIN_API_TOKEN")
    (row,) = asyncio.run(examine())
    assert row.advice.index("abandon") < row.advice.index(f"facechain retract {lab.batch}")


@pytest.mark.parametrize("end", ["dismissed", "repeated elsewhere"])
@pytest.mark.parametrize("has_record", [True, False])
def test_a_withdrawal_that_was_lost_twice_is_named_once(lab, end, has_record):
    retract = f"retract {lab.batch} --reason consent --key lab/keys/publisher.pem"
    lose(lab, retract)
    lose(lab, retract)
    if not has_record:  # as in an outbox of release 0.10.0
        shutil.rmtree("lab/outbox/decisions")
    with lab.running():
        (lost,) = named(lab)
        typed(
            lab, lost["dismiss"] if end == "dismissed" else f"facechain {retract} --wait 1 --data-dir other"
        )
        assert named(lab) == []


@pytest.mark.parametrize("lab", [THREE], indirect=True)
def test_a_lost_approval_is_repeated_for_the_new_proposal(lab):
    with lab.running():
        proposal = lab.json(f"{GRANT} --wait 1")["id"]
    lose(lab, f"role approve {proposal} --key bob")
    with lab.running():
        for left in (2, 1):
            lost = named(lab)
            assert len(lost) == left
            typed(lab, lost[0]["repeat"])
        assert named(lab) == []
        assert STRANGER.public.hex() in [
            row["key"] for row in lab.json("role list")["entries"] if row["held"]
        ]


def test_a_repeated_erasure_is_the_one_that_proofs_use(lab):
    for _ in range(2):
        with lab.running():
            lab.node.node.chain.erasures.keep_in(lab.layout.erasures)
            lab.json("erase set/00000001.png --key publisher --wait 1")
            with lab.node.node.chain.snapshot() as chain:
                assert chain.statement(chain.erasures_of(bytes.fromhex(lab.batch))[1].statement) is not None
        lose(lab)


def mark(lab, *numbers, then=None):
    """Register marked images as one batch, and let it leave the queue."""
    with MarkingClient(key=PRODUCER, data_dir=lab.layout.root, **signer_files(Path.cwd())) as client:
        for number in numbers:
            noise = np.random.default_rng(number).integers(0, 256, (16, 16, 3), np.uint8)
            Path(f"{number}.png").write_bytes(client.mark(noise, "m", watermark=False).data)
        client.flush(wait=1)
        if then:
            lab.json(f"{then} --key publisher --wait 1")
        lab.node.seal(6)
        client.flush(wait=6)


@pytest.mark.parametrize("marks_first", [False, True])
def test_marked_images_come_back(lab, marks_first):
    with lab.running():
        mark(lab, 1)
        between = lab.publish("bb")
        mark(lab, 2)
    lose(lab)
    with lab.running():
        if marks_first:
            lab.node.seal(20)
            mark(lab, 3)
        receipts = lab.json("submit --resume --wait 1")["receipts"]
        assert marks_first or receipts[1]["batches"] == between
        assert [lab.result(f"audit {number}.png", "reader") for number in (1, 2)] == ["verified"] * 2
        assert named(lab) == []


def test_the_erasure_of_a_marked_image_follows_its_batch_to_a_new_id(lab):
    with lab.running():
        mark(lab, 1, 2, then="erase 1.png")
    lose(lab)
    with lab.running():
        lab.publish_elsewhere("bb")
        lab.json("submit --resume --wait 1")
        (lost,) = named(lab)
        typed(lab, lost["repeat"])
        assert named(lab) == []


@pytest.mark.parametrize("keeps_id", [True, False])
def test_a_withdrawn_marked_image_comes_back_only_on_request(lab, capsys, keeps_id):
    with lab.running():
        mark(lab, 1, 2, then="retract 1.png --reason consent")
    lose(lab)
    with lab.running():
        if not keeps_id:
            lab.publish_elsewhere("bb")
        assert run(["submit", "--resume"]) == 5
        assert follow(capsys.readouterr().err, "rm") == 0
        typed(lab, named(lab)[0]["repeat"])
        assert [lab.result(f"audit {number}.png", "reader") for number in (1, 2)] == ["withdrawn", "verified"]


def test_marked_batches_count_towards_the_size_of_the_archive(lab, monkeypatch):
    monkeypatch.setattr(outbox_archive, "ARCHIVE_BYTES_MAX", 40_000)
    with lab.running():
        mark(lab, 1)
        mark(lab, 2)
    assert len(list(Path("lab/outbox/archive/v1").glob("*/*"))) == 1


def test_withdrawals_cost_one_reading_of_the_archive_and_few_requests(lab, monkeypatch):
    readings, requests = [], []
    read, ask = lost_batches.with_archived, NodeApi.statement
    for number in range(6):  # images of different sizes go into different parts
        Path("many").mkdir(exist_ok=True)
        Image.new("RGB", (32 + number, 32), (number, 0, 0)).save(f"many/{number}.png")
    with lab.running():
        lab.publish("many")
        monkeypatch.setattr(lost_batches, "with_archived", lambda outbox: readings.append(1) or read(outbox))
        assert len(lab.json("retract many --reason wrong --key publisher --wait 1")["statements"]) == 6
        monkeypatch.setattr(NodeApi, "statement", lambda self, name: requests.append(1) or ask(self, name))
        assert ask_node(lab.node.url, lab.layout, partial(find_lost_decisions, data_dir=lab.layout)) == []
    assert (len(readings), len(requests)) == (1, 1)


def test_a_lost_withdrawal_is_named_between_two_that_the_node_has(lab):
    retract = "retract set/0000000{}.png --reason wrong --key publisher --wait 1"
    with lab.running():
        lab.json(retract.format(0))
    shutil.rmtree("backup")
    lab.json("db backup --out backup")
    lose(lab, retract.format(1))
    with lab.running():
        lab.json(retract.format(2))
        assert [item["what"] for item in named(lab)] == [f"the withdrawal of image 1 of {lab.batch}"]


@pytest.mark.parametrize(
    "removal",
    ["retract set/00000000.png --reason mistake", "retract set --reason x", "erase set/00000000.png"],
)
@pytest.mark.parametrize("has_resumed", [False, True])
def test_a_removal_before_resuming_goes_ahead_and_names_the_link_at_stake(lab, capsys, removal, has_resumed):
    with lab.running():
        (lost,) = lab.publish("second")
    lab.restore("--replace", "--abandon-final-blocks")
    with lab.running():
        if has_resumed:
            lab.json("submit --resume")
        assert run([*removal.split(), "--key", "publisher"]) == 0
    assert (lost in capsys.readouterr().err) != has_resumed


def test_nothing_is_signed_while_final_blocks_are_lost(lab, capsys):
    with lab.running():
        (lost,) = lab.publish("second")
    lab.restore("--replace")
    outbox, submitter = Outbox.of(lab.layout), partial(UnattendedSubmitter, key=PRODUCER, timeout_seconds=5)
    known = {batch.path for batch in outbox.batches()}
    producer = submitter(outbox=outbox, request=SubmitRequest(), on_warning=print)

    def try_to_sign(url):
        lab.monkeypatch.setenv("FACECHAIN_API", url)
        code, error = failure(
            capsys, "submit", "--batch", str(images(Path("new"), 1, start=40)), "--key", "publisher"
        )
        assert (code, "facechain submit --resume" in error) == (4, True)
        with pytest.raises(FinalBlocksLost):
            ask_node(url, lab.layout, partial(producer.submit, path=images(Path("round"), 1, start=50)))
        for removal in (
            ("retract", lost, "--reason", "wrong"),
            ("erase", lost),
            ("retract", "set", "--reason", "x"),
        ):
            code, error = failure(capsys, *removal, "--key", "publisher")
            assert (code, "facechain node picture hide" in error) == (4, True)
            assert error.index("facechain submit --resume") < error.index("repeat your command")
        error = failure(capsys, "erase", lost, "--key", "publisher", "--api", url)[1]
        assert f"facechain submit --resume --api {url}" in " ".join(error.split())

    async def serve():
        async with live_node(lab.layout.root, GENESIS) as server:
            await asyncio.to_thread(try_to_sign, f"http://{server.addresses.api}")

    lab.monkeypatch.delenv("FACECHAIN_API_TOKEN")
    asyncio.run(serve())
    waiting = [batch for batch in outbox.batches() if batch.path not in known]
    assert [list(batch.path.glob("*.statement")) for batch in waiting] == [[], []]
    assert not list(outbox.root.rglob("*.withdrawn"))


@pytest.mark.parametrize("sign_in_advance", [False, True])
def test_marking_client_signs_nothing_while_final_blocks_are_lost(lab, caplog, sign_in_advance):
    with lab.running():
        lab.publish("second")
    lab.restore("--replace")
    signed = set(lab.layout.root.rglob("*.statement"))
    options = {"key": PRODUCER, "sign_in_advance": sign_in_advance, **signer_files(lab.layout.root)}

    async def mark():
        async with (
            live_node(lab.layout.root, GENESIS) as server,
            AsyncMarkingClient(f"http://{server.addresses.api}", **options) as client,
        ):
            await client.mark(np.zeros((16, 16, 3), np.uint8), "model", watermark=False)
            await server.until(lambda: "nothing new was signed" in caplog.text)

    lab.monkeypatch.delenv("FACECHAIN_API_TOKEN")
    asyncio.run(mark())
    assert set(lab.layout.root.rglob("*.statement")) == signed
    (database,) = lab.layout.root.rglob("queue.sqlite")
    with closing(sqlite3.connect(database)) as queue:
        assert queue.execute("SELECT statement FROM images").fetchall() == [(None,)]
        assert queue.execute("SELECT * FROM signed_in_advance").fetchall() == []
