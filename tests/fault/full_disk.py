"""Fill the disk of a running node while a client submits, and check that every receipt survives a kill.

A limit on the size of the node's files stands in for the full disk. The client behaves like `submit --resume`: after a
refusal it asks for the statement, and takes any receipt for an acknowledgement.
"""

import random
import tempfile
from dataclasses import dataclass
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from facechain.cli.testnet.create import SUBMITTER, create_testnet
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.statement import sign_statement
from facechain.node.keys.keystore import Keystore, read_key_file
from support.chain import make_batch
from support.deadline import wait_until
from support.full_disk import file_size_limit
from support.node_processes import WarmNodeProcess

ROOM_BYTES_MAX = 2**19
IMAGES = 1_000
ATTEMPTS_MAX = 100


@dataclass
class FullDisks:
    refused: int = 0
    acknowledged: int = 0
    lost: int = 0


def check_full_disks(seed: int, count: int) -> FullDisks:
    """Let the disk fill up `count` times. Each time, free it again, wait for the node to recover, and kill the node."""
    draw, result, held = random.Random(seed), FullDisks(), list[str]()
    with tempfile.TemporaryDirectory() as folder:
        network = create_testnet(Path(folder) / "network", count=1, mines=True)
        key = read_key_file(Keystore(network.wallet.keys).path(SUBMITTER), LedgerKey, str.encode)
        token, data_dir = network.wallet.api_token_file.read_text().strip(), network.root / "node-1"

        def status_of(path: str, body: bytes | None = None) -> int:
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/octet-stream"}
            try:
                with urlopen(Request(node.api + path, body, headers)) as answer:
                    return answer.status
            except HTTPError as error:
                with error:
                    return error.code

        def submit_until_refused() -> str:
            for _ in range(ATTEMPTS_MAX):
                payload, header = make_batch(IMAGES, name=f"batch {len(held)}")
                fields = {"kind": Kind.IMAGE_BATCH, "sequence": len(held), "claimed_time_ms": 0}
                statement = sign_statement(key, network.network_id, payload=payload, batch=header, **fields)
                path = f"/v1/statements/{statement.id.hex()}"
                if (status := status_of("/v1/statements", statement.encode())) != 202:
                    result.refused += status == 503
                    return path
                held.append(path)
            raise RuntimeError("the disk did not fill up")

        for _ in range(count):
            with WarmNodeProcess(data_dir, network.genesis_file, "--no-mine") as node:
                size_bytes = (data_dir / "store" / "data.mdb").stat().st_size
                with file_size_limit(size_bytes + draw.randrange(ROOM_BYTES_MAX), node.pid):
                    refused = submit_until_refused()
                    has_receipt = status_of(refused) == 200
                wait_until(lambda: status_of("/healthz") == 200, seconds=60, what="the store works again")
                if has_receipt or status_of(refused) == 200:
                    held.append(refused)
                node.process.kill()
            with WarmNodeProcess(data_dir, network.genesis_file, "--no-mine") as node:
                result.lost = sum(status_of(path) != 200 for path in held)
            if result.lost:
                break
    result.acknowledged = len(held)
    return result
