"""Which download gives way when all places are taken."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from facechain.node.api.base import download_places
from facechain.node.api.base.download_places import Download, DownloadPlaces, Visitor

LIMIT = 4


def visitor(name):
    return Visitor(address=name, is_forwarded=name.isupper())


class Node:
    def __init__(self, stack):
        self.stack, self.places, self.now, self.dropped, self.running = stack, DownloadPlaces(), 0, [], []

    def ask(self, name, *, seconds=0, kib_a_second=100):
        if not self.places.has_room(LIMIT, visitor(name)):
            return False
        number = len(self.running)
        self.running.append(download := Download(visitor(name), lambda: self.dropped.append(number)))
        self.stack.enter_context(self.places.holding(LIMIT, download))
        with download.writing(seconds * kib_a_second * 1_024):
            self.now += seconds
        return True


@pytest.fixture
def node(monkeypatch):
    with ExitStack() as stack:
        made = Node(stack)
        monkeypatch.setattr(download_places, "time", SimpleNamespace(monotonic=lambda: made.now))
        yield made


@pytest.mark.parametrize(
    "holders, seconds, asking, dropped",
    [
        ("abab", 60, "c", [3]),
        ("abab", 60, "cbacde", [3, 2]),
        ("aaab", 60, "b", [2]),
        ("abab", 60, "a", []),
        ("abab", 1, "c", []),
        ("abcd", 60, "e", []),
        ("aaaa", 60, "B", []),
    ],
)
def test_visitor_with_several_places_gives_up_the_newest(node, holders, seconds, asking, dropped):
    assert all(node.ask(name, seconds=seconds) for name in holders)
    assert sum(node.ask(name, seconds=seconds) for name in asking) == len(dropped)
    assert node.dropped == dropped


def test_one_spare_place_goes_round_beside_long_downloads(node):
    assert all(node.ask(name, seconds=9_000) for name in "abcd")
    assert (node.ask("a"), node.ask("e", seconds=61), node.dropped) == (False, True, [])
    assert (node.ask("f"), node.ask("e"), node.dropped) == (True, False, [4])


def test_slow_reader_gives_way_only_to_a_visitor_without_a_place(node):
    assert node.ask("a", seconds=600, kib_a_second=5)
    assert [node.ask(name) for name in "bcdd"] == [True, True, True, False]
    assert node.dropped == []
    assert (node.ask("e"), node.dropped) == (True, [0])


def test_stalled_reader_gives_way_however_fast_it_was(node):
    assert all(node.ask(name, seconds=100, kib_a_second=9_000) for name in "abcd")
    with node.running[1].writing(1):
        node.now += 61
        assert (node.ask("e"), node.dropped) == (True, [1])


def test_request_that_sends_nothing_drops_nobody(node):
    assert all(node.ask(name, seconds=60) for name in "aabc")
    with node.places.holding(LIMIT, Download(visitor("d"), pytest.fail)):
        assert not node.ask("e")
    assert (node.ask("b"), node.dropped) == (False, [])


@pytest.mark.parametrize(
    "peer, header, address",
    [
        ("127.0.0.1", "192.0.2.1, 192.0.2.2", "192.0.2.2"),
        ("127.0.0.1", "unknown", "127.0.0.1"),
        ("11.0.0.1", "192.0.2.1", "11.0.0.1"),
        ("::ffff:11.0.0.1", "", "11.0.0.1"),
        ("10.0.0.1", "2001:db8::7", "2001:db8::/64"),
    ],
)
def test_only_a_near_proxy_names_the_visitor(peer, header, address):
    assert Visitor.of(peer, header).address == address
