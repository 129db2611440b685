"""Runs `doctor`, and checks that the model predicts each loss or damage that it reports."""

import re

from facechain.consensus.enums_and_permissions import Kind
from histories.promises.files import are_attachments_erased
from histories.world.data_sets import hashes_of

ALARM = re.compile(r"\blost\b|damaged|short files|db restore|could not be compared|cannot compare")
ON_FILES = ("lost uploads", "lost labels", "damaged files", "data sets")
ON_ABSENT_FILES = ("labels", "published files", "data sets")
DECISIONS = (Kind.RETRACT, Kind.CANCEL, Kind.KEY_ROTATE, Kind.ROLE_PROPOSAL, Kind.ROLE_APPROVAL)


def findings(world, at, home=None):
    """Return as one text what `doctor` finds in the data directory of `home`, which uses the node `at`."""
    home = home or at
    if home is at and at.node:
        at.count_files()
    rows = world.run(f"doctor --data-dir {home.folder} --json", at, home.folder).json
    text = " ".join(f"{row['found']}; {row['cure']}" for row in rows if row["state"] != "good")
    world.log(f"      {text}")
    unexpected = [row for row in rows if _is_alarm(row) and not _is_predicted(world, at, home, row)]
    world.check("no-false-alarm", not unexpected, home.folder.name, *unexpected)
    return text


def _is_alarm(row):
    is_loss = ALARM.search(f"{row['name']} {row['found']} {row['cure']}")
    return row["state"] == "problem" or (row["state"] == "warning" and is_loss)


def _is_predicted(world, at, home, row):
    name = row["name"]
    waiting = {item.id for item in at.waiting} if at.node else set()
    lost = {item.kind for item in world.lost_statements(at) if item.id not in waiting}
    if name in {"store", "final blocks"}:
        return at.is_in_repair
    if name in {"lost batches", "lost images"}:
        return Kind.IMAGE_BATCH in lost
    if name.startswith("lost decision"):
        chain = world.chain(at)
        is_void = "reinstatement" in row["found"] and bool(chain.withdrawn_beside_proposal & chain.withdrawn)
        return is_void or not lost.isdisjoint(DECISIONS)
    if name in {"votes", "checkpoint"}:
        return Kind.CHECKPOINT in lost
    if home is not at:
        return False
    if name in ON_FILES and has_lost_files(world, at):
        return True
    if name in {"data sets", "lost labels"} and _lacks_own_list(world, at):
        return True
    return name in ON_ABSENT_FILES and "has lost" not in row["found"] and _lacks_files(world, at)


def has_lost_files(world, server):
    """Return whether a file that a step has destroyed is neither back nor erased."""
    erased = {file.hex() for file in world.chain(server).erased}
    paths = (server.folder / path for path in server.destroyed if path.name not in erased)
    return any(not path.exists() or hashes_of([path]) != {bytes.fromhex(path.name)} for path in paths)


def _lacks_own_list(world, server):
    """Return whether the disk lacks the file list or the labels of an author who publishes through it."""
    chain, folders = world.chain(server), {path.parent.name for path in server.uploads}
    for claim in chain.claims:
        data, batch = world.set_of(claim.group), chain.sets[claim.batch][0].batch
        is_due = data.has_attachments and not are_attachments_erased(chain, data, batch)
        if is_due and data.author in server.authors and batch.hex() not in folders:
            return True
    return False


def _lacks_files(world, server):
    """Return whether the chain has a set whose files were not all uploaded to this disk."""
    return any(world.set_of(claim.group).number not in server.given for claim in world.chain(server).claims)


def check_stored(world, at, folder):
    """Check that `db verify` passes the data directory or a new backup of the stopped server `at`."""
    answer = world.run("db verify", at, folder)
    world.check("no-false-alarm", answer.code == 0 or has_lost_files(world, at), folder.name, answer)
