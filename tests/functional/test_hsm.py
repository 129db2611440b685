"""Submitters and administrators sign with keys that stay in SoftHSM."""

import pytest

from facechain.node.client import NodeClient, RefusedError, read_key
from facechain.node.keys.keystore import write_key_file
from support.api_thread import ApiThread
from support.chain import ADMIN, make_genesis
from support.commands import failure, output
from support.hsm import Hsm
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
        output(capsys, "key", "rotate", "admin", "--key", "old", "--wait", "1")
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
