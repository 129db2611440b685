"""Kill the workers of a generator service and their node at random moments; every returned image must be registered once.

    PYTHONPATH=tests .venv/bin/python tests/fault/check_service.py --kills 200

Two workers share a key and a data directory. Each marks images in two threads and reports every file that it was given.
After a random number of images and a random delay, one of the three processes gets SIGKILL and is started again; the node
stays away for some images. At the end a new client empties the outbox, and the whole chain is compared with the reports.
The last line of output is JSON.
"""

import argparse
import asyncio
import json
import logging
import multiprocessing
import os
import random
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import numpy as np

from facechain.client import MarkingClient, NodeApi
from support.deadline import wait_until
from support.portrait import make_portrait, picture_of
from support.service_node import service_node

SPACING_MS: Final = 200
WORKERS: Final = 2
THREADS: Final = 2
PAUSE_SECONDS_MAX: Final = 0.2
"""Between the images of a thread, so that a good share of the kills hits a delivery."""
WATERMARKED_SHARE: Final = 0.2
IMAGES_BETWEEN_MAX: Final = 16
DELAY_SECONDS_MAX: Final = 0.3
PATIENCE_SECONDS: Final = 120.0


def work(options: dict[str, Any], reports: Path, seed: int) -> None:
    """Mark images until killed; append a line for each one that came back."""
    logging.disable(logging.WARNING)
    descriptor = os.open(reports, os.O_WRONLY | os.O_APPEND)
    portrait = picture_of(make_portrait(256))

    def mark(draw: random.Random) -> None:
        while True:
            is_watermarked = draw.random() < WATERMARKED_SHARE
            noise = np.frombuffer(draw.randbytes(192), np.uint8).reshape(8, 8, 3)
            marked = client.mark(
                portrait if is_watermarked else noise,
                draw.choice(("first", "second")),
                watermark=is_watermarked,
                publish=not is_watermarked and draw.random() < 0.1,
            )
            os.write(descriptor, f"{marked.handle} {(marked.watermark or bytes(8)).hex()}\n".encode())
            time.sleep(draw.uniform(0, PAUSE_SECONDS_MAX))

    with MarkingClient(**options) as client, ThreadPoolExecutor(THREADS) as threads:
        running = [threads.submit(mark, random.Random(seed + number)) for number in range(THREADS)]
        traceback.print_exception(next(as_completed(running)).exception())
        os._exit(1)


class Service:
    """The workers, and what they have reported."""

    def __init__(self, options: dict[str, Any], reports: Path, draw: random.Random) -> None:
        reports.touch()
        self._options, self._reports, self._draw = options, reports, draw
        self._workers = [self._start() for _ in range(WORKERS)]

    def _start(self) -> multiprocessing.process.BaseProcess:
        arguments = (self._options, self._reports, self._draw.getrandbits(64))
        worker = multiprocessing.get_context("fork").Process(target=work, args=arguments, daemon=True)
        worker.start()
        return worker

    def _kill(self, number: int) -> None:
        self._workers[number].kill()
        self._workers[number].join()
        assert self._workers[number].exitcode == -signal.SIGKILL, "a worker failed by itself"

    def restart(self, number: int) -> None:
        self._kill(number)
        self._workers[number] = self._start()

    def stop(self) -> None:
        for number in range(WORKERS):
            self._kill(number)

    def returned(self) -> list[list[str]]:
        """Return the handle and the watermark of each image."""
        return [line.split() for line in self._reports.read_text().splitlines()]

    def run_a_while(self) -> None:
        goal = len(self.returned()) + self._draw.randint(1, IMAGES_BETWEEN_MAX)
        wait_until(lambda: len(self.returned()) >= goal, seconds=PATIENCE_SECONDS, what="more images")
        time.sleep(self._draw.uniform(0, DELAY_SECONDS_MAX))


async def compare(address: str, returned: list[list[str]]) -> dict[str, int]:
    """Count what the chain has of the returned images."""
    registered: Counter[str] = Counter()
    batches = astray = 0
    async with NodeApi(address) as api:
        async for batch in api.steps("image-batch"):
            batches += 1
            registered.update([image.file_hash.hex() async for image in api.batch_images(batch.id)])
        for handle, code in returned:
            if int(code, 16):
                claims = (await api.get(f"/v1/watermarks/{code}"))["claims"]
                astray += [claim["file_hash"] for claim in claims] != [handle]
    return {
        "returned": len(returned),
        "registered": len(registered),
        "batches": batches,
        "lost": sum(handle not in registered for handle, _ in returned),
        "twice": sum(count > 1 for count in registered.values()),
        "watermarks_astray": astray,
    }


def check(folder: Path, *, kills: int, seed: int) -> dict[str, int]:
    """Run the plan of a seed. Every third kill hits the node."""
    draw = random.Random(seed)
    node, options = service_node(folder, spacing_ms=SPACING_MS)
    with ExitStack() as stack:
        stack.enter_context(node)
        service = Service(options, folder / "returned", draw)
        try:
            for kill in range(kills):
                service.run_a_while()
                if kill % 3 == 1:
                    node.end(signal.SIGKILL)
                    service.run_a_while()
                    stack.enter_context(node)
                else:
                    service.restart(draw.randrange(WORKERS))
        finally:
            service.stop()
        with MarkingClient(**options) as client:
            client.flush(wait=6, timeout_seconds=PATIENCE_SECONDS)
            left = client.backlog() + len(list(options["data_dir"].glob("outbox/marking/*/groups/[0-9a-f]*")))
        found = asyncio.run(compare(options["address"], service.returned()))
    return {"kills": kills, **found, "left_in_outbox": left}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--kills", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="facechain-service-") as name:
        result = check(Path(name), kills=given.kills, seed=given.seed)
    sys.stdout.write(json.dumps(result) + "\n")
    return int(any(result[name] for name in ("lost", "twice", "watermarks_astray", "left_in_outbox")))


if __name__ == "__main__":
    sys.exit(main())
