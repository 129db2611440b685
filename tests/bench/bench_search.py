"""The search by perceptual hash at the size of a large chain, against faiss, and what the comparison makes of strangers.

Prints one JSON line. Run: make bench BENCH=search [ARGS="--records N --faces N"]. Times are processor time of one thread.
Queries a second are the median of five rounds, each with a fifth of the queries.

The hashes lie in a node's store, in batches of 10,000, and are searched as `GET /v1/looks` searches them. A query is what
an audit asks: the hashes of all query transforms of one image. Each is of a changed copy of a generated face whose own hash
is planted among the records. The other records are drawn to be distributed as the hashes of faces are, since uniform ones
would flatter an index; `--uniform` takes those.
"""

import argparse
import json
import os
import sys
import tempfile
import time
import tracemalloc
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

os.environ["OMP_NUM_THREADS"] = os.environ["OPENBLAS_NUM_THREADS"] = "1"
sys.path.insert(0, str(Path(__file__).parents[2] / ".layout"))

import faiss
import numpy as np
from bench_looks import Images, render
from bench_readings import COPIES, changed_copies, pixels_of
from numpy.typing import NDArray
from PIL import Image

from facechain.media.matching.best_match import NOMINATED_MAX
from facechain.media.matching.comparison import ComparisonOutcome, compare
from facechain.media.pixels.perceptual_hashing import HASH_BYTES, LUMA_WEIGHTS, cosines, perceptual_hashes
from facechain.media.pixels.query_transforms import query_hashes
from facechain.node.index.chain_index import ChainReader, Place, RecordPlace, write_rows
from facechain.node.index.hamming_scan import HashQuery
from facechain.node.index.perceptual_index import HashIndex
from facechain.node.store.interface import Store
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.schema import Table, height_key

Hashes = NDArray[np.uint8]
BATCH: Final = 10_000
CHANGES: Final = ("only saved", "mirrored", "turned by 90 degrees", "cropped by 2 % on each side")
FACE_SEED: Final = 7
ROUNDS: Final = 5


def hashes_of(faces: Images) -> Hashes:
    return np.frombuffer(b"".join(perceptual_hashes(faces)), np.uint8).reshape(-1, HASH_BYTES)


def like_faces(faces: Images, count: int, random: np.random.Generator) -> Hashes:
    """Return the hashes of spectra that are drawn with the mean and covariance of those of faces."""
    luma = faces @ np.array(LUMA_WEIGHTS, np.float32)
    spectra = (cosines() @ (luma - luma.mean(axis=(1, 2), keepdims=True)) @ cosines().T).reshape(
        len(faces), -1
    )
    values, vectors = np.linalg.eigh(np.cov(spectra.T))
    mean, root = (
        spectra.mean(axis=0).astype(np.float32),
        (vectors * values.clip(0) ** 0.5).T.astype(np.float32),
    )
    found = np.empty((count, HASH_BYTES), np.uint8)
    for start in range(0, count, BATCH):
        drawn = random.standard_normal((min(BATCH, count - start), len(mean)), np.float32) @ root + mean
        found[start : start + BATCH] = np.packbits(drawn > np.sort(drawn, axis=1)[:, 127:128], axis=1)
    return found


def wanted_for(image: Image.Image) -> list[HashQuery]:
    return [
        HashQuery(phash=item.phash, max_distance=item.match_distance)
        for item in query_hashes(pixels_of(image))
    ]


def fill(store: Store, hashes: Hashes) -> None:
    """Write the rows that a search reads: one block for each batch."""
    for height, start in enumerate(range(0, len(hashes), BATCH)):
        rows = (
            (Table.ACTIVE, height_key(height), height.to_bytes(32)),
            (Table.LOOKS, Place(height, 0).encode(), hashes[start : start + BATCH].tobytes()),
        )
        store.transact(partial(write_rows, rows=rows))


def row_of(place: RecordPlace) -> int:
    return place.height * BATCH + place.record


def median_rate(seconds: Sequence[float]) -> float:
    """Return the median of the rounds' queries a second, given the time of each query."""
    return median(len(share) / float(share.sum()) for share in np.array_split(seconds, ROUNDS) if len(share))


def search_ours(hashes: Hashes, queries: Sequence[list[HashQuery]]) -> tuple[list[list[int]], dict[str, Any]]:
    """Return the rows that each query finds, and what that cost."""
    with tempfile.TemporaryDirectory() as folder, LmdbStore.open(Path(folder) / "store") as store:
        fill(store, hashes)
        with store.read() as reader:
            chain, index = ChainReader(reader), HashIndex()
            tracemalloc.start()
            start = time.thread_time()
            index.search(chain, queries[0], limit=NOMINATED_MAX)
            first = time.thread_time() - start
            held, peak = tracemalloc.get_traced_memory()
            tracemalloc.stop()
            answers, seconds = [], []
            for wanted in queries:
                start = time.thread_time()
                answers.append(index.search(chain, wanted, limit=NOMINATED_MAX))
                seconds.append(time.thread_time() - start)
    return [[row_of(near.place) for near in found] for found, _ in answers], {
        "complete": all(scanned == len(hashes) for _, scanned in answers),
        "queries_per_second": median_rate(seconds),
        "first_search_seconds": first,
        "index_mb": held // 10**6,
        "index_peak_mb": peak // 10**6,
    }


def search_peer(hashes: Hashes, queries: Sequence[list[HashQuery]]) -> tuple[list[list[int]], float]:
    """Return the same from faiss, which gets all hashes of a query in one call, and its queries a second."""
    faiss.omp_set_num_threads(1)
    index = faiss.IndexBinaryFlat(8 * HASH_BYTES)
    index.add(hashes)
    answers, seconds = [], []
    for wanted in queries:
        asked = np.frombuffer(b"".join(item.phash for item in wanted), np.uint8).reshape(-1, HASH_BYTES)
        start = time.thread_time()
        distances, rows = index.search(asked, NOMINATED_MAX)
        seconds.append(time.thread_time() - start)
        near = distances <= np.array([[item.max_distance] for item in wanted])
        ranked = sorted(zip(distances[near].tolist(), rows[near].tolist(), strict=True))
        answers.append(list(dict.fromkeys(row for _, row in ranked))[:NOMINATED_MAX])
    return answers, median_rate(seconds)


def measure_search(faces: Images, *, records: int, queries: int, is_uniform: bool) -> dict[str, Any]:
    """Plant faces among the records, the last row included, and search for copies of them."""
    random = np.random.default_rng(3)
    hashes = (
        random.integers(0, 256, (records, HASH_BYTES), np.uint8)
        if is_uniform
        else like_faces(faces[:BATCH], records, random)
    )
    planted = np.linspace(0, records - 1, queries).astype(int).tolist()
    hashes[planted] = hashes_of(faces[:queries])
    asked = [
        wanted_for(copy)
        for number in range(queries)
        for copy in changed_copies(faces[number : number + 1], COPIES[CHANGES[number % len(CHANGES)]])
    ]
    ours, costs = search_ours(hashes, asked)
    theirs, peer_rate = search_peer(hashes, asked)
    return {
        "records": records,
        "hashes": "uniform" if is_uniform else "like faces",
        "queries": queries,
        "rounds": min(ROUNDS, queries),
        "hashes_per_query": float(np.mean([len(wanted) for wanted in asked])),
        **costs,
        "recall": float(np.mean([row in found for row, found in zip(planted, ours, strict=True)])),
        "same_answers_as_peer": ours == theirs,
        "peer_queries_per_second": peer_rate,
        "ratio_to_peer": costs["queries_per_second"] / peer_rate,
    }


def nominated_pairs(faces: Images) -> Iterator[tuple[int, int]]:
    """Yield each face with every other one that any of its query transforms nominates."""
    index = faiss.IndexBinaryFlat(8 * HASH_BYTES)
    index.add(hashes_of(faces))
    for number, face in enumerate(faces):
        wanted = wanted_for(Image.fromarray(face))
        asked = np.frombuffer(b"".join(item.phash for item in wanted), np.uint8).reshape(-1, HASH_BYTES)
        limits = np.array([item.max_distance for item in wanted])
        starts, distances, rows = index.range_search(asked, int(limits.max()) + 1)
        near = distances <= np.repeat(limits, np.diff(starts).astype(int))
        yield from ((number, other) for other in set(rows[near].tolist()) - {number})


def measure_strangers(faces: Images) -> dict[str, Any]:
    """Compare all pairs of different faces that the hash nominates."""
    outcomes = Counter(
        compare(*(pixels_of(Image.fromarray(faces[number])) for number in pair)).outcome
        for pair in nominated_pairs(faces)
    )
    return {
        "faces": len(faces),
        "ordered_pairs": len(faces) * (len(faces) - 1),
        "strangers_nominated": outcomes.total(),
        "strangers_resembling": outcomes[ComparisonOutcome.CHANGED],
        "strangers_confirmed": outcomes[ComparisonOutcome.SAME],
    }


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--queries", type=int, default=200)
    parser.add_argument("--faces", type=int, default=50_000)
    parser.add_argument("--uniform", action="store_true", help="uniformly random hashes")
    options = parser.parse_args()
    faces = render(options.faces, FACE_SEED)
    found = measure_search(
        faces, records=options.records, queries=options.queries, is_uniform=options.uniform
    )
    found |= measure_strangers(faces)
    print(
        json.dumps(
            {key: round(value, 3) if isinstance(value, float) else value for key, value in found.items()}
        )
    )


if __name__ == "__main__":
    main()
