"""Builds the JSON about keys that signed conflicting blocks or statements.

The functions in this module must be called on the event loop's thread.
"""

from facechain.node.sync.equivocation import Equivocation, EquivocationKind, Equivocations

from .blocks import JsonObject


def counts_view(found: Equivocations) -> JsonObject:
    """Return, as JSON, how often keys have signed conflicting blocks or statements, and how many keys did so.

    The counts start when the node starts.
    """
    return {"blocks": found.counts.blocks, "statements": found.counts.statements, "keys": len(found)}


def equivocation_view(found: Equivocation) -> JsonObject:
    """Return the JSON for one case of a key signing two conflicting blocks or statements.

    It contains the two hashes and what they have in common: height and parent for blocks, or the sequence
    number for statements.
    """
    if found.kind is EquivocationKind.BLOCK:
        place: JsonObject = {"height": found.number, "parent": found.parent.hex()}
    else:
        place = {"sequence": found.number}
    return {
        "kind": str(found.kind),
        **place,
        "first": found.first.hex(),
        "second": found.second.hex(),
        "at_ms": found.at_ms,
    }


def key_view(found: Equivocations, key: bytes) -> list[JsonObject]:
    """Return the JSON for each case in which `key` signed two conflicting blocks or statements, oldest first."""
    return [equivocation_view(item) for item in found.of(key)]


def equivocations_view(found: Equivocations) -> JsonObject:
    """Return the JSON for all keys that signed conflicting blocks or statements, with evidence and totals.

    The most recent offender comes first.
    """
    counts = found.counts
    return {
        "blocks": counts.blocks,
        "statements": counts.statements,
        "keys": [
            {"key": key.hex(), "found": [equivocation_view(item) for item in items]}
            for key, items in found.all()
        ],
    }
