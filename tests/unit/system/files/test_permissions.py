"""Which permissions of secrets are accepted: mounted secrets and Kubernetes volumes, but nothing open to all."""

import os
import stat
from pathlib import Path

import pytest

from facechain.node.api.auth.token_file import load_or_create_token
from facechain.node.keys.keystore import Keystore
from facechain.node.keys.node_key import open_node_key
from facechain.node.keys.owner_only_files import UnsafePermissions, read_private_file
from facechain.node.wire.tls import open_identity
from facechain.system.data_dir import DataDir, DataDirError


def open_all(layout: DataDir) -> None:
    """Open every secret, as a node does when it starts."""
    keys = Keystore(layout.create().keys)
    if not keys.names():
        keys.new("alice", None)
    keys.open("alice", lambda _name: b"")
    open_node_key(layout.root)
    open_identity(layout.root)
    for path in (layout.api_token_file, layout.admin_token_file):
        load_or_create_token(path)


def add_bits(root: Path, *, files: int, folders: int) -> None:
    for path in (root, *root.rglob("*")):
        path.chmod(path.stat().st_mode | (folders if path.is_dir() else files))


@pytest.mark.parametrize("mode, is_accepted", [(0o440, True), (0o460, False), (0o444, False)])
def test_a_secret_that_its_group_can_only_read_is_accepted(tmp_path: Path, mode: int, is_accepted) -> None:
    (tmp_path / "..data").write_bytes(b"secret")
    (tmp_path / "..data").chmod(mode)
    (tmp_path / "key").symlink_to("..data")
    if is_accepted:
        assert read_private_file(tmp_path / "key", max_bytes=9) == b"secret"
    else:
        with pytest.raises(UnsafePermissions):
            read_private_file(tmp_path / "key", max_bytes=9)
    assert stat.S_IMODE((tmp_path / "key").stat().st_mode) == mode


@pytest.mark.parametrize("setgid", [0, stat.S_ISGID])
def test_secrets_on_a_group_writable_volume_are_closed_again(tmp_path: Path, setgid: int) -> None:
    layout = DataDir(root=tmp_path / "data")
    open_all(layout)
    add_bits(layout.root, files=0o060, folders=0o070 | setgid)
    assert layout.open_secrets() == []
    open_all(layout)
    assert [path for path in layout.root.rglob("*") if path.stat().st_mode & 0o077] == []


def test_secrets_that_everybody_can_read_are_named_together(tmp_path: Path) -> None:
    layout = DataDir(root=tmp_path / "my data")
    open_all(layout)
    add_bits(layout.root, files=0o044, folders=0o055)
    with pytest.raises(DataDirError) as raised:
        open_all(layout)
    assert os.system(raised.value.steps[0].command) == 0
    open_all(layout)
