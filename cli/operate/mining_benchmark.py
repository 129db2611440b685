"""`facechain mine bench` measures the hash rate of each mining backend on this machine."""

import os
import time
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.options import examples, json_option
from facechain.cli.common.output import columns, emit
from facechain.system.install_advice import install_advice

if TYPE_CHECKING:
    from facechain.node.mining.backends import MiningBackend

CHUNK_SECONDS = 0.05
"""The mining benchmark tries nonces in chunks, each sized to take about this long.

That is long enough for the overhead of a call not to distort the measurement.
"""


@click.group()
def mine() -> None:
    """Measure how fast this machine mines."""


@mine.command(epilog=examples("facechain mine bench", "facechain mine bench --seconds 5 --json"))
@click.option(
    "--seconds",
    type=click.FloatRange(0.1, 600),
    default=1.0,
    show_default=True,
    help="How long to measure each backend.",
)
@json_option
def bench(*, seconds: float, as_json: bool) -> None:
    """Print how many nonces per second each mining backend tries, on one core or on a graphics card.

    The `mining_backend` setting selects a node's backend. The default, `auto`, picks the fastest one that
    runs on the CPU.
    """
    from facechain.node.mining.backends import MiningBackend, has_graphics_card, resolve_backend

    backends = [
        MiningBackend.HASHLIB,
        MiningBackend.COMPILED,
        *([MiningBackend.CUDA] if has_graphics_card() else []),
    ]
    rows = [_measured(backend, seconds) for backend in backends]
    content = {"backends": rows, "auto": resolve_backend(MiningBackend.AUTO).value, "cores": os.cpu_count()}
    table = [
        (row["backend"], f"{row['hashes_per_second']:,}" if "missing" not in row else row["missing"])
        for row in rows
    ]
    emit(content, as_json=as_json, lines=columns(("BACKEND", "NONCES PER SECOND PER CORE"), table))


def _measured(backend: MiningBackend, seconds: float) -> dict[str, Any]:
    """Return a backend's hash rate, or advice on installing if its package is missing."""
    from facechain.node.mining.backends import MiningBackend, open_search
    from facechain.node.mining.hashlib_nonce_search import PREFIX_BYTES

    try:
        search = open_search(backend)
    except ModuleNotFoundError:
        extra = "producer" if backend is MiningBackend.CUDA else "mining"
        return {"backend": backend.value, "missing": install_advice(extra)}
    prefix, tried, chunk = bytes(PREFIX_BYTES), 0, 1_000
    begun = now = time.perf_counter()
    while now - begun < seconds:
        search(prefix, 1, tried, chunk)  # the target 1 is never met, so the whole chunk is searched
        tried, before, now = tried + chunk, now, time.perf_counter()
        chunk = max(1_000, int(chunk * min(10.0, CHUNK_SECONDS / max(now - before, 1e-6))))
    return {"backend": backend.value, "hashes_per_second": round(tried / (now - begun))}
