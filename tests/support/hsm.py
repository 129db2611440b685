"""Keys that never leave SoftHSM, and the commands that sign with them as docs/create-network.md shows."""

import shlex
import subprocess
from pathlib import Path

import pytest

TOOL = "pkcs11-tool --module /usr/lib/softhsm/libsofthsm2.so --pin env:HSM_PIN"


class Hsm:
    """A new token in a folder."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        (folder / "token").mkdir(parents=True)
        (folder / "softhsm.conf").write_text(f"directories.tokendir = {folder / 'token'}\n")
        monkeypatch.setenv("SOFTHSM2_CONF", str(folder / "softhsm.conf"))
        monkeypatch.setenv("HSM_PIN", "1234")
        _run("softhsm2-util --init-token --free --label facechain --pin 1234 --so-pin 5678")

    def new_key(self, number: int, curve: str = "edwards25519") -> tuple[Path, str]:
        """Generate a key in the token. Return the file of its public key, and its signing command."""
        tool, public = f"{TOOL} --id {number:02d}", self.folder / f"{number}.pub"
        _run(f"{tool} --keypairgen --key-type EC:{curve}")
        _run(f"{tool} --read-object --type pubkey --output-file {public}")
        if curve == "edwards25519":
            return public, f"{tool} --sign --mechanism EDDSA"
        return public, f"sh -c 'openssl dgst -sha256 -binary | {tool} --sign --mechanism ECDSA'"


def _run(command: str) -> None:
    subprocess.run(shlex.split(command), check=True, capture_output=True)
