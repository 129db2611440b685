"""What operators and their network do while nothing is damaged."""

from dataclasses import dataclass
from pathlib import Path

from histories.promises.files import check_serving, check_whole, is_served
from histories.steps.table import step
from histories.world.data_sets import hashes_of, path_of
from histories.world.server import Server


@dataclass(frozen=True)
class Backup:
    folder: Path
    acts: tuple
    uploads: set
    is_pruned: bool


@step(3, blocks=(1, 3, 8, 25))
def mine(world, *, at, blocks):
    return all(world.mine(at) for _ in range(blocks))


@step(4)
def split(world, *, at):
    """Cut the line between the servers. The administrators stay with `at`, if that mines."""
    if len(world.reached_from(at)) == 1:
        return False
    world.voting_side = world.producer_for(at)
    return True


@step(2)
def heal(world):
    if world.voting_side is None:
        return False
    world.heal()
    return True


@step(3)
def mirror_files(world):
    if len(world.reached_from(world.lab)) == 1:
        return False
    world.mine_all()
    world.servers["second"].exchange_files(world.lab)
    return True


@step(1)
def restart(world, *, at):
    at.stop()
    at.start()
    check_serving(world, at)
    return True


@step(2)
def back_up(world, *, at):
    folder = Path(f"backup-{next(world.numbers)}")
    with at.stopped():  # one process cannot open a store twice
        if is_made := world.run(f"db backup --out {folder} --with-keys", at).code == 0:
            at.backup = Backup(folder, tuple(world.acts), hashes_of(at.uploads), at.is_pruned)
    return is_made


@step(2)
def start_old_copy(world):
    """Start the lab's backup on another machine, which never meets the other servers."""
    if "copy" in world.servers or (backup := world.lab.backup) is None:
        return False
    copy = world.servers["copy"] = Server("copy", world.genesis, world.call, has_peer=False)
    answer = world.run(f"db restore {backup.folder} --abandon-final-blocks", world.lab, copy.folder)
    world.check("advice-works", answer.code == 0, answer)
    copy.is_pruned = backup.is_pruned
    copy.start()
    return True


@step(1, undoes=(0, 0, 1))
def hide(world, *, at, data, image, undoes=0):
    was_served = is_served(at, data.images[image])
    if world.run(f"node picture hide {path_of(data.images[image])}", at).code:
        return False
    world.check("hidden-not-served", not is_served(at, data.images[image]), at.name)
    check_whole(world, at, data)
    if undoes and was_served:
        again = world.run(f"node picture hide {path_of(data.images[image])}", at)
        world.check("hidden-not-served", data.images[image].file_hash.hex() in again.text, again)
        answer = world.run(f"node picture show {path_of(data.images[image])}", at)
        world.check("advice-works", is_served(at, data.images[image]), answer)
    return True


@step(0.7)
def prune(world):
    """Prune the lab's final blocks, unless its peer still needs them."""
    chain = world.chain(world.lab)
    if world.voting_side or not chain.final:
        return False
    with world.lab.stopped():
        code = world.run(f"db prune --keep {chain.height - chain.final_height + 1}", world.lab).code
    world.lab.is_pruned |= code == 0
    check_serving(world, world.lab)
    return code == 0


@step(0.7)
def reindex(world, *, at):
    before = at.tip
    with at.stopped():
        answer = world.run("db reindex", at)
    world.check("repair-loses-nothing", at.tip == before, answer)
    return answer.code == 0


@step(3)
def read_status(world, *, at, data):
    return check_whole(world, at, data)
