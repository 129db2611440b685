"""What facechain shows can be pasted back: the command that grants a missing role, and the short hash of an image."""

import re
import shlex
import urllib.request

import pytest

from facechain.cli.main import run
from facechain.client import read_key
from facechain.gan.models.generators.contact_sheets import HASH_DIGITS
from facechain.node.keys.keystore import Keystore
from support.chain import ADMIN, SUBMITTER
from support.commands import output
from support.folder_trees import image, write_tree


@pytest.fixture(autouse=True)
def _in_a_folder_with_an_image(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_tree("ours", {"0.png": image(0)})


@pytest.mark.usefixtures("image_node")
@pytest.mark.parametrize("command", ["submit --batch ours", "role propose producer sam --grant"])
def test_the_printed_command_grants_the_missing_role(command, data_dir, capsys):
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    words = [*command.split(), "--key", "stranger", "--wait", "1", "--yes"]
    assert run(words) == 5
    printed = shlex.split(re.search("`facechain (role propose .*?)`", capsys.readouterr().err)[1])
    if (
        "admin" in printed[:3]
    ):  # a second administrator leaves the quorum without a majority, which needs a yes
        assert run(printed) == 5
        printed = shlex.split(re.search("`facechain (role propose .*?)`", capsys.readouterr().err)[1])
    assert run(printed) == 0
    assert run(words) == 0


def test_a_shown_short_hash_is_audited_and_found(image_node, tmp_path, capsys):
    output(capsys, "submit", "--batch", "ours", "--key", "sam", "--wait", "1")
    with urllib.request.urlopen(f"{image_node.url}/block/1") as page:
        shown = re.search(r'"caption">\s*<code>(\w+)', page.read().decode())[1]
    with urllib.request.urlopen(f"{image_node.url}/search?q={shown}") as page:
        whole = page.url.partition("/image/")[2]
    for short in (shown, f"{whole[:HASH_DIGITS]}…"):
        assert output(capsys, "audit", short) == output(capsys, "audit", whole)
    assert run(["audit", shown, "--proof", "a.fcproof"]) == run(["audit", shown, "ours/0.png"]) == 0
    assert " ".join(capsys.readouterr().err.split()).count(f"pixel hash is {whole}") == 2
    assert (tmp_path / "a.fcproof").exists()
    assert run(["audit", "0" * len(shown)]) == 3


def test_read_key_takes_a_string(data_dir):
    assert read_key(f"{data_dir}/keys/sam.pem").public == SUBMITTER.public


@pytest.mark.usefixtures("node")
def test_a_new_producer_is_told_how_to_create_its_key(data_dir, capsys):
    start = "node start --data-dir new --mine --mining-key miner --listen 127.0.0.1:0 --api 127.0.0.1:0"
    assert run([*start.split(), "--genesis", str(data_dir / "genesis.json")]) != 0
    assert "`facechain key new miner --data-dir " in capsys.readouterr().err
