"""Compares each node's answers and disk with the model, after every step that may have changed them."""

import json

from histories.promises.files import (
    are_attachments_erased,
    attachments_of,
    forbidden_files,
    is_due,
    is_published,
    may_be_erased,
)
from histories.world.data_sets import PUBLIC, hashes_of


def check_nodes(world):
    for server in world.servers.values():
        server.finish_erasing()
        state = server.node, server.tip, server.hidden, server.images_on_disk
        if state != server.checked:
            server.checked = state
            _check_administration(world, server)
            if world.images:
                _check_results(world, server)
                _check_file_states(world, server)
                _check_disk(world, server)
                _check_downloads(world, server)
                _check_attachments(world, server)


def _check_administration(world, server):
    chain, entries = world.chain(server), json.loads(server.get("/v1/roles"))["entries"]
    held = {(entry["role"], entry["key"]) for entry in entries if entry["held"]}
    expected = {(role.name.lower(), key.hex()) for role, key in chain.roles}
    world.check("node-as-model", held == expected, server.name, held ^ expected)
    final = (server.status()["checkpoint"] or {}).get("height", 0)
    world.check("node-as-model", final == chain.final_height, server.name, f"block {final} is final")


def _check_results(world, server):
    if server.is_pruned:
        return
    chain, pixels = world.chain(server), list({image.pixel_hash: None for image in world.images})
    for digest, found in zip(pixels, server.look_up(pixels), strict=True):
        expected = chain.result(digest), len(chain.of_pixels(digest))
        is_same = (found["result"].replace("cannot-tell", "not-found"), found["claims"]) == expected
        world.check("node-as-model", is_same, server.name, f"expected {expected}", found)


def _check_file_states(world, server):
    chain = world.chain(server)
    files = [image.file_hash for image in world.images if chain.first(image.file_hash)]
    if server.is_pruned or server.waiting or not files:
        return
    for file, found in zip(files, server.look_up(files), strict=True):
        if file in chain.erased:
            expected = {"erased"}
        elif chain.is_withheld(file):
            expected = {"erased", "withdrawn"}
        else:
            expected = {"published"} if is_published(world, chain, file) else {"private", "unpublished"}
        if may_be_erased(world, chain, file):
            expected.add("erased")
        world.check("node-as-model", found["file"]["state"] in expected, server.name, expected, found)


def _check_disk(world, server):
    chain, stored = world.chain(server), server.images_on_disk
    references = {path.name for path in (server.folder / "references").rglob("*")}
    for file in chain.erased:
        is_left = file in stored or file.hex() in references
        world.check("erased-leaves-disk", not is_left, server.name, file.hex())
    for file in server.stored:
        is_kept = file in stored or file in chain.erased or may_be_erased(world, chain, file)
        parts = chain.parts_with(file)
        if (
            not is_kept and parts and parts <= server.deleted
        ):  # the operator has deleted every set that has it
            server.deleted.add(file)
        world.check("upload-stays", is_kept or file in server.deleted, server.name, file.hex())
    server.stored = stored


def _check_downloads(world, server):
    served, forbidden = server.download(world.images), forbidden_files(world, server)
    for image in world.images:
        file = image.file_hash
        if image in forbidden:
            world.check(forbidden[image], image not in served, server.name, file.hex())
        elif file in server.stored and is_due(world, server, file):
            world.check("published-is-served", image in served, server.name, file.hex())


def _check_attachments(world, server):
    chain = world.chain(server)
    for data in world.sets.values():
        if not data.has_attachments or data.kind not in PUBLIC or not (batch := data.batch_on(chain)):
            continue
        own = attachments_of(data) - {image.file_hash for image in data.attached}
        stored = hashes_of(path for path in server.uploads if batch.hex() in str(path.parent))
        path = f"/v1/batches/{batch.hex()}/attachments/"
        served = {file for file in own & stored if server.get(path + file.hex())}
        if are_attachments_erased(chain, data, batch):
            world.check(
                "erased-leaves-disk", not own & stored, server.name, f"attachments of set {data.number}"
            )
        elif batch in server.hidden.names:
            world.check("hidden-not-served", not served, server.name, f"attachments of set {data.number}")
        elif (batch, None) in chain.withdrawn:
            world.check("removed-not-served", not served, server.name, f"attachments of set {data.number}")
        for file in {image.file_hash for image in data.attached} & chain.erased:
            if chain.first(file).order < data.own_claim(chain).order:
                world.check("erased-leaves-disk", file not in stored, server.name, f"attached {file.hex()}")
