"""Every verdict has the same layout. The folder `answers` has the expected output of each, to be read side by side.

After a change of wording, write those files again with `WRITE_ANSWERS=1 pytest` on this file, and read the difference.
"""

import os
import re
import shutil
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.terminal_text import WIDTH
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.dataset.model_privacy import privacy_rows
from support.chain import make_stage
from support.governance import LAB, governance
from support.pictures import make_picture

ANSWERS = Path(__file__).parent / "answers"
LABELS = ["author", "date", "model", "batch", "terms"]
SIGN = "--key lab --wait 1"


@pytest.fixture
def net(monkeypatch, tmp_path, capsys):
    """A network with the batch `faces` of four images, and the unregistered image other.png."""
    with governance(monkeypatch, tmp_path, capsys, version=3) as network:
        Path("faces").mkdir()
        for number, name in enumerate("abcd"):
            Path(f"faces/{name}.png").write_bytes(make_picture(number).data)
        Path("other.png").write_bytes(make_picture(99).data)
        receipt = network.json(f"submit --batch faces --title People --model faces-v2 --terms CC0 {SIGN}")
        network.batch = receipt["batch"]
        yield network


def without_changing_values(text, net):
    """Replace what differs from run to run. A value in any other form than the usual one stays, and fails the test."""
    for value, name in (
        (net.node.url, "NODE"),
        (LAB.public.hex(), "KEY"),
        (net.node.genesis.network_id.hex(), "NETWORK"),
    ):
        text = text.replace(value, f"<{name}>")
    text = re.sub(rf"\b{net.batch[:12]}\b", "<BATCH>", text)
    text = re.sub(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC", "<TIME>", text)
    text = re.sub(r"^(block +)\d+, ", r"\1<HEIGHT>, ", text, flags=re.MULTILINE)
    text = re.sub(r"\b\d+ confirmations?\b", "<CONFIRMATIONS>", text)
    return re.sub(r"\b\d{4}-\d\d-\d\d\b", "<DATE>", text)


@pytest.fixture
def expect(net, monkeypatch):
    """Run commands, and compare all that they print with a file. Long lines stay whole, as their values change."""
    monkeypatch.setattr("facechain.cli.terminal_text.WIDTH", 10 * WIDTH)

    def compare(name, *commands):
        shown = []
        for command in commands:
            code, text = net.run(command)
            shown.append(without_changing_values(f"$ facechain {command}\n{text}[exit code {code}]\n", net))
            assert re.match(r"[A-Z ]+: ", text), text
            assert text.startswith(("VERIFIED", "FETCHED", "MARKED")) == (code == 0), text
            assert text.count("\nnext: ") <= 1, text
            assert code == 0 or "\nnext: " in text or name == "absent", text
            labels = [label for label in re.findall(r"^(\w+)  ", text, re.MULTILINE) if label in LABELS]
            assert labels in (LABELS, []), text
        file = ANSWERS / f"{name}.txt"
        if os.environ.get("WRITE_ANSWERS"):
            file.write_text("\n".join(shown))
        assert "\n".join(shown) == file.read_text()

    return compare


def test_verified(net, expect):
    net.run("audit faces/a.png --proof a.fcproof")
    expect(
        "verified",
        "audit faces/a.png",
        "verify faces/a.png a.fcproof",
        "audit faces",
        f"fetch {net.batch[:12]} --out fetched",
        "audit fetched",
        "verify fetched",
    )
    expect("marked", "detect faces/a.png", "detect faces")


def test_a_proof_that_is_named_before_its_image_gets_the_right_command(net):
    net.run("audit faces/a.png --proof a.fcproof")
    code, text = net.run("verify a.fcproof faces/a.png")
    assert (code, "run `facechain verify faces/a.png a.fcproof`" in text) == (3, True)


def test_not_found(net, expect):
    shutil.copy("other.png", "faces")
    net.run("audit other.png --proof other.fcproof")
    expect("not_found", "audit other.png", "detect other.png", "audit faces", "detect faces")
    expect("absent", "verify other.png other.fcproof")


def test_altered(net, expect):
    Path("copies").mkdir()
    Image.open("faces/a.png").save("copies/a.jpg", quality=95)
    expect("altered", "audit copies/a.jpg", "detect copies/a.jpg", "audit copies")


def test_one_changed_pixel_is_said_to_differ(net):
    image = Image.open("faces/a.png").convert("RGB")
    red, green, blue = image.getpixel((9, 9))
    image.putpixel((9, 9), (red ^ 1, green, blue))
    image.save("changed.png")
    code, text = net.run("audit changed.png")
    assert code == 2
    assert "Its pixels differ from the registered image's, but the change is too small" in text
    assert "Distance 0 means that the perceptual hashes are equal, not the pixels." in text


@pytest.mark.parametrize("more", ["", "--json", "ab" * 32])
def test_hash_of_a_block_leads_to_the_command_that_shows_it(net, more):
    block = net.node.block_hash(1).hex()
    code, text = net.run(f"audit {block} {more}")
    assert code == 1
    assert "this is the hash of a block" in text
    (command,) = re.findall(r"`facechain (node blocks.*?)`", text)
    assert net.json(command)["hash"] == block
    assert "of a block" not in net.run(f"audit {'cd' * 32} {more}")[1]


def test_batch_fetched_from_the_same_network_is_not_said_to_be_from_another(net):
    link = f"{net.node.url}/statement/{net.batch}?network={net.node.genesis.network_id.hex()}"
    net.run(f"fetch {link} --out theirs --data-dir reader")
    code, text = net.run(
        f"audit {min(Path('theirs/images').iterdir())} --api {net.node.url} --data-dir reader"
    )
    assert code == 8
    assert "a batch that you fetched earlier" in text
    assert "another network" not in text


@pytest.mark.parametrize(
    "save, check",
    [
        ("audit BATCH --proof p.fcproof", "verify faces p.fcproof"),
        ("audit faces/a.png --proof p.fcproof", "verify faces/a.png p.fcproof"),
        ("audit other.png --proof p.fcproof", "verify other.png p.fcproof"),
        (f"role prove {LAB.public.hex()} submitter --out p.fcproof", "verify p.fcproof"),
    ],
    ids=["batch", "image", "absence", "role"],
)
def test_sound_proof_of_another_network_names_both_ids(net, save, check):
    saved, text = net.run(save.replace("BATCH", net.batch))
    assert saved in {0, 1}, text
    theirs, ours = net.node.genesis.network_id.hex(), "ab" * 32
    code, text = net.run(f"{check} --trust-network {ours}")
    text = " ".join(text.split())
    assert code == 2
    assert f"comes from network {theirs}, but you trust network {ours}" in text
    assert "ask the author to confirm their network's id, and repeat the command with --trust-network" in text

    signature = bytes.fromhex(net.get(f"blocks/{net.node.node.chain.tree.tip.height}")["seal"])
    proof = Path("p.fcproof").read_bytes()
    assert signature in proof
    Path("p.fcproof").write_bytes(proof.replace(signature, signature[::-1]))
    code, text = net.run(f"{check} --trust-network {ours}")
    assert code == 2
    assert "not valid" in text
    assert "ask the author" not in text


def test_withdrawn(net, expect):
    net.run(f"fetch {net.batch} --out fetched")
    net.json(f"retract faces/a.png --reason mistake {SIGN}")
    net.json(f"erase faces/b.png {SIGN}")
    net.run("audit faces/a.png --proof a.fcproof")
    Path("faces/metadata.csv").write_text("file_name,age\na.png,1\nb.png,2\nc.png,3\nd.png,4\n")
    commands = (
        "audit faces/a.png",
        "verify faces/a.png a.fcproof",
        "detect faces/a.png",
        "audit faces",
        "audit fetched",
        "detect faces",
    )
    expect("withdrawn", *commands)
    text = net.run("audit faces --verbose")[1]
    assert ("4 here" in text, "every registered image is here" in text, "3 of the 4" in text) == (
        True,
        True,
        False,
    )


def test_disputed(net, expect):
    net.decide("role revoke-stolen lab --suspect-since 1")
    expect("disputed", "audit faces/a.png", "detect faces/a.png", "audit faces", "detect faces")


def test_unvouched(net, expect):
    net.run("audit faces/a.png --proof a.fcproof")
    commands = ("audit faces/a.png", "verify faces/a.png a.fcproof", "detect faces/a.png", "audit faces")
    expect("unvouched", *(f"{command} --data-dir stranger" for command in commands))


def test_cannot_tell(net, expect):
    expect("cannot_tell", f"audit other.png --trust-network {'ab' * 32}")


def test_incomplete_and_failed(net, expect):
    net.run(f"fetch {net.batch} --out fetched")
    net.run("audit faces/a.png --proof a.fcproof")
    min(Path("fetched/images").iterdir()).unlink()
    expect("incomplete", "audit fetched", "verify fetched")
    shutil.copy("other.png", "fetched/images")
    expect("failed", "verify other.png a.fcproof", "audit fetched")


@pytest.mark.parametrize("command", ["audit faces/a.png", "audit faces", "detect faces/a.png"])
def test_verbose_takes_no_line_of_text_away(net, command):
    net.json(f"retract faces/a.png --reason mistake {SIGN}")
    brief, whole = (" ".join(net.run(line)[1].split()) for line in (command, f"{command} --verbose"))
    assert brief.partition(" author key")[0] in whole
    assert len(whole) > len(brief)


def test_verbose_shows_the_guarantee_that_the_model_states_without_a_privacy_report(net):
    stage = make_stage(
        StageType.TRAINING, dp_epsilon="9.87", dp_delta="1e-05", dp_unit="identity", dp_draws="per record"
    )
    net.register(LAB, 7, model=net.put(LAB, stage).id)
    rows = re.findall(r"^privacy +(.*)", net.run("audit 7.png --verbose")[1], re.MULTILINE)
    assert rows == [text for _, text in privacy_rows(stage, ())]
    assert rows[0].startswith("ε = 9.87, δ = 1e-05 per identity")
