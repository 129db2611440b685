"""What a quorum of administrators does. During a split, it reaches only one side."""

import shutil
from pathlib import Path

from histories.promises.alarms import findings
from histories.steps.removals import withdraw_images
from histories.steps.table import step
from histories.world.data_sets import path_of
from histories.world.network import KEYS, Witness


def quorum_at(world, at):
    if at in world.genuine and world.voting_side not in {None, at}:
        return []
    return world.keys_of("admin", at)[-world.genesis.params.quorum :]


def agree(world, at, line, *, succeeds=True):
    """Let each administrator of a quorum run the same command."""
    quorum = quorum_at(world, at)
    return bool(quorum) and all(world.sign(line, key, at, succeeds=succeeds).code == 0 for key in quorum)


def revoke_stolen(world, at, key, since):
    """Let each administrator of a quorum revoke a stolen key. Only a command that completes that may succeed."""
    quorum, line = quorum_at(world, at), f"role revoke-stolen {key} --suspect-since {since}"
    for name in quorum:
        answer = world.sign(line, name, at, succeeds=None)
        world.check("act-takes-effect", answer.code == (0 if answer.json.get("revoked") else 8), answer)
    return bool(quorum) and answer.code in {0, 8}


def decide(world, at, line):
    """Let one administrator propose, and the others approve."""
    quorum = quorum_at(world, at)
    if not quorum or (proposed := world.sign(line, quorum[0], at, succeeds=True)).code:
        return False
    return all(
        world.sign(f"role approve {proposed.json['id']}", key, at, succeeds=True).code == 0
        for key in quorum[1:]
    )


@step(4)
def vote(world, *, at):
    height = world.chain(at).height
    if not height or not agree(world, at, f"checkpoint create {height}"):
        return False
    world.check("act-takes-effect", world.chain(at).final_height == height, f"block {height} is not final")
    return True


def withdrawal_of(chain, data, image):
    """Return a withdrawn image of the set, with the statement and the record that the withdrawal names."""
    for item in (*data.images[image:], *data.images[:image]):
        for claim in chain.of_pixels(item.pixel_hash):
            for target, record in ((claim.batch, claim.record), (claim.batch, None), (claim.model, None)):
                if (target, record) in chain.withdrawn:
                    return item, target, record
    return None


@step(3)
def reinstate(world, *, at, data, image):
    if (found := withdrawal_of(world.chain(at), data, image)) is None:
        return False
    item, target, record = found
    line, deciding = f"reinstate {target.hex()}", world.chain(at).deciding(item.pixel_hash)
    if (target, record) == (deciding.batch, deciding.record):
        line = f"reinstate {path_of(item)}"
    elif record is not None:
        line += f":{record}"
    if not agree(world, at, line, succeeds=None if at.is_pruned else True):
        return False
    world.check("act-takes-effect", (target, record) not in world.chain(at).withdrawn, world.last_answer)
    return True


@step(1, holder=("admin", "admin", "miner"))
def replace_key(world, *, at, holder):
    """Grant the role to a new key and revoke the oldest, with a checkpoint after each change."""
    role, old = "admin" if holder == "admin" else "producer", world.keys_of(holder, at)[0]
    if not quorum_at(world, at) or not (new := world.new_key(holder)):
        return False
    for key, action in ((new, "--grant --yes" if role == "admin" else "--grant"), (old, "--revoke")):
        former = world.keys_of("admin", at)
        if not decide(world, at, f"role propose {role} {KEYS[key].public.hex()} {action}"):
            return False
        height = world.chain(at).height
        for voter in (name for name in world.keys_of("admin", at) if name in former):
            world.sign(f"checkpoint create {height}", voter, at, succeeds=True, mines=False)
        world.mine(at)
    return True


@step(1.5)
def recover_from_theft(world, *, at, data):
    """Dispute all that a key has signed since this set, and give its owner a new key."""
    claim = data.own_claim(world.chain(at))
    world.keys_of(data.author, at)
    if claim is None or world.chain(at).is_disputed(claim):
        return False
    if not quorum_at(world, at) or not (new := world.new_key(data.author)):
        return False
    is_revoked = revoke_stolen(world, at, claim.author.hex(), claim.height)
    world.check("act-takes-effect", world.chain(at).is_disputed(claim), world.last_answer)
    return is_revoked and decide(world, at, f"role propose submitter {KEYS[new].public.hex()} --grant")


def claim_for_a_thief(world, at, data, image):
    """Return the image's deciding registration, if its key can withdraw it and the administrators can replace that key."""
    chain = world.chain(at)
    claim = chain.deciding(data.images[image].pixel_hash)
    if claim is None or chain.result(claim.pixels) != "verified" or at.is_pruned:
        return None
    if any(server.waiting for server in world.reached_from(at)):  # another withdrawal may be among them
        return None
    if not (quorum_at(world, at) and world.spare_key(data.author)):
        return None
    return claim if claim.author == world.public_key(data.author, at) else None


@step(1)
def undo_thiefs_withdrawal(world, *, at, data, image):
    """Let a thief withdraw an image with the author's key. Then revoke that key, and reinstate what it has withdrawn."""
    if (claim := claim_for_a_thief(world, at, data, image)) is None:
        return False
    if not (chain := withdraw_images(world, at=at, data=data, image=image, count=1, signer="author")):
        return False
    key, since, new = claim.author.hex(), f"--suspect-since {chain.height}", world.new_key(data.author)
    if not revoke_stolen(world, at, key, chain.height):
        return False
    agree(world, at, f"reinstate --withdrawn-by {key} {since}")
    world.check("advice-works", world.chain(at).result(claim.pixels) == "verified", world.last_answer)
    return decide(world, at, f"role propose submitter {KEYS[new].public.hex()} --grant")


@step(0.5)
def move_witness(world):
    """Give the administrators a data directory of their own, unless a backup would bring their votes back."""
    if world.witness or world.lab.backup:
        return False
    world.witness = Witness(Path("witness").absolute())
    source, folder = world.lab.folder, world.witness.folder
    folder.mkdir(mode=0o700)
    shutil.copytree(source / "keys", folder / "keys")
    shutil.copy(source / "genesis.json", folder)
    if (source / "votes").exists():
        shutil.move(source / "votes", folder)
    findings(world, world.lab, world.witness)
    return True
