"""What a quorum of administrators does. During a split, it reaches only one side."""

from histories.steps.table import step
from histories.world.data_sets import path_of
from histories.world.network import KEYS


def quorum_at(world, at):
    if at in world.genuine and world.voting_side not in {None, at}:
        return []
    return world.keys_of("admin", at)[-world.genesis.params.quorum :]


def agree(world, at, line):
    """Let each administrator of a quorum run the same command."""
    quorum = quorum_at(world, at)
    return bool(quorum) and all(world.sign(line, key, at).code == 0 for key in quorum)


def decide(world, at, line):
    """Let one administrator propose, and the others approve."""
    quorum = quorum_at(world, at)
    if not quorum or (proposed := world.sign(line, quorum[0], at)).code:
        return False
    return all(world.sign(f"role approve {proposed.json['id']}", key, at).code == 0 for key in quorum[1:])


@step(6)
def vote(world, *, at):
    height = world.chain(at).height
    return height and agree(world, at, f"checkpoint create {height}")


@step(1.5)
def reinstate(world, *, at, data, image):
    chain = world.chain(at)
    for item in (*data.images[image:], *data.images[:image]):
        for claim in chain.of_pixels(item.pixel_hash):
            for target, record in ((claim.batch, claim.record), (claim.batch, None), (claim.model, None)):
                if (target, record) in chain.withdrawn:
                    return agree(world, at, f"reinstate {target.hex() if record is None else path_of(item)}")
    return False


@step(1.5, holder=("admin", "admin", "miner"))
def replace_key(world, *, at, holder):
    """Grant the role to a new key and revoke the oldest, with a checkpoint after each change."""
    role, old = "admin" if holder == "admin" else "producer", world.keys_of(holder, at)[0]
    if not quorum_at(world, at) or not (new := world.new_key(holder)):
        return False
    for key, action in ((new, "--grant"), (old, "--revoke")):
        former = world.keys_of("admin", at)
        if not decide(world, at, f"role propose {role} {KEYS[key].public.hex()} {action}"):
            return False
        height = world.chain(at).height
        for voter in (name for name in world.keys_of("admin", at) if name in former):
            world.sign(f"checkpoint create {height}", voter, at, mines=False)
        world.mine(at)
    return True


@step(1.5)
def recover_from_theft(world, *, at, data):
    """Dispute all that a key has signed since this set, and give its owner a new key."""
    claim = data.own_claim(world.chain(at))
    world.keys_of(data.author, at)
    if claim is None or not quorum_at(world, at) or not (new := world.new_key(data.author)):
        return False
    is_revoked = agree(world, at, f"role revoke-stolen {claim.author.hex()} --suspect-since {claim.height}")
    return is_revoked and decide(world, at, f"role propose submitter {KEYS[new].public.hex()} --grant")
