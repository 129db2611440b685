"""Checks at the end of a history that nothing acknowledged was lost in silence."""

import re

from facechain.consensus.enums_and_permissions import RoleAction
from facechain.consensus.payloads import Cancel, ImageBatch, KeyRotate, Retract, RoleProposal
from facechain.consensus.reinstatement import split_targets
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD
from histories.promises.alarms import findings


def check_acts(world):
    chain = world.chain(world.lab)
    for at, home in world.homes:
        report = findings(world, at, home)
        for statement in (act.statement for act in world.acts if act.home is home):
            name = _name_if_lost(world, chain, statement)
            is_kept = name is None or re.search(name, report)
            world.check(
                "act-proven-or-named", is_kept, f"{statement.kind.name} {name} of {home.folder.name}", report
            )


def _name_if_lost(world, chain, statement):
    """Return a pattern that `doctor` must print if the chain has neither the statement nor its effect."""
    if statement.id in chain.statements:
        return None
    match payload := statement.decode_payload():
        case ImageBatch():
            is_withdrawn = any((statement.id, None) in world.chain_to(tip).withdrawn for tip in world.blocks)
            is_lost = not is_withdrawn and not all(
                chain.of_pixels(record.pixel_hash) for record in payload.records
            )
            data = world.set_of(statement.header.batch.group)
            name = rf"{statement.id.hex()[:16]}|/{data.folder}\b|submitted from here.*and \d+ more"
            if data.kind == "marked":  # it has no folder, and no id after an attempt to send it again
                name += "|marked images|from a marking client"
        case Retract():
            is_done = (payload.target, payload.record) in {*chain.withdrawn, *chain.reinstated}
            is_lost, name = (
                payload.target in chain.statements and not is_done,
                f"withdrawal of [^;]*{payload.target.hex()}",
            )
        case Cancel() if erasure := Erasure.read(payload):
            files = {
                item.file
                for item in chain.batches.get(erasure.batch, ())
                if erasure.record in {None, item.record} and item not in chain.dropped
            }
            is_lost, name = not files <= chain.erased, f"erasure of [^;]*{erasure.batch.hex()}"
            if erasure.record == ATTACHMENTS_RECORD:
                is_lost = erasure.batch in chain.statements.keys() - chain.without_attachments
        case KeyRotate():
            is_lost, name = (
                payload.new_key not in chain.successor.values(),
                f"rotation of key {statement.header.author.hex()}",
            )
        case RoleProposal(targets=bytes(targets)):
            undone = {(item.statement, item.record) for item in split_targets(targets)}
            is_lost, name = undone & chain.withdrawn - chain.reinstated.keys(), "reinstatement of"
        case RoleProposal():
            is_repeated = payload in chain.proposals.values()
            is_held = (payload.role, payload.subject) in chain.roles
            is_lost, name = (
                not is_repeated and is_held != (payload.action is RoleAction.GRANT),
                payload.subject.hex(),
            )
        case _:
            return None
    return name if is_lost else None
