"""Builds the Prometheus metrics about peers, and about keys that signed conflicting blocks or statements.

The values are read on the event loop each time Prometheus asks for them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from ...peers.admin import PeerAdmin
from ...peers.peer_send_queue import INBOUND
from ...peers.rules.outbound import DialKind
from ...sync.equivocation import EquivocationKind
from ..views.blocks import JsonObject

PREFIX: Final = "facechain"


def peer_families(peers: PeerAdmin) -> Iterator[Metric]:
    """Yield the Prometheus metrics about peers: known addresses, connections, bans, offences and evictions.

    They also count "feelers", the short connections with which the node tests whether an address works.
    """
    known, worked = peers.address_counts
    addresses = GaugeMetricFamily(f"{PREFIX}_addresses", "Addresses in the address book", labels=("table",))
    addresses.add_metric(("new",), float(known - worked))
    addresses.add_metric(("tried",), float(worked))
    yield addresses
    connections = GaugeMetricFamily(f"{PREFIX}_connections", "Connections, by kind", labels=("kind",))
    present = peers.connections()
    for kind in (INBOUND, *(str(item) for item in DialKind)):
        connections.add_metric((kind,), float(present[kind]))
    yield connections
    in_force = GaugeMetricFamily(f"{PREFIX}_bans_in_force", "Bans by who made them", labels=("by",))
    bans = list(peers.bans().values())
    operators = sum(ban.by_operator for ban in bans)
    in_force.add_metric(("operator",), float(operators))
    in_force.add_metric(("node",), float(len(bans) - operators))
    yield in_force
    yield from _counters(peers)


def _counters(peers: PeerAdmin) -> Iterator[Metric]:
    counts = peers.counts
    for name, about, by_reason in (
        ("bans", "Bans made, by reason", counts.bans),
        ("peer_offences", "Offences of peers, by reason", counts.offences),
    ):
        family = CounterMetricFamily(f"{PREFIX}_{name}", about, labels=("reason",))
        for reason, number in sorted(by_reason.items()):
            family.add_metric((reason,), float(number))
        yield family
    yield CounterMetricFamily(
        f"{PREFIX}_evictions",
        "Inbound connections that were closed to admit another",
        value=float(counts.evictions),
    )
    feelers = CounterMetricFamily(
        f"{PREFIX}_feelers", "Short connections to test an address", labels=("outcome",)
    )
    feelers.add_metric(("worked",), float(counts.feelers_worked))
    feelers.add_metric(("failed",), float(counts.feelers_failed))
    yield feelers


def equivocation_families(counts: JsonObject) -> Iterator[Metric]:
    """Yield the Prometheus metrics about double-signing since the node started.

    They count how often a key signed two conflicting blocks or statements, and how many keys did so.
    """
    family = CounterMetricFamily(
        f"{PREFIX}_equivocations",
        "Equivocations: positions for which a key signed two blocks or statements",
        labels=("kind",),
    )
    for kind, name in ((EquivocationKind.BLOCK, "blocks"), (EquivocationKind.STATEMENT, "statements")):
        family.add_metric((str(kind),), float(counts[name]))
    yield family
    yield GaugeMetricFamily(
        f"{PREFIX}_equivocating_keys", "Keys that have equivocated", value=float(counts["keys"])
    )
