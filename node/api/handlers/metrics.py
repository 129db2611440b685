"""Exports the node's Prometheus metrics: values read from the node at each scrape, and counters of HTTP requests.

The values are read on the event loop. Each server has its own registry, so that several nodes in one process do not
share counters.
"""

import collections
import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.marking_interface import MarkingStatus
from facechain.node.api.base.node_interface import NodePort
from facechain.node.api.views.blocks import JsonObject
from facechain.node.api.views.node_status import live_status, uploads_view
from facechain.node.mining.single_server import is_single_server
from facechain.node.peers.operator_commands import PeerAdmin
from facechain.node.peers.peer_link_and_send_queue import INBOUND
from facechain.node.peers.rules.outbound import DialKind
from facechain.node.sync.equivocation import EquivocationKind
from facechain.node.sync.relay_counts import COUNTS

PREFIX: Final = "facechain"

GAUGES = (
    ("height", "Height of the active tip"),
    ("best_header_height", "Height of the header with the most work"),
    ("best_known_height", "Height of the best chain that is available from peers"),
    ("tip_time_ms", "Time of the tip's header, Unix milliseconds"),
    ("syncing", "1 while the node is catching up"),
    ("progress", "Fraction of the best available chain whose block bodies have been downloaded"),
    ("blocks_per_second", "Blocks connected per second while catching up"),
    ("peers", "Connected peers"),
    ("hash_rate", "Hashes per second"),
    ("uptime_seconds", "Seconds since the node started"),
)
"""Fields of the node status that are exported as gauges of the same name, with their help texts."""
UPLOAD_GAUGES = (
    ("bytes", "Bytes of uploaded images"),
    (
        "capacity_bytes",
        "Total capacity for uploaded images, in bytes: the quota, or less if the disk is smaller",
    ),
    ("nearly_full", "1 while uploaded images use 80% or more of the capacity"),
    ("available", "0 while the S3-compatible image store is not responding"),
)
BUCKET_GAUGES = (
    ("deletions_pending", "Erased files that are no longer served, but are still in the S3 bucket"),
    ("deletions_failed", "Erased files that the S3 bucket failed or refused to delete"),
    ("old_versions", "Erased files of which the S3 bucket may still have an old version"),
    ("refuses_reads", "1 while the S3 bucket answers, but sends no files"),
    ("unreadable_files", "Single files that the S3 bucket does not send, such as archived ones"),
)
SYNC_GAUGES = (
    ("behind_by", "Blocks by which this node is behind the best available chain"),
    ("bodies_missing", "Block bodies of the best available chain that are still missing"),
    ("headers_checked", "Height up to which the headers of a low-work chain have been checked"),
)
"""Fields of the status's `sync` object that are exported as gauges, with their help texts."""

_REASONS: Final = (
    "backlog-full",
    "busy",
    "certificate-expired",
    "image-refused",
    "marking-unavailable",
    "signing-failed",
    "store-unavailable",
    "time-stamp-unavailable",
    "unauthorized-author",
    "watermark-impossible",
)
"""Error codes for which the counter of failed marking requests is exported from the start, with the value 0.

Prometheus then sees the first failure as an increase, and can raise an alert.
"""


def gauge(name: str, about: str, value: float | None) -> Metric:
    """Return a Prometheus gauge with the help text `about`. If `value` is None, the gauge has no sample."""
    return GaugeMetricFamily(f"{PREFIX}_{name}", about, value=value)


def counter(name: str, about: str, value: float) -> Metric:
    """Return a Prometheus counter with the help text `about`."""
    return CounterMetricFamily(f"{PREFIX}_{name}", about, value=value)


def labelled(
    kind: type[GaugeMetricFamily | CounterMetricFamily],
    name: str,
    about: str,
    label: str,
    values: Mapping[str, float],
) -> Metric:
    """Return a Prometheus gauge or counter with one label. `values` maps each value of that label to its sample."""
    family = kind(f"{PREFIX}_{name}", about, labels=(label,))
    for text, value in values.items():
        family.add_metric((text,), value)
    return family


class _NodeCollector:
    """A Prometheus collector that reads the node's current status at every scrape."""

    def __init__(self, node: NodePort, objects: ImageFileStore | None) -> None:
        self._node = node
        self._objects = objects

    def collect(self) -> Iterator[Metric]:
        status = live_status(self._node)
        for name, about in GAUGES:
            yield gauge(name, about, status[name])
        yield gauge(
            "mining",
            "1 while the node is mining; 0 if mining is off or the mining key does not have the producer role",
            status["mining"] and status["mining_paused"] is None,
        )
        yield gauge(
            "tip_time_seconds", "Time of the tip's header, Unix seconds", status["tip_time_ms"] / 1_000
        )
        yield gauge(
            "checkpoint_height",
            "Height of the newest final block, 0 for none",
            self._node.chain.checkpoint_height,
        )
        yield gauge(
            "single_server",
            "1 while this node mines all blocks and has no configured or recent peers, and therefore does not need any",
            is_single_server(
                status, has_named_peers=any(not peer.is_itself for peer in self._node.peer_control.named())
            ),
        )
        mempool = status["mempool"]
        yield gauge("mempool_statements", "Statements in the mempool", mempool["statements"])
        yield gauge("mempool_bytes", "Bytes of statements in the mempool", mempool["bytes"])
        yield gauge("event_listeners", "Open event streams", len(self._node.events))
        yield gauge(
            "store_failing",
            "1 while the node cannot write to its store, for example because the disk is full",
            status["store"]["state"] != "ok",
        )
        yield gauge(
            "clock_wrong",
            "1 while this machine's or a miner's clock seems wrong; see the node's status for details",
            status["clock"]["state"] != "ok",
        )
        is_lost = status["lost_final_blocks"] is not None
        yield gauge(
            "final_blocks_lost", "1 while the store is missing blocks that were final on this node", is_lost
        )
        upgrade = status["upgrade"]
        yield gauge(
            "upgrade_height",
            "Activation height of the scheduled protocol version, 0 for none",
            upgrade["activation_height"] if upgrade else 0,
        )
        yield gauge(
            "upgrade_unknown",
            "1 while a protocol version is scheduled that this node does not support; the node will stop before that height",
            upgrade is not None and not upgrade["known"],
        )
        sync = status["sync"]
        for name, about in SYNC_GAUGES:
            yield gauge(f"sync_{name}", about, sync[name])
        for name, about in COUNTS:
            yield counter(f"relay_{name}", about, status["relay"][name])
        yield from _reorganisations(status["reorganisations"])
        yield from equivocation_families(status["equivocations"])
        yield from peer_families(self._node.peer_control)
        yield from _stored_images(self._objects)
        yield from _missing_files(status["missing_files"])
        yield from _data_sets(status["data_sets"])


def _missing_files(missing: JsonObject | None) -> Iterator[Metric]:
    """All are NaN until the first count is complete."""
    counts = missing or {"count": math.nan, "unavailable": math.nan, "lost": math.nan}
    yield gauge("objects_missing", "Published files missing from this node", counts["count"])
    yield gauge("objects_unavailable", "Missing files that no peer had either", counts["unavailable"])
    yield gauge(
        "objects_lost", "Uploaded images and labels that are lost and not yet recovered", counts["lost"]
    )


def _data_sets(sets: JsonObject | None) -> Iterator[Metric]:
    """Yield the metrics on published sets.

    The counts are NaN until the node has counted the sets once. The last metric is labelled with the id of
    each incomplete set in the node's status, except those that are not mirrored or not counted yet.
    """
    counts: JsonObject = sets or {"total": math.nan, "whole": math.nan, "incomplete": math.nan}
    yield gauge("data_sets", "Published data sets on the chain", counts["total"])
    yield gauge("data_sets_whole", "Published data sets that are fully stored on this node", counts["whole"])
    yield gauge(
        "data_sets_incomplete",
        "Data sets that this node should store in full, but does not",
        counts["incomplete"],
    )
    named = {
        item["id"]: 1
        for item in counts.get("others", ())
        if item["state"] not in {"not-mirrored", "not-counted"}
    }
    yield labelled(
        GaugeMetricFamily, "data_set_not_whole", "A mirrored or lost data set that is incomplete", "id", named
    )


def _stored_images(objects: ImageFileStore | None) -> Iterator[Metric]:
    if objects is not None:
        yield gauge("object_bytes", "Bytes of stored images", objects.size_bytes)
        yield gauge("objects", "Stored images", objects.count)
        yield gauge("objects_fetched", "Stored images that were fetched from peers", objects.fetched_count)
        yield gauge(
            "objects_damaged",
            "Damaged uploads waiting for an intact copy",
            len(objects.files.damaged.digests),
        )
    if uploads := uploads_view(objects):
        for name, about in UPLOAD_GAUGES:
            yield gauge(f"uploads_{name}", about, uploads[name])
        for name, about in BUCKET_GAUGES:
            yield gauge(f"bucket_{name}", about, uploads["bucket"][name] if uploads["bucket"] else 0)


def _reorganisations(counts: JsonObject) -> Iterator[Metric]:
    """Yield the metrics about chain reorganisations since the node started.

    They include the forks with more work that the node did not follow, because they were too deep or would
    have undone a final block.
    """
    yield counter("reorganisations", "Reorganisations of the active chain", counts["reorganisations"])
    yield counter("reorganisation_blocks", "Blocks that left the active chain", counts["blocks"])
    yield counter("deep_reorganisations", "Reorganisations of at least deep_reorg blocks", counts["deep"])
    yield counter(
        "refused_forks",
        "Refused chains with more work that fork below the checkpoint or deeper than max_reorg",
        counts["refused_forks"],
    )
    yield gauge(
        "reorganisation_deepest_blocks",
        "Largest number of blocks that left the active chain at once",
        counts["deepest"],
    )


class Metrics:
    """The Prometheus registry of one API server, with its HTTP request counters."""

    def __init__(self, node: NodePort, objects: ImageFileStore | None) -> None:
        self.registry = CollectorRegistry()
        self.registry.register(_NodeCollector(node, objects))
        self.marking = MarkingMetrics()
        self.registry.register(self.marking)
        self.overdue = Gauge(
            f"{PREFIX}_registration_overdue",
            "1 while a registration has waited too long for a checkpoint; facechain doctor gives the cause",
            registry=self.registry,
        )
        self._requests = Counter(
            f"{PREFIX}_http_requests", "Requests served", ("route", "status"), registry=self.registry
        )
        self._seconds = Histogram(
            f"{PREFIX}_http_request_seconds",
            "Time from a request's headers to its response",
            ("route",),
            registry=self.registry,
        )
        self._routes: dict[tuple[str, int], tuple[Counter, Histogram]] = {}
        """The request counter and duration histogram for each (route, HTTP status).

        They are cached here because looking them up in the Prometheus library is slow.
        """

    def count(self, route: str, status: int, seconds: float) -> None:
        """Record one finished request. `route` must be the path template, never a path with actual values."""
        counted = self._routes.get((route, status))
        if counted is None:
            counted = self._requests.labels(route, str(status)), self._seconds.labels(route)
            self._routes[route, status] = counted
        counted[0].inc()
        counted[1].observe(seconds)

    def render(self) -> bytes:
        """Return all metrics in the Prometheus text format. Call this on the event loop's thread."""
        return generate_latest(self.registry)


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


class MarkingMetrics:
    """A Prometheus collector for the requests to mark images as AI-generated.

    It counts successes and failures itself. The caller must update the attribute `status`, which has the
    backlog, before each scrape.
    """

    def __init__(self) -> None:
        self.status = MarkingStatus()
        self._marked = 0
        self._failures = collections.Counter(dict.fromkeys(_REASONS, 0))

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Count one request to mark an image: as a success if the `with` block ends normally, else by error code.

        Only `ApiProblem` errors are counted.
        """
        try:
            yield
        except ApiProblem as problem:
            self._failures[problem.code] += 1
            raise
        self._marked += 1

    def collect(self) -> Iterator[Metric]:
        status, failures = self.status, dict(sorted(self._failures.items()))
        yield counter("marking_images", "Images marked over HTTP", self._marked)
        yield labelled(
            CounterMetricFamily,
            "marking_failures",
            "Images that were not marked, by error code",
            "reason",
            failures,
        )
        yield gauge(
            "marking_backlog_images", "Marked images whose registration is not confirmed yet", status.backlog
        )
        yield gauge(
            "marking_backlog_age_seconds",
            "Seconds that the oldest unconfirmed registration has been waiting",
            status.backlog_age_seconds,
        )
        yield gauge(
            "marking_certificate_expiry_seconds",
            "Expiry of the signing certificate, Unix seconds",
            status.certificate_expiry,
        )
        yield gauge(
            "detector_certificate_expiry_seconds",
            "Expiry of the certificate that signs detection results, Unix seconds",
            status.detector_certificate_expiry,
        )
