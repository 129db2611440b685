"""Counts the clusters of a batch across all its parts, and finds the most typical image of each."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.image_records import NO_CLUSTER
from facechain.media.pixels.perceptual_hashing import HASH_BYTES as PHASH_BYTES
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.store.schema import Table

from .gallery_data import TRIED_MAX, clusters_in, rank_by_typicality
from .image_grid import covers
from .revocation_status import ImageStatuses
from .set_indexes import IMAGES_MAX, PageIndexes
from .set_parts import SetParts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_CLUSTER_BYTES: Final = 300


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """One cluster, or the images that are in none."""

    number: int | None
    spread: float | None
    typical: NDArray[np.uint32]
    """The numbers of its images, the most typical first."""

    @property
    def images(self) -> int:
        return len(self.typical)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterIndex:
    """The clusters of a batch, largest first. It is empty if the batch was never clustered."""

    clusters: tuple[Cluster, ...]

    @property
    def memory_bytes(self) -> int:
        return sum(_CLUSTER_BYTES + cluster.typical.nbytes for cluster in self.clusters)

    @property
    def numbered(self) -> list[Cluster]:
        """The clusters, without the group of images that are in none."""
        return [cluster for cluster in self.clusters if cluster.number is not None]


def cluster_index(
    snapshot: ChainSnapshot, parts: SetParts, is_available: NDArray[np.bool_], indexes: PageIndexes
) -> ClusterIndex | None:
    """Return the clusters of a batch's available images, or None while they are being ranked."""
    index = indexes.get(snapshot, ("clusters", parts.ids), partial(_build, parts), images=parts.images)
    if index is None or is_available.all():
        return index
    return _largest_first(
        replace(item, typical=item.typical[is_available[item.typical]]) for item in index.clusters
    )


def _largest_first(clusters: Iterable[Cluster]) -> ClusterIndex:
    remaining = (cluster for cluster in clusters if cluster.images)
    return ClusterIndex(clusters=tuple(sorted(remaining, key=lambda cluster: -cluster.images)))


def cluster_column(snapshot: ChainSnapshot, parts: SetParts) -> NDArray[np.uint16]:
    """Return the cluster of each image of a batch."""
    import numpy as np

    return np.concatenate([clusters_in(records) for records in parts.records(snapshot)])


def _build(parts: SetParts, snapshot: ChainSnapshot) -> ClusterIndex:
    import numpy as np

    column = cluster_column(snapshot, parts)
    if (column == NO_CLUSTER).all():
        return ClusterIndex(clusters=())
    clusters = (
        Cluster(
            number=None if number == NO_CLUSTER else number,
            spread=spread,
            typical=ranked.astype(np.uint32),
        )
        for number, ranked, spread in rank_by_typicality(column, _perceptual_hashes(snapshot, parts))
    )
    return _largest_first(clusters)


def _perceptual_hashes(snapshot: ChainSnapshot, parts: SetParts) -> NDArray[np.uint8] | None:
    """Return the perceptual hash of each image, or None if a part has none or there are too many to rank."""
    import numpy as np

    if parts.images > IMAGES_MAX:
        return None
    places = filter(None, map(snapshot.chain.place_of, parts.ids))
    packed = b"".join(snapshot.chain.reader.get(Table.LOOKS, place.encode()) or b"" for place in places)
    if len(packed) != parts.images * PHASH_BYTES:
        return None
    return np.frombuffer(packed, np.uint8).reshape(-1, PHASH_BYTES)


def cluster_tiles(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: SetParts, clusters: Sequence[Cluster]
) -> list[dict[str, Any]]:
    """Return the template values of some clusters, each with its most typical image that may be shown, if any."""
    statuses = ImageStatuses(snapshot)

    def typical_face(cluster: Cluster) -> dict[str, Any] | None:
        candidates = map(parts.locate, cluster.typical[:TRIED_MAX].tolist())
        return next(covers(snapshot, objects, statuses, candidates), None)

    return [
        {"cluster": item.number, "images": item.images, "spread": item.spread, "face": typical_face(item)}
        for item in clusters
    ]
