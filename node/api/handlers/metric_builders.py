"""Builds single Prometheus metrics whose names begin with `facechain_`."""

from collections.abc import Mapping
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

PREFIX: Final = "facechain"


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
