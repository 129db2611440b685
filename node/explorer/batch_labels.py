"""Works out the labels of a batch's images from the chain, so that its page can count and filter them.

Every record names a cluster. The person and the attributes of a public portrait follow from the batch's seed and
the options in its generation stage. No generator runs here, so they say what was requested, not what was drawn.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.anonymization_review_claims import DeclaredReview, ReviewRecord
from facechain.consensus.audit.declared_image_kind import has_replaced_faces
from facechain.consensus.audit.model_terms import DECLARED_ORIGIN
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import ImageBatch, Stage
from facechain.consensus.statement import BatchHeader, Statement
from facechain.media.built_in_generators import (
    is_provable,
)
from facechain.media.portraits.labels import person_attributes, portrait_request
from facechain.media.portraits.options import ATTRIBUTES, PERSON_ATTRIBUTES, PortraitOptions
from facechain.media.portraits.recipe import PortraitRecipe
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import batch_not_found
from facechain.node.api.views.image_registrations import stage_summary
from facechain.node.base.sized_cache import SizedCache
from facechain.node.proofs.revocation_status import RevocationReader
from facechain.system.errors import ConfigError

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

CLUSTER: Final = "cluster"
PERSON: Final = "person"
KEPT_BYTES: Final = 16 * 2**20
"""Size limit of the cache of labels."""
_PART_BYTES, _IMAGE_BYTES = 1_000, 12

_RECORD: Final = [("hashes", "V64"), ("index", ">u4"), ("cluster", ">u2")]
_POSITIONS: Final = {
    name: {value: at for at, value in enumerate(values)} for name, values in ATTRIBUTES.items()
}

type Column = NDArray[np.unsignedinteger[Any]]


class PartLabels:
    """The labels of the images that one statement registers. Attributes are computed when they are first needed."""

    def __init__(self, snapshot: ChainSnapshot, statement: Statement) -> None:
        import numpy as np

        payload = ImageBatch.decode(statement.payload)
        records = np.frombuffer(payload.records.packed, _RECORD)
        self.clusters = records["cluster"].astype(np.uint16)
        self._indices = records["index"].astype(np.uint32)
        self._attributes: dict[str, Column] = {}
        self.recipe: PortraitRecipe | None = None
        """The published seed and options. None for a private batch, and for images that are not portraits."""
        header = statement.header.batch
        details = {} if header is None else _signed_options(snapshot, header)
        if payload.seed is not None and DECLARED_ORIGIN not in details.items():
            with suppress(ConfigError):
                self.recipe = PortraitRecipe(seed=payload.seed, options=PortraitOptions.from_details(details))
        self.is_provable = self.recipe is not None and _names_portraits(snapshot, header)
        """Whether any auditor has all that is needed to generate the images again."""
        self.reviews = _count_reviews(snapshot, header, payload)
        """How many of the images are anonymised photographs with each review."""

    def column(self, name: str) -> Column:
        """Return a number for each image: its cluster, its person, or the position of its value in `ATTRIBUTES`.

        Raises:
            KeyError: the images have no such label.
        """
        import numpy as np

        if name == CLUSTER:
            return self.clusters
        if self.recipe is None:
            raise KeyError(name)
        if name == PERSON:
            return self._indices // np.uint32(self.recipe.options.per_person)
        if name not in self._attributes:
            seed, options = self.recipe.seed, self.recipe.options
            if name in PERSON_ATTRIBUTES:
                people, person_of_image = np.unique(self.column(PERSON), return_inverse=True)
                table = _table(person_attributes(seed, person, options) for person in people.tolist())
                self._attributes |= {key: column[person_of_image] for key, column in table.items()}
            else:
                indices = self._indices.tolist()
                self._attributes |= _table(portrait_request(seed, at, options).attributes for at in indices)
        return self._attributes[name]


class LabelCache:
    """Keeps labels by statement id. The id fixes records, seed and stages, so no entry goes stale. Thread-safe."""

    def __init__(self) -> None:
        self._parts = SizedCache[bytes, PartLabels](KEPT_BYTES)

    def of(self, snapshot: ChainSnapshot, statement: Statement) -> PartLabels:
        """Return the labels of a batch statement that is on the chain."""
        labels = self._parts.get(statement.id) or PartLabels(snapshot, statement)
        self._parts.put(statement.id, labels, _PART_BYTES + _IMAGE_BYTES * len(labels.clusters))
        return labels

    def of_part(self, snapshot: ChainSnapshot, part: bytes) -> PartLabels:
        """Like `of`, but read the part's block only if its labels are not cached. Raises `ApiProblem` 404."""
        if (labels := self._parts.get(part)) is not None:
            return labels
        if (stored := snapshot.chain.statement(part)) is None:
            raise batch_not_found(part)
        return self.of(snapshot, stored[1])


def _signed_options(snapshot: ChainSnapshot, header: BatchHeader) -> dict[str, str]:
    """Return the details of a batch's generation stage even if its text is hidden, since labels are cached."""
    stages = (fact.stage for fact in RevocationReader(snapshot.chain, snapshot.state).sources_of(header))
    return next((dict(stage.details) for stage in stages if stage.stage_type == StageType.GENERATION), {})


def _count_reviews(
    snapshot: ChainSnapshot, header: BatchHeader | None, payload: ImageBatch
) -> Counter[DeclaredReview | None]:
    stored = None if header is None else snapshot.chain.statement(header.model)
    model = None if stored is None else stored[1].decode_payload()
    if not isinstance(model, Stage) or not has_replaced_faces(model.details):
        return Counter()
    reviews = ReviewRecord(model.details)
    return Counter(reviews.of(record.pixel_hash) for record in payload.records)


def _table(rows: Iterable[Mapping[str, str]]) -> dict[str, Column]:
    import numpy as np

    listed = list(rows)
    return {name: np.array([_POSITIONS[name][row[name]] for row in listed], np.uint8) for name in listed[0]}


def generation_details(provenance: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the details of the generation stage in a batch's provenance. They are empty if it has none."""
    steps = provenance["steps"]
    return next((step["details"] for step in steps if step["step"] == StageType.GENERATION.label), {})


def _names_portraits(snapshot: ChainSnapshot, header: BatchHeader | None) -> bool:
    model = stage_summary(snapshot, header.model) if header is not None and header.micro_batch else None
    return isinstance(model, dict) and is_provable(str(model.get("artifact")))
