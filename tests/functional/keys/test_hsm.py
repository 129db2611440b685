"""Submitters and administrators sign with keys that stay in SoftHSM."""

import pytest
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError, read_key
from facechain.node.keys.keystore import write_key_file
from support.api_thread import ApiThread
from support.chain import ADMIN, make_genesis
from support.commands import failure, output
from support.hsm import Hsm
from support.marking import issued, signer_files
from support.pictures import make_picture
from support.submitting import PAST_MS

pytestmark = pytest.mark.hsm


def test_keys_in_the_hsm_grant_a_role_and_register_an_encrypted_batch(tmp_path, monkeypatch, capsys):
    hsm, keys = Hsm(tmp_path / "hsm", monkeypatch), tmp_path / "data" / "keys"
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(keys.parent))
    for number, name in enumerate(("admin", "alice"), 1):
        public, command = hsm.new_key(number)
        assert output(capsys, "key", "link", name, str(public), "--sign-command", command)["external"]
    write_key_file(keys / "old.pem", ADMIN, None)
    (tmp_path / "faces").mkdir()
    (tmp_path / "faces" / "a.png").write_bytes(image := make_picture(1, side=64).data)
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=2)
    with ApiThread(genesis, objects=tmp_path / "objects") as server:
        server.node.blocks_after_submit = 1
        monkeypatch.setenv("FACECHAIN_API", server.url)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", server.token)
        output(capsys, "key", "rotate", "admin", "--key", "old", "--force", "--wait", "1")
        granting = ("role", "propose", "--grant", "submitter", "alice", "--key", "admin", "--wait", "1")
        output(capsys, *granting)
        output(
            capsys, "submit", "--batch", str(tmp_path / "faces"), "--key", "alice", "--encrypt", "--wait", "1"
        )
        with NodeClient(server.url, token=server.token, network=genesis.network_id.hex()) as client:
            saved = client.save_images(
                tmp_path / "faces" / "a.png", tmp_path / "seen", key=read_key(keys / "alice.pem")
            )
            assert [(tmp_path / "seen" / name).read_bytes() for name in saved.files] == [image]
            monkeypatch.setenv("HSM_PIN", "0000")
            with pytest.raises(RefusedError, match="CKR_PIN_INCORRECT"):
                client.submit([make_picture(2).data], key=read_key(keys / "alice.pem"))
        code, line = failure(capsys, "role", "propose", "--grant", "producer", "alice", "--key", "admin")
        assert (code, "pkcs11-tool failed" in line) == (5, True)


def test_mark_explains_why_an_ed25519_certificate_key_fails(tmp_path, monkeypatch, capsys):
    public, command = Hsm(tmp_path / "hsm", monkeypatch).new_key(1)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    files = signer_files(tmp_path, issued(public=load_pem_public_key(public.read_bytes())))
    (tmp_path / "a.png").write_bytes(make_picture(1, side=64).data)
    limited = f"sh -c 'test $(wc -c) -le 1024 && {command}'"  # newer versions of OpenSC take longer input
    mark = ("mark", str(tmp_path / "a.png"), "--out", str(tmp_path / "out"), "--model", "m")
    signer = ("--certificate", str(files["certificate"]), "--sign-command", limited)
    assert run([*mark, "--network", "ab" * 32, *signer]) == 3
    assert "use a certificate with a P-256 or RSA key" in " ".join(capsys.readouterr().err.split())
