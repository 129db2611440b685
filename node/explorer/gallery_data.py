"""Prepares the data for the explorer's gallery pages, which show data sets, batches, clusters, models and producers.

It chooses sample images for each batch, and the most typical image of each cluster (group of similar images).
It never chooses an image that is withdrawn, disputed, erased or hidden.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.combine_registrations import result_of
from facechain.consensus.audit.model_terms import combined_terms
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.image_records import NO_CLUSTER, RECORD_BYTES, Records
from facechain.consensus.payloads import Stage
from facechain.media.dataset.built_in_models import facts_of
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.accounts import role_entries
from facechain.node.api.views.batch_parts import batch_title
from facechain.node.api.views.batch_versions import known_versions
from facechain.node.api.views.data_sets import (
    DataSetQuery,
    DataSetReader,
    data_sets_view,
    is_placeholder_model,
)
from facechain.node.api.views.image_registrations import stage_summary
from facechain.node.api.views.revocation_status import reasons_view
from facechain.node.api.views.statements import stage_view
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.stage_index import CatalogueEntry
from facechain.node.proofs.related_statements import RelatedStatements

from .image_grid import covers
from .revocation_status import ImageStatuses, withdrawal_view
from .role_history import role_periods

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

FACES_OF_A_BATCH: Final = 12
FACES_OF_A_DATA_SET: Final = 4
FACES_OF_A_MODEL: Final = 8
TRIED_MAX: Final = 32
"""Maximum number of images in a batch or cluster that are tried as the gallery's sample."""
BATCHES_SEARCHED_MAX: Final = 20
"""Number of a model's newest batches that are searched for sample images. Some may be private or withdrawn."""
MAKERS: Final = frozenset({Role.PRODUCER, Role.SUBMITTER})


class Gallery:
    """Prepares the summary boxes ("cards") that gallery pages show for image batches, image clusters and models."""

    def __init__(self, snapshot: ChainSnapshot, objects: ImageFileStore | None) -> None:
        self._snapshot = snapshot
        self._objects = objects
        self._faces = ImageStatuses(snapshot)

    def data_sets(self, query: DataSetQuery) -> dict[str, Any]:
        """Return a page of the API's list of data sets, with a few sample images for each."""
        return self.with_samples(data_sets_view(self._snapshot, self._objects, query))

    def with_samples(self, page: dict[str, Any]) -> dict[str, Any]:
        """Complete each data set of a list for its tile, above all with a few sample images, and return the list."""
        reader = DataSetReader(self._snapshot, self._objects)
        for item in page["data_sets"]:
            item.update(self._model_and_terms(reader, item))
            samples = (
                face
                for part in item["parts"][:FACES_OF_A_DATA_SET]
                for face in self._samples(bytes.fromhex(part), FACES_OF_A_DATA_SET)
            )
            item["faces"] = list(islice(samples, FACES_OF_A_DATA_SET))
        return page

    def _model_and_terms(self, reader: DataSetReader, item: dict[str, Any]) -> dict[str, Any]:
        """Return a data set's model unless it is unknown, and the terms of all its parts unless they are hidden."""
        chain, ids = self._snapshot.chain, list(map(bytes.fromhex, item["parts"]))
        places = filter(None, map(chain.place_of, ids))
        headers = [header for place in places if (header := chain.header_at(place)[1].batch) is not None]
        if not headers:
            return {}
        images, known = Counter[str | None](), dict[tuple[bytes, ...], str | None]()
        for header in headers:
            if (stages := (header.model, header.filter, header.clustering)) not in known:
                known[stages] = reader.terms(header)
            images[known[stages]] += header.record_count
        model = reader.model(headers[0])
        is_unknown = model is not None and is_placeholder_model(model.name, model.artifact)
        return {
            "model": None if is_unknown else item["model"],
            "terms": None if all(map(self._snapshot.text.hides, ids)) else combined_terms(images),
        }

    def batch(self, batch: bytes) -> dict[str, Any]:
        """Return the data for the gallery's summary of one batch: author, size, version and sample images."""
        snapshot = self._snapshot
        place, entry = snapshot.chain.place_of(batch), snapshot.state.stage(batch)
        opened = None if place is None else snapshot.batches.open(snapshot.chain, place)
        result = self._faces.of_batch(batch)
        sealed = snapshot.header_at(0 if entry is None else entry.height)
        card: dict[str, Any] = {
            "id": batch.hex(),
            "author": "" if entry is None else entry.author.hex(),
            "height": sealed.height,
            "block_hash": sealed.hash.hex(),
            "time_ms": sealed.header.time_ms,
            "result": result.value,
            "pruned": opened is None,
        }
        if opened is None:
            return card
        available = self._faces.summaries.of((batch,)).availability()
        clusters = set(clusters_in(opened.records)[available].tolist()) - {NO_CLUSTER}
        versions = known_versions(snapshot, batch, self._faces.summaries)
        return {
            **card,
            "title": batch_title(snapshot, opened.batch, (batch,)),
            "images": len(available),
            "available_images": int(available.sum()),
            "clusters": len(clusters),
            "version": versions["version"],
            "is_replaced": versions["replaced"],
            "public": opened.batch.public,
            "model": stage_summary(snapshot, opened.batch.model),
            "part": opened.batch.part_index + 1,
            "parts": opened.batch.part_count,
            "faces": self._samples(batch, FACES_OF_A_BATCH),
        }

    def _samples(self, batch: bytes, count: int) -> list[dict[str, Any]]:
        """Return up to `count` images of a batch. For variety, they come from different clusters where possible."""
        import numpy as np

        if (opened := self._faces.open(batch)) is None or not opened.batch.public:
            return []
        available = np.flatnonzero(self._faces.summaries.of((batch,)).availability())
        _, first = np.unique(clusters_in(opened.records)[available], return_index=True)
        order = dict.fromkeys((*available[first[:TRIED_MAX]].tolist(), *available[:TRIED_MAX].tolist()))
        faces = covers(self._snapshot, self._objects, self._faces, ((batch, index) for index in order))
        return list(islice(faces, count))

    def model(self, entry: CatalogueEntry) -> dict[str, Any]:
        """Return the data for the gallery's summary of a generator model: description, evaluations and sample images."""
        chain, text = self._snapshot.chain, self._snapshot.text
        stored = chain.statement(entry.id)
        payload = None if stored is None else text.payload(entry.id, stored[1].decode_payload())
        batches, total = self._snapshot.catalogue.made_with(
            self._snapshot, entry.id, limit=BATCHES_SEARCHED_MAX
        )
        reasons = self._snapshot.revocations().of_statement(entry.id)
        related = RelatedStatements(chain)
        own, others = related.measurements(entry.id, entry.author)
        return {
            "id": entry.id.hex(),
            "author": entry.author.hex(),
            "height": entry.height,
            "time_ms": self._snapshot.header_at(entry.height).header.time_ms,
            "stage": stage_view(payload) if isinstance(payload, Stage) else None,
            "built_in": facts_of(payload.artifact) if isinstance(payload, Stage) else None,
            "result": result_of(reasons).value,
            "reasons": reasons_view(reasons),
            "withdrawal": withdrawal_view(self._snapshot, entry.id),
            "batches": total,
            "has_more_measurements": related.was_cut(entry.id),
            "measured": [
                {"id": statement.id.hex(), "is_own": statement.author == entry.author, **stage_view(stage)}
                for _, statement in (*own, *others)
                if isinstance(stage := text.payload(statement.id, statement.decode_payload()), Stage)
            ],
            "faces": self._made_with(batches),
        }

    def _made_with(self, batches: list[CatalogueEntry]) -> list[dict[str, Any]]:
        """Return sample images of a generator model, from the first of its `batches` that has any to show."""
        for entry in batches:
            if faces := self._samples(entry.id, FACES_OF_A_MODEL):
                return faces
        return []


def generators(snapshot: ChainSnapshot) -> list[CatalogueEntry]:
    """Return the chain's models, newest first, without the placeholders that only carry a batch's terms."""

    def is_placeholder(entry: CatalogueEntry, label: str) -> bool:
        stored = snapshot.chain.statement(entry.id) if is_placeholder_model(label, b"") else None
        return stored is not None and not any(Stage.decode(stored[1].payload).artifact)

    return [
        entry
        for entry, label in reversed(snapshot.catalogue.models(snapshot))
        if not is_placeholder(entry, label)
    ]


def clusters_in(records: Records) -> NDArray[np.uint16]:
    """Return the cluster of each of these records."""
    import numpy as np

    columns = np.frombuffer(records.packed, np.uint8).reshape(-1, RECORD_BYTES)
    return columns[:, -2:].copy().view(">u2")[:, 0].astype(np.uint16)


def rank_by_typicality(
    clusters: NDArray[np.uint16], phashes: NDArray[np.uint8] | None
) -> Iterator[tuple[int, NDArray[np.intp], float | None]]:
    """Rank the images in each cluster (group of similar images) from most to least typical.

    `clusters` has each image's cluster number, and `phashes` has each image's perceptual hash. A cluster's
    centre is the bitwise majority of its hashes. An image is more typical the fewer bits its hash differs
    from the centre.

    Yields (cluster number, the images' positions in the batch in ranked order, their mean distance from the
    centre in bits). If `phashes` is None, the images keep their order and the distance is None.
    """
    import numpy as np

    order = np.argsort(clusters, kind="stable")
    names, starts, sizes = np.unique(clusters[order], return_index=True, return_counts=True)
    spreads: list[float | None] = [None] * len(names)
    if phashes is not None:
        apart = np.zeros(len(order), np.uint32)
        for (
            column
        ) in phashes.T:  # a byte at a time, because all the bits of a large set would take too much memory
            own = column[order]
            ones = np.add.reduceat(np.unpackbits(own[np.newaxis], axis=0), starts, axis=1, dtype=np.uint32)
            middles = np.packbits(2 * ones >= sizes, axis=0)[0]
            apart += np.bitwise_count(own ^ np.repeat(middles, sizes))
        order = order[np.lexsort((apart, clusters[order]))]
        spreads = list(np.add.reduceat(apart, starts) / sizes)
    for name, start, size, spread in zip(names, starts, sizes, spreads, strict=True):
        yield int(name), order[start : start + size], None if spread is None else float(spread)


def producers_view(
    snapshot: ChainSnapshot, catalogue: Catalogue, names: Mapping[bytes, str], mined: Counter[bytes]
) -> list[dict[str, Any]]:
    """Return one table row for each key that may, or once could, mine blocks or register images.

    The keys with the most image batches come first. `mined` counts the recent blocks that each key has
    mined.
    """
    roles: dict[bytes, list[dict[str, Any]]] = {}
    for role, key, entry in role_entries(snapshot):
        if role in MAKERS:
            last = next(reversed(role_periods(snapshot, key)[role.label]), {"predecessor": None, "end": None})
            grant = {"role": role.label, "held": entry.holds_at(snapshot.height + 1), **last}
            roles.setdefault(key, []).append(grant)
    batches, models = catalogue.counted(snapshot, 0), Counter(entry.author for entry in generators(snapshot))
    rows = [
        {
            "key": key.hex(),
            "name": names.get(key),
            "roles": held,
            "batches": batches[key],
            "models": models[key],
            "blocks": mined[key],
        }
        for key, held in roles.items()
    ]
    return sorted(rows, key=lambda item: (-item["batches"], -item["blocks"], item["key"]))
