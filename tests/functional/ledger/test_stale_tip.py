"""An old newest block is reported with its likely cause."""

from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.node.api.views.stale_tip import stale_tip_view
from support.chain import make_genesis
from support.commands import report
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
    assert "warning: the newest block is 35 days old: no connected producer" in text
