"""Audit an image and load a page, again and again, on a node of a busy test network. None may report trouble.

make check-false-alarms ROUNDS=1000
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from threading import Event
from urllib.request import urlopen

from facechain.client import NodeClient, read_key
from support.deadline import wait_until
from support.pictures import make_picture

VISIBLE_NOTICE = re.compile(rb'class="notice(?![^>]* hidden>)')


def run_testnet(*arguments):
    command = [sys.executable, "-m", "facechain", "testnet", *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def keep_submitting(client, key, stop):
    for number in count(2):
        if stop.is_set():
            return
        client.submit([make_picture(number).data], key=key, wait=1)


def observe(client, url, image):
    """Yield what one audit and one page say."""
    yield f"audit {client.audit(image).result}"
    with urlopen(f"{url}/network") as page:
        yield "page with a warning" if VISIBLE_NOTICE.search(page.read()) else "page without a warning"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=1000)
    rounds, stop, image = parser.parse_args().rounds, Event(), make_picture(1).data
    with tempfile.TemporaryDirectory() as folder:
        place = ("--dir", f"{folder}/net")
        network = json.loads(run_testnet("up", "--nodes", "3", "--mine", "--keep", "--json", *place))
        first, *_, last = (node["api"] for node in network["nodes"])
        wallet = Path(network["wallet"])
        try:
            with (
                NodeClient(first, data_dir=wallet) as author,
                NodeClient(last, data_dir=wallet) as reader,
                ThreadPoolExecutor() as pool,
            ):
                key = read_key(wallet / "keys/submitter.pem")
                author.submit([image], key=key, wait=1)
                wait_until(
                    lambda: reader.audit(image).result == "verified", seconds=60, what="the image arrives"
                )
                height, submitting = reader.status().height, pool.submit(keep_submitting, author, key, stop)
                try:
                    seen = Counter(item for _ in range(rounds) for item in observe(reader, last, image))
                finally:
                    stop.set()
                submitting.result()
                blocks = reader.status().height - height
        finally:
            run_testnet("down", *place)
    sys.stdout.write(f"{dict(seen)} during {blocks} blocks\n")
    return 0 if seen.keys() == {"audit verified", "page without a warning"} else 1


if __name__ == "__main__":
    sys.exit(main())
