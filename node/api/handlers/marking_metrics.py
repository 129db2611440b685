"""Exports the Prometheus metrics of `POST /v1/marked-images`: images, failures, backlog and certificate."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from ..base.marking_interface import MarkingStatus
from ..base.problems import ApiProblem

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
        yield CounterMetricFamily("facechain_marking_images", "Images marked over HTTP", value=self._marked)
        failures = CounterMetricFamily(
            "facechain_marking_failures", "Images that were not marked, by error code", labels=("reason",)
        )
        for reason, count in sorted(self._failures.items()):
            failures.add_metric((reason,), count)
        yield failures
        status = self.status
        for name, about, value in (
            ("backlog_images", "Marked images whose registration is not confirmed yet", status.backlog),
            (
                "backlog_age_seconds",
                "Seconds for which the oldest of them has waited",
                status.backlog_age_seconds,
            ),
            (
                "certificate_expiry_seconds",
                "End of the signing certificate, Unix seconds",
                status.certificate_expiry,
            ),
        ):
            yield GaugeMetricFamily(f"facechain_marking_{name}", about, value=value)
        yield GaugeMetricFamily(
            "facechain_detector_certificate_expiry_seconds",
            "End of the certificate that signs detection results, Unix seconds",
            value=status.detector_certificate_expiry,
        )
