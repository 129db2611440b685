"""Withdrawals and erasures, by a set's author, by the other author, or by an administrator."""

from histories import predictions
from histories.promises.files import check_serving, check_whole, is_served
from histories.steps.table import step
from histories.world.data_sets import path_of
from histories.world.network import KEYS

SIGNERS = ("author", "author", "author", "admin", "admin", "other")


def _remove(world, at, holder, line, predict, *, target, consent="--yes"):
    """Run `retract` or `erase`. Return the new chain if the command succeeded and was mined."""
    key, acts = world.key_of(holder, at), len(world.acts)
    succeeds = predict(world.chain(at), KEYS[key].public, target)
    if at.is_pruned and predict is not predictions.may_remove:
        succeeds = None  # the image's record may be gone
    if not succeeds and predict is predictions.erases_image and _may_wait(world, at, target):
        succeeds = None
    answer = world.sign(f"{line} {consent}", key, at, succeeds=succeeds)
    if answer.json.get("waiting"):  # those requests follow when the outbox is resumed
        world.run("submit --resume --json", at, world.home_of(key, at).folder)
        world.mine(at)
        world.last_answer = answer
    check_serving(world, at)
    # A statement that lost its sequence number to another is left to the check at the end.
    is_mined = all(act.statement.id in world.chain(at).statements for act in world.acts[acts:])
    return world.chain(at) if answer.code == 0 and is_mined and not at.waiting else None


def _may_wait(world, at, image):
    """Return whether an outbox may have the image in a batch that is not on the chain."""
    chain = world.chain(at)
    absent = [
        world.set_of(item.header.batch.group) for item in world.lost_statements(at) if item.header.batch
    ]
    absent += [data for data in world.sets.values() if not data.batch_on(chain)]
    return any(other.pixel_hash == image.pixel_hash for data in absent for other in data.images)


@step(4, signer=SIGNERS, count=(1, 1, 2), keeps=(0, 0, 0, 1))
def withdraw_images(world, *, at, data, image, count, signer, keeps=0):
    named = data.images[image : image + count]
    paths = " ".join(str(path_of(item)) for item in named)
    if keeps:
        world.kept_attached.update(item.pixel_hash for item in named)
        paths += " --keep-attached"
    line = f"retract {paths} --reason consent"
    if chain := _remove(world, at, data.holder(signer), line, predictions.withdraws_images, target=named):
        results = {chain.result(item.pixel_hash) for item in named}
        world.check("removal-takes-effect", results <= {"withdrawn", "not-found"}, results)
    return chain


def _consent(world, data):
    """Return the option that removing a whole set may need. One that shares no image must need none."""
    may_lack_a_part = "parts" in data.kind
    return "--force" if data.sharing(world.sets) or may_lack_a_part else ""


def _withdraw_statement(world, at, data, signer, field):
    claim = data.own_claim(world.chain(at))
    if claim is None or not any(target := getattr(claim, field)):
        return False
    line = f"retract {target.hex()} --reason consent"
    consent = _consent(world, data) if field == "batch" else ""
    if chain := _remove(
        world, at, data.holder(signer), line, predictions.may_remove, target=claim, consent=consent
    ):
        world.check("removal-takes-effect", chain.result(claim.pixels) == "withdrawn", field)
    return chain


@step(1, signer=SIGNERS)
def withdraw_set(world, *, at, data, signer):
    return _withdraw_statement(world, at, data, signer, "batch")


@step(1.5, signer=SIGNERS)
def withdraw_model(world, *, at, data, signer):
    return _withdraw_statement(world, at, data, signer, "model")


@step(3, signer=SIGNERS)
def erase_image(world, *, at, data, image, signer):
    named, before = data.images[image], world.chain(at)
    was_served = is_served(at, named)
    world.named_for_erasure.add(named.pixel_hash)
    file, line = named.file_hash, f"erase {path_of(named)}"
    chain = _remove(world, at, data.holder(signer), line, predictions.erases_image, target=named)
    # Of the batches that are in no block yet, the command knows only its outbox and this node's uploads.
    if chain and (first := chain.first(file)):
        answer, signer = world.last_answer, data.holder(signer)
        is_known = was_served or before.first(file) or KEYS[world.key_of(signer, at)].public == first.author
        same = {claim.file for claim in chain.of_pixels(named.pixel_hash)}
        has_other_effect = same & chain.erased or answer.json["waiting"] or not data.batch_on(before)
        is_excepted = not is_known or (
            has_other_effect
            and any(f"file {file.hex()} {verb} erased" in answer.err for verb in ("was not", "will not be"))
        )
        world.check("removal-takes-effect", file in chain.erased or is_excepted, answer)
    return chain


def _erase_batch(world, at, data, signer, option=""):
    chain = world.chain(at)
    line = f"erase {world.name_of(data.batch_on(chain), at)} {option}"
    holder, claim = data.holder(signer), data.own_claim(chain)
    if not (option or at.is_pruned) and predictions.takes_from_another_batch(chain, claim.batch):
        world.sign(f"{line} --yes", world.key_of(holder, at), at, succeeds=False)
    consent = "" if option else _consent(world, data)
    return _remove(world, at, holder, line, predictions.may_remove, target=claim, consent=consent)


@step(1.5, signer=SIGNERS)
def erase_set(world, *, at, data, signer):
    batch = data.batch_on(world.chain(at))
    if chain := batch and _erase_batch(world, at, data, signer):
        own = {claim.file for claim in chain.sets[batch] if chain.first(claim.file).author == claim.author}
        world.check("removal-takes-effect", own <= chain.erased, batch.hex())
    return chain


@step(1.5, signer=SIGNERS)
def erase_attachments(world, *, at, data, signer):
    batch = data.has_attachments and data.batch_on(world.chain(at))
    if chain := batch and _erase_batch(world, at, data, signer, "--attachments"):
        world.check("removal-takes-effect", batch in chain.without_attachments, batch.hex())
        check_whole(world, at, data)
    return chain
