"""A backup with keys has all that a new server needs, and a restore overwrites no key."""

import shutil

import pytest

from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance.backups.backup import back_up
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.settings.config import load_config
from facechain.node.store.backup_marker import BackupMarker, BackupState, write_marker
from facechain.system.data_dir import DataDir
from support.commands import failure, output
from support.known_images import face, known, remember, saved_as
from support.stored_chain import fill_store

SECRETS = (
    *("keys/admin.pem", "seeds/1f.seed", "names/1f.json", "reviews/a/decisions.json"),
    *("certificate/key.pem", "node-key.pem", "p2p-tls.pem"),
)


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    layout = DataDir(root=tmp_path_factory.mktemp("data")).create()
    fill_store(layout.store)
    for name in (*SECRETS, "api-token", "passphrase"):
        (layout.root / name).parent.mkdir(parents=True, exist_ok=True)
        (layout.root / name).write_text(name)
    layout.config_file.write_text(
        f'data_dir = "{layout.root}"\napi_token_file = "{layout.root}/api-token"\n'
        f'c2pa_trust = "{layout.root}-trust.pem"\n'
    )
    return layout


@pytest.fixture
def backup(data, tmp_path):
    return back_up(data, tmp_path / "backup", with_keys=True).out


def restore(capsys, backup):
    new = backup.parent / "new"
    return DataDir(root=new), output(capsys, "db", "restore", str(backup), "--data-dir", str(new))


def test_backup_with_keys_is_private_and_names_what_it_lacks(data, tmp_path, capsys):
    out = tmp_path / "backup"
    out.mkdir(mode=0o755)
    done = output(capsys, "db", "backup", "--out", str(out), "--with-keys", "--data-dir", str(data.root))
    assert [(out / name).read_text() for name in SECRETS] == list(SECRETS)
    assert [path for path in (out, *out.rglob("*")) if path.stat().st_mode & 0o077] == []
    secret, elsewhere = done["warnings"]
    assert ("secret" in secret, "c2pa_trust" in elsewhere, done["left_out"]) == (True, True, ["passphrase"])


def test_known_images_of_both_directories_are_saved_and_merged(data, tmp_path, monkeypatch, capsys):
    data = DataDir(root=shutil.copytree(data.root, tmp_path / "data"))
    remember(face(1), data_dir=data.root)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    remember(face(2))
    without_keys = back_up(data, tmp_path / "plain")
    assert not (without_keys.out / "known-images.sqlite").exists()
    assert any("known-images.sqlite" in warning for warning in without_keys.warnings)
    done = back_up(data, tmp_path / "backup", with_keys=True)
    assert list(done.left_out) == ["passphrase"]
    assert (done.out / "known-images.sqlite").stat().st_mode & 0o077 == 0
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "new-home"))
    remember(face(3), data_dir=tmp_path / "new")
    new, _ = restore(capsys, done.out)
    for folder in (new.root, None):
        assert [known(saved_as(face(n)), folder).is_real for n in (1, 2, 3, 4)] == [True, True, True, False]
    (done.out / "known-images.sqlite").write_bytes(b"damaged")
    assert "known-images.sqlite" in failure(capsys, "db", "verify", "--data-dir", str(done.out))[1]


def test_settings_move_also_if_the_data_directory_was_named_by_a_link(data, tmp_path, capsys):
    (tmp_path / "link").symlink_to(data.root)
    backup = back_up(DataDir(root=tmp_path / "link"), tmp_path / "backup", with_keys=True).out
    new, _ = restore(capsys, backup)
    assert load_config(overrides={"data_dir": new.root}).token_file == new.api_token_file


@pytest.mark.parametrize("command", ["reindex", "restore"])
def test_the_index_of_batches_is_deleted_with_the_old_store(backup, capsys, command):
    new, _ = restore(capsys, backup)
    new.catalogue.write_text("damaged")
    words = ("reindex",) if command == "reindex" else ("restore", str(backup), "--replace")
    output(capsys, "db", *words, "--data-dir", str(new.root))
    assert not new.catalogue.exists()


def test_backup_has_no_keys_unless_asked_and_added_ones_are_not_restored(data, tmp_path, capsys):
    done = back_up(data, tmp_path / "backup")
    assert set(done.left_out) == {"passphrase", *(name.partition("/")[0] for name in SECRETS)}
    assert [name for name in SECRETS if (done.out / name).exists()] == []
    (done.out / "node-key.pem").write_text("of a node that was started here")
    assert not (restore(capsys, done.out)[0].root / "node-key.pem").exists()


def test_restore_elsewhere_closes_the_secrets_and_moves_the_settings(data, backup, capsys):
    for path in backup.rglob("*"):
        path.chmod(0o755)
    new, _ = restore(capsys, backup)
    assert ([(new.root / name).read_text() for name in SECRETS], new.open_secrets()) == (list(SECRETS), [])
    config = load_config(overrides={"data_dir": new.root})
    assert (config.token_file, str(config.c2pa_trust)) == (new.api_token_file, f"{data.root}-trust.pem")


def test_restore_overwrites_no_key(backup, tmp_path, capsys):
    new = DataDir(root=tmp_path / "new").create()
    for name in ("keys/admin.pem", "node-key.pem"):
        (new.root / name).write_text("another")
    _, done = restore(capsys, backup)
    assert {(new.root / name).read_text() for name in ("keys/admin.pem", "node-key.pem")} == {"another"}
    assert ("node-key.pem" in done["kept"], "admin.pem differs" in done["warnings"][0]) == (True, True)


@pytest.mark.parametrize("name", [*SECRETS[:2], "node-key.pem", "store/backup.json"])
def test_verify_misses_a_secret(backup, capsys, name):
    (backup / name).unlink()
    code, text = failure(capsys, "db", "verify", "--data-dir", str(backup))
    assert (code, f"{name} is missing" in text) == (2, True)


def test_an_unfinished_backup_is_replaced_only_with_its_own_keys(data, backup):
    write_marker(backup / "store", BackupMarker(state=BackupState.UNFINISHED))
    with pytest.raises(MaintenanceRefused, match="not empty"):
        back_up(data, backup)
    write_marker(backup / "store", BackupMarker(state=BackupState.UNFINISHED, with_keys=True))
    back_up(data, backup)
    assert not any((backup / name).exists() for name in SECRETS)


@pytest.fixture
def protected(tmp_path):
    layout = DataDir(root=tmp_path / "protected").create()
    fill_store(layout.store)
    Keystore(layout.keys).new("admin", b"open sesame")
    return layout


def test_default_backup_restores_a_key_with_a_passphrase_without_a_warning(protected, tmp_path, capsys):
    done = back_up(protected, tmp_path / "backup")
    assert done.warnings == ()
    new, restored = restore(capsys, done.out)
    assert (new.keys / "admin.pem").read_bytes() == (protected.keys / "admin.pem").read_bytes()
    assert "lacks" not in " ".join(restored["warnings"])


def test_default_backup_and_its_restore_name_the_secrets_that_they_lack(protected, tmp_path, capsys):
    Keystore(protected.keys).new("open", None)
    protected.seeds.mkdir()
    (protected.seeds / "1f.seed").touch()
    done = back_up(protected, tmp_path / "backup")
    assert [path.name for path in done.out.glob("keys/*")] == ["admin.pem"]
    assert set(done.left_out) == {"keys/open.pem", "seeds"}
    assert "keys/open.pem, seeds" in done.warnings[0]
    assert "lacks keys/open.pem, seeds" in restore(capsys, done.out)[1]["warnings"][0]
    in_place = output(capsys, "db", "restore", str(done.out), "--replace", "--data-dir", str(protected.root))
    assert in_place["warnings"] == []


def test_restore_pauses_the_sweep_of_uploads(backup, capsys):
    assert restore(capsys, backup)[0].last_restore_file.exists()
