"""What operators and their network do while nothing is damaged."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from facechain.consensus.enums_and_permissions import Role
from histories import predictions
from histories.promises.alarms import check_stored, findings, has_lost_files
from histories.promises.files import check_serving, check_whole, is_due, is_served
from histories.steps.administrators import vote
from histories.steps.readers import audit, check_unknown
from histories.steps.table import step
from histories.world.data_sets import UPLOADED, hashes_of, path_of
from histories.world.hidden import Hidden
from histories.world.server import Server


@dataclass(frozen=True)
class Backup:
    folder: Path
    acts: tuple
    uploads: set
    images: set
    is_pruned: bool
    hidden: Hidden
    destroyed: frozenset

    def describe(self, server):
        """Set the model of a server whose empty disk has received this backup."""
        server.is_pruned, server.destroyed = self.is_pruned, set(self.destroyed)
        server.hidden, server.stored, server.given = self.hidden, set(self.images), set()


@step(1.5, blocks=(1, 3, 8, 25))
def mine(world, *, at, blocks):
    return all(world.mine(at) for _ in range(blocks))


@step(4)
def split(world, *, at):
    """Cut the line between the servers. The administrators stay with `at`, if that mines."""
    if len(world.reached_from(at)) == 1:
        return False
    world.voting_side = world.producer_for(at)
    return True


@step(5)
def heal(world):
    if world.voting_side is None:
        return False
    before = {server: world.chain(server) for server in world.genuine}
    world.heal()
    for server, former in before.items():
        due = predictions.batches_that_return(former, world.chain(server))
        world.check("statement-waits-again", due <= {item.id for item in server.waiting}, server.name)
    return True


@step(3)
def mirror_files(world):
    if len(world.reached_from(world.lab)) == 1:
        return False
    world.mine_all()
    mirror, chain = world.servers["second"], world.chain(world.lab)
    with mirror.connected_to(world.lab):
        check_unknown(world, mirror)
    offered, stored = {image.file_hash for image in world.lab.download(world.images)}, mirror.images_on_disk
    for claim in chain.claims:
        is_wanted = (
            chain.is_batch_valid(claim.batch) and claim not in chain.dropped and not chain.is_withdrawn(claim)
        )
        is_wanted &= (
            world.set_of(claim.group).kind in UPLOADED
            and claim.batch not in mirror.hidden.ever | world.lab.hidden.ever
        )
        if is_wanted and claim.file in offered and is_due(world, mirror, claim.file):
            world.check("mirror-gets-files", claim.file in stored, claim.file.hex())
    return True


@step(1)
def restart(world, *, at):
    before = at.tip, {item.id for item in at.waiting}
    with at.stopped():
        findings(world, at)
        check_stored(world, at, at.folder)
    world.check("repair-loses-nothing", (at.tip, {item.id for item in at.waiting}) == before, "the restart")
    check_serving(world, at)
    return True


@step(2)
def back_up(world, *, at):
    folder = Path(f"backup-{next(world.numbers)}")
    with at.stopped():  # one process cannot open a store twice
        answer = world.run(f"db backup --out {folder} --with-keys", at)
        if is_made := world.expect(answer, succeeds=None if has_lost_files(world, at) else True):
            files = hashes_of(at.uploads), at.images_on_disk
            at.backup = Backup(
                folder, tuple(world.acts), *files, at.is_pruned, at.hidden, frozenset(at.destroyed)
            )
            check_stored(world, at, folder)
    return is_made


@step(2)
def start_old_copy(world):
    """Start the lab's backup on another machine, which never meets the other servers."""
    if "copy" in world.servers or (backup := world.lab.backup) is None:
        return False
    copy = world.servers["copy"] = Server("copy", world.genesis, world.call, has_peer=False)
    answer = world.run(f"db restore {backup.folder} --abandon-final-blocks", world.lab, copy.folder)
    world.check("advice-works", answer.code == 0, answer)
    backup.describe(copy)
    copy.deleted, copy.authors = set(world.lab.deleted), set(world.lab.authors)
    copy.start()
    return True


@step(1)
def start_from_snapshot(world, *, at, data):
    """Start a node that has only a snapshot of the chain, and never meets the other servers."""
    if "copy" in world.servers or at.is_pruned:
        return False
    with at.stopped():
        world.expect(world.run("db snapshot export --out chain.snapshot", at), succeeds=True)
    copy = world.servers["copy"] = Server("copy", world.genesis, world.call, has_peer=False)
    world.install(copy)
    copy.layout.genesis_file.unlink()
    answer = world.run(f"db snapshot import chain.snapshot --expect {at.tip.hex()}", at, copy.folder)
    world.expect(answer, succeeds=True)
    changed = {proposal.role for proposal in world.chain(at).proposals.values() if proposal.targets is None}
    if Role.ADMIN in changed:
        world.check("advice-works", "db reindex" in answer.text, answer)
        world.expect(world.run("db reindex --yes", at, copy.folder), succeeds=True)
    copy.start()
    world.check("nodes-agree", copy.tip == at.tip, answer)
    findings(world, copy)
    world.add_keys(copy)
    if Role.ADMIN not in changed:  # without a reindex, the node proves nothing until the next checkpoint
        vote(world, at=copy)
    return audit(world, at=copy, reader=world.readers["rob"], data=data, image=0)


@step(2)
def run_doctor(world, *, at):
    at.settle()
    findings(world, at)
    if world.witness and at is world.lab:
        findings(world, at, world.witness)
    return True


def _printed_hashes(answer):
    return [bytes.fromhex(text) for text in re.findall(r"(?:hidden|shown):\s+([0-9a-f]{64})", answer.text)]


@step(2.5, undoes=(0, 0, 0, 1), deletes=(0, 0, 1))
def hide(world, *, at, data, image, undoes=0, deletes=0):
    named, deletes = data.images[image], deletes and not undoes
    was_served = is_served(at, named)
    files = [] if at.is_pruned else [claim.file for claim in world.chain(at).of_pixels(named.pixel_hash)]
    answer = world.run(f"node picture hide {path_of(named)} {'--delete --yes' if deletes else ''}", at)
    if not world.expect(answer, succeeds=True if was_served or files else None):
        return False
    files += _printed_hashes(answer)
    at.hidden = at.hidden.adding(files)
    if deletes:
        at.deleted.update(files)
        at.given.clear()
        at.settle()
        world.check("erased-leaves-disk", at.images_on_disk.isdisjoint(files), answer)
    world.check("hidden-not-served", not is_served(at, named), at.name)
    check_whole(world, at, data)
    if undoes and was_served:
        again = world.run(f"node picture hide {path_of(named)}", at)
        world.check("hidden-not-served", named.file_hash.hex() in again.text, again)
        answer = world.run(f"node picture show {path_of(named)}", at)
        at.hidden = at.hidden.without(_printed_hashes(answer))
        world.check("advice-works", is_served(at, named), answer)
    return True


@step(1.5, deletes=(0, 0, 1))
def hide_set(world, *, at, data, deletes=0):
    chain = world.chain(at)
    if at.is_pruned or not (batch := data.batch_on(chain)):
        return False
    parts = [claim.batch for claim in chain.sets[batch]]
    deletes = deletes and not data.has_attachments  # the model does not follow deleted attachments
    answer = world.run(f"node picture hide {batch.hex()} {'--delete --yes' if deletes else ''}", at)
    world.expect(answer, succeeds=True)
    at.hidden = at.hidden.adding(parts)
    if deletes:
        at.deleted.update(parts)
        at.given.clear()
        at.settle()
        own = {claim.file for claim in chain.sets[batch] if set(parts) >= chain.parts_with(claim.file)}
        world.check("erased-leaves-disk", at.images_on_disk.isdisjoint(own), answer)
    world.check("hidden-not-served", batch.hex() not in _listed_parts(at), "the set is still listed")
    check_serving(world, at)
    return True


def _listed_parts(server):
    return {part for item in json.loads(server.get("/v1/datasets"))["data_sets"] for part in item["parts"]}


@step(0.5)
def show(world, *, at):
    """Undo the oldest hiding."""
    if not at.hidden.names:
        return False
    answer = world.run(f"node picture show {at.hidden.names[0].hex()}", at)
    at.hidden = at.hidden.without([at.hidden.names[0], *_printed_hashes(answer)])
    return world.expect(answer, succeeds=True)


@step(0.7)
def prune(world):
    """Prune the lab's final blocks, unless its peer still needs them."""
    chain = world.chain(world.lab)
    if world.voting_side or not chain.final:
        return False
    with world.lab.stopped():
        answer = world.run(f"db prune --keep {chain.height - chain.final_height + 1} --yes", world.lab)
    world.lab.is_pruned = world.expect(answer, succeeds=True)
    check_serving(world, world.lab)
    return True


@step(0.7)
def reindex(world, *, at):
    before = at.tip
    with at.stopped():
        answer = world.run("db reindex --yes", at)
    world.check("repair-loses-nothing", at.tip == before, answer)
    return world.expect(answer, succeeds=None if at.is_pruned else True)


@step(3)
def read_status(world, *, at, data):
    return check_whole(world, at, data)
