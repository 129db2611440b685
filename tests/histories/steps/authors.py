"""What the authors Ann and Ben do, at any node."""

from dataclasses import replace
from pathlib import Path

from facechain.node.client import MarkingClient
from facechain.node.client.base.errors import RefusedError
from histories.promises.files import check_serving, check_whole, is_served
from histories.steps.administrators import decide
from histories.steps.table import step
from histories.world.data_sets import (
    OPTIONS,
    PRODUCED,
    DataSet,
    hashes_of,
    own_images,
    path_of,
    with_same_pixels,
)
from histories.world.network import KEYS
from support.live import TOKEN
from support.marking import signer_files
from support.pictures import describe

AUTHORS = ("ann", "ann", "ben")
KINDS = (*("plain", "model", "model", "folder") * 2, *OPTIONS)
SIGNERS = ("author", "author", "admin")


def _submit(world, at, data, more="", *, mines=True):
    data.write()
    world.sets[data.number] = data
    line = f"submit --batch {data.folder} {OPTIONS[data.kind]} {more} --yes"
    return world.sign(line, world.key_of(data.author, at), at, mines=mines).code == 0


@step(4, author=AUTHORS, kind=KINDS, mined=(1, 1, 1, 1, 0))
def publish(world, *, at, new, author, kind, mined):
    return _submit(world, at, DataSet(new, kind, author, own_images(new, kind)), mines=mined)


@step(5, author=AUTHORS, kind=KINDS, shares=("files", "pixels"))
def publish_version(world, *, at, data, new, author, kind, shares):
    shared = [image if shares == "files" else with_same_pixels(image, new) for image in data.images[:2]]
    earlier = data.batch_on(world.chain(at))
    replaces = (
        f"--replaces {world.name_of(earlier, at)}"
        if earlier and (author, kind) == (data.author, data.kind)
        else ""
    )
    return _submit(world, at, DataSet(new, kind, author, (*shared, own_images(new, kind)[-1])), replaces)


@step(0.7, author=AUTHORS, kind=("labelled", "labelled", "portraits"))
def produce(world, *, at, new, author, kind):
    source, data = Path(f"people-{new}"), DataSet(new, kind, author, ())
    for number, image in enumerate(own_images(new)):
        (source / f"person-{number}").mkdir(parents=True)
        (source / f"person-{number}/0.png").write_bytes(image.data)
    options = f"{PRODUCED[kind].format(number=new, source=source)} --clusters 1 --cluster-by pixels"
    answer = world.sign(f"produce {options} --out {data.folder} --yes", world.key_of(author, at), at)
    if images := tuple(describe(path.read_bytes()) for path in sorted(data.folder.glob("images/*.png"))):
        world.sets[new] = replace(data, images=images)
    return answer.code == 0


@step(1, author=AUTHORS)
def mark(world, *, at, new, author):
    key, before = world.key_of(author, at), at.waiting
    home = world.home_of(key, at)
    try:
        with MarkingClient(
            at.url, key=KEYS[key], token=TOKEN, data_dir=home.folder, **signer_files(Path.cwd())
        ) as client:
            marked = [client.mark(image.data, "marker", watermark=False).data for image in own_images(new)]
            world.sets[new] = DataSet(new, "marked", author, tuple(map(describe, marked)))
            client.flush()
    except RefusedError:
        return False
    world.acknowledge(at, home, before)
    world.mine(at)
    return True


@step(1)
def grant_view(world, *, at, data):
    """Let a viewer open an encrypted batch."""
    data = next((item for item in (data, *world.sets.values()) if item.kind == "encrypted"), None)
    if data is None or not (batch := data.batch_on(world.chain(at))) or not world.producer_for(at):
        return False
    viewer, public = KEYS["viewer-0"].public.hex(), Path("viewer.txt")
    if not public.exists():
        words = world.run("view key --out viewer.pem --no-passphrase", at).out.split()
        public.write_text(next(word for word in words if len(word) == 64))
    if not world.keys_of("viewer", at):
        decide(world, at, f"role propose viewer {viewer} --grant --encryption-key {public.read_text()}")
    if world.sign(f"view grant {world.name_of(batch, at)} {viewer}", world.key_of(data.author, at), at).code:
        return False
    folder, chain = Path(f"seen-{next(world.numbers)}"), world.chain(at)
    answer = world.run(f"view show {world.name_of(batch, at)} --view-key viewer.pem --out {folder}", at)
    seen, own = hashes_of(folder.glob("*.png")), data.images[-1].file_hash
    is_due = not at.is_pruned and at.get(f"/v1/objects/{data.own_claim(chain).file.hex()}") is not None
    gone = {claim.pixels for claim in chain.sets[batch] if chain.is_withheld(claim.file)}
    is_shown = any(image.file_hash in seen for image in data.images if image.pixel_hash in gone)
    world.check("viewer-opens", not is_shown and (own in seen or not is_due), answer)
    return True


def _remove(world, at, data, signer, line):
    """Run `retract` or `erase`. Return the new chain if the command succeeded and was mined."""
    key = world.key_of(data.author if signer == "author" else signer, at)
    acts = len(world.acts)
    answer = world.sign(f"{line} --yes --force", key, at)
    if answer.json.get("waiting"):  # those requests follow when the outbox is resumed
        world.run("submit --resume --json", at, world.home_of(key, at).folder)
        world.mine(at)
        world.last_answer = answer
    check_serving(world, at)
    # A statement that lost its sequence number to another is left to the check at the end.
    is_mined = all(act.statement.id in world.chain(at).statements for act in world.acts[acts:])
    return world.chain(at) if answer.code == 0 and is_mined and not at.waiting else None


@step(4, signer=SIGNERS, count=(1, 1, 2), keeps=(0, 0, 0, 1))
def withdraw_images(world, *, at, data, image, count, signer, keeps=0):
    named = data.images[image : image + count]
    paths = " ".join(str(path_of(item)) for item in named)
    if keeps:
        world.kept_attached.update(item.pixel_hash for item in named)
        paths += " --keep-attached"
    if chain := _remove(world, at, data, signer, f"retract {paths} --reason consent"):
        results = {chain.result(item.pixel_hash) for item in named}
        world.check("removal-takes-effect", results <= {"withdrawn", "not-found"}, results)
    return chain


def _withdraw_statement(world, at, data, signer, field):
    claim = data.own_claim(world.chain(at))
    if claim is None or not any(target := getattr(claim, field)):
        return False
    if chain := _remove(world, at, data, signer, f"retract {target.hex()} --reason consent"):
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
    chain, file = _remove(world, at, data, signer, f"erase {path_of(named)}"), named.file_hash
    # Of the batches that are in no block yet, the command knows only its outbox and this node's uploads.
    if chain and (first := chain.first(file)):
        answer, signer = world.last_answer, data.author if signer == "author" else signer
        is_known = was_served or before.first(file) or KEYS[world.key_of(signer, at)].public == first.author
        same = {claim.file for claim in chain.of_pixels(named.pixel_hash)}
        has_other_effect = same & chain.erased or answer.json["waiting"] or not data.batch_on(before)
        is_excepted = not is_known or (has_other_effect and f"the file {file.hex()} stays" in answer.err)
        world.check("removal-takes-effect", file in chain.erased or is_excepted, answer)
    return chain


@step(0.5, signer=SIGNERS)
def erase_set(world, *, at, data, signer):
    batch = data.batch_on(world.chain(at))
    if chain := batch and _remove(world, at, data, signer, f"erase {world.name_of(batch, at)}"):
        own = {claim.file for claim in chain.sets[batch] if chain.first(claim.file).author == claim.author}
        world.check("removal-takes-effect", own <= chain.erased, batch.hex())
    return chain


@step(0.7, signer=SIGNERS)
def erase_attachments(world, *, at, data, signer):
    batch, key = data.batch_on(world.chain(at)), KEYS[world.key_of(data.author, at)].public
    if chain := batch and _remove(world, at, data, signer, f"erase {world.name_of(batch, at)} --attachments"):
        world.check("removal-takes-effect", batch in chain.without_attachments, batch.hex())
        check_whole(world, at, data)
    elif batch and "belongs to another key" in world.last_answer.err:
        is_own = data.own_claim(world.chain(at)).author == key
        world.check("removal-takes-effect", not is_own, world.last_answer)
    return chain


@step(1.5, author=AUTHORS)
def rotate_key(world, *, at, author):
    old, new = world.key_of(author, at), world.new_key(author)
    return new and world.sign(f"key rotate {new}", old, at).code == 0


@step(2, repeats=(0, 1))
def resume(world, *, at, repeats):
    """Send lost batches again. With `repeats`, also run the printed command for each lost decision."""
    before, tried = at.tip, set()
    while True:
        answer = world.run("submit --resume --json", at)
        if at.waiting:
            world.mine(at)
        lost = [
            item["repeat"] for item in answer.json.get("lost_decisions", ()) if item["repeat"] not in tried
        ]
        if not (repeats and lost):
            return at.tip != before
        tried.add(lost[0])
        world.run(lost[0].removeprefix("facechain ").replace("--wait 1", ""), at)
        world.mine(at)
