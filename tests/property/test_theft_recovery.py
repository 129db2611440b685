"""A thief does random things with a stolen key, the administrators follow the manual, and every answer is right.

During the recovery, the thief rotates in every block and acts between any two steps, and the administrators do
whatever `doctor` says.

`THEFT_SEEDS=60` in the environment runs more seeds. The first 15 cover each role under each protocol version.
"""

import os
import random
import re

import pytest

from facechain.consensus.enums_and_permissions import Role, StageType
from facechain.consensus.payloads import Attestation, Checkpoint, RoleApproval
from facechain.consensus.reinstatement import Target
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.maintenance import doctor_quorum_checks
from support.chain import PRODUCER, keys, make_stage
from support.governance import ALICE, BOB, LAB, NEW, OTHER, governance
from support.pictures import make_picture
from support.reinstated import DAY_MS
from support.statements import grant, revoke, withdraw
from support.thief import RotatingThief

STOLEN, *SUCCESSORS = keys(80, start=920)
ACCOMPLICE = SUCCESSORS.pop()
ROLE_SETS = (*({role} for role in Role), set(Role))
MAKERS = {Role.PRODUCER, Role.SUBMITTER}
RIGHTLY_WITHDRAWN, OF_OWNER_MEANWHILE = 1, 9
BLOCKS_A_DAY = 16


def register_with_stages(net, key, *numbers):
    """Register images with a model and its data, and return all that can be withdrawn, the images last."""
    data = net.put(key, make_stage())
    model = net.put(key, make_stage(StageType.TRAINING, data.id))
    batch = net.register(key, *numbers, model=model.id)
    whole = [Target(statement=item.id) for item in (data, model, batch)]
    return [*whole, *(Target(statement=batch.id, record=index) for index in range(len(numbers)))]


class Thief(RotatingThief):
    """Signs only what the stolen roles allow."""

    def __init__(self, net, draw, roles, own, others):
        super().__init__(net, STOLEN, SUCCESSORS)
        self.draw, self.roles, self.own, self.others, self.forged = draw, roles, own, others, []
        self.everything = [*own, *others]

    def act(self):
        actions = [self.attest, self.rotate]
        actions += [self.forge, self.copy] if self.roles & MAKERS else []
        actions += [self.propose, self.vote] if Role.ADMIN in self.roles else []
        actions += [self.withdraw] * 4 + [self.erase] if self.reachable() else []
        self.draw.choice(actions)()

    def reachable(self):
        return self.everything if Role.ADMIN in self.roles else self.own

    def withdraw(self):
        self.net.put(self.key, withdraw(self.draw.choice(self.reachable())))

    def erase(self):
        target = self.draw.choice(self.reachable())
        self.net.put(self.key, Erasure(batch=target.statement, record=target.record).payload())

    def rotate(self):
        self.queue_rotation()
        self.net.node.seal()
        self.own = []

    def interfere(self):
        """Act during the recovery, when the node may refuse it."""
        wanted = [withdraw(self.draw.choice(self.everything)), *self.proposals()]
        for payload in self.draw.sample(wanted, 3):
            self.try_to_queue(payload)

    def proposals(self):
        return [
            grant(Role.ADMIN, STOLEN),
            grant(Role.ADMIN, ACCOMPLICE),
            revoke(Role.SUBMITTER, OTHER, suspect_since=0),
            revoke(Role.ADMIN, self.draw.choice([ALICE, BOB]), suspect_since=0),
        ]

    def forge(self):
        self.forged.append(100 + len(self.forged))
        self.own = [*self.own, Target(statement=self.net.register(self.key, self.forged[-1]).id)]

    def copy(self):
        self.own = [*self.own, Target(statement=self.net.register(self.key, 0).id)]

    def attest(self):
        batch = self.others[-1].statement
        self.net.put(
            self.key, Attestation(batch=batch, record=0, pixel_hash=make_picture(0).pixel_hash, note="")
        )

    def propose(self):
        self.net.put(self.key, self.draw.choice(self.proposals()))

    def vote(self):
        self.net.put(
            self.key, Checkpoint(height=self.net.height, block_hash=self.net.node.block_hash(self.net.height))
        )


def obey_doctor(net):
    findings = doctor_quorum_checks.examine_decisions(net.get("proposals"), net.get("checkpoints"))
    for command in re.findall(r"role approve \w+", " ".join(item.advice for item in findings)):
        for name in ("alice", "bob"):
            net.run(f"{command} --key {name} --wait 1")


def recover(net, thief, version, since):
    """Follow "If a key is stolen" in docs/create-network.md."""
    stolen = f"{STOLEN.public.hex()} --suspect-since {since}"
    thief.rotate_in_every_block()
    if version == 1:
        net.upgrade(2)
    for name in ("alice", "bob") * 2:
        thief.interfere()
        done = net.step(f"role revoke-stolen {stolen} --key {name} --wait 1")
        assert done["revoked"] is not bool(net.get(f"accounts/{thief.key.public.hex()}")["roles"])
        thief.interfere()
        net.node.seal()
        if thief.draw.random() < 0.5 or done["revoked"]:
            obey_doctor(net)
    assert done["revoked"]
    if version < 3:
        net.upgrade(notice=BLOCKS_A_DAY + 2)
    for name in ("alice", "bob"):
        net.json(f"reinstate --withdrawn-by {stolen} --key {name} --wait 1")
    obey_doctor(net)
    net.decide("role propose --grant submitter new")
    net.register(NEW, OF_OWNER_MEANWHILE)
    net.checkpoint()


@pytest.mark.parametrize("seed", range(int(os.environ.get("THEFT_SEEDS", "5"))))
def test_recovery_verifies_every_honest_image_and_none_of_the_thief(seed, monkeypatch, tmp_path, capsys):
    roles, version = ROLE_SETS[seed % len(ROLE_SETS)], 1 + seed % 3
    monkeypatch.setattr(doctor_quorum_checks, "WAITING_BLOCKS", -1)
    genesis = {"version": version, "administrators": (ALICE, BOB), "spacing_ms": DAY_MS // BLOCKS_A_DAY}
    with governance(monkeypatch, tmp_path, capsys, **genesis) as net:
        for role in sorted(roles):
            net.put(BOB, RoleApproval(proposal=net.put(ALICE, grant(role, STOLEN)).id))
        others = register_with_stages(net, OTHER, 0, RIGHTLY_WITHDRAWN)
        own = register_with_stages(net, STOLEN, 2) if roles & MAKERS else []
        net.checkpoint()
        since, thief = net.height + 1, Thief(net, random.Random(seed), roles, own, others)
        if own:
            net.register(STOLEN, OF_OWNER_MEANWHILE)
        for step in range(16):
            thief.act()
            if step == 8:
                net.put(OTHER, withdraw(others[-1], "rightly"))
        recover(net, thief, version, since)

        expected = dict.fromkeys([0, OF_OWNER_MEANWHILE, *([2] if own else [])], "verified")
        expected |= dict.fromkeys(thief.forged, "disputed") | {RIGHTLY_WITHDRAWN: "withdrawn"}
        for number, result in expected.items():
            digest = make_picture(number).pixel_hash.hex()
            assert net.audit_and_verify(f"{number}.png") == (result, result), number
            code, text = net.run(f"detect {number}.png")
            assert (code, "reproduced it" in text) == (0 if result == "verified" else 7, False), text
            assert net.get(f"images/{digest}")["result"] == result
            badge = 'good">registered as AI-generated<' if result == "verified" else f'bad">{result}<'
            heading = net.page(f"image/{digest}").partition("</h1>")[0]
            assert (badge in heading, ">attested<" in heading) == (True, False)
        holders = {entry["key"] for entry in net.get("roles")["entries"] if entry["held"]}
        assert holders == {key.public.hex() for key in (ALICE, BOB, PRODUCER, LAB, OTHER, NEW)}
