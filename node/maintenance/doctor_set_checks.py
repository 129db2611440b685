"""Describes which published sets are complete on a running node, for `doctor` and `node status`."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from facechain.consensus.base.steps import Plan, Step
from facechain.node.repair_advice import PRUNED_SETS, PUT_BACK, PUT_LIST_BACK, PUT_SHARED_BACK, lost_files

from .doctor_findings import DoctorFinding, good, warning

NAMED_IN_A_LINE: Final = 3

_REASONS: Final = {
    "no-room": "there is not enough disk space or quota for it",
    "oversized": "a peer offers an image that is larger than any node accepts",
    "lost": "this node has lost some of its files, or they were uploaded to another node",
    "unavailable": "no peer serves the missing files",
    "no-peer": "no connected peer can serve complete data sets",
    "waiting": "the missing files have not arrived yet",
    "pruned": "its block is pruned on this node",
    "not-counted": "it is new, and its files are still being counted",
    "hidden": "this node's operator has hidden some of its files",
    "not-uploaded": "its files were not uploaded here or to a peer, so its author may host them elsewhere",
    "disputed": "its key is disputed, so it is not mirrored",
    "not-mirrored": "this node does not mirror its author",
}
_ADVICE_BY_STATE: Final = {
    "no-room": (
        "raise uploaded_images_mib or free up disk space; the node always leaves 1 GiB free, and never "
        "deletes files to make room"
    ),
    "oversized": "add another peer that has the files",
    "waiting": "if this persists, add a peer that has the files, or ask the author to list this node in mirror_peers",
    "no-peer": "add a peer that has the files",
    "pruned": PRUNED_SETS,
}


def examine_sets(sets: Mapping[str, Any], data_dir: Path | None = None) -> Iterator[DoctorFinding]:
    """Check the field `data_sets` of a node's status.

    The field is empty until the node has counted its sets.
    """
    if not sets:
        return
    by_state: dict[str, list[str]] = {}
    by_advice: dict[tuple[str, str], list[str]] = {}
    for item in sets["others"]:
        by_state.setdefault(item["state"], []).append(item["id"])
        if advice := _advice_for(item["state"], put_back_step(sets, [item["id"]]), data_dir):
            by_advice.setdefault((item["state"], advice), []).append(item["id"])
    for (state, advice), ids in by_advice.items():
        yield warning("data sets", f"{_summary(sets)}; {_not_whole(state, ids)}", advice)
    if not by_advice:
        yield good(
            "data sets",
            "; ".join([_summary(sets), *map(_not_whole, by_state, by_state.values(), strict=True)]),
        )


def _advice_for(state: str, put_back: Step, data_dir: Path | None) -> str | None:
    """Return the advice for a set that is not whole, or None if its state is no fault."""
    if state == "lost":
        return lost_files(data_dir, put_back=put_back)
    if state == "unavailable":
        from_peer = (
            "add a peer that has the files; if that peer's API is closed to visitors, its operator must "
            "list this node in "
            "mirror_peers"
        )
        return Plan(from_peer, Step("otherwise ", put_back))
    return _ADVICE_BY_STATE.get(state)


def lost_files_of_any_set(sets: Mapping[str, Any], data_dir: Path | None) -> Plan:
    """Return the advice for lost files whose set is not known. It names no upload if one could publish withheld files."""
    if any(item.get("never_uploaded") and item["state"] == "lost" for item in sets.get("others", ())):
        return lost_files(data_dir, put_back=Step("follow the advice for each data set"))
    return lost_files(data_dir)


def put_back_step(sets: Mapping[str, Any], ids: Collection[str]) -> Step:
    """Return the step that brings back the files of these sets, without publishing any that were never uploaded."""
    kept_back = [item for item in sets.get("others", ()) if item.get("never_uploaded") and item["id"] in ids]
    if not kept_back:
        return PUT_BACK
    return PUT_LIST_BACK if any(item["has_file_list"] for item in kept_back) else PUT_SHARED_BACK


def set_rows(sets: Mapping[str, Any] | None) -> list[tuple[str, object]]:
    """Return the rows on data sets for `node status`.

    The first row counts the complete sets. Each incomplete set that the node lists gets a further row.
    """
    if sets is None:
        return [("data sets", "not counted")]
    rows: list[tuple[str, object]] = [("data sets", _summary(sets))]
    for item in sets["others"]:
        author = f", key {item['author']}" if item["state"] == "not-mirrored" and sets["mirror"] else ""
        rows.append(("incomplete", f"{item['id']}: {_REASONS.get(item['state'], item['state'])}{author}"))
    if unnamed := sets["total"] - sets["whole"] - len(sets["others"]):
        rows.append(("incomplete", f"{unnamed:,} more"))
    return rows


def _summary(sets: Mapping[str, Any]) -> str:
    return f"{sets['whole']:,} of {sets['total']:,} complete on this {'mirror' if sets['mirror'] else 'node'}"


def _not_whole(state: str, ids: list[str]) -> str:
    more = " and others" if len(ids) > NAMED_IN_A_LINE else ""
    return f"incomplete: {', '.join(ids[:NAMED_IN_A_LINE])}{more} ({_REASONS.get(state, state)})"
