"""Finds the marked images that wait in a data directory, and are in no batch of its outbox yet.

`client.marking.queue` describes and writes these databases. The gate only needs to know how public their images will be.
"""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.system.fork_barrier import lock_that_delays_forks

QUEUES_FOLDER: Final = "marking"
DATABASE: Final = "queue.sqlite"

_HASHES_PER_QUERY: Final = 500
_reading: Final = lock_that_delays_forks()


def queue_databases(outbox: Path) -> list[Path]:
    """Return the database of each signing key that has marked images in the data directory with this outbox."""
    return sorted((outbox / QUEUES_FOLDER).glob(f"{'[0-9a-f]' * 64}/{DATABASE}"))


def queued_levels(outbox: Path, pixel_hashes: Sequence[bytes]) -> list[tuple[bytes, Publication]]:
    """Return (pixel hash, privacy level) for each waiting image that has one of these hashes.

    A damaged queue is passed over, as a damaged batch of the outbox is.
    """
    found: list[tuple[bytes, Publication]] = []
    for database in queue_databases(outbox):
        with _reading, suppress(sqlite3.Error), closing(sqlite3.connect(database)) as connection:
            found += _levels_in(connection, pixel_hashes)
    return found


def _levels_in(db: sqlite3.Connection, hashes: Sequence[bytes]) -> Iterator[tuple[bytes, Publication]]:
    for start in range(0, len(hashes), _HASHES_PER_QUERY):
        some = hashes[start : start + _HASHES_PER_QUERY]
        marks = ",".join("?" * len(some))
        query = f"SELECT DISTINCT pixel_hash, json_extract(kind, '$[3]') FROM images WHERE pixel_hash IN ({marks})"  # noqa: S608 - only placeholders are inserted
        yield from ((digest, Publication(level)) for digest, level in db.execute(query, some))
