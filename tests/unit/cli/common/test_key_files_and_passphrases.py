"""Passphrases and public keys as people save and paste them."""

import codecs
import json
import os
import unicodedata
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from facechain.cli.common.key_files_and_passphrases import Passphrases, open_key, public_key
from facechain.cli.errors import UsageError
from facechain.cli.main import run
from facechain.consensus.base.signing import LedgerKey
from facechain.node.keys import pkcs8
from facechain.node.keys.keystore import KeyRefused, Keystore
from facechain.system.data_dir import DataDir
from support.commands import failure, output

KEY = LedgerKey.from_seed(bytes(range(32)))
HEX = KEY.public.hex()
TYPED = "grüne Wiese"
SAVED = {
    "blank last line": f"{TYPED}\n\n".encode(),
    "blank first line": f"\r\n{TYPED}\r\n".encode(),
    "trailing space": f"{TYPED} \r\n".encode(),
    "no-break space": TYPED.replace(" ", "\u00a0").encode(),
    "decomposed": unicodedata.normalize("NFD", f"{TYPED}\n").encode(),
    "utf-8 with a mark": f"{TYPED}\r\n".encode("utf-8-sig"),
    **{name: f"\ufeff{TYPED}\r\n".encode(name) for name in ("utf-16-le", "utf-16-be", "utf-32-le")},
    **{f"bare {name}": f"{TYPED}\n".encode(name) for name in ("utf-16-le", "utf-16-be", "cp1252")},
}
UNTYPABLE = {"random bytes": bytes(range(7, 255, 8)) + b"\n\n", "two lines": b"one\r\ntwo\r\n"}


@pytest.fixture(autouse=True)
def keystore(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path))
    monkeypatch.setattr(
        pkcs8, "SCRYPT_N", 2
    )  # the cost is stored in the key file, and is not the subject here
    return Keystore(tmp_path / "keys")


def opened(name, content):
    Path("secret").write_bytes(content)
    return open_key(DataDir(root=Path.cwd()), name, Passphrases(file=Path("secret")))


def exactly(path, passphrase):
    """Decrypt a key file as another program would, without trying other spellings."""
    return serialization.load_pem_private_key(path.read_bytes(), passphrase).public_key().public_bytes_raw()


@pytest.mark.parametrize("form", SAVED)
def test_a_new_key_opens_with_the_typed_passphrase_and_with_its_file(keystore, capsys, form):
    Path("secret").write_bytes(SAVED[form])
    made = output(capsys, "key", "new", "a", "--passphrase-file", "secret")["public_key"]
    assert exactly(keystore.path("a"), TYPED.encode()).hex() == opened("a", SAVED[form]).public.hex() == made
    with pytest.raises(KeyRefused):
        opened("a", b"grune Wiese\n")


@pytest.mark.parametrize("form", SAVED | UNTYPABLE)
def test_a_key_of_an_earlier_release_opens_with_the_same_file(keystore, form):
    content = (SAVED | UNTYPABLE)[form]
    keystore.add("a", KEY, content.removesuffix(b"\n").removesuffix(b"\r"))
    assert opened("a", content).public == KEY.public


@pytest.mark.parametrize("form", UNTYPABLE)
def test_a_file_that_cannot_be_typed_is_used_with_a_warning(capsys, form):
    Path("secret").write_bytes(UNTYPABLE[form])
    assert run(["key", "new", "a", "--passphrase-file", "secret"]) == 0
    assert "you cannot type it" in capsys.readouterr().err
    assert opened("a", UNTYPABLE[form])


def test_a_variable_and_an_imported_key_get_the_typed_passphrase_too(keystore, capsys, monkeypatch):
    monkeypatch.setenv("FACECHAIN_PASSPHRASE", "horse\r")
    output(capsys, "key", "new", "a")
    keystore.add("old", KEY, b"horse\r")
    output(capsys, "key", "import", "b", str(keystore.path("old")))
    assert exactly(keystore.path("a"), b"horse") != exactly(keystore.path("b"), b"horse") == KEY.public


@pytest.mark.parametrize(
    "given, message",
    [
        (None, "note: the copy's passphrase was not checked"),
        ("x", "was checked"),
        ("y", "is wrong for key a"),
    ],
)
def test_export_says_whether_it_checked_the_passphrase(keystore, capsys, monkeypatch, given, message):
    keystore.add("a", KEY, b"x")
    if given:
        monkeypatch.setenv("FACECHAIN_PASSPHRASE", given)
    assert run(["key", "export", "a", "--out", "copy.pem"]) == 0
    assert message in capsys.readouterr().err
    assert exactly(Path("copy.pem"), b"x") == KEY.public


@pytest.mark.parametrize("options", [["--check"], ["--passphrase-file", "secret"]])
def test_export_refuses_a_wrong_passphrase_that_it_was_asked_to_check(keystore, capsys, monkeypatch, options):
    keystore.add("a", KEY, b"x")
    Path("secret").write_text("y")
    monkeypatch.setenv("FACECHAIN_PASSPHRASE", "y")
    code, message = failure(capsys, "key", "export", "a", "--out", "copy.pem", *options)
    assert (code, "wrong passphrase" in message, Path("copy.pem").exists()) == (5, True, False)


@pytest.mark.parametrize(
    "text",
    [f"{HEX}\r", f" {HEX} ", f"\ufeff{HEX}", f"0x{HEX.upper()}", os.fsdecode(codecs.BOM_UTF16_LE) + HEX],
    ids=range(5),
)
def test_a_pasted_public_key_is_read(tmp_path, text):
    assert public_key(DataDir(root=tmp_path), text) == KEY.public


@pytest.mark.parametrize("name", ["./bob.pub", "bob.pub", "bob.pem"])
def test_a_public_key_is_read_from_a_file(tmp_path, name):
    public = KEY.private_key.public_key()
    pem = public.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    for content in (f"{HEX}\n".encode(), f"{HEX}\r\n".encode("utf-16"), pem):
        Path(name).write_bytes(content)
        assert public_key(DataDir(root=tmp_path), name) == KEY.public
    with pytest.raises(UsageError, match="is a public key, but one of your own keys is needed"):
        open_key(DataDir(root=tmp_path), name, Passphrases(file=None))


def test_a_key_s_name_wins_over_a_file_and_over_looking_like_a_public_key(keystore, tmp_path):
    for name in ("bob", HEX[:63]):
        Path(name).write_text(HEX)
        own = keystore.new(name, None).public
        assert public_key(DataDir(root=tmp_path), name) == own


@pytest.mark.parametrize(
    "text, fault",
    [(HEX[1:], "it has 63"), (f"{HEX}0", "it has 65"), (f"O{HEX[1:]}", "'O' is not a hex digit")],
)
def test_a_mistyped_public_key_is_named_as_such(tmp_path, text, fault):
    Path("bob.pub").write_text(text)
    for given in (text, "bob.pub"):
        with pytest.raises(UsageError, match=f"public key.* must be 64 hex digits.*{fault}"):
            public_key(DataDir(root=tmp_path), given)


def test_a_network_is_created_with_another_administrator_s_public_key_file(keystore, capsys):
    keystore.new("a", None)
    Path("bob.pub").write_text(f"{HEX}\n")
    admins = ("--admin", "a", "--admin", "./bob.pub")
    made = output(capsys, "network", "init", "--name", "x", *admins, "--producer", "a", "--out", "g.json")
    assert (HEX in json.dumps(made), made["complete"]) == (True, False)
