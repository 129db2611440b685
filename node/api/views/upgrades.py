"""Builds the JSON about protocol versions: the active one, any scheduled upgrade, and open upgrade requests."""

from collections.abc import Collection

from facechain.consensus.state import upgrade_prefix
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.limits import UPGRADE_REQUESTS_MAX
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.store.schema import Table, prefix_stop

from .blocks import JsonObject

KEY_BYTES = 32


def scheduled_view(scheduled: tuple[int, int] | None, versions: Collection[int]) -> JsonObject | None:
    """Return the JSON for a scheduled protocol upgrade, given as (version, height), or None if there is none.

    `versions` are the protocol versions that this node supports.
    """
    if scheduled is None:
        return None
    version, height = scheduled
    return {"version": version, "activation_height": height, "known": version in versions}


def live_upgrade(chain: ActiveChain) -> JsonObject:
    """Return the status fields for the active and the scheduled protocol version. Call on the event loop."""
    return {
        "block_version": chain.version,
        "upgrade": scheduled_view(chain.scheduled, chain.versions),
    }


def upgrades_view(snapshot: ChainSnapshot, versions: Collection[int]) -> JsonObject:
    """Return the JSON for the active, supported and scheduled protocol versions, and for open upgrade requests."""
    schedule, following = snapshot.state.schedule(), snapshot.height + 1
    administrators = set(snapshot.state.administrators())
    prefix = upgrade_prefix(schedule.decisions)
    stored = snapshot.chain.reader.scan(
        Table.PARAMETERS, start=prefix, stop=prefix_stop(prefix), limit=UPGRADE_REQUESTS_MAX + 1
    )
    rows, requests = list(stored), []
    for key, value in rows[:UPGRADE_REQUESTS_MAX]:
        numbers = key[len(prefix) :]
        height = int.from_bytes(numbers[4:], "big")
        if height < following:
            continue
        keys = [value[start : start + KEY_BYTES] for start in range(0, len(value), KEY_BYTES)]
        requests.append(
            {
                "version": int.from_bytes(numbers[:4], "big"),
                "activation_height": height,
                "approvals": [item.hex() for item in keys if item in administrators],
            }
        )
    return {
        "block_version": schedule.version_at(following),
        "supported": sorted(versions),
        "scheduled": scheduled_view(schedule.pending_at(following), versions),
        "quorum": snapshot.quorum,
        "requests": requests,
        **({"truncated": True} if len(rows) > UPGRADE_REQUESTS_MAX else {}),
    }
