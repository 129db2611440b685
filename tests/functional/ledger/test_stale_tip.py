"""An old newest block is reported with its likely cause."""

from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.consensus.audit.not_found_reliability import why_cut_off
from facechain.node.api.views.node_status import stale_tip_view
from facechain.node.maintenance.doctor_status_checks import examine_status
from support.chain import make_genesis
from support.commands import output, report
from support.lone_node import LoneNode

DAY_MS = 86_400_000


@pytest.mark.parametrize(
    "status, peers, cause",
    [
        ({"syncing": True}, 1, "still catching up"),
        ({}, 0, "has no peers"),
        ({"mining": True, "may_mine": False}, 1, "not allowed to sign"),
        ({}, 1, "core needs about 72 minutes"),
        ({"mining": True, "hash_rate": 2e7}, 0, "this node needs about 4 minutes"),
        ({"mining": True, "hash_rate": 2e9}, 0, "has not found a block yet"),
    ],
)
async def test_the_likely_cause_is_named(status, peers, cause):
    async with LoneNode(make_genesis(pow_limit_bits=0x1D010000)) as node:
        node.connected = node.connected[:peers]
        assert stale_tip_view(node, replace(node.status(), **status)) is None
        node.clock.now_ms += 35 * DAY_MS
        assert cause in stale_tip_view(node, replace(node.status(), **status))["reason"]


def test_node_status_does_not_call_an_old_tip_up_to_date(node, capsys):
    node.node.clock.now_ms += 35 * DAY_MS
    assert run(["node", "status"]) == 0
    text = report(capsys)
    assert "0, stalled" in text
    assert "warning: the newest block is 35 days old: no connected node" in text


@pytest.mark.parametrize("age_ms, state", [(0, "good"), (35 * DAY_MS, "warning")])
def test_reported_height_changes_only_the_wording(node, capsys, age_ms, state):
    node.node.clock.now_ms += age_ms
    before = output(capsys, "node", "status")
    node.node.connected = [replace(node.node.connected[0], height=70)]
    assert run(["node", "status"]) == 0
    text = report(capsys)
    assert "but a peer reports height 70" in text
    assert "up to date" not in text
    assert "no connected node" not in text
    after = output(capsys, "node", "status")
    assert why_cut_off(after) == why_cut_off(before)
    assert [item.state for item in examine_status(after) if "height 70" in item.found] == [state]
