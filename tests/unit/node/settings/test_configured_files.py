"""A token that config.toml has moved is read with the rights of that file's owner, and goes only to the own node."""

import os
import tempfile
from pathlib import Path

import pytest

from facechain.client.base.api_tokens import client_for
from facechain.node.settings.configured_files import ConfiguredFiles
from facechain.node.settings.last_start import note_start
from facechain.system import other_users_files
from facechain.system.data_dir import DataDir
from facechain.system.users import become

OWN, OTHER = "http://127.0.0.1:8000", "http://127.0.0.1:8001"
SERVICE, COLLEAGUE = 10_001, 10_002

as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act for another user")


def write(path, text, *, owner=None, group=None, mode=0o600):
    path.write_text(text)
    path.chmod(mode)
    if owner is not None:
        os.chown(path, owner, owner if group is None else group)
    return path


def sent(layout, api=OWN, **options):
    """Return the token of a client for `api`. No request is made."""
    return client_for(api, layout, **options)._credentials.token


@pytest.fixture
def layout(monkeypatch):
    """A node's data directory, in a folder that other users can enter."""
    for variable in ("FACECHAIN_API_TOKEN", "FACECHAIN_ADMIN_TOKEN"):
        monkeypatch.delenv(variable, raising=False)
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder).chmod(0o755)
        layout = DataDir(root=Path(folder, "data"))
        layout.root.mkdir(mode=0o755)
        note_start(layout, OWN.removeprefix("http://"))
        write(layout.api_token_file, "usual")
        yield layout


@pytest.fixture
def service(layout):
    os.chown(layout.root, SERVICE, SERVICE)
    return layout


def name_token(layout, path, **settings):
    return write(layout.config_file, f'api_token_file = "{path}"\n', **settings)


def test_moved_tokens_go_only_to_the_own_node_and_yield_to_the_environment(layout, monkeypatch):
    write(layout.root.parent / "write", "moved\n")
    write(layout.root / "operator", "moved too\n")
    write(layout.config_file, 'api_token_file = "../write"\napi_admin_token_file = "operator"\n')
    assert [sent(layout), sent(layout, f"{OWN}/"), sent(layout, as_admin=True)] == [
        "moved",
        "moved",
        "moved too",
    ]
    assert [sent(layout, OTHER), sent(layout, OTHER, as_admin=True)] == ["usual", None]
    monkeypatch.setenv("FACECHAIN_API_TOKEN", "given")
    assert sent(layout) == "given"


def test_the_settings_variable_wins_over_the_file_as_it_does_for_the_node(layout, monkeypatch):
    name_token(layout, write(layout.root / "earlier", "earlier"))
    monkeypatch.setenv("FACECHAIN_NODE_API_TOKEN_FILE", str(write(layout.root.parent / "mounted", "moved\n")))
    assert [sent(layout), sent(layout, OTHER), sent(layout, as_admin=True)] == ["moved", "usual", None]
    layout.config_file.unlink()
    assert sent(layout) == "moved"
    (layout.root.parent / "mounted").unlink()
    assert sent(layout) == "usual"


@pytest.mark.parametrize(
    "settings",
    [
        "not TOML",
        "api_token_file = 1",
        *(f'api_token_file = "{name}"' for name in ("absent", ".", "lines", "")),
    ],
)
def test_the_usual_token_is_used_if_a_file_cannot_be_read(layout, settings):
    write(layout.root / "lines", "one\ntwo\n")
    write(layout.config_file, settings)
    assert sent(layout) == "usual"


@as_root
@pytest.mark.parametrize(
    "owner, group, mode, expected",
    [(SERVICE, SERVICE, 0o600, "moved"), (0, SERVICE, 0o640, "moved"), (0, 0, 0o640, "usual")],
)
def test_root_reads_only_what_the_owner_of_the_settings_can(service, owner, group, mode, expected):
    token = write(service.root.parent / "token", "moved", owner=owner, group=group, mode=mode)
    name_token(service, token, owner=SERVICE)
    assert sent(service) == expected


@as_root
def test_a_settings_file_in_roots_group_does_not_give_that_groups_rights(service):
    name_token(service, write(service.root.parent / "secret", "root's", mode=0o640), owner=SERVICE, group=0)
    assert sent(service) == "usual"


@as_root
def test_a_file_in_a_closed_folder_stays_out_of_reach(service, monkeypatch):
    closed = service.root.parent / "closed"
    closed.mkdir(mode=0o700)
    (closed / "open").mkdir(mode=0o755)
    token = write(closed / "open" / "token", "root's", owner=SERVICE)
    monkeypatch.chdir(token.parent)
    for path in (token, "/proc/self/cwd/token"):
        name_token(service, path, owner=SERVICE)
        assert sent(service) == "usual"


@as_root
def test_a_pipe_does_not_hold_root_up(service, monkeypatch):
    monkeypatch.setattr(other_users_files, "READ_SECONDS", 0.05)
    os.mkfifo(service.root / "pipe", 0o644)
    name_token(service, "pipe", owner=SERVICE)
    assert sent(service) == "usual"


@as_root
def test_roots_own_settings_are_followed_through_roots_own_links(service):
    write(service.root.parent / "token", "moved")
    (service.root.parent / "link").symlink_to(service.root.parent)
    name_token(service, service.root.parent / "link" / "token")
    assert sent(service) == "moved"


@as_root
@pytest.mark.parametrize(
    "trick", ["linked settings", "writable settings", "linked token", "linked folder", "hard link"]
)
def test_the_service_cannot_borrow_roots_rights(service, trick):
    secret = write(service.root.parent / "secret", "root's")
    if trick == "linked settings":
        name_token(service, secret, mode=0o644).rename(service.root.parent / "other.toml")
        service.config_file.symlink_to(service.root.parent / "other.toml")
    elif trick == "writable settings":
        name_token(service, secret, owner=0, group=SERVICE, mode=0o660)
    elif trick == "linked folder":
        (service.root / "secrets").symlink_to(secret.parent)
        name_token(service, "secrets/secret")
    else:
        (os.link if trick == "hard link" else os.symlink)(secret, service.root / "token")
        name_token(service, "token")
    assert sent(service) == "usual"


@as_root
def test_another_user_follows_the_settings_only_to_their_owners_files(service):
    own = write(service.root.parent / "own", "the colleague's", owner=COLLEAGUE)
    shared = write(service.root.parent / "shared", "moved", owner=SERVICE, mode=0o644)
    name_token(service, own, owner=SERVICE, mode=0o644)
    ConfiguredFiles.of(service)  # imports what the colleague may not read
    groups = tuple(os.getgroups())
    become(COLLEAGUE, COLLEAGUE, ())
    try:
        files = ConfiguredFiles.of(service)
        assert files.read(shared, max_bytes=100) == b"moved"
        with pytest.raises(PermissionError):
            files.read(own, max_bytes=100)
    finally:
        become(0, os.getgid(), groups)
