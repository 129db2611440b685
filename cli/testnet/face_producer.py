"""Describes the producer that `testnet up --produce` runs beside the first node.

It has a key and a data directory of its own, so that it never competes with the user for a sequence number.
"""

from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from facechain.cli.errors import EXTRAS, RefusedError
from facechain.consensus.base.exit_codes import ReportedError

from .state_file import NetworkRecord

FACES_KEY: Final = "faces"
COUNT: Final = 24
EVERY_SECONDS: Final = 15
BATCHES: Final = 100
"""It stops here, so that a forgotten network fills no disk."""


def check_installed() -> None:
    """Raise an error that names the missing package, unless this installation can produce portraits."""
    for name, extra in EXTRAS.items():
        if extra == "generate" and find_spec(name) is None:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    if find_spec("onnxruntime") is None:
        raise RefusedError(
            "--produce needs ONNX Runtime, which is not installed", advice="leave out --produce"
        )


def has_finished(record: NetworkRecord) -> bool:
    """Return whether the producer has delivered all its batches, and so has no reason to run."""
    with suppress(ImportError, OSError, ReportedError):
        from facechain.gan.producing.rounds import RoundsFolder

        return RoundsFolder(_batches_folder(record)).delivered() >= BATCHES
    return False


def _batches_folder(record: NetworkRecord) -> Path:
    return record.producer_dir.root / "batches"


def producer_arguments(record: NetworkRecord, api: str) -> list[str]:
    """Return the arguments of the producer's `facechain` command."""
    root = record.producer_dir.root
    return [
        *(
            "produce",
            "--generator",
            "portraits",
            "--count",
            str(COUNT),
            "--per-person",
            "3",
            "--clusters",
            "4",
        ),
        *("--every", f"{EVERY_SECONDS}s", "--batches", str(BATCHES), "--keep", "3"),
        *("--out", str(_batches_folder(record)), "--key", FACES_KEY, "--data-dir", str(root), "--api", api),
    ]
