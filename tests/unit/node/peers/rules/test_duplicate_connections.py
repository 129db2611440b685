"""Which of two connections to one node stays: both ends agree, and a lost one never keeps a new one out."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from facechain.node.peers.rules.duplicate_connections import (
    CLONE_WARNING_SECONDS,
    CROSSING_SECONDS,
    REPLACED_SECONDS,
    CloneWatch,
    newer_stays,
)

SMALL, LARGE = bytes(32), bytes([1]) * 32


@given(st.floats(0, CROSSING_SECONDS), st.floats(0, CROSSING_SECONDS))
def test_of_two_that_cross_both_ends_keep_the_one_of_the_smaller_key(here: float, there: float) -> None:
    """Each end saw the other's connection come second: one of them takes it, the other refuses it."""
    assert newer_stays(older_seconds=here, same_way=False, opener=SMALL, other=LARGE)
    assert not newer_stays(older_seconds=there, same_way=False, opener=LARGE, other=SMALL)


@pytest.mark.parametrize("opener, other", [(SMALL, LARGE), (LARGE, SMALL)])
def test_one_that_is_old_or_came_the_same_way_gives_place(opener: bytes, other: bytes) -> None:
    late = CROSSING_SECONDS + 0.001
    assert newer_stays(older_seconds=late, same_way=False, opener=opener, other=other)
    assert newer_stays(older_seconds=0.0, same_way=True, opener=opener, other=other)


def test_a_copied_node_key_is_told_after_three_connections_and_then_rarely() -> None:
    watch = CloneWatch()
    told = [watch.on_replaced(SMALL, now) for now in (0.0, 5.0, 10.0, 15.0, 10.0 + CLONE_WARNING_SECONDS)]
    assert [item is not None for item in told] == [False, False, True, False, False]
    assert "node-key.pem" in told[2]


def test_connections_that_cross_now_and_then_are_no_copied_key() -> None:
    watch = CloneWatch()
    times = [number * REPLACED_SECONDS for number in range(10)]
    assert [watch.on_replaced(SMALL, now + 0.1 * now) for now in times] == [None] * 10
    watch = CloneWatch()
    assert [watch.on_replaced(bytes([number]) * 32, 0.0) for number in range(10)] == [None] * 10
