"""Joins a Ray cluster, or starts one on this machine. It needs the extra `ray`."""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from typing import Any

from ..errors import ConfigError, MissingPackageError
from ..system.install_hints import install_hint


@contextmanager
def connected(*, workers: int, address: str | None = None) -> Iterator[None]:
    """Provide a Ray cluster for the duration of a `with` statement.

    Connect to the cluster at `address`. Without an address, start a local one with `workers` processes.
    Meanwhile, what is printed goes to standard error, because Ray prints its warnings, such as about a dead worker.

    Raises:
        MissingPackageError: Ray is not installed.
        ConfigError: no cluster answers.
    """
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")
    try:
        import ray
    except ImportError as error:
        raise MissingPackageError(
            f"Ray is not installed ({error})", hint=f"leave --engine out, or {install_hint('ray')}"
        ) from error
    # Given no address, Ray would join the cluster that RAY_ADDRESS names, or one that `ray start` left running.
    cluster: dict[str, Any] = {"address": address}
    if address is None:
        cluster = {"address": "local", "num_cpus": workers, "include_dashboard": False}
    try:
        ray.init(**cluster, log_to_driver=False, logging_level=logging.ERROR)
    except Exception as error:  # Ray raises a plain Exception when its processes take too long to start
        where, reason = address or "started here", str(error).partition("\n")[0] or type(error).__name__
        raise ConfigError(f"no Ray cluster answers ({where}: {reason})") from error
    with redirect_stdout(sys.stderr):
        try:
            yield
        finally:
            ray.shutdown()


def cluster_cores() -> int:
    """Return how many cores the connected Ray cluster has now; at least 1."""
    import ray

    return max(1, int(ray.cluster_resources().get("CPU", 0)))
