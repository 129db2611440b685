"""A ledger key that signs through a command is tested when it is linked, and is never copied."""

import os
import shutil

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from facechain.cli.testnet.create import create_testnet
from facechain.consensus.base.signing import Purpose
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.keys import external_signer_key, pkcs8
from facechain.node.keys.external_signer_key import CommandPrivateKey, KeySigningError
from facechain.node.keys.image_encryption import content_key
from facechain.node.keys.keystore import KeyFileInvalid, KeyRefused, Keystore
from support.chain import STRANGER, SUBMITTER
from support.commands import failure

pytestmark = pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl signs")


def link(folder, *, signer=SUBMITTER, encoding=Encoding.PEM):
    (folder / "secret").write_text(pkcs8.encode_pem(signer.private_key, None))
    public = SUBMITTER.private_key.public_key().public_bytes(encoding, PublicFormat.SubjectPublicKeyInfo)
    (folder / "public").write_bytes(public)
    command = f"sh -c 'cd {folder}; cat > message; openssl pkeyutl -sign -rawin -inkey secret -in message'"
    keystore = Keystore(folder / "keys")
    keystore.link("alice", folder / "public", command)
    return keystore


@pytest.mark.parametrize("encoding", [Encoding.PEM, Encoding.DER])
def test_a_linked_key_signs_as_the_private_key_does_also_from_a_token(tmp_path, encoding):
    key, tokens = link(tmp_path, encoding=encoding).open("alice", pytest.fail), Tokens(tmp_path / "tokens")
    from_token = tokens.signer(f"Bearer {tokens.add('service', Scope.SUBMIT, key)}")
    assert from_token.sign(Purpose.API, bytes(32), b"a") == SUBMITTER.sign(Purpose.API, bytes(32), b"a")
    assert content_key(key, bytes(32)) == content_key(SUBMITTER, bytes(32))
    assert "openssl" not in (tmp_path / "tokens" / "service.json").read_text()


def test_a_command_with_another_key_or_a_file_without_a_public_key_is_refused(tmp_path):
    with pytest.raises(KeySigningError, match="64 bytes that are not an Ed25519 signature by key"):
        link(tmp_path, signer=STRANGER)
    with pytest.raises(KeyFileInvalid, match="not an Ed25519 public key"):
        Keystore(tmp_path / "keys").link("alice", tmp_path / "secret", "true")
    assert Keystore(tmp_path / "keys").names() == ()


def test_a_signer_with_random_signatures_is_refused(monkeypatch):
    monkeypatch.setattr(CommandPrivateKey, "sign", lambda *_: os.urandom(64))
    with pytest.raises(KeySigningError, match="two different signatures"):
        CommandPrivateKey(SUBMITTER.public, "signer").check()


def test_a_linked_key_is_neither_exported_nor_imported(tmp_path, capsys):
    keystore = link(tmp_path)
    code, line = failure(
        capsys, "key", "export", "alice", "--out", str(tmp_path / "copy"), "--data-dir", str(tmp_path)
    )
    assert (code, "cannot export" in line) == (5, True)
    with pytest.raises(KeyFileInvalid):
        keystore.import_file("bob", keystore.path("alice"), ask=pytest.fail, passphrase=None)


def test_a_linked_key_does_not_mine(tmp_path, capsys):
    node = create_testnet(tmp_path / "net", count=1, mines=False)
    arguments = ["--data-dir", str(node.root / "node-1"), "--genesis", str(node.genesis_file), "--mine"]
    arguments += ["--listen", "127.0.0.1:0", "--api", "127.0.0.1:0"]
    code, line = failure(
        capsys, "node", "start", *arguments, "--mining-key", str(link(tmp_path).path("alice"))
    )
    assert (code, "cannot be a mining key" in line) == (5, True)


def test_a_later_format_is_named(tmp_path):
    keystore = link(tmp_path)
    path = keystore.path("alice")
    path.write_text(path.read_text().replace(external_signer_key.FORMAT, "facechain-signer-2"))
    with pytest.raises(KeyFileInvalid, match="not in the format facechain-signer-1"):
        keystore.open("alice", pytest.fail)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_root_does_not_run_the_command_of_another_user(tmp_path):
    keystore = link(tmp_path)
    os.chown(keystore.path("alice"), 4711, 4711)
    with pytest.raises(KeyRefused, match="belongs to another user"):
        keystore.open("alice", pytest.fail)
