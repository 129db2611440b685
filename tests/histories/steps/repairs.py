"""Files, stores and disks are damaged or lost, and the operator runs the commands that facechain prints."""

import os
import shutil

from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.schema import Table
from histories.promises.alarms import findings
from histories.promises.files import check_serving, check_whole, is_due, is_served
from histories.steps.operators import mirror_files
from histories.steps.table import step
from histories.world.commands import advised
from histories.world.data_sets import UPLOADED, hashes_of
from histories.world.network import KEYS
from support.live_folders import contents_in


def follow(world, at, line):
    """Run an advised command on a stopped server, which must keep its intact uploads."""
    intact = {digest for path in at.uploads for digest in hashes_of([path]) if digest.hex() == path.name}
    yes = " --yes" if "--replace" in line or "reindex" in line else ""
    answer = world.run(line.replace("BACKUP", str(at.backup and at.backup.folder)) + yes, at)
    world.check("repair-loses-nothing", intact <= hashes_of(at.uploads), line, answer)
    at.hidden = at.hidden.after_restore()
    if answer.code == 0 and "--replace" in line:
        at.is_pruned = bool(world.run("db stats --json", at).json["pruned_below"])
    return answer


def _check_former_store(world, at, before, content):
    if not world.chain(at).extends(before):
        kept = contents_in(at.folder, "**/data.mdb").values()
        world.check("repair-loses-nothing", content in kept, "blocks were dropped, and their store is gone")


def _check_loss_is_noticed(world, at, before):
    is_lost = before.final is not None and before.final not in world.chain(at).hashes
    # An earlier restore may have kept a final block, and lost only its votes.
    dropped = before.hashes - world.chain(at).hashes
    may_be_lost = any(world.chain_to(tip).final in dropped for tip in world.blocks)
    is_said = bool(at.status()["lost_final_blocks"])
    world.check("loss-noticed", is_lost <= is_said <= may_be_lost, f"final blocks lost: {is_lost}")
    if is_said:
        line = f"role propose submitter {KEYS['viewer-0'].public.hex()} --grant"
        world.sign(line, world.key_of("admin", at), at, succeeds=False, mines=False)


def _may_lack_final_blocks(world, server):
    return any(branch.final and branch.final not in world.chain(server).hashes for branch in world.branches)


def rejoin(world, at):
    """Take the blocks of the peer, and give up the final blocks that no server has."""
    world.heal()
    for server in world.genuine:
        server.is_in_repair = _may_lack_final_blocks(world, server)
        if lines := advised(findings(world, server), "db restore --abandon-final-blocks"):
            tip = server.tip
            with server.stopped():
                answer = follow(world, server, lines[0])
                if newer := advised(answer.err, "db restore /"):  # a backup has some of the blocks
                    follow(world, server, newer[0])
                    tip = None
                    answer = follow(world, server, lines[0])
                if confirmed := advised(answer.err, "db restore --abandon-final-blocks"):
                    answer = follow(world, server, confirmed[0])
            is_kept = tip in {None, server.tip}
            world.check("advice-works", is_kept and not server.status()["lost_final_blocks"], answer)
        server.is_in_repair = False
    if world.witness:
        findings(world, world.lab, world.witness)
        if _may_lack_final_blocks(world, world.lab):
            answer = world.run("db restore --abandon-final-blocks --yes", world.lab, world.witness.folder)
            world.expect(answer, succeeds=(world.witness.folder / "votes").is_dir())
    return True


def can_rejoin(world, at):
    """A pruned peer could not hand out its blocks."""
    return at in world.genuine and not any(server.is_pruned for server in world.genuine if server is not at)


def _points_to_another_set(world, at, data, advice):
    after_id = advice.partition(data.batch_on(world.chain(at)).hex())[2]
    return "a copy of the other batch" in " ".join(after_id.partition("submit --batch")[0].split())


def _upload_as_advised(world, at, data, advice):
    if _points_to_another_set(world, at, data, advice):
        files = {image.file_hash for image in data.images}
        sharing = [
            other
            for other in world.sets.values()
            if other.batch_on(world.chain(at)) and files & {image.file_hash for image in other.images}
        ]
        data = next(other for other in sharing if not _points_to_another_set(world, at, other, advice))
    for_this_set = advised(advice.partition(data.batch_on(world.chain(at)).hex())[2], "submit --batch")
    line = (for_this_set or advised(advice, "submit --batch")[-1:])[0]
    return world.run(line.replace("COPY", str(data.folder)) + " --yes", at)


def can_damage(world, at, data, image):
    if data.kind not in UPLOADED or image in data.attached or not data.batch_on(world.chain(at)):
        return False
    return image.file_hash in at.stored and is_due(world, at, image.file_hash) and not at.waiting


@step(1.5, how=("deleted", "changed"), what=("image", "image", "all"))
def damage_files(world, *, at, data, image, how, what):
    named, tip = data.images[image], at.tip
    if not can_damage(world, at, data, named):
        return False
    with at.stopped():
        for path in at.uploads:
            if what == "all" or path.name == named.file_hash.hex():
                content = path.read_bytes()
                path.unlink()
                at.destroyed.add(path.relative_to(at.folder))
                at.stored.discard(bytes.fromhex(path.name))
                if how == "changed":
                    path.write_bytes(bytes([content[0] ^ 1]) + content[1:])
    at.given.clear()
    at.settle()
    check_whole(world, at, data)
    advice = findings(world, at)
    restores, uploads = advised(advice, "db restore"), advised(advice, "submit --batch")
    world.check("loss-noticed", restores and uploads, advice)
    if at.backup:
        with at.stopped():
            answer = follow(world, at, restores[0])
        world.check("repair-loses-nothing", at.tip == tip, answer)
        world.check("advice-works", named.file_hash not in at.backup.uploads or is_served(at, named), answer)
    if at in world.genuine:
        mirror_files(world)
    if (
        not is_served(at, named)
        and not at.is_pruned
        and world.chain(at).is_batch_valid(data.batch_on(world.chain(at)))
    ):
        answer = _upload_as_advised(world, at, data, advice)
        if not is_served(
            at, named
        ):  # advice that also covers a set kept elsewhere begins with the file lists
            at.settle()
            answer = _upload_as_advised(world, at, data, findings(world, at))
        world.check("advice-works", is_served(at, named), answer)
    check_serving(world, at)
    return True


@step(1.5, how=("block", "block", "cut", "emptied"), depth=(1, 2, 4, 8))
def damage_store(world, *, at, how, depth):
    before, file = world.chain(at), at.layout.store / "data.mdb"
    if not (can_rejoin(world, at) and at.backup and before.blocks) or (how == "block" and at.is_pruned):
        return False
    at.is_in_repair = True
    with at.stopped():
        if how == "block":
            with LmdbStore.open(at.layout.store) as store:
                store.transact(
                    lambda writer: writer.put(Table.BODIES, before.blocks[-depth:][0].hash, b"\xc1")
                )
        else:
            os.truncate(file, 20_000 if how == "cut" else 0)
        content, advice = (
            file.read_bytes(),
            world.run("db verify", at).err if how == "block" else findings(world, at),
        )
        for _ in range(3):
            lines = advised(advice, "db re")
            if not lines or (answer := follow(world, at, lines[0])).code == 0:
                break
            advice = answer.err
        answer = world.run("db verify", at)
        is_intact = answer.code == 0 or "the chain is intact" in answer.err  # files may still be damaged
        world.check("advice-works", is_intact or (how == "emptied" and not before.final), advice, answer)
    if content:
        _check_former_store(world, at, before, content)
    _check_loss_is_noticed(world, at, before)
    return rejoin(world, at)


@step(1.5)
def restore(world, *, at):
    if not (can_rejoin(world, at) and at.backup):
        return False
    before = world.chain(at)
    with at.stopped():
        content = (at.layout.store / "data.mdb").read_bytes()
        answer = follow(world, at, "db restore BACKUP --replace")
    world.check("advice-works", answer.code == 0, answer)
    _check_former_store(world, at, before, content)
    _check_loss_is_noticed(world, at, before)
    return rejoin(world, at)


@step(1)
def lose_disk(world, *, at):
    if not (can_rejoin(world, at) and at.backup):
        return False
    with at.stopped():
        shutil.rmtree(at.folder)
        answer = world.run(f"db restore {at.backup.folder}", at)
        world.check("advice-works", answer.code == 0, answer)
    at.backup.describe(at)
    world.acts = [act for act in world.acts if act.home is not at or act in at.backup.acts]
    return rejoin(world, at)


@step(1.5, depth=(1, 1, 2, 4))
def roll_back(world, *, at, depth):
    before = world.chain(at)
    if not can_rejoin(world, at) or before.height < depth:
        return False
    with at.stopped():
        answer = world.run(f"db rollback --to {before.height - depth}", at)
    world.check("repair-loses-nothing", world.chain(at).height >= before.final_height, answer)
    world.check("repair-loses-nothing", not at.status()["lost_final_blocks"], answer)
    if answer.code == 0:  # later statements may depend on those of the oldest block, and then cannot wait
        dropped = {item.id for item in before.blocks[-depth].body.statements}
        world.check("statement-waits-again", dropped <= {item.id for item in at.waiting}, answer)
    kept = {block.hash for block in before.blocks[:-depth]}
    succeeds = before.height - depth >= before.final_height
    if succeeds and any(world.chain_to(tip).final in before.hashes - kept for tip in world.blocks):
        succeeds = None  # the node may remember a final block whose votes it has lost
    if not world.expect(answer, succeeds=succeeds):
        return False
    rejoin(world, at)
    for server in world.genuine:  # a node announces its mempool when it connects
        world.pass_waiting(at, server)
    return True
