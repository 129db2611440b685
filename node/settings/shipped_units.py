"""Tells an operator which passphrase file to fix when a systemd unit from `docker/` cannot open its key.

A unit passes its process only a temporary copy of that file, as a systemd credential. The copy vanishes with
the process, so error messages must name the original file.
"""

import os
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Command, Step

SERVICE_DATA_DIR: Final = Path("/var/lib/facechain")
SERVICE_BACKUPS: Final = Path("/var/backups/facechain")
SERVICE_UNIT: Final = Path("/etc/systemd/system/facechain.service")

ORIGINAL_VARIABLE: Final = "FACECHAIN_PASSPHRASE_ORIGINAL"
"""The variable in which a unit names the file from which it loads the passphrase."""

_NO_FILE: Final = b"none"
"""The placeholder that the systemd units pass as the passphrase if the passphrase file is missing."""

_USUAL_ORIGINALS: Final = {
    "facechain.service": "/etc/facechain/passphrase",
    "facechain-producer.service": "/etc/facechain/faces-passphrase",
    "facechain-witness.service": "/etc/facechain/admin-passphrase",
}
"""The passphrase file of each installed unit that does not set `ORIGINAL_VARIABLE`."""


def explain_passphrase(unit: str, credential: Path, key: str) -> tuple[str, str]:
    """Return the cause and the remedy when the passphrase in a unit's `credential` does not open `key`."""
    file = os.environ.get(ORIGINAL_VARIABLE)
    if not file:
        usual = f" (usually {_USUAL_ORIGINALS[unit]})" if unit in _USUAL_ORIGINALS else ""
        file = f"the unit's LoadCredential file{usual}"
    step = Step("save the key's passphrase in that file and run ", Command(f"systemctl restart {unit}"))
    if credential.read_bytes() == _NO_FILE:
        return f"key {key!r} needs a passphrase, but {file} is missing", step
    return f"wrong passphrase for key {key!r} in {file}", step
