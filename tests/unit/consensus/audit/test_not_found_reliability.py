"""What an answer about an image that was not found stands on."""

from dataclasses import replace

import pytest

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Result, TrustAnchors, judge
from facechain.consensus.audit.not_found_reliability import NO_PEERS, STALE_MS, Search, why_cut_off
from facechain.consensus.audit.revocation import Severity
from facechain.consensus.base.display import time_text
from support.chain import seed

NETWORK = seed("network")
SEARCH = Search(
    asked="https://node.example",
    network_name="faces",
    network_id=NETWORK,
    height=7,
    time_ms=1_700_000_000_000,
    now_ms=1_700_000_060_000,
    peers=2,
)


def test_not_found_says_where_up_to_when_and_who_was_asked() -> None:
    found = judge((), Subject(), TrustAnchors(network_id=NETWORK), search=SEARCH)
    assert (found.result, found.severity, found.reasons) == (Result.NOT_FOUND, Severity.CAUTION, ())
    assert found.headline == (
        f"not registered on network faces ({NETWORK.hex()}), up to block 7 of 2023-11-14 22:13:20 UTC, "
        "according to https://node.example"
    )
    assert SEARCH.facts() == {
        "network": {"name": "faces", "id": NETWORK.hex()},
        "height": 7,
        "time_ms": 1_700_000_000_000,
        "asked": "https://node.example",
    }
    assert judge((), Subject(), TrustAnchors()).headline == "not registered on this network"


@pytest.mark.parametrize(
    "change, text",
    [
        ({"peers": 0}, "has no peers"),
        ({"peers": 0, "is_sole_producer": True, "now_ms": SEARCH.time_ms + STALE_MS + 1}, "newest block"),
        ({"syncing": True}, "still fetching blocks"),
        ({"pruned_below": 5}, "has pruned the records below block 5"),
        ({"clock_trouble": "an hour behind"}, "has a wrong clock: an hour behind"),
        (
            {"now_ms": SEARCH.time_ms + STALE_MS + 1},
            "the newest block of the node that was asked dates from 2023",
        ),
        ({"network_id": seed("other")}, "is on another network"),
        ({"unproven": "pruned"}, "cannot prove it: pruned"),
    ],
)
def test_a_node_that_may_have_missed_a_registration_cannot_tell(change: dict[str, object], text: str) -> None:
    search = replace(SEARCH, **change)  # type: ignore[arg-type]
    found = judge((), Subject(), TrustAnchors(network_id=NETWORK), search=search)
    (reason,) = found.reasons
    assert (found.result, text in reason.text, bool(reason.remedy)) == (Result.CANNOT_TELL, True, True)
    assert reason.text in found.headline


def test_a_time_that_no_calendar_has_is_told_in_milliseconds() -> None:
    assert time_text(2**63) == f"{2**63} ms"


def test_single_server_is_not_cut_off_for_lack_of_peers():
    assert why_cut_off({"peers": 0}) == NO_PEERS
    assert why_cut_off({"peers": 0, "sole_producer": True}) is None


def test_node_with_peers_is_cut_off_while_syncing_or_stale():
    assert why_cut_off({"peers": 2}) is None
    assert "fetching" in why_cut_off({"peers": 2, "syncing": True})
    assert "new blocks" in why_cut_off({"peers": 2, "stale_tip": True})
