"""Exports the node's Prometheus metrics: values read from the node at each scrape, and HTTP request counters.

Each server has its own registry, so that several nodes in one process do not share counters.
"""

import math
from collections.abc import Iterator

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest
from prometheus_client.core import GaugeMetricFamily, Metric

from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.node_interface import NodePort
from facechain.node.api.views.blocks import JsonObject
from facechain.node.api.views.node_status import live_status, uploads_view
from facechain.node.mining.single_server import is_single_server
from facechain.node.sync.relay_counts import COUNTS

from .marking_metrics import MarkingMetrics
from .metric_builders import PREFIX, counter, gauge, labelled
from .peer_metrics import equivocation_families, peer_families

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
