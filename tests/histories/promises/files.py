"""Checks which files a node hands out, and which sets it calls whole."""

import io
import re
import zipfile
from hashlib import sha256
from pathlib import Path

from histories.world.data_sets import PRODUCED, PUBLIC, UPLOADED, hashes_of


def is_published(world, chain, file):
    """Return whether the key that registered a file first has made it public."""
    author = chain.first(file).author
    return any(
        world.set_of(claim.group).kind in PUBLIC
        for claim in chain.claims
        if claim.file == file and claim.author == author and not chain.is_withdrawn(claim)
    )


def is_served(server, image):
    digest = image.file_hash.hex()
    return server.get(f"/v1/objects/{digest}") == image.data or bool(server.get(f"/thumbnail/{digest}"))


def forbidden_files(world, server):
    """Map each image that the server must not hand out to the promise that forbids it."""
    chain, forbidden, is_idle = world.chain(server), {}, not server.waiting
    uploaded = {image for data in world.sets.values() if data.kind in UPLOADED for image in data.images}
    for image in world.images:
        file = image.file_hash
        if chain.is_withheld(file):
            forbidden[image] = "removed-not-served"
        elif image not in uploaded or (
            is_idle and chain.first(file) and not is_published(world, chain, file)
        ):
            forbidden[image] = "kept-back"
        elif server.hidden.covers(chain, file):
            forbidden[image] = "hidden-not-served"
    return forbidden


def may_be_erased(world, chain, file):
    """Return whether another branch has an erasure of this image that `chain` lacks. Nodes obey those too."""
    pixels = {image.pixel_hash for image in world.images if image.file_hash == file}
    dropped = {(claim.batch, claim.record) for claim in chain.dropped}
    return any(
        (claim.batch, claim.record) not in dropped or claim.file in branch.erased - chain.erased
        for branch in world.branches
        for claim in branch.dropped
        if claim.file == file or claim.pixels in pixels
    )


def is_due(world, server, file):
    """Return whether the server must hand out an image if it has the file."""
    chain = world.chain(server)
    if not chain.first(file) or chain.is_withheld(file) or not is_published(world, chain, file):
        return False
    return not server.hidden.may_cover(chain, file) and not may_be_erased(world, chain, file)


def check_serving(world, server):
    for image, promise in forbidden_files(world, server).items():
        world.check(promise, not is_served(server, image), server.name, image.file_hash.hex())


def _may_stay_attached(world, chain, data, image):
    """Return whether one of the manual's two exceptions can apply: `--keep-attached`, or another key came later."""
    first = chain.first(image.file_hash)
    if image not in data.attached or first is None or first.file in chain.erased:
        return False
    attaching = filter(
        None, (other.own_claim(chain) for other in world.sets.values() if image in other.attached)
    )
    is_later = any(claim.order < first.order for claim in attaching)
    return image.pixel_hash in world.kept_attached or (
        is_later and first.author != data.own_claim(chain).author
    )


def attachments_of(data):
    """Return the hashes of a set's published files that are no registered images."""
    if data.kind in PRODUCED:
        return hashes_of(data.folder.glob("published-labels.json"))
    others = hashes_of(path for path in data.folder.iterdir() if path.suffix != ".png")
    return others | {image.file_hash for image in data.attached}


def are_attachments_erased(chain, data, batch):
    has_lost_labels = data.kind == "labelled" and any(
        image.file_hash in chain.erased for image in data.images
    )
    is_emptied = batch in chain.sets and chain.dropped.issuperset(chain.sets[batch])
    return has_lost_labels or is_emptied or batch in chain.without_attachments


def check_received(world, server, data, files):
    chain = world.chain(server)
    for image, promise in forbidden_files(world, server).items():
        if promise == "hidden-not-served" and data.kind == "portraits":
            continue  # readers regenerate them
        if not _may_stay_attached(world, chain, data, image):
            world.check(promise, image.file_hash not in files, server.name, image.file_hash.hex())
    if are_attachments_erased(chain, data, data.batch_on(chain)):
        world.check(
            "removed-not-served", not files & attachments_of(data), f"attachments of set {data.number}"
        )


def check_zip(world, server, data, batch):
    if content := server.get(f"/v1/batches/{batch.hex()}/dataset.zip"):
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            check_received(
                world, server, data, {sha256(archive.read(name)).digest() for name in archive.namelist()}
            )


def fetch_as_newcomer(world, server, data):
    folder = Path(f"fetched-{next(world.numbers)}")
    answer = world.read(
        f"fetch {world.name_of(data.batch_on(world.chain(server)), server)} --out {folder}", server
    )
    files = hashes_of(filter(Path.is_file, folder.rglob("*")))
    world.check("honest-not-invalid", answer.code != 2, answer)
    check_received(world, server, data, files)
    return answer, files


def _erased_on_a_lost_branch(world, server, data, answer):
    """Return the files that the node calls erased, if any branch bears that out. It obeys an erasure for good."""
    erased = {chain.first(file).pixels for chain in world.branches for file in chain.erased}
    found = {
        image.file_hash
        for image in data.images
        if image.pixel_hash in erased and server.file_state(image.file_hash) == "erased"
    }
    if re.search(r"file list was erased|labels \(erased", answer.err) and any(
        are_attachments_erased(chain, data, data.batch_on(chain)) for chain in world.branches
    ):
        found |= attachments_of(data)
    return found


def check_whole(world, server, data):
    """Compare the status with a fetch. Return False for a set that the status need not count."""
    chain = world.chain(server)
    if data.kind not in PUBLIC or not (batch := data.batch_on(chain)) or not chain.is_batch_valid(batch):
        return False
    if batch in {*server.hidden.names, *server.hidden.uncertain}:
        return False
    left = (claim.file for claim in set(chain.sets[batch]) - chain.dropped if not chain.is_withdrawn(claim))
    due = {file for file in left if not chain.is_withheld(file) and is_published(world, chain, file)}
    if not due:
        return False
    if not are_attachments_erased(chain, data, batch):
        forbidden = forbidden_files(world, server).items()
        due |= attachments_of(data) - {
            image.file_hash for image, why in forbidden if why != "hidden-not-served"
        }
    server.settle()
    others = {item["id"]: item["state"] for item in server.status()["data_sets"]["others"]}
    state, (answer, files) = others.get(batch.hex(), "whole"), fetch_as_newcomer(world, server, data)
    due -= _erased_on_a_lost_branch(world, server, data, answer)
    if due <= attachments_of(data):  # a set whose images are all erased is not counted
        return False
    # A node also reports the portraits that it should have stored, although readers regenerate them.
    has_all = due <= files and (state == "whole" or not answer.json.get("generated"))
    world.check(
        "whole-means-fetchable", (state == "whole") == has_all, f"set {data.number} is {state}", answer
    )
    check_zip(world, server, data, batch)
    return True
