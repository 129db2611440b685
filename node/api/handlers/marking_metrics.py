"""Exports the Prometheus metrics of `POST /v1/marked-images`: images, failures, backlog and certificate."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from prometheus_client.core import CounterMetricFamily, Metric

from ..base.marking_interface import MarkingStatus
from ..base.problems import ApiProblem
from .metric_builders import counter, gauge, labelled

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
"""The error codes that are exported from the start, so that an alert sees their first occurrence as an increase."""


class MarkingMetrics:
    """A Prometheus collector that counts one server's marking requests. Set `status` before each scrape."""

    def __init__(self) -> None:
        self.status = MarkingStatus()
        self._marked = 0
        self._failures = Counter(dict.fromkeys(_REASONS, 0))

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Count the `with` block as one marked image, or as a failure under the code of its `ApiProblem`."""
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
            "Seconds for which the oldest of them has waited",
            status.backlog_age_seconds,
        )
        yield gauge(
            "marking_certificate_expiry_seconds",
            "End of the signing certificate, Unix seconds",
            status.certificate_expiry,
        )
        yield gauge(
            "detector_certificate_expiry_seconds",
            "End of the certificate that signs detection results, Unix seconds",
            status.detector_certificate_expiry,
        )
