"""Exports the Prometheus metrics of `POST /v1/marked-images`: images, failures, backlog and certificate."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from prometheus_client.core import CounterMetricFamily, Metric

from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.marking_interface import MarkingStatus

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
"""Error codes for which the counter of failed marking requests is exported from the start, with the value 0.

Prometheus then sees the first failure as an increase, and can raise an alert.
"""


class MarkingMetrics:
    """A Prometheus collector for the requests to mark images as AI-generated.

    It counts successes and failures itself. The caller must update the attribute `status`, which has the
    backlog, before each scrape.
    """

    def __init__(self) -> None:
        self.status = MarkingStatus()
        self._marked = 0
        self._failures = Counter(dict.fromkeys(_REASONS, 0))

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
