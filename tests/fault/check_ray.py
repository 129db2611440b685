"""Stops `produce --engine ray` with SIGTERM on a cluster of two Ray nodes, and lets it continue.

Run: make check-ray. It needs root, and starts itself again in a network namespace with loopback alone. A namespace
for process ids ends whatever is left of the cluster.
"""

import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from facechain.version import RELEASED
from support.deadline import wait_until
from support.namespaces import ONLY_LOOPBACK

ADDRESS = "127.0.0.1:6379"
CLIENT_ADDRESS = "ray://127.0.0.1:10001"
SECONDS = 300
PRODUCE = (sys.executable, "-m", "facechain", "produce", "--generator", "portraits", "--no-submit")
BATCH = ("--count", "96", "--micro-batch", "4", "--clusters", "2", "--device", "cpu")
ON_CLUSTER = ("--engine", "ray", "--ray-address", ADDRESS)


def start_cluster(folder):
    """Start two nodes with one core each."""
    start = (
        Path(sys.executable).with_name("ray"),
        "start",
        "--num-cpus=1",
        "--object-store-memory=100000000",
    )
    head = (
        "--head",
        "--port=6379",
        "--ray-client-server-port=10001",
        "--include-dashboard=false",
        f"--temp-dir={folder}/ray",
    )
    for role in (head, (f"--address={ADDRESS}",)):
        subprocess.run([*start, "--node-ip-address=127.0.0.1", *role], check=True, stdout=sys.stderr)


def run(*options, stop_when=None, **variables):
    """Run `produce`, and return its exit code and what it printed. Send SIGTERM once `stop_when(output)` is true."""
    log = Path("log.txt")
    with log.open("w") as file:
        command = [*PRODUCE, *BATCH, *options]
        process = subprocess.Popen(command, stdout=file, stderr=file, env=os.environ | variables)
    if stop_when is not None:
        wait_until(
            lambda: process.poll() is not None or stop_when(log.read_text()), seconds=SECONDS, what="progress"
        )
        process.terminate()
    code = process.wait(SECONDS)
    sys.stderr.write(log.read_text())
    return code, log.read_text()


def has_micro_batch(unfinished):
    path = Path(unfinished, "micro-batches.jsonl")
    return lambda _: path.exists() and path.stat().st_size > 0


def ends_quietly(result, code):
    return result[0] == code and not any(sign in result[1] for sign in ("SIGTERM", "Traceback", "PC: @"))


def images(folder):
    return {path.name: path.read_bytes() for path in Path(folder, "images").iterdir()}


def check(folder):
    start_cluster(folder)
    single, rounds = (
        ("--seed", "ray", "--out", "single"),
        ("--every", "1h", "--batches", "2", "--out", "rounds"),
    )
    stopped = run(*single, *ON_CLUSTER, stop_when=has_micro_batch(".single.unfinished"))
    results = {"one_batch_stops": ends_quietly(stopped, -signal.SIGTERM) and not Path("single").exists()}
    code, text = run(*single, *ON_CLUSTER)
    run("--seed", "ray", "--out", "local")
    results["continues_to_the_local_bytes"] = (
        code == 0 and "continuing" in text and images("single") == images("local")
    )
    moments = {
        "service_stops_while_it_connects": lambda text: "joining" in text,
        "service_stops_in_a_round": has_micro_batch("rounds/.batch-000001.unfinished"),
        "service_stops_between_rounds": lambda text: "96 images" in text,
    }
    for name, moment in moments.items():
        results[name] = ends_quietly(run(*rounds, *ON_CLUSTER, stop_when=moment), 0)
    code, text = run("--out", "refused", *ON_CLUSTER, RAY_AUTH_TOKEN="")
    results["missing_token_is_named"] = code == 3 and "token" in text and "check the address" not in text
    code, _ = run("--seed", "ray", "--out", "client", "--engine", "ray", "--ray-address", CLIENT_ADDRESS)
    results["ray_client_gives_the_local_bytes"] = code == 0 and images("client") == images("local")
    code, text = run("--out", "newer", *ON_CLUSTER, PYTHONPATH=other_release(folder))
    results["other_release_is_refused"] = code == 3 and "99.0.0" in text and f"facechain {RELEASED}" in text
    for socket in Path(folder).glob("ray/session_2*/sockets/*"):
        socket.unlink()  # as on a machine outside the cluster
    outside = run("--out", "outside", *ON_CLUSTER)
    results["outsider_gets_advice"] = ends_quietly(outside, 3) and "ray://" in outside[1]
    return results


def other_release(folder):
    """Return a `PYTHONPATH` with which a command, but not the running cluster, takes itself for release 99.0.0."""
    Path(folder, "hook").mkdir()
    Path(folder, "hook", "sitecustomize.py").write_text("import facechain; facechain.__version__ = '99.0.0'")
    return f"{folder}/hook"


def main():
    if sys.argv[1:] != ["--inside"]:
        own_processes = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
        return subprocess.call([*ONLY_LOOPBACK, *own_processes, sys.executable, __file__, "--inside"])
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        os.chdir(folder)
        os.environ |= {"HOME": folder, "FACECHAIN_DATA_DIR": f"{folder}/data", "RAY_USAGE_STATS_ENABLED": "0"}
        os.environ |= {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": secrets.token_hex()}
        results = check(folder)
    sys.stdout.write(json.dumps(results) + "\n")
    return not all(results.values())


if __name__ == "__main__":
    sys.exit(main())
