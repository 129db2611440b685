"""What a detection found, as JSON and as lines for people."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from ..common.output import columns
from .audit_rows import UNREADABLE, Row, shown, summary

if TYPE_CHECKING:
    from ...node.client.detecting import Detected


def detection_json(item: Detected) -> dict[str, Any]:
    """Return an answer for programs."""
    told = {"picture": shown(item.name), "exit_code": int(item.exit_code)}
    if item.found is None:
        return {**told, "result": UNREADABLE, "headline": item.error, "layers": []}
    return {**told, **item.found.as_json()}


def detection_lines(item: Detected) -> list[str]:
    """Return an answer about one picture for people, layer by layer."""
    if item.found is None:
        return [_line(item)]
    rows = [(layer.layer.value, layer.sure or "", shown(layer.text)) for layer in item.found.layers]
    headline = f"{item.found.finding.value.upper().replace('-', ' ')}: {shown(item.found.headline)}"
    return [headline, "", *columns(("LAYER", "SURE", "SAYS"), rows)]


def detection_row(item: Detected, *, as_json: bool) -> str:
    """Return an answer about one of many pictures in a line."""
    return json.dumps(detection_json(item)) if as_json else _line(item)


def detection_summary(items: Sequence[Detected]) -> tuple[str, int]:
    """Return how many there are of each result, and the gravest exit code."""
    content = summary(
        Row(subject=item.name, result=_result(item), exit_code=int(item.exit_code)) for item in items
    )
    counts = ", ".join(f"{count} {result}" for result, count in content["results"].items())
    return f"{len(items)} pictures: {counts}", int(content["exit_code"])


def _line(item: Detected) -> str:
    text = item.error if item.found is None else item.found.headline
    return f"{_result(item).upper().replace('-', ' ')}  {shown(item.name)}  {shown(text)}"


def _result(item: Detected) -> str:
    return UNREADABLE if item.found is None else item.found.finding.value
