"""Settings and genesis files as the editors of other systems save them."""

import codecs
from collections.abc import Callable
from pathlib import Path

import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.node.settings.config import SettingsError, load_config
from facechain.node.settings.genesis_file import GenesisDocument, read_genesis
from support.chain import make_genesis

SAVED: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "Notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "Notepad, 'Unicode'": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "old Macs": lambda text: text.replace("\n", "\r").encode(),
}


@pytest.mark.parametrize("name", SAVED)
def test_files_say_the_same_whatever_saved_them(name: str, tmp_path: Path) -> None:
    config = tmp_path / "config.toml"
    config.write_bytes(SAVED[name]('# a node\nmine = true\npeers = ["a.example:1"]\n'))
    found = load_config(config_file=config)
    assert (found.mine, str(found.peers[0])) == (True, "a.example:1")
    genesis = make_genesis()
    path = tmp_path / "genesis.json"
    path.write_bytes(SAVED[name](GenesisDocument.of(genesis).encode()))
    assert read_genesis(path) == genesis


def test_another_code_page_is_refused_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "config.toml"
    path.write_bytes('mine = true\nname = "José"\n'.encode("cp1252"))
    with pytest.raises(SettingsError, match="is not UTF-8 text: byte 0xe9 in line 2; save it as UTF-8"):
        load_config(config_file=path)


@pytest.mark.parametrize(
    "line, name", [("mine\u00a0= true", "NO-BREAK SPACE"), ("name = “x”", "LEFT DOUBLE QUOTATION MARK")]
)
def test_a_character_that_only_looks_right_is_named(line: str, name: str, tmp_path: Path) -> None:
    path = tmp_path / "config.toml"
    path.write_text(f"# a node\n{line}\n", encoding="utf-8")
    with pytest.raises(SettingsError, match=f"not valid TOML: .*; replace the {name} on line 2 with a plain"):
        load_config(config_file=path)


def test_a_settings_file_over_the_limit_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "config.toml"
    path.write_bytes(b"#" * (2**20 + 1))
    with pytest.raises(SettingsError, match="too large for a settings file: the limit is 1048576 bytes"):
        load_config(config_file=path)


def test_a_genesis_in_another_code_page_is_refused_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "genesis.json"
    path.write_bytes('{\n"name": "José"}'.encode("cp1252"))
    with pytest.raises(DecodeError, match="JSON in UTF-8, got byte 0xe9 in line 2"):
        read_genesis(path)
