"""Issues the seed and the number from which each marked image's watermark is made, and never the same pair twice.

The counter is stored in the queue's database, so that processes can share batches. Nothing on a disk can show
that the disk was restored from a backup, so a stored seed is trusted only while it is in continuous use. A
new random seed is drawn whenever a client is opened, after a pause, and if the counter is found to have gone
back.

A watermark has only 4 bytes of its seed's hash, which two of many seeds may share. The numbers of a seed
therefore start at a random place.

To look up a watermark, a node searches only a few of the batches whose range of numbers includes the
watermark's number. The ranges of batches should therefore rarely overlap. So images that can share a batch
take their numbers from a range reserved for them, called a "run", and no batch spans two runs.
"""

import secrets
import sqlite3
from pathlib import Path
from typing import Final

from facechain.media.watermark.registration_code import NUMBERS

from .issued_watermarks_file import CLASSIFIED_FILE, FILE, record_codes

RUN_NUMBERS: Final = 8_192
"""The size of the range of serial numbers that is reserved at a time for images that can share a batch.

Each image's watermark is made from its serial number. This many images can be registered in one statement of
1 MiB.
"""
PAUSE_MS: Final = 600_000
"""After this many milliseconds without a new watermark, the random seed for watermarks is replaced.

During such a pause the machine may have been restored from a snapshot, and the old seed would then repeat
watermarks.
"""


class WatermarkCounter:
    """Issues a unique (random seed, serial number) for each new watermark.

    The counter is stored in the database in which images are queued for registration. Call the methods inside
    a write transaction of that database.
    """

    def __init__(self, folder: Path) -> None:
        """Create the counter. The watermark codes that it issues are recorded in a file in `folder`."""
        self._folder = folder
        self._uses = 0
        """The total number of watermarks issued, as this process last saw it in the database.

        A lower number in the database later means that the database was restored from a backup.
        """

    def restart(self, db: sqlite3.Connection) -> None:
        """Discard the random seed for watermarks, so that the next watermark gets a new one.

        This affects all processes that share the database.
        """
        seed, free = db.execute("SELECT seed, free FROM counter").fetchone()
        if (
            seed is not None and free and not (self._folder / FILE).exists()
        ):  # a queue may have a seed but no record
            record_codes(self._folder, seed, range(free))
        db.execute("UPDATE counter SET seed = NULL")
        db.execute("DELETE FROM runs")

    def take(self, db: sqlite3.Connection, kind: str, now_ms: int) -> tuple[bytes, int]:
        """Return an unused (random seed, serial number) from which to make a watermark.

        `kind` identifies the images that can be registered in one batch. Such images get consecutive numbers.
        """
        uses, used_ms = db.execute("SELECT uses, time_ms FROM counter_use").fetchone() or (0, now_ms)
        if uses < self._uses or abs(now_ms - used_ms) > PAUSE_MS:
            self.restart(db)
        run = db.execute("SELECT seed, free FROM runs WHERE kind = ?", (kind,)).fetchone()
        seed, number = run if run and run[1] % RUN_NUMBERS else self._start_run(db)
        db.execute("REPLACE INTO runs VALUES (?, ?, ?)", (kind, seed, number + 1))
        self._uses = max(uses, self._uses) + 1
        db.execute("REPLACE INTO counter_use VALUES (1, ?, ?)", (self._uses, now_ms))
        return seed, number

    def _start_run(self, db: sqlite3.Connection) -> tuple[bytes, int]:
        """Reserve the next unused range of watermark numbers, and return its seed and its first number."""
        seed, first = db.execute("SELECT seed, free FROM counter").fetchone()
        if seed is None or first not in NUMBERS:
            seed, first = secrets.token_bytes(32), secrets.choice(NUMBERS[::RUN_NUMBERS])
        db.execute("UPDATE counter SET seed = ?, free = ?", (seed, first + RUN_NUMBERS))
        for name in (FILE, CLASSIFIED_FILE):
            record_codes(self._folder, seed, range(first, first + RUN_NUMBERS), name)
        return seed, first
