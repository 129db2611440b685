"""Audits, serving and `retract` agree on what is withdrawn, also after a new version, a rotation or a theft."""

import io
import re
import shlex
import zipfile
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from unittest.mock import AsyncMock
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client.submitting.gate.candidate import Candidate
from facechain.client.submitting.gate.erased_pixels import ErasedImages
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.index.chain_index import ChainReader
from facechain.node.maintenance.prune import prune_store
from facechain.node.proofs.file_serving_status import FileStates
from support.governance import ALICE, LAB, NEW, OTHER, governance
from support.pictures import make_picture, picture_batch

GONE, VALID = ("withdrawn", False), ("verified", True)


@pytest.fixture
def net(request, monkeypatch, tmp_path, capsys):
    """Two of three administrators decide, or with the parameter "alone", one of one."""
    alone = {"administrators": (ALICE,), "quorum": 1} if getattr(request, "param", "") == "alone" else {}
    with governance(monkeypatch, tmp_path, capsys, version=3, **alone) as running:
        running.quorum = ("alice",) if alone else ("alice", "bob")
        for level, name in enumerate(("one", "two", "three")):  # the same pixels in different files
            Path(name).mkdir()
            for number in range(3):
                image = Image.open(io.BytesIO(make_picture(number).data))
                image.save(f"{name}/{number}.png", compress_level=3 * level)
        yield running


any_quorum = pytest.mark.parametrize("net", ["alone", "three"], indirect=True)


def digest(path):
    return sha256(Path(path).read_bytes()).digest()


def download(net, path):
    try:
        with urlopen(f"{net.node.url.rstrip('/')}/{path}") as answer:
            return answer.read()
    except HTTPError as error:
        error.close()
        return None


def fate(net, path):
    """Return the audit's result, and whether the file or its thumbnail is handed out."""
    routes = (f"{route}/{digest(path).hex()}" for route in ("v1/objects", "thumbnail"))
    return net.result(f"audit {path}"), any(download(net, route) for route in routes)


def publish(net, folder, key="lab", more=""):
    return net.json(f"submit --batch {folder} --key {key} --wait 1 {more}")["batches"][0]


def retract(net, target, key="lab"):
    return net.run(f"retract {target} --reason wrong --key {key} --wait 1 --yes")


def agree(net, line):
    for name in net.quorum:
        net.step(f"{line} --key {name} --wait 1")


def recover_from_theft(net):
    agree(net, f"role revoke-stolen {LAB.public.hex()} --suspect-since 1")
    proposal = net.json(f"role propose submitter {NEW.public.hex()} --grant --key alice --wait 1")["id"]
    for name in net.quorum[1:]:
        net.json(f"role approve {proposal} --key {name} --wait 1")


@any_quorum
def test_a_withdrawn_model_stops_every_copy_until_it_is_reinstated(net):
    first, copy = publish(net, "one", more="--model sdxl"), publish(net, "two", "other")
    model, face = net.get(f"statements/{first}")["batch"]["model"], f"v1/batches/{copy}/faces/ada"
    assert fate(net, "one/0.png") == fate(net, "two/0.png") == VALID
    assert retract(net, model)[0] == 0
    assert fate(net, "one/0.png") == fate(net, "two/0.png") == GONE
    assert not download(net, face)
    agree(net, f"reinstate {model}")
    assert fate(net, "one/0.png") == fate(net, "two/0.png") == VALID
    assert download(net, face)


@pytest.mark.parametrize("named", ["two/0.png", "three/0.png two/1.png", "hash"])
def test_any_copy_withdraws_and_reinstates_the_image(net, named):
    publish(net, "one")
    second = publish(net, "two")
    named = digest("two/0.png").hex() if named == "hash" else named
    assert retract(net, named)[0] == 0
    assert fate(net, "one/0.png") == fate(net, "two/0.png") == GONE
    with zipfile.ZipFile(io.BytesIO(download(net, f"v1/batches/{second}/dataset.zip"))) as archive:
        files = [archive.read(name) for name in archive.namelist()]
    assert [Path(f"two/{number}.png").read_bytes() in files for number in (0, 2)] == [False, True]
    agree(net, f"reinstate {named}")
    assert fate(net, "one/0.png") == fate(net, "two/0.png") == VALID


def test_a_strangers_later_claims_change_nothing(net):
    publish(net, "one")
    gone = net.register(OTHER, 7)
    false = [
        replace(make_picture(7), file_hash=digest("one/0.png")),
        replace(make_picture(1), file_hash=b"f" * 32),
    ]
    claimed = net.put(OTHER, *picture_batch(false))
    assert retract(net, (b"f" * 32).hex(), "alice")[0] == 5, (
        "only the stranger says that this file is image 1"
    )
    for batch in (gone, claimed):
        net.put(OTHER, Retract(target=batch.id, record=None, reason=""))
        net.put(OTHER, Erasure(batch=batch.id).payload())
    publish(net, "two")
    assert fate(net, "one/0.png") == fate(net, "one/1.png") == fate(net, "two/1.png") == VALID


@any_quorum
def test_after_a_rotation_retract_does_what_it_can_and_says_who_does_the_rest(net):
    publish(net, "one")
    net.json("key rotate new --key lab --wait 1")
    Path("two/9.png").write_bytes(make_picture(9).data)
    publish(net, "two", "new")
    code, text = retract(net, "two/0.png", "new")
    assert (code, fate(net, "one/0.png")) == (5, VALID)
    assert run([*shlex.split(re.findall(r"facechain (retract [^`\n]*)", text)[-1]), "--key", "alice"]) == 0
    for _ in range(2):
        code, text = retract(net, "two", "new")
        assert (code, "administrator" in text) == (5, True)
    assert fate(net, "one/0.png") == fate(net, "two/9.png") == GONE
    assert retract(net, "two", "alice")[0] == 0
    assert fate(net, "one/2.png") == GONE
    assert retract(net, "two", "new")[0] == 1


def test_withdrawing_a_later_batch_names_the_images_that_stay_valid(net):
    older = net.register(LAB, 1).id.hex()
    line, pixels = f"retract {publish(net, 'one')} --reason wrong --key lab", make_picture(1).pixel_hash.hex()
    assert [net.run(f"{line} --record {record}")[0] for record in (0, 1)] == [0, 5]
    assert net.json(line)["still_valid"] == [{"pixel_hash": pixels, "batch": older}]
    assert re.search(f"1 image remains valid.*{older}.*{pixels}", net.run(line)[1], re.DOTALL)


@any_quorum
def test_after_a_theft_the_new_batch_decides(net):
    publish(net, "one")
    recover_from_theft(net)
    batch = publish(net, "one", "new")
    for key, path in (("new", "one/0.png"), ("alice", "one/1.png")):
        assert (retract(net, path, key)[0], fate(net, path)) == (0, GONE)
    assert net.run(f"erase {batch} --key new --wait 1 --yes")[0] == 5
    net.put(NEW, Erasure(batch=bytes.fromhex(batch), record=2).payload())
    assert fate(net, "one/2.png") == VALID
    assert net.json(f"retract {batch} --reason wrong --key alice --wait 1 --yes")["still_valid"] == []
    assert fate(net, "one/2.png") == GONE
    assert net.json(f"erase {batch} --key alice --wait 1 --yes")["files"] == 3
    with net.node.node.chain.snapshot() as chain:
        assert all(FileStates().must_delete(chain, digest(path)) for path in Path("one").iterdir())


@pytest.mark.parametrize("is_mined", [True, False])
def test_a_dispute_brings_nothing_back_and_submit_warns(net, is_mined):
    publish(net, "one")
    publish(net, "two")
    retract(net, "one/0.png")
    net.json("erase one/1.png --key lab --wait 1 --yes")
    recover_from_theft(net)
    net.node.node.blocks_after_submit = int(is_mined)
    code, text = net.run("submit --batch one --key new --wait 0 --yes")
    assert code == 0
    assert re.search(r"were withdrawn.*: 0\.png\.", text)
    net.node.seal()
    assert {fate(net, path) for path in ("one/0.png", "two/0.png", "one/1.png")} == {("verified", False)}


def test_withdrawing_the_thiefs_batch_hides_what_it_made_public(net):
    publish(net, "one", more="--unpublished")
    Path("one/2.png").unlink()
    thiefs = publish(net, "one", more="--disclose withheld")
    recover_from_theft(net)
    assert fate(net, "one/0.png")[1]
    assert retract(net, thiefs, "alice")[0] == 0
    net.run("submit --batch one --key other --wait 1 --disclose withheld --yes")
    assert fate(net, "one/0.png") == ("verified", False)


@pytest.mark.parametrize("key, is_mined", [("lab", True), ("new", False)])
@pytest.mark.usefixtures("mixed_folders")
def test_an_erased_image_does_not_return_in_another_file(net, monkeypatch, key, is_mined):
    publish(net, "one")
    net.json("erase one/0.png --key lab --wait 1 --yes")
    monkeypatch.setattr(
        Candidate, "erasures", AsyncMock(return_value=ErasedImages())
    )  # a client that signs anyway
    if key == "new":
        net.json("key rotate new --key lab --wait 1")
    publish(net, "three", "other")
    net.node.node.blocks_after_submit = int(is_mined)
    receipt = net.json(f"submit --batch two --key {key} --wait 0")
    assert (receipt["erased"], receipt["objects"]["sent"], receipt["objects"].get("failed", 0)) == (1, 2, 0)
    net.node.seal()
    assert [fate(net, path)[1] for path in ("two/0.png", "two/1.png", "three/0.png")] == [False, True, True]
    for line in (f"fetch {receipt['batches'][0]} --out copy", "audit copy"):
        code, text = net.run(line)
        assert code == 0, text


def test_a_match_of_pixels_deletes_nothing_and_spares_older_files(net):
    _, second, third = (publish(net, name) for name in ("one", "two", "three"))
    net.json(f"fetch {third} --out copy")
    assert f"{third} would lose 3 images" in net.run(f"erase {second} --key lab --wait 1 --force")[1]
    assert [fate(net, f"{name}/0.png")[1] for name in ("one", "two", "three")] == [True, False, False]
    with net.node.node.chain.snapshot() as chain:
        assert not FileStates().must_delete(chain, digest("three/0.png"))
    assert "not prove" not in net.run(f"fetch {third} --out copy")[1]
    assert len(list(Path("copy").rglob("*.png"))) == 3


def test_a_pruned_node_withholds_the_same_files(net):
    first = bytes.fromhex(publish(net, "one"))
    publish(net, "two")
    net.put(LAB, Retract(target=first, record=0, reason=""))
    net.put(LAB, Erasure(batch=first, record=1).payload())
    prune_store(net.node.node.chain.store, 1)
    with net.node.node.chain.store.read() as reader:
        states = [FileStates().state(ChainReader(reader), digest(f"two/{at}.png")) for at in range(3)]
    assert states == ["withdrawn", "erased", "published"]


def test_an_encrypted_batch_opens_whichever_images_are_gone(net):
    line = f"view show {publish(net, 'one', more='--encrypt')} --key lab --out seen"
    net.json("erase one/0.png --key lab --wait 1 --yes")
    assert retract(net, "one/1.png two/1.png")[0] == 0
    shown = net.json(line)
    assert (shown["files"], shown["removed"], shown["missing"]) == (["00000002.png"], [0, 1], [])
    retract(net, "one/2.png")
    code, text = net.run(line)
    assert (code, "withdrawn or erased" in text) == (1, True)


def test_a_batch_is_withdrawn_at_a_node_that_has_pruned_its_earlier_version(net):
    first = net.register(LAB, 0, 1, 2).id.hex()  # `submit` would leave the batch in the node's cache
    net.put(LAB, Retract(target=bytes.fromhex(first), record=0, reason=""))
    prune_store(net.node.node.chain.store, 1)
    line = f"retract {publish(net, 'two')} --reason wrong --key lab --wait 1 --yes"
    assert [net.run(f"{line} --record {record}")[0] for record in (0, 1)] == [0, 5]
    assert [item["batch"] for item in net.json(line)["still_valid"]] == [first, first]
    code, text = retract(net, first)
    assert (code, "whether any images remain valid" in text) == (0, True)


def test_a_pruned_registration_does_not_stop_the_withdrawal_of_other_files(net):
    net.register(LAB, 7)
    net.node.seal()
    prune_store(net.node.node.chain.store, 1)
    publish(net, "one")
    code, text = retract(net, "7.png one/0.png")
    assert (code, "not withdrawn: 7.png" in text) == (5, True)
    assert not download(net, f"v1/objects/{digest('one/0.png').hex()}")


def test_withdrawing_the_second_record_of_the_same_pixels_fails(net):
    Path("two/0.png").rename("one/3.png")
    batch = publish(net, "one")
    assert (retract(net, f"{batch} --record 3")[0], net.result("audit one/3.png")) == (5, "verified")
    assert (retract(net, f"{batch} --record 0")[0], fate(net, "one/3.png")) == (0, GONE)


@pytest.mark.parametrize("named", ["one/0.png", "one"])
def test_retract_fails_if_the_owners_waiting_batch_comes_to_decide(net, named):
    publish(net, "one")
    recover_from_theft(net)
    net.node.node.blocks_after_submit = 0
    net.json("submit --batch one --key new --wait 0")
    net.node.node.blocks_after_submit = 1
    code, text = retract(net, named, "alice")
    assert (code, "waiting for a block" in text, net.result("audit one/0.png")) == (5, True, "verified")
    assert (retract(net, named, "alice")[0], fate(net, "one/0.png")) == (0, GONE)


@pytest.mark.parametrize("is_whole, statements", [(True, 2), (False, 3)])
def test_after_a_theft_the_new_batch_is_erased_although_the_old_one_has_versions(net, is_whole, statements):
    publish(net, "two", more=f"--replaces {publish(net, 'one')}")
    recover_from_theft(net)
    last = digest("one/2.png")
    if not is_whole:
        Path("one/2.png").unlink()
    receipt = net.json(f"erase {publish(net, 'one', 'new')} --key alice --wait 1 --force")
    assert len(receipt["statements"]) == statements
    with net.node.node.chain.snapshot() as chain:
        assert [FileStates().must_delete(chain, item) for item in (digest("one/0.png"), last)] == [
            True,
            is_whole,
        ]


def test_a_second_theft_brings_no_withdrawn_file_back(net):
    publish(net, "one")
    recover_from_theft(net)
    publish(net, "two", "new")
    publish(net, "three", "new")
    assert (retract(net, "two/0.png", "new")[0], fate(net, "three/0.png")) == (0, GONE)
    agree(net, f"role revoke-stolen {NEW.public.hex()} --suspect-since 1")
    assert [fate(net, f"three/{number}.png")[1] for number in (0, 1)] == [False, True]


def test_a_pruned_node_says_that_an_image_is_public_already(net):
    net.register(LAB, 0, public=True)
    net.node.seal()
    prune_store(net.node.node.chain.store, 1)
    code, text = net.run("submit --batch two --encrypt --key lab --wait 1")
    assert (code, "already public" in text) == (0, True), text


def test_both_keys_of_a_rotation_are_sent_to_an_administrator(net):
    batch = publish(net, "one")
    net.json("key rotate new --key lab --wait 1")
    for code, text in (retract(net, "one/0.png"), retract(net, batch, "new")):
        assert (code, "An administrator can always" in text) == (5, True)
