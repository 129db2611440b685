"""Computes which nodes connect to which for each value of `testnet up --topology`.

The node with the higher number opens each connection, so that two nodes never dial each other at the same
time.
"""

import random
from collections.abc import Iterator
from enum import StrEnum
from itertools import combinations
from typing import Final

DEFAULT_DEGREE: Final = 3


class Topology(StrEnum):
    """The pattern of connections between the nodes of a test network."""

    GOSSIP = "gossip"
    """Every node connects to the first node, and discovers the others through it."""
    MESH = "mesh"
    """Every node connects to every other node."""
    RING = "ring"
    """Every node connects to its two neighbours in a circle."""
    RANDOM = "random"
    """The nodes form a random connected graph."""

    @property
    def is_fixed(self) -> bool:
        """Whether nodes use only their configured connections, instead of discovering more peers."""
        return self is not Topology.GOSSIP


Link = tuple[int, int]
"""A connection, as the zero-based indexes of two nodes with the smaller one first."""


def links(topology: Topology, nodes: int, *, degree: int = DEFAULT_DEGREE, seed: int = 0) -> frozenset[Link]:
    """Return the connections of a network of `nodes` nodes.

    The random topology starts with a random spanning tree, so that all nodes are connected. It then adds
    random connections until the average per node is `degree`, or the graph is complete. `seed` makes it
    repeatable.
    """
    if topology is Topology.MESH:
        return frozenset(combinations(range(nodes), 2))
    if topology is Topology.RING:
        return frozenset(_ring(nodes))
    if topology is Topology.RANDOM:
        return _random(nodes, degree, random.Random(seed))  # noqa: S311 - no secret
    return frozenset((0, number) for number in range(1, nodes))


def _ring(nodes: int) -> Iterator[Link]:
    yield from ((number - 1, number) for number in range(1, nodes))
    if nodes > 2:  # with two nodes, this would repeat their only link
        yield 0, nodes - 1


def _random(nodes: int, degree: int, source: random.Random) -> frozenset[Link]:
    order = source.sample(range(nodes), nodes)
    chosen = {_link(order[place], source.choice(order[:place])) for place in range(1, nodes)}
    others = sorted(set(combinations(range(nodes), 2)) - chosen)
    wanted = min(max(degree * nodes // 2 - len(chosen), 0), len(others))
    return frozenset(chosen.union(source.sample(others, wanted)))


def _link(first: int, second: int) -> Link:
    return min(first, second), max(first, second)
