"""Reads the fields of a produced batch's batch.json, and checks the type of each."""

import re
from collections.abc import Sequence
from typing import Any

from facechain.media.dataset.stage_records import StageRecord

from .batch_rejection import BatchRejected


class BatchFields:
    """Typed access to the fields of batch.json. An invalid field raises BatchRejected."""

    def __init__(self, content: dict[str, Any], what: str) -> None:
        self.content = content
        self.what = what

    def _refuse(self, name: str, expected: str) -> BatchRejected:
        got = repr(self.content.get(name))[:80]
        return BatchRejected(f"{self.what}: {name} must be {expected}, not {got}")

    def number(self, name: str) -> int:
        value = self.content.get(name)
        if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value < 2**32:
            raise self._refuse(name, "a whole number below 2^32")
        return value

    def flag(self, name: str) -> bool:
        value = self.content.get(name)
        if not isinstance(value, bool):
            raise self._refuse(name, "true or false")
        return value

    def optional_hash(self, name: str) -> bytes | None:
        return None if self.content.get(name) is None else self.hash(name)

    def hash(self, name: str) -> bytes:
        value = self.content.get(name)
        if not isinstance(value, str) or not re.fullmatch(r"[0-9a-f]{64}", value):
            raise self._refuse(name, "64 lower-case hex digits")
        return bytes.fromhex(value)

    def reference(self, name: str, stages: Sequence[StageRecord]) -> str | None:
        value = self.content.get(name)
        if value is None:
            return None
        labels = {stage.label for stage in stages}
        if not isinstance(value, str) or (value not in labels and not re.fullmatch(r"[0-9a-f]{64}", value)):
            raise self._refuse(name, "the label of a stage, a statement id or null")
        return value
