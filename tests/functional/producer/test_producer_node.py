"""`produce --every` and `--batches`. Time passes only in the producer's pauses, where the tests also end each fault."""

import errno
import hashlib
import json
import re
import shutil
import signal
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.base.api_tokens import ask_node
from facechain.client.base.errors import UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.outbox import archive as outbox_archive
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.upkeep import deletion
from facechain.client.submitting.upkeep.lost_batches import describe_lost
from facechain.consensus.payloads import Retract
from facechain.gan.producing import imagestore, rounds
from facechain.node.api.base.image_file_storage import ImageFileStore, UploadSpace
from facechain.node.keys.keystore import Keystore
from facechain.system.data_dir import DataDir
from support.chain import ADMIN, STRANGER, SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output
from support.onnx_generators import write_portraits
from support.portrait_batches import put
from support.statements import rotation
from support.submitting import images, produced, serve, submit

COMMAND = ("produce", "--generator", "p.onnx", "--count", "4", "--out", "out", "--key", "sam")


class Clock:
    """Records the pauses, and takes the next of `actions` in each. When none is left, it sends SIGTERM."""

    def __init__(self):
        self.pauses, self.actions = [], []

    def sleep(self, seconds):
        self.pauses.append(seconds)
        if not self.actions:
            signal.raise_signal(signal.SIGTERM)
        self.actions.pop(0)()


@pytest.fixture(autouse=True)
def clock(tmp_path, monkeypatch, image_node):
    monkeypatch.chdir(tmp_path)
    write_portraits(Path("p.onnx"))
    skip_cluster_files(monkeypatch)
    clock = Clock()
    timed = partial(rounds.ProducerNode, sleep=clock.sleep, clock=lambda: sum(clock.pauses))
    monkeypatch.setattr(rounds, "ProducerNode", timed)
    return clock


@pytest.fixture
def produce(capsys):
    def rounds_and_log(*options):
        code = run([*COMMAND, *options, "--json"])
        out, err = capsys.readouterr()
        assert code == 0, err
        return [json.loads(line) for line in out.splitlines()], err

    return rounds_and_log


def nothing():
    pass


def folders():
    return sorted(path.name for path in Path("out").iterdir() if path.is_dir())


def written():
    return sorted(
        hashlib.sha256(path.read_bytes()).hexdigest() for path in Path("out").glob("batch-??????/images/*")
    )


def registered(node):
    def get(path):
        with urlopen(f"{node.url}/v1/{path}") as answer:
            return json.load(answer)

    batches = get("stages?step=image-batch")["stages"]
    return sorted(
        image["file_hash"] for batch in batches for image in get(f"batches/{batch['id']}/images")["images"]
    )


def test_the_line_of_a_round_ends_with_its_link(clock, image_node, capsys):
    assert run([*COMMAND, "--batches", "1"]) == 0
    (line,) = capsys.readouterr().out.splitlines()
    assert run(["fetch", line.split()[-1], "--out", "fetched"]) == 0
    assert line.endswith(f"?network={image_node.genesis.network_id.hex()}")


def test_rounds_keep_their_pace_and_their_limits_over_restarts(produce, clock, image_node, data_dir):
    clock.actions = [nothing]
    made, _ = produce("--every", "10m")
    assert ([line["round"] for line in made], clock.pauses) == ([1, 2], [600, 600])
    assert registered(image_node) == written()
    Path("out/notes").mkdir()
    made, _ = produce("--batches", "3", "--keep", "1")
    assert [(line["round"], line["images"], line["receipt"]["confirmations"]) for line in made] == [(3, 4, 1)]
    assert folders() == ["batch-000003", "notes"]
    assert sorted(path.name for path in data_dir.glob("images/*/*")) == written()
    assert produce("--batches", "3", "--keep", "0")[0] == produce("--batches", "3")[0] == written() == []
    assert len(set(registered(image_node))) == len(registered(image_node)) == 12


def test_one_batch_waits_for_an_absent_node_and_is_never_deleted(produce, clock, image_node, silent):
    clock.actions = [nothing] * 6
    made, log = produce("--every", "1s", "--keep", "0", "--api", silent)
    assert (made, folders(), clock.pauses) == ([], ["batch-000001"], [1, 2, 4, 8, 16, 30, 30])
    assert log.count("waiting to try again") == 1
    waiting = written()
    assert "role propose submitter" in produce("--batches", "1", "--key", "stranger")[1]
    produce("--batches", "1")
    assert registered(image_node) == waiting


def test_nothing_is_signed_while_the_node_catches_up(produce, image_node, monkeypatch):
    syncing = replace(image_node.node.status(), syncing=True)
    monkeypatch.setattr(image_node.node, "status", lambda: syncing)
    assert "still catching up" in produce("--batches", "1")[1]
    assert image_node.node.chain.tree.tip.height == 0


def disk_full(*_, **__):
    raise OSError(errno.ENOSPC, "No space left on device")


def test_round_goes_on_after_a_full_disk_and_an_exhausted_quota(produce, clock, image_node):
    faults = (
        (rounds, "write_file", disk_full),
        (imagestore, "write_file", disk_full),
        (ImageFileStore, "space", lambda _: UploadSpace(used_bytes=9, quota_bytes=9, capacity_bytes=9)),
    )
    with ExitStack() as stack:
        for fault in faults:
            patch = stack.enter_context(pytest.MonkeyPatch.context())
            patch.setattr(*fault)
            clock.actions.append(patch.undo)
        (made,), log = produce("--batches", "1")
    assert (log.count("No space left"), log.count("4 files from out/batch-000001")) == (2, 1)
    assert made["receipt"]["objects"]["sent"] == 4
    assert (registered(image_node), folders()) == (written(), ["batch-000001"])


def test_failed_tries_leave_no_marked_images_in_the_store(produce, clock, data_dir, capsys):
    output(capsys, "certificate", "new", "Lab")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("facechain.gan.producing.batch_records.write_records", disk_full)
        clock.actions = [patch.undo]
        assert len(produce("--batches", "1", "--mark")[0]) == len(clock.pauses) == 1
    assert sorted(path.name for path in data_dir.glob("images/*/*")) == written()


@pytest.mark.parametrize("privacy", [(), ("--encrypt",)])
def test_uncounted_round_is_not_registered_again_after_a_move_and_a_key_rotation(
    produce, image_node, data_dir, privacy
):
    printed = str(produce("--batches", "1", *privacy))
    seeds = re.findall("[0-9a-f]{64}", "".join(path.read_text() for path in data_dir.glob("seeds/*")))
    assert [seed in printed for seed in seeds] == [False] * len(privacy)
    before = registered(image_node)
    rounds.RoundsFolder(Path("out").rename("moved")).save_delivered(0)
    handover = rotation(SUBMITTER, STRANGER, image_node.genesis.network_id)
    image_node._call(
        image_node.node.submit(
            [image_node.node.sign(SUBMITTER, handover, sequence=image_node.node.chain.tree.tip.height)]
        )
    )
    image_node.seal(2)
    made, log = produce("--batches", "1", "--out", "moved", "--key", "stranger", *privacy)
    assert registered(image_node) == before
    # Only the key that encrypted the files can check their upload.
    assert (len(made), "belongs to key sam" in log) == ((0, True) if privacy else (1, False))


def test_batch_that_the_chain_lost_is_sent_again(produce, monkeypatch, tmp_path):
    produce("--batches", "1")
    emptied = serve(monkeypatch, tmp_path / "other-objects")
    try:
        emptied.node.blocks_after_submit = 1
        produce("--batches", "2")
        assert registered(emptied) == written()
    finally:
        emptied.__exit__(None, None, None)


@pytest.mark.parametrize("kind", ["parts", "stages"])
def test_lost_batch_with_a_withdrawal_is_not_sent_again(produce, monkeypatch, tmp_path, data_dir, kind):
    (made,), _ = produce("--batches", "1")
    with NodeClient(data_dir=data_dir) as client:
        client.retract(made["receipt"][kind][0]["id"], key=SUBMITTER, reason="bad", wait=1)
    withdrawn = set(written())
    emptied = serve(monkeypatch, tmp_path / "other-objects")
    try:
        emptied.node.blocks_after_submit = 1
        assert "undo a withdrawal" in produce("--batches", "2")[1]
        assert set(registered(emptied)) == set(written()) - withdrawn != set()
    finally:
        emptied.__exit__(None, None, None)


def test_stopped_round_with_other_options_and_damaged_batch_are_made_anew(produce, image_node):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(imagestore, "write_file", disk_full)
        produce("--batches", "1", "--count", "5")
    made, log = produce("--batches", "1", "--no-submit")
    assert "restarting the round" in log
    assert (made[0]["images"], made[0]["receipt"], registered(image_node)) == (4, None, [])
    Path("out/batch-000001/images/00000002.png").write_bytes(b"")
    assert "moved a damaged batch" in produce("--batches", "1")[1]
    assert (registered(image_node), len(folders())) == (written(), 2)


def test_folders_of_others_are_refused(capsys):
    def refusal():
        assert run([*COMMAND, "--batches", "1", "--keep", "0"]) != 0
        return capsys.readouterr().err

    with rounds.RoundsFolder(Path("out")).claim():
        assert "another producer" in refusal()
    Path("out/batch-000001").mkdir()
    Path("out/rounds.json").write_text("{")
    assert "rounds.json is damaged" in refusal()
    Path("out/rounds.json").unlink()
    assert "already contains a batch" in refusal()
    assert folders() == ["batch-000001"]


def test_options_that_do_not_fit_rounds_are_refused_at_once(capsys):
    for options, words in {
        "--every 10": "is not a duration",
        "--every 9999999999d": "at most 366d",
        "--every 1m --seed 7": "--seed applies to a single batch",
        "--batches 2 --first 8": "--first applies to a single batch",
        "--batches 2 --images .": "--images applies to a single batch",
        "--every 1m --no-submit": "would fill the disk",
        "--keep 2": "use it with --every",
        "--keep 2 --batches 3 --no-submit": "without --no-submit",
    }.items():
        code, message = failure(capsys, *COMMAND, *options.split())
        assert (code, words in message, Path("out").exists()) == (3, True, False), message


def withdraw_model(node, receipt):
    stage = next(item["id"] for item in receipt["stages"] if item["label"] == "training")
    put(node, Retract(target=bytes.fromhex(stage), record=None, reason="a leak"), key=ADMIN)
    return stage


def test_producer_makes_nothing_while_its_model_is_withdrawn(produce, clock, image_node):
    (first,), _ = produce("--batches", "1", "--model", "m")
    stage, seen = withdraw_model(image_node, first["receipt"]), []
    clock.actions = [lambda: seen.extend(folders()), lambda: run(["outbox", "drop", stage])]
    (second,), log = produce("--batches", "2", "--model", "m")
    assert (seen, log.count(f"(stage {stage}) cannot be used, because it was withdrawn by")) == (
        ["batch-000001"],
        1,
    )
    assert withdraw_model(image_node, second["receipt"]) != stage
    assert len(produce("--batches", "3", "--model", "m", "--model-version", "2")[0]) == 0, (
        "the weights are the same"
    )


def test_batch_that_was_made_before_its_model_was_withdrawn_waits(produce, image_node):
    (first,), _ = produce("--batches", "1", "--model", "m")
    produce("--batches", "2", "--model", "m", "--no-submit")
    stage = withdraw_model(image_node, first["receipt"])
    made, log = produce("--batches", "2", "--model", "other")
    assert (made, len(registered(image_node))) == ([], 4)
    assert "another model, move out/batch-000002" in log
    shutil.rmtree("out/batch-000002")
    assert "different --model-statement" in produce("--batches", "2", "--model-statement", stage)[1]
    run(["outbox", "drop", stage])
    assert len(produce("--batches", "2", "--model", "other")[0]) == 1


def in_outbox(capsys):
    return [Path(row["path"]).name for row in output(capsys, "outbox", "list")]


def test_keep_prunes_only_final_batches_of_its_own_from_the_outbox(produce, image_node, capsys, data_dir):
    output(capsys, *submit(images(Path("mine"))))
    shutil.rmtree("mine")
    made, _ = produce("--batches", "3", "--keep", "1")
    assert in_outbox(capsys) == ["mine", "batch-000001", "batch-000002", "batch-000003"]
    notes = len(list(data_dir.glob("outbox/stages/*")))
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    output(capsys, "checkpoint", "create", str(made[0]["receipt"]["parts"][0]["height"]), "--key", "admin")
    (last,), _ = produce("--batches", "4", "--keep", "1")
    assert in_outbox(capsys) == ["mine", "batch-000002", "batch-000003", "batch-000004"]
    assert len(list(data_dir.glob("outbox/stages/*"))) == notes
    assert last["receipt"]["stages"][0]["id"] == made[0]["receipt"]["stages"][0]["id"]


def test_without_checkpoints_deep_batches_are_pruned_but_no_lost_one(produce, capsys, monkeypatch):
    produce("--batches", "2", "--keep", "0")
    monkeypatch.setattr(deletion, "SETTLED_BLOCKS", 1)
    with monkeypatch.context() as patch, ExitStack() as stack:
        stack.push(serve(patch))  # the same network, without these blocks
        produce("--batches", "2", "--keep", "0")
    assert len(in_outbox(capsys)) == 2
    produce("--batches", "2", "--keep", "0")
    assert in_outbox(capsys) == ["batch-000002"]


@pytest.fixture
def restore(monkeypatch, tmp_path):
    """Return a function that starts a node with the same files and no blocks. Deleted batches are archived at once."""
    monkeypatch.setattr(deletion, "SETTLED_BLOCKS", 0)

    def restored():
        node = stack.push(serve(monkeypatch, tmp_path / "objects"))
        node.node.blocks_after_submit = 1
        return node

    with ExitStack() as stack:
        yield restored


def ids_of(made):
    return [line["receipt"]["batch"] for line in made]


def on_chain(node, ids):
    with node.node.chain.snapshot() as chain:
        return [chain.place_of(bytes.fromhex(name)) is not None for name in ids]


def diagnosis(node, data_dir):
    layout = DataDir(root=data_dir)
    return ask_node(node.url, layout, partial(describe_lost, outbox=Outbox.of(layout)))


def test_deleted_batches_keep_their_links_after_a_restore(produce, restore, capsys, data_dir):
    ids = ids_of(produce("--batches", "3", "--keep", "1")[0])
    node = restore()
    found, advice = diagnosis(node, data_dir)
    assert (re.findall(r"(\w{16}) from", found), "submit --resume" in advice) == (
        [name[:16] for name in ids],
        True,
    )
    assert in_outbox(capsys) == ["batch-000003"]
    assert [item["batch"] for item in output(capsys, "submit", "--resume")["receipts"]] == ids
    assert (on_chain(node, ids), diagnosis(node, data_dir)) == ([True] * 3, None)


def test_producer_sends_all_lost_batches_of_its_key_before_a_new_one(produce, restore, capsys):
    ids = ids_of(produce("--batches", "1", "--keep", "0")[0])
    ids.append(output(capsys, *submit(images(Path("mine"))))["batch"])
    node = restore()
    produce("--batches", "2", "--keep", "0")
    assert (on_chain(node, ids), in_outbox(capsys)) == ([True, True], ["mine"])


def test_producer_sends_a_lost_batch_although_an_older_one_is_back(produce, restore, capsys):
    ids = [output(capsys, *submit(images(Path(str(start)), 1, start=start)))["batch"] for start in range(2)]
    node = restore()
    output(capsys, *submit(Path("0")))
    assert len(produce("--batches", "1")[0]) == 1
    assert on_chain(node, ids) == [True, True]


def test_producer_goes_on_past_a_lost_batch_whose_model_was_withdrawn(produce, restore, capsys):
    first, lost = (output(capsys, *submit(produced(Path(str(seed)), 1, seed=seed))) for seed in range(2))
    node = restore()
    output(capsys, *submit(Path("0")))
    withdraw_model(node, first)
    made, log = produce("--batches", "1")
    assert "could not confirm the earlier batch" in log
    assert on_chain(node, [lost["batch"], *ids_of(made)]) == [False, True]


def test_archived_batch_that_was_withdrawn_stays_away_and_the_next_keeps_its_link(produce, restore, capsys):
    ids = ids_of(produce("--batches", "1", "--keep", "0")[0])
    output(capsys, "retract", ids[0], "--reason", "bad", "--key", "sam")
    ids += ids_of(produce("--batches", "2", "--keep", "0")[0])
    node = restore()
    assert run(["submit", "--resume"]) == 5
    assert "undo a withdrawal" in capsys.readouterr().err
    assert (on_chain(node, ids), len(node.node.equivocations)) == ([False, True], 0)


def test_erasure_of_an_archived_batch_is_repeated_despite_an_interruption(produce, restore, capsys):
    (batch,) = ids_of(produce("--batches", "1", "--keep", "0")[0])
    output(capsys, "erase", batch, "--key", "sam")
    node = restore()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("facechain.client.submitting.delivering.delivery.BatchDelivery.run", disk_full)
        assert (run(["submit", "--resume"]) != 0, on_chain(node, [batch])) == (True, [True])
    capsys.readouterr()
    produce("--batches", "2", "--keep", "0")
    with node.node.chain.snapshot() as chain:
        assert list(chain.erasures_of(bytes.fromhex(batch)))


def test_producer_waits_with_a_new_batch_while_another_process_locks_a_lost_one(
    produce, restore, clock, data_dir
):
    ids = ids_of(produce("--batches", "1")[0])
    node = restore()
    with ExitStack() as other_process:
        other_process.enter_context(Outbox(data_dir / "outbox").batches()[0].locked())
        clock.actions = [other_process.close]
        assert len(produce("--batches", "2")[0]) == 1
    assert on_chain(node, ids) == [True]


def test_full_archive_drops_its_oldest_batch_but_not_that_with_the_model(
    produce, restore, monkeypatch, data_dir
):
    first, _ = ids_of(produce("--batches", "2", "--keep", "0")[0])
    used = sum(int(entry.name.split("-")[1]) for entry in data_dir.glob("outbox/archive/v1/*/*"))
    monkeypatch.setattr(outbox_archive, "ARCHIVE_BYTES_MAX", used)
    (third,) = ids_of(produce("--batches", "3", "--keep", "0")[0])
    receipts = data_dir.glob("outbox/archive/v1/*/*/receipt.json")
    assert {json.loads(path.read_text())["batch"] for path in receipts} == {first, third}


def test_keep_never_deletes_the_only_copy_of_a_public_batch(produce, capsys):
    code, error = failure(capsys, *COMMAND, "--batches", "1", "--keep", "0", "--no-objects")
    assert (code, "only copy" in error, Path("out").exists()) == (3, True, False)
    produce("--batches", "1", "--no-objects")
    _, log = produce("--batches", "2", "--keep", "0", "--no-objects", "--private")
    assert (folders(), log.count("--keep did not delete")) == (["batch-000001"], 1)
    output(capsys, *submit(Path("out/batch-000001"), "--yes"))
    produce("--batches", "2", "--keep", "0")
    assert folders() == []


def test_keep_spares_the_only_copy_after_the_outbox_was_lost(produce, data_dir):
    produce("--batches", "1", "--no-objects")
    (data_dir / "outbox").rename("lost")
    produce("--batches", "2", "--keep", "0")
    assert folders() == ["batch-000001"]


def test_round_waits_for_labels_that_the_node_refuses(produce, clock, tmp_path):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ImageFileStore, "keep_labels", disk_full)
        clock.actions = [patch.undo]
        (made,), log = produce("--batches", "1", "--keep", "0", "--expression", "--publish-labels")
    assert "try again: the published labels of out/batch-000001 were not uploaded" in log
    assert (made["receipt"]["objects"], folders()) == ({"sent": 4, "labels": "held"}, [])
    assert len(list(tmp_path.glob("objects/labels/*/*"))) == 1


def test_keep_believes_the_node_and_not_an_old_receipt(produce, tmp_path, silent):
    produce("--batches", "1")
    assert "could not be confirmed" in produce("--batches", "1", "--keep", "0", "--api", silent)[1]
    (lost := next(tmp_path.glob("objects/??/*"))).unlink()
    _, log = produce("--batches", "2", "--keep", "0")  # the round sends the file again
    assert (log.count("its files are missing from the node"), lost.exists(), folders()) == (1, True, [])


def test_keep_deletes_nothing_if_the_node_fails_while_it_is_asked_for_the_files(produce, monkeypatch):
    async def dropped(*_):
        raise UnreachableError("the connection was dropped")

    produce("--batches", "1")
    monkeypatch.setattr(NodeApi, "missing_objects", dropped)
    _, log = produce("--batches", "1", "--keep", "0")
    assert (folders(), "could not be confirmed" in log) == (["batch-000001"], True)


def test_keep_leaves_a_public_folder_that_was_registered_privately(produce):
    produce("--batches", "1", "--no-submit")
    _, log = produce("--batches", "2", "--keep", "0", "--private")
    assert (log.count("its seed is not in this data directory"), folders()) == (1, ["batch-000001"])


def test_unfinished_batch_stays_in_the_outbox_without_its_folder(produce, capsys, monkeypatch):
    monkeypatch.setattr(deletion, "SETTLED_BLOCKS", 0)
    produce("--batches", "1")
    assert failure(capsys, "submit", "--batch", "out/batch-000001", "--key", "stranger")[0] == 5
    produce("--batches", "1", "--keep", "0")
    assert folders() == []
    assert [row["key"] for row in output(capsys, "outbox", "list")] == ["stranger"]


@pytest.mark.parametrize("options", [("--encrypt",), ("--model-statement", "ab" * 32)])
def test_keep_refuses_portraits_that_nobody_else_could_get(capsys, options):
    command = ("produce", *COMMAND[3:], "--generator", "portraits", "--batches", "1", "--keep", "0")
    assert run([*command, "--no-objects", *options]) == 3
    assert "--keep would delete" in capsys.readouterr().err


def test_deleted_portraits_without_files_are_fetched_by_the_logged_id(capsys, tmp_path):
    command = ("produce", *COMMAND[3:], "--keep", "0", "--no-objects", "--title", "Hourly")
    assert run([*command, "--batches", "1", "--variety", "low", "--mark"]) == 3
    assert "Content Credentials" in capsys.readouterr().err
    assert run([*command, "--batches", "1", "--variety", "low"]) == 0
    assert run([*command, "--batches", "2"]) == 0  # it continues with portraits
    assert folders() == list(tmp_path.glob("objects/??/*")) == []
    assert run(["fetch", capsys.readouterr().out.split()[-1]]) == 0
    assert len(list(Path("hourly/images").iterdir())) == 4


def test_keep_deletes_only_its_own_copies_from_the_store_of_a_node(produce, tmp_path):
    store = tmp_path / "objects"
    produce("--batches", "2", "--keep", "1", "--store", str(store))
    assert len(list(store.glob("??/*"))) == 8
    assert sorted(path.name for path in store.glob("rounds/*/*")) == written()


@pytest.mark.parametrize(
    "url",
    [
        "s3://bucket{}",
        "s3://bucket/a{}?token=1",
        "simplecache::s3://bucket{}",
        "dir://a{}::s3://bucket",
        "a?b{}",
    ],
)
def test_rounds_get_a_subfolder_of_any_store(url):
    for ending in ("", "/"):
        assert rounds.rounds_store_url(url.format(ending)) == url.format("/rounds")
