"""What the authors Ann and Ben do, at any node."""

from dataclasses import replace
from pathlib import Path

from facechain.client import MarkingClient
from facechain.client.base.errors import RefusedError
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.enums_and_permissions import Kind
from histories import predictions
from histories.promises.alarms import DECISIONS
from histories.promises.files import is_due
from histories.steps.administrators import decide
from histories.steps.table import step
from histories.world.data_sets import (
    INHERITING,
    OPTIONS,
    PRODUCED,
    PUBLIC,
    TITLED,
    UPLOADED,
    DataSet,
    hashes_of,
    own_images,
    with_same_pixels,
)
from histories.world.network import KEYS
from support.live import TOKEN
from support.marking import signer_files
from support.pictures import describe

AUTHORS = ("ann", "ann", "ben")


def _submit(world, at, data, options, *, mines=True):
    data.write()
    world.sets[data.number] = data
    line = f"submit --batch {data.folder} {options} --disclose previews"
    if data.sharing(world.sets):  # a set of new images must need neither a yes nor a disclosure
        _try_withheld_images(world, at, data, f"{line} --yes")
        line += ",withheld,prompts --yes"
    before = world.chain(at)
    if not _sign_batch(world, at, data, line, mines=mines):
        return False
    _check_uploads(world, at, data, before)
    return True


def _try_withheld_images(world, at, data, line):
    """Check that a yes does not publish images that the same key has withheld."""
    key, others = world.key_of(data.author, at), data.sharing(world.sets)
    claims = [other.own_claim(world.chain(at)) for other in others]
    if at.is_pruned or not all(claim and claim.author == KEYS[key].public for claim in claims):
        return
    if data.kind != "shards" and all(other.openness < data.openness for other in others):
        world.sign(line, key, at, succeeds=False)


def _sign_batch(world, at, data, line, *, mines=True):
    """Run a command that submits a set. Return whether it was signed, even if the node then refused a file."""
    key, names_model = world.key_of(data.author, at), data.kind in {"model", "unpublished", *PRODUCED}
    at.authors.add(data.author)
    succeeds = predictions.submits(world.chain(at), KEYS[key].public, names_model=names_model)
    if succeeds is not False and (data.kind in PUBLIC or data.is_encrypted):
        succeeds = _accepts_shared_images(world, at, data, KEYS[key].public) and succeeds
    answer = world.sign(line, key, at, succeeds=succeeds, mines=mines)
    return answer.code == 0 or "transfer_failure" in answer.json.get("objects", {})


def _accepts_shared_images(world, at, data, key):
    """Predict whether the images that a set shares with others can be signed and uploaded."""
    chain, images = world.chain(at), [image for image in data.images if image not in data.attached]
    if any(predictions.is_barred(chain, key, image, is_encrypted=data.is_encrypted) for image in images):
        return None if at.is_pruned else False
    if not (others := data.sharing(world.sets)):
        return True
    has_removals = any(item.kind in {Kind.CANCEL, Kind.RETRACT} for item in world.statements.values())
    is_plain = all(other.kind in UPLOADED for other in others) and not (has_removals or at.hidden.ever)
    return is_plain or None


def _check_uploads(world, at, data, before):
    """Check that the node has the files. `before` is the chain that the author saw while uploading."""
    if data.kind not in UPLOADED:
        return
    stored, images = at.images_on_disk, [image for image in data.images if image not in data.attached]
    for image in images:
        if before.result(image.pixel_hash) == "withdrawn":
            continue  # it is not uploaded, even if the block of its batch then ends the withdrawal
        if is_due(world, at, image.file_hash) and image.pixel_hash not in world.named_for_erasure:
            world.check(
                "act-takes-effect", image.file_hash in stored, image.file_hash.hex(), world.last_answer
            )
    if all(image.file_hash in stored for image in data.images):
        at.given.add(data.number)


def _options(kind):
    return f"{OPTIONS[kind]} --title {kind}" if kind in TITLED else OPTIONS[kind]


@step(2, author=AUTHORS, mined=(1, 1, 1, 1, 0))
def publish(world, *, at, new, author, kind, mined):
    return _submit(world, at, DataSet(new, kind, author, own_images(new, kind)), _options(kind), mines=mined)


@step(4, author=AUTHORS, shares=("files", "pixels"))
def publish_version(world, *, at, data, new, author, kind, shares):
    shared = [image if shares == "files" else with_same_pixels(image, new) for image in data.images[:2]]
    version = DataSet(new, kind, author, (*shared, own_images(new, kind)[-1]))
    earlier = data.batch_on(world.chain(at))
    if not earlier or (author, kind) != (data.author, data.kind):
        return _submit(world, at, version, _options(kind))
    replaces = f"--replaces {world.name_of(earlier, at)}"
    if at.is_pruned or not any(act.statement.id == earlier and act.home is at for act in world.acts):
        return _submit(world, at, version, f"{_options(kind)} {replaces}")
    if is_signed := _submit(world, at, version, f"{INHERITING.get(kind, OPTIONS[kind])} {replaces}"):
        receipt = world.last_answer.json
        world.check("act-takes-effect", receipt.get("title") == (kind if kind in TITLED else None), receipt)
        world.check(
            "act-takes-effect", receipt["images"] == len(version.images) - len(version.attached), receipt
        )
    return is_signed


@step(0.7, author=AUTHORS, kind=("labelled", "labelled", "portraits"))
def produce(world, *, at, new, author, kind):
    source, data = Path(f"people-{new}"), DataSet(new, kind, author, ())
    for number, image in enumerate(own_images(new)):
        (source / f"person-{number}").mkdir(parents=True)
        (source / f"person-{number}/0.png").write_bytes(image.data)
    options = f"{PRODUCED[kind].format(number=new, source=source)} --clusters 1 --cluster-by pixels"
    before = world.chain(at)
    is_sent = _sign_batch(world, at, data, f"produce {options} --out {data.folder} --yes")
    if images := tuple(describe(path.read_bytes()) for path in sorted(data.folder.glob("images/*.png"))):
        world.sets[new] = replace(data, images=images)
    if is_sent:
        _check_uploads(world, at, world.sets[new], before)
    return is_sent


@step(1, author=AUTHORS)
def mark(world, *, at, new, author):
    key, before = world.key_of(author, at), at.waiting
    home = world.home_of(key, at)
    succeeds = predictions.submits(world.chain(at), KEYS[key].public, names_model=True)
    try:
        with MarkingClient(
            at.url, key=KEYS[key], token=TOKEN, data_dir=home.folder, **signer_files(Path.cwd())
        ) as client:
            marked = [client.mark(image.data, "marker", watermark=False).data for image in own_images(new)]
            world.sets[new] = DataSet(new, "marked", author, tuple(map(describe, marked)))
            client.flush()
    except RefusedError as error:
        world.check("outcome-predicted", not succeeds, error)
        return False
    world.acknowledge(at, home, before)
    world.mine(at)
    return True


@step(3)
def grant_view(world, *, at, data):
    """Let a viewer open an encrypted batch."""
    if not data.is_encrypted or not (batch := data.batch_on(world.chain(at))) or not world.producer_for(at):
        return False
    viewer, public = KEYS["viewer-0"].public.hex(), Path("viewer.txt")
    if not public.exists():
        words = world.run("view key --out viewer.pem --no-passphrase", at).out.split()
        public.write_text(next(word for word in words if len(word) == 64))
    if not world.keys_of("viewer", at):
        decide(world, at, f"role propose viewer {viewer} --grant --encryption-key {public.read_text()}")
    key, chain = world.key_of(data.author, at), world.chain(at)
    is_own = predictions.may_remove(chain, KEYS[key].public, data.own_claim(chain))
    succeeds = is_own and bool(world.keys_of("viewer", at))
    if succeeds and not any(at.get(f"/v1/objects/{claim.file.hex()}") for claim in chain.sets[batch]):
        succeeds = False  # the command first tries the key on one of the images
    if succeeds and at.is_pruned:
        succeeds = None
    if world.sign(f"view grant {world.name_of(batch, at)} {viewer}", key, at, succeeds=succeeds).code:
        return False
    folder, chain = Path(f"seen-{next(world.numbers)}"), world.chain(at)
    answer = world.run(f"view show {world.name_of(batch, at)} --view-key viewer.pem --out {folder}", at)
    seen, own = hashes_of(folder.glob("*.png")), data.images[-1].file_hash
    is_there = not at.is_pruned and at.get(f"/v1/objects/{data.own_claim(chain).file.hex()}") is not None
    gone = {claim.pixels for claim in chain.sets[batch] if chain.is_withheld(claim.file)}
    is_shown = any(image.file_hash in seen for image in data.images if image.pixel_hash in gone)
    world.check("viewer-opens", not is_shown and (own in seen or not is_there), answer)
    return True


@step(1.5, author=AUTHORS)
def rotate_key(world, *, at, author):
    old, new = world.key_of(author, at), world.new_key(author)
    succeeds = predictions.has_role(world.chain(at), KEYS[old].public)
    return new and world.sign(f"key rotate {new}", old, at, succeeds=succeeds).code == 0


def _resumable(world, at):
    """Return the images of the lost batches that nothing keeps this outbox from sending again."""
    chain, lost = world.chain(at), {item.kind for item in world.lost_statements(at)}
    if not lost.isdisjoint(DECISIONS) or chain.withdrawn or world.named_for_erasure or world.voting_side:
        return []
    parts = [act.statement for act in world.acts if act.home is at and act.statement.header.batch]
    return [
        pixels
        for part in parts
        if part.id not in chain.statements and predictions.has_role(chain, part.header.author)
        for pixels in part.decode_payload().records.pixel_hashes()
    ]


def _withdrawn_in_whole(statements):
    withdrawals = (item.decode_payload() for item in statements if item.kind is Kind.RETRACT)
    return {item.target for item in withdrawals if item.record is None}


@step(4, repeats=(0, 1))
def resume(world, *, at, repeats):
    """Send lost batches again. With `repeats`, also run the printed command for each lost decision."""
    before, tried, due = at.tip, set(), _resumable(world, at)
    while True:
        answer = world.run("submit --resume --json", at)
        if at.waiting:
            world.mine(at)
            if "needs another block to be sure" in answer.text and not at.waiting:
                continue  # with a running miner, the command would have waited for that block
        if due and not at.waiting:
            world.check(
                "advice-works", all(map(world.chain(at).of_pixels, due)), "a batch is still lost", answer
            )
        lost = [
            item["repeat"] for item in answer.json.get("lost_decisions", ()) if item["repeat"] not in tried
        ]
        if not (repeats and lost):
            return at.tip != before
        tried.add(lost[0])
        repeated = world.run(lost[0].removeprefix("facechain ").replace("--wait 1", ""), at)
        world.check("advice-works", repeated.code != ExitCode.USAGE, repeated)
        world.expect(repeated, succeeds=None)
        if whole := _withdrawn_in_whole(at.waiting):
            is_as_before = whole <= _withdrawn_in_whole(world.statements.values())
            world.check("advice-works", is_as_before, "only single images had been withdrawn", lost[0])
        world.mine(at)
