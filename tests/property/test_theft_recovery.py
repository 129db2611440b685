"""A thief does random things with a stolen key, the administrators follow the manual, and every answer is right.

`THEFT_SEEDS=60` in the environment runs more seeds. The first 15 cover each role under each protocol version.
"""

import os
import random

import pytest

from facechain.consensus.enums_and_permissions import Role, StageType
from facechain.consensus.payloads import Attestation, Checkpoint, RoleApproval
from facechain.consensus.reinstatement import Target
from facechain.consensus.withhold_or_erase_requests import Erasure
from support.chain import keys, make_stage
from support.governance import ALICE, BOB, NEW, OTHER, governance
from support.pictures import make_picture
from support.statements import grant, revoke, rotation, withdraw

STOLEN, *SUCCESSORS = keys(4, start=920)
ROLE_SETS = (*({role} for role in Role), set(Role))
MAKERS = {Role.PRODUCER, Role.SUBMITTER}
RIGHTLY_WITHDRAWN, OF_OWNER_MEANWHILE = 1, 9


def register_with_stages(net, key, *numbers):
    """Register images with a model and its data, and return all that can be withdrawn, the images last."""
    data = net.put(key, make_stage())
    model = net.put(key, make_stage(StageType.TRAINING, data.id))
    batch = net.register(key, *numbers, model=model.id)
    whole = [Target(statement=item.id) for item in (data, model, batch)]
    return [*whole, *(Target(statement=batch.id, record=index) for index in range(len(numbers)))]


class Thief:
    """Signs only what the stolen roles allow."""

    def __init__(self, net, draw, roles, own, others):
        self.net, self.draw, self.roles, self.own, self.others = net, draw, roles, own, others
        self.key, self.spare, self.forged = STOLEN, list(SUCCESSORS), []
        self.everything = [*own, *others]

    def act(self):
        actions = [self.attest, *([self.rotate] if self.spare else [])]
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
        new = self.spare.pop()
        self.net.put(self.key, rotation(self.key, new, self.net.node.genesis.network_id))
        self.key, self.own = new, []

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
        wanted = grant(Role.ADMIN, STOLEN), revoke(Role.SUBMITTER, OTHER, suspect_since=0)
        self.net.put(self.key, self.draw.choice(wanted))

    def vote(self):
        self.net.put(
            self.key, Checkpoint(height=self.net.height, block_hash=self.net.node.block_hash(self.net.height))
        )


def recover(net, version, since):
    """Follow "If a key is stolen" in docs/create-network.md."""
    stolen = f"{STOLEN.public.hex()} --suspect-since {since}"
    assert net.decide(f"role revoke-stolen {stolen}")
    assert not net.decide(f"role revoke-stolen {stolen}")
    if version < 3:
        net.upgrade()
    net.decide(f"reinstate --withdrawn-by {stolen}")
    net.decide("role propose --grant submitter new")
    net.register(NEW, OF_OWNER_MEANWHILE)
    net.checkpoint()


@pytest.mark.parametrize("seed", range(int(os.environ.get("THEFT_SEEDS", "5"))))
def test_recovery_verifies_every_honest_image_and_none_of_the_thief(seed, monkeypatch, tmp_path, capsys):
    roles, version = ROLE_SETS[seed % len(ROLE_SETS)], 1 + seed % 3
    with governance(monkeypatch, tmp_path, capsys, version=version, administrators=(ALICE, BOB)) as net:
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
        recover(net, version, since)

        expected = dict.fromkeys([0, OF_OWNER_MEANWHILE, *([2] if own else [])], "verified")
        expected |= dict.fromkeys(thief.forged, "disputed") | {RIGHTLY_WITHDRAWN: "withdrawn"}
        for number, result in expected.items():
            digest = make_picture(number).pixel_hash.hex()
            assert net.audit_and_verify(f"{number}.png") == (result, result), number
            code, text = net.run(f"detect {number}.png")
            assert (code, "reproduced it" in text) == (0 if result == "verified" else 7, False), text
            assert net.get(f"images/{digest}")["result"] == result
            badge = 'good">claimed synthetic<' if result == "verified" else f'bad">{result}<'
            assert badge in net.page(f"image/{digest}").partition("</h1>")[0]
        assert not any(net.get(f"accounts/{key.public.hex()}")["roles"] for key in (STOLEN, *SUCCESSORS))
