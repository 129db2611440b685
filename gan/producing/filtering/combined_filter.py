"""Joins the release filters of the data sets that a generator and the runs before it were trained on."""

import hashlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

from facechain.consensus.audit.privacy_claims import COMPARISON, UNNAMED
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.training_files import Coverage

from .recognizer_filter import RecognizerFilter
from .release_filter import FilterDecision, ReferenceFilter, framing_facts

if TYPE_CHECKING:
    from .gpu_search import GpuSearch


class CombinedFilter:
    """Rejects what any of its parts rejects. `coverage` says how they relate to the generator's own training data."""

    def __init__(self, parts: Sequence[ReferenceFilter | RecognizerFilter], coverage: Coverage) -> None:
        self.parts, self.coverage, self.name = parts, coverage, parts[0].name
        self.census = IngestStatistics.of([part.census for part in parts])
        self.warnings = list(dict.fromkeys(warning for part in parts for warning in part.warnings))
        self.held_sets = frozenset[str]().union(*(part.held_sets for part in parts))
        self.reference_digest = hashlib.sha256(
            "".join(part.reference_digest for part in parts).encode()
        ).hexdigest()

    @property
    def framing_warning(self) -> str | None:
        return next(filter(None, (part.framing_warning for part in self.parts)), None)

    def check(self, images: Pixels, gpu: GpuSearch | None = None) -> FilterDecision:
        return FilterDecision(
            accepted=np.logical_and.reduce([part.check(images, gpu).accepted for part in self.parts])
        )

    def facts(self) -> dict[str, object]:
        each = [part.facts() for part in self.parts]
        own = {COMPARISON, UNNAMED, *self.parts[0].coverage.facts()}
        return {
            **{name: fact for name, fact in each[0].items() if name not in own},
            **{
                name: sum(int(str(facts[name])) for facts in each)
                for name in ("references", "reference_identities")
            },
            "reference_sets": len(each),
            **self.coverage.facts(),
            **framing_facts(self.framing_warning),
        }
