"""Builds the Prometheus metrics about peers, and about keys that signed conflicting blocks or statements.

The values are read on the event loop each time Prometheus asks for them.
"""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from facechain.node.api.views.blocks import JsonObject
from facechain.node.peers.operator_commands import PeerAdmin
from facechain.node.peers.peer_link_and_send_queue import INBOUND
from facechain.node.peers.rules.outbound import DialKind
from facechain.node.sync.equivocation import EquivocationKind

from .metric_builders import counter, gauge, labelled


def peer_families(peers: PeerAdmin) -> Iterator[Metric]:
    """Yield the Prometheus metrics about peers: known addresses, connections, bans, offences and evictions.

    They also count "feelers", the short connections with which the node tests whether an address works.
    """
    known, worked = peers.address_counts
    tables = {"new": known - worked, "tried": worked}
    yield labelled(GaugeMetricFamily, "addresses", "Addresses in the address book", "table", tables)

    present = peers.connections()
    kinds = {kind: present[kind] for kind in (INBOUND, *map(str, DialKind))}
    yield labelled(GaugeMetricFamily, "connections", "Connections, by kind", "kind", kinds)

    bans = list(peers.bans().values())
    operators = sum(ban.by_operator for ban in bans)
    makers = {"operator": operators, "node": len(bans) - operators}
    yield labelled(GaugeMetricFamily, "bans_in_force", "Bans, by who imposed them", "by", makers)

    counts = peers.counts
    for name, about, by_reason in (
        ("bans", "Bans imposed, by reason", counts.bans),
        ("peer_offences", "Peer offences, by reason", counts.offences),
    ):
        yield labelled(CounterMetricFamily, name, about, "reason", dict(sorted(by_reason.items())))
    yield counter("evictions", "Inbound connections that were closed to admit another", counts.evictions)
    outcomes = {"worked": counts.feelers_worked, "failed": counts.feelers_failed}
    yield labelled(
        CounterMetricFamily, "feelers", "Short connections to test an address", "outcome", outcomes
    )


def equivocation_families(counts: JsonObject) -> Iterator[Metric]:
    """Yield the Prometheus metrics about double-signing since the node started.

    They count how often a key signed two conflicting blocks or statements, and how many keys did so.
    """
    about = "Equivocations: positions for which a key signed two blocks or statements"
    kinds = {
        str(EquivocationKind.BLOCK): counts["blocks"],
        str(EquivocationKind.STATEMENT): counts["statements"],
    }
    yield labelled(CounterMetricFamily, "equivocations", about, "kind", kinds)
    yield gauge("equivocating_keys", "Keys that have equivocated", counts["keys"])
