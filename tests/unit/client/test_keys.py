"""Key files in the hands of a program."""

from pathlib import Path

import pytest

from facechain.client import ClientError, NotFoundError, RefusedError, UsageError, read_key
from facechain.consensus.base.signing import NodeKey
from facechain.node.keys.keystore import write_key_file
from support.chain import SUBMITTER


def test_a_key_is_opened_with_its_passphrase(tmp_path: Path) -> None:
    write_key_file(tmp_path / "plain.pem", SUBMITTER, None)
    write_key_file(tmp_path / "closed.pem", SUBMITTER, "grün".encode())
    for key in (read_key(tmp_path / "plain.pem"), read_key(tmp_path / "closed.pem", "grün")):
        assert key.public == SUBMITTER.public


def test_what_cannot_be_opened_is_an_error_of_the_library(tmp_path: Path) -> None:
    write_key_file(tmp_path / "closed.pem", SUBMITTER, b"right")
    write_key_file(tmp_path / "node.pem", NodeKey.from_seed(bytes(32)), None)
    (tmp_path / "open.pem").write_bytes((tmp_path / "node.pem").read_bytes())
    (tmp_path / "open.pem").chmod(0o644)
    (tmp_path / "other.pem").touch(0o600)
    cases: list[tuple[str, str | None, type[ClientError], str]] = [
        ("none", None, NotFoundError, "there is no file"),
        ("closed", None, UsageError, "is encrypted; pass its passphrase"),
        ("closed", "wrong", RefusedError, "wrong passphrase"),
        ("node", None, RefusedError, "a ledger key is needed"),
        ("open", None, RefusedError, "chmod 600"),
        ("other", None, UsageError, "Facechain-Key and Facechain-Public"),
    ]
    for name, passphrase, error, text in cases:
        with pytest.raises(error, match=text):
            read_key(tmp_path / f"{name}.pem", passphrase)
