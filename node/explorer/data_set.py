"""Prepares a batch's page, which presents all parts of the batch as one data set that visitors can filter."""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final
from urllib.parse import urlencode

import numpy as np

from facechain.consensus.audit import declared_image_kind as kinds
from facechain.consensus.audit.batch_versions import version_number
from facechain.consensus.image_records import NO_CLUSTER
from facechain.consensus.statement import BatchHeader
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.portraits.labels import portrait_request
from facechain.media.portraits.options import ATTRIBUTES, PERSON_ATTRIBUTES
from facechain.media.portraits.recipe import PortraitRecipe
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import bad_request
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.limits import FACES_PER_PAGE
from facechain.node.api.base.parameters import read_uint
from facechain.node.api.views.batch_parts import stage_details
from facechain.node.api.views.batch_summary import BatchSummary, SummaryReader
from facechain.node.api.views.batch_versions import known_versions
from facechain.node.api.views.data_sets import common_size
from facechain.node.api.views.image_registrations import stage_summary
from facechain.node.index.chain_index import Place
from facechain.node.proofs.left_out_images import spread

from .batch_facts import ShownPart, facts_view, generator_view
from .batch_labels import CLUSTER, PERSON, Column, LabelCache, PartLabels
from .cluster_index import cluster_index, cluster_tiles
from .folder_index import FolderIndex
from .image_grid import Page, add_revocation_status, covers, face_view, paginate
from .revocation_status import ImageStatuses
from .set_filters import AuthorsFilters, authors_filters, read_authors_filters
from .set_indexes import PageIndexes
from .set_parts import SetParts

CLUSTERS_LISTED_MAX: Final = 1_000
"""With more clusters, visitors type a number instead of choosing from a list."""
CLUSTERS_SHOWN: Final = 12
PEOPLE_PER_PAGE: Final = 12
FACES_PER_ROW: Final = 8
PREVIEW_FACES: Final = 8
ZIP_BYTES_PER_IMAGE: Final = 220
"""What a zip has besides an image's file: its entry, its record in the proof file, and its compressed row."""
ZIP_BYTES_PER_PART: Final = 7_000
"""The usual size of a part's proof."""
ZIP_BYTES_FIXED: Final = 7_000
NUMBER_MAX: Final = 2**32 - 1


def read_filters(query: Mapping[str, str]) -> dict[str, int]:
    """Return the labels that a query asks for, as the numbers of `PartLabels.column`. An empty value means any.

    Raises:
        ApiProblem: 400, a value is unknown.
    """
    wanted = {
        name: read_uint(query[name], name, maximum=NUMBER_MAX)
        for name in (CLUSTER, PERSON)
        if query.get(name)
    }
    for name, values in ATTRIBUTES.items():
        if text := query.get(name, "").lower().replace(" ", "+"):  # a typed `70+` arrives with a space
            if text not in values:
                raise bad_request(name, expected=f"one of {', '.join(values)}", got=query[name][:80])
            wanted[name] = list(values).index(text)
    return wanted


class DataSet:
    """The images of a batch's parts, numbered from 0 across the parts."""

    def __init__(
        self,
        snapshot: ChainSnapshot,
        objects: ImageFileStore | None,
        parts: SetParts,
        labels: Sequence[PartLabels],
        summary: BatchSummary,
    ) -> None:
        self._snapshot, self.is_available = snapshot, summary.availability()
        self._objects, self._parts, self._labels = objects, parts, labels
        self._statuses = ImageStatuses(snapshot)
        recipes = {item.recipe for item in labels}
        self._recipe = recipes.pop() if len(recipes) == 1 else None

    def _column(self, name: str) -> Column:
        return np.concatenate([item.column(name) for item in self._labels])

    def _available(self, name: str) -> Column:
        return self._column(name)[self.is_available]

    def summary(self) -> dict[str, Any]:
        """Return the numbers of images and people, and how the available ones divide into clusters and attributes."""
        clusters, sizes = np.unique(self._available(CLUSTER), return_counts=True)
        counted = dict(zip(clusters.tolist(), sizes.tolist(), strict=True))
        counted.pop(NO_CLUSTER, None)
        return {
            "images": self._parts.images,
            "people": len(np.unique(self._available(PERSON))) if self._recipe else None,
            "clusters": counted,
            "lists_clusters": len(counted) <= CLUSTERS_LISTED_MAX,
            "attributes": ATTRIBUTES if self._recipe else {},
            "make_up": {
                name: self._counts(name)
                for name in PERSON_ATTRIBUTES
                if self._recipe and self.is_available.any()
            },
        }

    def _counts(self, name: str) -> dict[str, int]:
        counts = np.bincount(self._available(name), minlength=len(ATTRIBUTES[name]))
        return dict(zip(ATTRIBUTES[name], counts.tolist(), strict=True))

    @property
    def recipe(self) -> PortraitRecipe | None:
        """The seed and the options that all parts share, if they are public portraits."""
        return self._recipe

    def preview(self) -> list[dict[str, Any]]:
        """Return a few images from all over the batch."""
        tried = spread(self.is_available.nonzero()[0].tolist(), 2 * PREVIEW_FACES)
        order = tried if len(tried) <= PREVIEW_FACES else (*tried[::2], *tried[1::2])
        faces = covers(self._snapshot, self._objects, self._statuses, map(self._parts.locate, order))
        return list(islice(faces, PREVIEW_FACES))

    def browse(self, query: Mapping[str, str], filters: AuthorsFilters, number: int) -> dict[str, Any]:
        """Return page `number` of the images that a query asks for.

        Attributes that the batch lacks are ignored. A folder or published label that is not on offer matches nothing.
        An image that is left out matches no filter and is not counted, but keeps its tile in the unfiltered list.

        If a person has several images, each gets a row, and `people_rows` is filled instead of `page.faces`.
        """
        wanted = {
            name: value for name, value in read_filters(query).items() if self._recipe or name == CLUSTER
        }
        matches = filters.matching(by_author := filters.as_offered(read_authors_filters(query)))
        is_wanted = np.zeros(self._parts.images, bool) if matches is None else matches
        for name, value in wanted.items():
            is_wanted &= (self._column(name) == value) & self.is_available
        images = is_wanted.nonzero()[0]
        faces, rows = [], []
        if self._recipe and self._recipe.options.per_person > 1 and PERSON not in wanted:
            person_of_image = self._column(PERSON)[images]
            people = np.unique(person_of_image)
            number, pages, shown = paginate(len(people), PEOPLE_PER_PAGE, number)
            for person in people[shown]:
                own = images[person_of_image == person].tolist()
                count, faces_of_row = int(self.is_available[own].sum()), self._faces(own[:FACES_PER_ROW])
                rows.append({"images": count, "has_more": len(own) > FACES_PER_ROW, "faces": faces_of_row})
        else:
            number, pages, shown = paginate(len(images), FACES_PER_PAGE, number)
            faces = self._faces(images[shown].tolist())
        chosen = {
            name: list(ATTRIBUTES[name])[at] if name in ATTRIBUTES else at for name, at in wanted.items()
        } | by_author
        return {
            "page": Page(faces=faces, number=number, pages=pages, total=len(images)),
            "matching_images": int(self.is_available[images].sum()),
            "people_rows": rows,
            "chosen": chosen,
            "is_filter_unknown": matches is None,
            "query": f"{urlencode(chosen)}&" if chosen else "",
        }

    def _faces(self, images: Sequence[int]) -> list[dict[str, Any]]:
        faces, recipe = [], self._recipe
        for image in images:
            part, index = self._parts.locate(image)
            if (opened := self._statuses.open(part)) is not None:
                face = face_view(opened, index, self._objects) | {"number": image}
                if recipe:
                    face["request"] = portrait_request(recipe.seed, face["generator_index"], recipe.options)
                faces.append(face)
        add_revocation_status(faces, self._statuses)
        return faces


def data_set_view(
    snapshot: ChainSnapshot,
    statement_id: bytes,
    objects: ImageFileStore | None,
    labels: LabelCache,
    *,
    query: Mapping[str, str],
    number: int,
    indexes: PageIndexes,
) -> dict[str, Any] | None:
    """Return the template values of a batch's page, or None unless the statement is a mined batch with its records."""
    place = snapshot.chain.place_of(statement_id)
    if (
        place is None
        or snapshot.chain.header_at(place)[1].batch is None
        or snapshot.chain.is_pruned(place.height)
    ):
        return None
    parts, summaries = SetParts.read(snapshot, statement_id), SummaryReader(snapshot, objects)
    ids, headers = parts.ids, parts.headers
    of_parts, summary = [labels.of_part(snapshot, part) for part in ids], summaries.of(ids)
    data = DataSet(snapshot, objects, parts, of_parts, summary)
    publication, files = snapshot.files.publication_at(snapshot.chain, place), summaries.files(summary)
    size_bytes = files.size_bytes if publication is Publication.PUBLISHED else None
    filters = AuthorsFilters(parts=parts, summary=summary, folders=FolderIndex(), columns=())
    if publication is Publication.PUBLISHED:
        filters = authors_filters(snapshot, objects, parts, summary, indexes)
    height, checkpoint = max(item.height for item in parts.places), snapshot.state.checkpoint()
    counts = data.summary()
    clusters = cluster_index(snapshot, parts, data.is_available, indexes) if counts["clusters"] else None
    largest = () if clusters is None else clusters.numbered[:CLUSTERS_SHOWN]
    return {
        **counts,
        **data.browse(query, filters, number),
        **filters.view(),
        "largest_clusters": cluster_tiles(snapshot, objects, parts, largest),
        "id": parts.link,
        "title": parts.title(snapshot),
        "is_hidden": all(map(snapshot.text.hides, ids)),
        "author": snapshot.chain.header_at(parts.places[0])[1].author.hex(),
        "claimed_as": _claimed_as(snapshot, headers),
        "version": version_number(stage_details(snapshot, headers[0])),
        "versions": known_versions(snapshot, statement_id, summaries),
        **common_size(headers),
        "summary": summary,
        "available_images": summary.available,
        "files": files,
        "download_bytes": size_bytes,
        "zip_bytes": size_bytes and size_bytes + _zip_overhead(len(ids), summary.available),
        "header": headers[0],
        "recipe": data.recipe,
        "time_ms": snapshot.header_at(height).header.time_ms,
        "height": height,
        "is_final": checkpoint is not None and checkpoint[0] >= height,
        "preview": data.preview(),
        "is_whole": parts.is_whole,
        "is_pruned": len(ids) < len(parts.linked),
        "parts": [part.hex() for part in ids],
        "facts": facts_view(
            snapshot,
            objects,
            list(map(partial(_shown_part, snapshot), parts.places, headers, of_parts, strict=True)),
        ),
        "generator": generator_view(snapshot, objects, ids, headers[0]),
        "publication": publication.value,
        "is_provable": all(item.is_provable for item in of_parts),
    }


def _shown_part(snapshot: ChainSnapshot, place: Place, header: BatchHeader, labels: PartLabels) -> ShownPart:
    return ShownPart(author=snapshot.chain.header_at(place)[1].author, header=header, reviews=labels.reviews)


def _zip_overhead(parts: int, images: int) -> int:
    return ZIP_BYTES_FIXED + ZIP_BYTES_PER_PART * parts + ZIP_BYTES_PER_IMAGE * images


def _claimed_as(snapshot: ChainSnapshot, headers: Iterable[BatchHeader]) -> list[str]:
    """Return the phrases that `audit` uses for what the images of these parts are registered as."""
    claims = []
    for model in dict.fromkeys(header.model for header in headers):
        stage = stage_summary(snapshot, model)
        details = stage.get("details", {}).items() if isinstance(stage, dict) else ()
        claims.append(
            kinds.claimed_as(
                has_replaced_faces=kinds.has_replaced_faces(details),
                is_composite=kinds.is_composite(details),
                has_covered_faces=kinds.has_covered_faces(details),
            )
        )
    return list(dict.fromkeys(claims))
