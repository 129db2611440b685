"""An author learns before signing that a key cannot publish the pixels of an erased file again, and what helps."""

import json
import re
import shlex
import socket
from pathlib import Path

import pytest
from PIL import Image, PngImagePlugin

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.gate import erased_pixels
from facechain.node.keys.keystore import Keystore
from support.chain import STRANGER, keys
from support.lab import TRUST, Lab

GUIDE = Path(__file__).parents[3] / "docs" / "removal.md"
BARRED = "this key can never publish those pixels again"


def save(folder, prompt=None):
    """Write the same two images into a folder, with or without a prompt in their metadata."""
    Path(folder).mkdir()
    for number in range(2):
        text = PngImagePlugin.PngInfo()
        if prompt is not None:
            text.add_text("parameters", f"{prompt}\nSteps: 20, Sampler: Euler a, CFG scale: 7, Seed: 1")
        Image.new("RGB", (32, 32), (number, 9, 9)).save(f"{folder}/{number}.png", pnginfo=text)


@pytest.fixture
def lab(tmp_path, capsys, monkeypatch):
    """A running server whose key `publisher` has published the folder `leaky`."""
    monkeypatch.chdir(tmp_path)
    lab = Lab(capsys, monkeypatch)
    save("leaky", "a confidential prompt")
    save("cleaned")
    with lab.running():
        lab.first = lab.json("submit --batch leaky --key publisher --wait 1 --disclose prompts")
        yield lab


def mistakes(lab, folder, key="publisher", *options):
    """Return what a dry run refuses, or else what it warns of."""
    lab.capsys.readouterr()
    code = run(
        ["submit", "--batch", folder, "--key", key, "--dry-run", "--disclose", "prompts", "--json", *options]
    )
    out, err = lab.capsys.readouterr()
    return err.replace("\nnext:", ".") if code == 5 else " ".join(json.loads(out)["likely_mistakes"])


def add_submitter(lab, name):
    Keystore(lab.layout.keys).add(name, STRANGER, None)
    lab.json(f"role propose submitter {name} --grant --key admin --wait 1")


def test_the_guide_publishes_cleaned_images_after_an_erasure(lab, capsys, monkeypatch):
    assert mistakes(lab, "cleaned") == ""
    monkeypatch.setenv("FACECHAIN_PASSPHRASE", "a long passphrase")
    section = GUIDE.read_text("utf-8").partition("## If only the metadata must go")[2].partition("##")[0]
    erase, *others = re.findall(
        r"^ +facechain (.*)$", section.replace("LINK", lab.first["link"]), re.MULTILINE
    )
    assert run(shlex.split(erase)) == 0
    assert "never publish their pixels again" in capsys.readouterr().err
    assert BARRED in mistakes(lab, "cleaned")
    assert [run(shlex.split(command)) for command in others] == [0, 0, 0]
    printed = capsys.readouterr()
    assert "erased" not in printed.err
    lab.json("", *lab.vote)
    lab.json("fetch", printed.out.split()[-1], "--out", "copy", "--data-dir", "reader", *TRUST)
    fetched = {file.read_bytes() for file in Path("copy").rglob("*.png")}
    assert fetched == {file.read_bytes() for file in Path("cleaned").iterdir()}


def test_yes_does_not_sign_cleaned_files_with_the_first_key(lab):
    lab.json("erase", lab.first["link"], "--key", "publisher", "--wait", "1")
    assert run(["submit", "--batch", "cleaned", "--key", "publisher", "--yes"]) == 5
    add_submitter(lab, "second")
    assert "whichever key registers them: leaky/0.png, leaky/1.png" in mistakes(lab, "leaky", "second")
    assert lab.json("submit --batch cleaned --key second --wait 1")["objects"] == {"sent": 2}


def test_draft_from_before_the_erasure_is_not_resumed(lab, capsys, silent):
    assert run(["submit", "--batch", "cleaned", "--key", "publisher", "--api", silent]) == 4
    lab.json("erase", lab.first["link"], "--key", "publisher", "--wait", "1", "--force")
    assert run(["submit", "--resume"]) == 5
    assert BARRED in capsys.readouterr().err


@pytest.mark.parametrize("single_look_ups", [256, 1])
def test_only_batches_whose_files_go_to_nodes_are_warned_of_also_after_a_rotation(
    lab, monkeypatch, single_look_ups
):
    monkeypatch.setattr(erased_pixels, "SINGLE_LOOK_UPS_MAX", single_look_ups)
    lab.json("erase leaky/1.png --key publisher --wait 1")
    assert f"{BARRED}: cleaned/1.png." in mistakes(lab, "cleaned", "publisher", "--encrypt")
    assert mistakes(lab, "cleaned", "publisher", "--private") == ""
    add_submitter(lab, "second")
    save("theirs", "another prompt")
    lab.json(
        "erase",
        lab.json("submit --batch theirs --key second --wait 1 --disclose prompts --yes")["link"],
        "--key",
        "second",
        "--wait",
        "1",
    )
    Keystore(lab.layout.keys).add("next", keys(1, start=70)[0], None)
    lab.json("key rotate next --key second --wait 1")
    assert f"{BARRED}: cleaned/0.png, cleaned/1.png." in mistakes(lab, "cleaned", "next"), (
        "the erased files are not the oldest"
    )
    assert f"{BARRED}: cleaned/1.png." in mistakes(lab, "cleaned")


def test_file_that_was_registered_before_the_erased_one_is_not_warned_of(lab):
    lab.json(
        "erase",
        lab.json("submit --batch cleaned --key publisher --wait 1")["link"],
        "--key",
        "publisher",
        "--wait",
        "1",
    )
    assert "erased" not in mistakes(lab, "leaky", "publisher", "--replaces", lab.first["link"])


@pytest.mark.parametrize(
    "target, key, names",
    [("LINK", "publisher", "cleaned/0.png, cleaned/1.png"), ("leaky/1.png", "admin", "cleaned/1.png")],
)
def test_erasure_that_is_in_no_block_yet_is_warned_of(lab, target, key, names):
    add_submitter(lab, "second")
    lab.node.node.blocks_after_submit = 0
    erasure = lab.json("erase", target.replace("LINK", lab.first["link"]), "--key", key)
    assert erasure["statements"][0]["height"] is None
    assert f"{BARRED}: {names}." in mistakes(lab, "cleaned")
    assert mistakes(lab, "cleaned", "second") == ""
    assert "whichever key registers them" in mistakes(lab, "leaky", "second")


def after_each_look_up(monkeypatch, call):
    find = NodeApi.find

    async def find_and_call(self, hashes):
        found = await find(self, hashes)
        call(hashes)
        return found

    monkeypatch.setattr(NodeApi, "find", find_and_call)


def test_erasure_that_is_mined_during_the_check_is_warned_of(lab, monkeypatch):
    lab.node.node.blocks_after_submit = 0
    lab.json("erase", lab.first["link"], "--key", "publisher")
    after_each_look_up(monkeypatch, lambda _: lab.node.seal(1))
    assert BARRED in mistakes(lab, "cleaned")


def test_dry_run_sends_no_hash_of_real_faces_from_crop(lab, monkeypatch):
    sent = []
    after_each_look_up(monkeypatch, sent.extend)
    Path("cleaned/crops.jsonl").write_text('{"format": "facechain-crops-1"}\n')
    assert run(["submit", "--batch", "cleaned", "--key", "publisher", "--dry-run"]) == 5
    assert sent == []


def test_erasure_of_another_keys_copy_is_not_warned_of(lab):
    add_submitter(lab, "second")
    save("theirs", "another prompt")
    link = lab.json("submit --batch theirs --key second --wait 1 --disclose prompts --yes")["link"]
    lab.node.node.blocks_after_submit = 0
    lab.json("erase", link, "--key", "second")
    assert mistakes(lab, "cleaned") == ""
    assert BARRED in mistakes(lab, "cleaned", "second")


def test_dry_run_without_a_key_warns_of_erased_pixels(lab):
    with NodeClient() as client:
        assert client.dry_run(Path("cleaned")).likely_mistakes == ()
        lab.json("erase", lab.first["link"], "--key", "publisher", "--wait", "1")
        (warning,) = client.dry_run(Path("cleaned")).likely_mistakes
    assert "the key that registered those files can never publish those pixels again" in warning


def test_dry_run_without_a_node_gives_no_warning(lab, monkeypatch):
    lab.json("erase", lab.first["link"], "--key", "publisher", "--wait", "1")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("FACECHAIN_API", f"http://127.0.0.1:{closed.getsockname()[1]}")
        assert mistakes(lab, "cleaned") == ""
