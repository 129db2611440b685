"""The manual's procedures for a stolen key and for a change of administrators, through the commands."""

import asyncio
from contextlib import ExitStack
from urllib.error import HTTPError

import pytest

from facechain.cli.operate.doctor import _examine_proofs_and_protocol
from facechain.client.administering import proof_reach, reinstating, revoking
from facechain.client.auditing.data_set.batch_download import read_registered_batch
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import RoleApproval
from facechain.consensus.reinstatement import WHOLE, Target
from facechain.node.api.views import proposals, signed_statements
from facechain.node.maintenance import doctor_quorum_checks
from facechain.node.proofs import checkpoint_chain, evidence_collector
from facechain.node.store.schema import Table
from support.chain import keys
from support.governance import ALICE, BOB, CAROL, LAB, NEW, NEWER, governance
from support.pictures import make_picture
from support.statements import grant, revoke, rotation, withdraw
from support.submitting import images
from support.thief import RotatingThief

VERIFIED = ("verified", "verified")


@pytest.fixture
def start(monkeypatch, tmp_path, capsys):
    with ExitStack() as stack:
        yield lambda **genesis: stack.enter_context(governance(monkeypatch, tmp_path, capsys, **genesis))


def ask(net, action):
    async def call():
        async with NodeApi(net.node.url) as client:
            return await action(client)

    return asyncio.run(call())


def doctor(net):
    return {item.name: item for item in ask(net, _examine_proofs_and_protocol)}


def test_image_withdrawn_by_a_thief_is_verified_after_upgrade_and_reinstatement(start, tmp_path):
    net, image = start(version=2), "honest/00000000.png"
    images(tmp_path / "honest", 2)
    net.json("submit --batch honest --key lab --wait 1")
    since = net.height + 1
    for name in (image, "honest/00000001.png"):
        net.json(f"retract {name} --reason stolen --key lab --wait 1")
    net.json("erase honest/00000001.png --key lab --wait 1")
    net.decide(f"role revoke-stolen lab --suspect-since {since}")
    assert "erasure" in net.run(f"role trace lab --suspect-since {since}")[1]
    assert "facechain erase BATCH" in net.run("role trace lab --suspect-since 1")[1]
    net.decide("role propose --grant submitter new")
    assert net.result(f"audit {image}") == "withdrawn"
    reinstate = f"reinstate --withdrawn-by lab --suspect-since {since}"
    code, text = net.run(f"{reinstate} --key alice")
    assert (code, "requires protocol version 3" in text) == (5, True)
    assert "--version 3" in doctor(net)["protocol"].advice
    net.upgrade()
    (proposal,) = net.decide(reinstate)
    net.checkpoint()

    assert net.audit_and_verify(image) == net.audit_and_verify("honest/00000001.png") == VERIFIED
    for line in (f"audit {image}", f"detect {image}", "verify honest/00000001.png saved.fcproof"):
        assert "reinstated the image" in " ".join(net.run(line)[1].split()), line
    assert "reinstated the image" in net.page(f"image/{make_picture(0).pixel_hash.hex()}")
    assert "image 2 (record 1) of" in net.page(f"statement/{proposal}")
    assert "PNG" in net.page(f"v1/objects/{make_picture(0).file_hash.hex()}")
    with pytest.raises(HTTPError) as erased:
        net.page(f"v1/objects/{make_picture(1).file_hash.hex()}")
    erased.value.close()
    assert doctor(net)["protocol"].state == "good"
    assert net.decide(reinstate) == []
    net.json(f"retract {image} --reason rightly --key carol --wait 1")
    assert net.audit_and_verify(image) == ("withdrawn", "withdrawn")


@pytest.mark.parametrize("version", [1, 2, 3])
def test_revocation_reaches_every_role_of_every_successor(start, version, monkeypatch):
    monkeypatch.setattr(signed_statements, "SEARCHED_BLOCKS_MAX", 3)
    monkeypatch.setattr(signed_statements, "LISTED_MAX", 1)
    net = start(version=version, submitters=(CAROL,))
    net.put(CAROL, rotation(CAROL, NEW, net.node.genesis.network_id))
    forged = net.register(NEW, 1)
    net.put(NEW, rotation(NEW, NEWER, net.node.genesis.network_id))
    text = net.run("role propose --revoke submitter carol --suspect-since 1 --key alice")[1]
    assert f"admin role of its successor {NEWER.public.hex()}" in text
    text = net.run("role trace carol --suspect-since 1")[1]
    assert (text.count("STILL HELD"), text.count(forged.id.hex()), text.count("key-rotate")) == (2, 1, 2)
    for name in ("alice", "alice", "bob"):
        decisions = net.step(f"role revoke-stolen carol --suspect-since 1 --key {name} --wait 1")["decisions"]
        assert [item["in_force"] for item in decisions] == [name == "bob"] * 6
    assert len(net.get("proposals")["proposals"]) == 6
    assert net.decide("role revoke-stolen carol --suspect-since 1") == []
    assert net.result("audit 1.png") == "disputed"


@pytest.mark.parametrize("version", [1, 3])
def test_revocation_follows_a_rotation_in_the_mempool(start, version):
    net = start(version=version, administrators=(ALICE,), quorum=1)
    net.node.node.blocks_after_submit = 0
    RotatingThief(net, LAB, [NEW]).queue_rotation()
    assert net.json("role trace lab --suspect-since 1")["pending_keys"] == [NEW.public.hex()]
    for _ in range(2):
        assert not net.step("role revoke-stolen lab --suspect-since 1 --key alice")["revoked"]
    assert len(net.get("proposals")["pending"]) == 2
    net.node.seal()
    assert net.step("role revoke-stolen lab --suspect-since 1 --key alice")["revoked"]
    assert not net.get(f"accounts/{NEW.public.hex()}")["roles"]


@pytest.mark.parametrize("version, unseen, advice", [(1, False, "version 1"), (3, True, "honest miner")])
def test_revocation_fails_while_the_thief_is_a_key_ahead(start, monkeypatch, version, unseen, advice):
    monkeypatch.setattr(revoking, "ROUNDS_MAX", 2)
    net = start(version=version)
    thief = RotatingThief(net, LAB, keys(12, start=920))
    thief.rotate_in_every_block(unseen=unseen)
    code, text = net.run("role revoke-stolen lab --suspect-since 1 --key alice --wait 1")
    assert (code, advice in " ".join(text.split())) == (2, True)
    assert f"Still held: submitter of {thief.key.public.hex()[:16]}" in text


def advice_of_doctor(net):
    findings = doctor_quorum_checks.examine_decisions(net.get("proposals"), net.get("checkpoints"))
    return " ".join(item.advice for item in findings)


@pytest.mark.parametrize("version", [2, 3])
def test_proposals_of_a_thief_are_marked_and_refused(start, monkeypatch, version):
    monkeypatch.setattr(doctor_quorum_checks, "WAITING_BLOCKS", -1)
    net = start(version=version)
    honest = net.put(CAROL, grant(Role.SUBMITTER, NEWER)).id.hex()
    since = net.height + 1
    net.put(CAROL, rotation(CAROL, NEW, net.node.genesis.network_id))
    stolen = [
        net.put(NEW, payload).id.hex()
        for payload in (grant(Role.ADMIN, NEWER), revoke(Role.ADMIN, ALICE, suspect_since=0))
    ]
    net.put(ALICE, revoke(Role.ADMIN, CAROL, suspect_since=since))
    for name, status in (
        ("bob", "reported as stolen"),
        ("alice", "revoked as"),
        (None, "revoked as"),
    ):
        rows = {line[:64]: line for line in net.run("role list")[1].splitlines()}
        for proposal in stolen:
            assert NEW.public.hex()[:16] in rows[proposal]
            assert status in rows[proposal]
            assert proposal not in advice_of_doctor(net)
            code, text = net.run(f"role approve {proposal} --key bob")
            assert (code, "--force" in text) == (5, True)
        if name:
            net.step(f"role revoke-stolen carol --suspect-since {since} --key {name} --wait 1")
    assert "revoked as stolen" in net.page("network")
    assert rows[honest].endswith("0 of 2")
    assert not net.run(f"role approve {honest} --key bob")[0]
    assert f"role approve {honest}" in advice_of_doctor(net)
    assert not net.run(f"role approve {stolen[0]} --key bob --force")[0]
    assert net.get(f"proposals?id={stolen[0]}")["proposals"][0]["proposer"] == NEW.public.hex()


def test_flood_of_proposals_hides_neither_the_revocation_nor_the_thief(start, monkeypatch):
    monkeypatch.setattr(proposals, "PROPOSALS_MAX", 2)
    net = start(version=3)
    net.step("role revoke-stolen carol --suspect-since 1 --key alice --wait 1")
    flood = [net.put(CAROL, grant(Role.ADMIN, key)).id.hex() for key in keys(3, start=920)]
    assert flood[0] not in net.run("role list")[1]
    assert net.run(f"role approve {flood[0]} --key bob")[0] == 5
    assert net.step("role revoke-stolen carol --suspect-since 1 --key bob --wait 1")["revoked"]


def test_owner_reports_the_stolen_key_with_that_key(start):
    net = start(version=3)
    (step,) = net.step("role revoke-stolen carol --suspect-since 1 --key carol --wait 1")["decisions"]
    assert net.json(f"role approve {step['id']} --key bob --wait 1")["in_force"]


@pytest.mark.parametrize("is_mined_between", [False, True])
def test_same_reinstatement_twice_is_one_proposal(start, is_mined_between):
    net = start(version=3)
    batch = net.register(LAB, 0, 1).id
    targets = [Target(statement=batch, record=record) for record in (0, 1)]
    for target in targets:
        net.put(LAB, withdraw(target))
    net.json("reinstate 0.png 1.png --key carol")
    net.put(LAB, withdraw(targets[0]))  # Carol's proposal no longer applies to this image
    net.node.node.blocks_after_submit = int(is_mined_between)
    lines = ("0.png 1.png --key alice", "1.png 0.png --key bob")
    assert len({net.json(f"reinstate {line}")["decisions"][0]["id"] for line in lines}) == 1
    net.node.seal()
    assert [net.result(f"audit {number}.png") for number in (0, 1)] == ["verified"] * 2


def test_doctor_never_asks_to_restore_a_stolen_administrator(start):
    net = start(version=3, administrators=(ALICE, BOB))
    net.put(BOB, RoleApproval(proposal=net.put(ALICE, grant(Role.ADMIN, CAROL)).id))
    for name in ("alice", "carol"):
        net.step(f"role revoke-stolen bob --suspect-since 1 --key {name} --wait 1")
    net.checkpoint(ALICE, CAROL)
    assert "must not get its role back" in doctor(net)["proofs"].advice


def test_refused_revocation_does_not_stop_the_others(start):
    net = start(version=3, administrators=(ALICE,), submitters=(ALICE,), quorum=1)
    decisions = net.json("role revoke-stolen alice --suspect-since 1 --key alice --wait 1", code=5)[
        "decisions"
    ]
    assert [(item["in_force"], "last-admin" in str(item["error"])) for item in decisions] == [
        (True, False),
        (False, True),
    ]
    assert net.run("role trace new --suspect-since 1")[0] == 1
    assert "in the future" in net.run("role trace alice --suspect-since 99")[1]


def test_administrators_choose_what_to_reinstate(start, monkeypatch):
    monkeypatch.setattr(reinstating, "MAX_TARGETS", 1)
    net = start(version=3)
    batch, whole = net.register(LAB, 0, 1, 2, 3, 4).id, net.register(LAB, 5).id
    net.put(LAB, withdraw(Target(statement=batch, record=1)))
    since = net.height + 1
    for record in (0, 1, 2, 3, 4, WHOLE):
        net.put(LAB, withdraw(Target(statement=batch, record=record)))
    net.put(CAROL, withdraw(Target(statement=batch, record=2)))
    net.put(CAROL, withdraw(Target(statement=whole)))
    stolen = f"reinstate --withdrawn-by lab --suspect-since {since}"
    assert net.json(f"{stolen} --dry-run --key alice")["targets"] == [f"{batch.hex()}:{n}" for n in (0, 3, 4)]
    assert len(net.decide(f"{stolen} --except 3.png")) == 2
    net.checkpoint()
    read = ask(net, lambda client: read_registered_batch(client, batch, trusted=net.node.genesis.network_id))
    assert ([item.index for item in read.images() if item.is_withdrawn], read.reasons) == ([1, 2, 3], ())
    for arguments, message in (
        ("0.png", "not itself been withdrawn"),
        ("5.png", "only as part of batch"),
        ("ab" * 32, "not a batch or stage"),
        ("1.png --except 2.png", "not one of the targets"),
        ("--withdrawn-by lab", "--suspect-since"),
    ):
        code, text = net.run(f"reinstate {arguments} --key alice")
        assert code
        assert message in text
    net.decide(f"reinstate 1.png {batch.hex()}:2 {whole.hex()}")
    assert [n for n in range(6) if net.result(f"audit {n}.png") != "verified"] == [3]


@pytest.mark.parametrize("version, result", [(2, "verified"), (3, "disputed")])
def test_second_revocation_keeps_the_dispute_or_warns(start, version, result):
    net = start(version=version)
    net.register(LAB, 1)
    net.decide("role propose --revoke submitter lab --suspect-since 1")
    proposed = net.run("role propose --revoke submitter lab --key alice")[1]
    approved = net.run(f"role approve {net.get('proposals')['proposals'][0]['id']} --key bob")[1]
    assert ["lifts the dispute" in text for text in (proposed, approved)] == [version == 2] * 2
    assert net.result("audit 1.png") == result


@pytest.mark.parametrize("version", [2, 3])
def test_spare_grant_cannot_be_approved_after_a_revocation(start, version):
    net = start(version=version)
    spare = net.put(BOB, grant(Role.SUBMITTER, NEW)).id.hex()
    assert f"proposal {spare} is already open" in net.run("role propose --grant submitter new --key alice")[1]
    net.decide("role propose --grant submitter new")
    net.decide("role propose --revoke submitter new")
    code, text = net.run(f"role approve {spare} --key carol")
    assert (code, ("would undo" if version == 2 else "voided") in text) == (5, True)
    assert (spare in net.run("role list")[1]) is (version == 2)


@pytest.mark.parametrize("is_old_node", [False, True])
def test_proof_of_a_newly_disputed_image_is_never_verified(start, monkeypatch, is_old_node):
    if is_old_node:
        monkeypatch.setattr(evidence_collector, "_is_outdated", lambda *_: False)
    net = start(version=2)
    net.register(LAB, 1)
    net.node.seal(14)
    net.checkpoint()
    net.decide("role revoke-stolen lab --suspect-since 1")
    # Like a pruned node, this one can no longer prove its first headers.
    net.node.node.chain.store.transact(lambda writer: writer.delete(Table.UNDO, net.node.block_hash(2)))
    assert net.audit_and_verify("1.png") == ("disputed", "unvouched")
    assert net.result("verify 1.png saved.fcproof") == "disputed"
    assert "checkpoint create" in net.run("audit 1.png --proof saved.fcproof")[1]
    net.checkpoint()
    assert net.audit_and_verify("1.png") == ("disputed", "disputed")


def test_returning_administrator_repairs_proofs_after_two_rotations(start):
    net = start(version=2)
    net.node.seal()
    net.checkpoint()
    code, text = net.run("key rotate new --key alice")
    assert (code, "only after 2 of the administrators" in text) == (0, True)
    net.node.seal()
    net.checkpoint(NEW, BOB)
    code, text = net.run("key rotate newer --key bob")
    assert (code, "no new proof file would verify" in text) == (5, True)
    net.json("key rotate newer --key bob --force")
    net.checkpoint(NEW, NEWER)
    net.register(LAB, 1)
    net.checkpoint(NEW, NEWER)
    assert net.audit_and_verify("1.png") == ("verified", "unvouched")
    assert net.json("checkpoint show")["proof_height"] == 1
    due = ask(net, NodeApi.checkpoints).due(CAROL.public, every=64, depth=0)
    assert len(due) == 2
    for height in due:
        assert (
            f"{CAROL.public.hex()} must run `facechain checkpoint create {height}"
            in doctor(net)["proofs"].advice
        )
        net.json(f"checkpoint create {height} --key carol")
    assert net.audit_and_verify("1.png") == VERIFIED
    assert doctor(net)["proofs"].state == "good"


def test_former_key_repairs_proofs_after_a_sole_administrator_rotated(start):
    net = start(version=3, administrators=(ALICE,), quorum=1)
    net.json("key rotate new --key alice")
    net.register(LAB, 1)
    net.checkpoint(NEW)
    assert "regain the admin role and run `facechain checkpoint create 1" in doctor(net)["proofs"].advice
    net.json("role propose --grant admin alice --yes --key new")
    net.json("checkpoint create 1 --key alice")
    assert net.audit_and_verify("1.png") == VERIFIED


def test_limit_of_links_is_announced_and_headers_lead_past_it(start, monkeypatch):
    for module, name in (
        (checkpoint_chain, "MAX_LINKS"),
        (proof_reach, "MAX_LINKS"),
        (proof_reach, "LINKS_WARNED"),
    ):
        monkeypatch.setattr(module, name, 1)
    net = start(version=3)
    net.json("key rotate new --key alice")
    net.checkpoint(BOB, CAROL)
    assert "(the limit is 1)" in doctor(net)["proofs"].found
    assert "(the limit is 1)" in net.run("key rotate newer --key bob")[1]
    net.register(LAB, 1)
    net.checkpoint(NEW, CAROL)
    assert "headers sync" in doctor(net)["proofs"].advice
    assert net.audit_and_verify("1.png") == ("verified", "unvouched")
    net.json("headers sync --out chain.fcheaders")
    trust = " --trust-network data/genesis.json"
    assert (
        net.result("verify 1.png saved.fcproof --headers chain.fcheaders --data-dir stranger" + trust)
        == "verified"
    )
    net.put(NEW, grant(Role.ADMIN, ALICE))
    net.json(f"role approve {net.get('proposals')['proposals'][0]['id']} --key carol")
    net.checkpoint(ALICE, CAROL)
    assert net.audit_and_verify("1.png") == VERIFIED
