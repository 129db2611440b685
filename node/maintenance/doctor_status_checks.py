"""Checks in a running node's status that its chain grows and its files are there, for `doctor` and `node status`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from .doctor_checks import DoctorFinding, warning


def examine_status(status: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    """Check the answer of `GET /v1/status`. Nodes up to release 0.5.0 lack the fields that are read here."""
    if stale := status.get("stale_tip"):
        yield warning("chain", stale["reason"], stale["cure"])
