"""The README and the guides' walk-throughs work as they are written, in a real shell, and print what they show."""

import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from huggingface_hub import try_to_load_from_cache
from PIL import Image

from facechain.media.faces.detection import yunet
from support.manual import DOCS, OWN_HOST, ROOT, Step, Terminal, find, shell_steps_of, steps_of, terminal
from support.photographs import YUNET
from support.programs import needs_program
from support.warm_start import warm_host

TEST_NETWORK = (
    Step("facechain testnet up --nodes 1 --mine --keep\n"),
    Step("export FACECHAIN_API=… FACECHAIN_DATA_DIR=…\n"),
)
TRAINING_SECTION = "From photographs to a published set"
TINY_SIZES = {
    "train": "--images 16 --set matching_side=32",
    "privacy-report": "--generated 8 --no-verifier",
    "produce": "--count 4",
}
"""Options that make the training guide's commands quick."""


def provide_detector(cache: Path) -> bool:
    """Put YuNet where the command would download it to, if this machine has the file."""
    file = YUNET or try_to_load_from_cache(yunet.REPOSITORY, yunet.FILE)
    if not isinstance(file, str):
        return False
    repository, commit = cache / f"models--{yunet.REPOSITORY.replace('/', '--')}", "0" * 40
    (repository / "snapshots" / commit).mkdir(parents=True)
    shutil.copy(file, repository / "snapshots" / commit / yunet.FILE)
    (repository / "refs").mkdir()
    (repository / "refs/main").write_text(commit)
    return True


def follow_and_examine(reader: Terminal, steps: list[Step], home: Path) -> None:
    """Follow a page that uses a test network. Before the page stops it, `doctor` must be content everywhere."""
    end = next((place for place, step in enumerate(steps) if "testnet down" in step.commands), len(steps))
    for step in steps[:end]:
        reader.follow(step)
    reader.follow(next(step for step in steps if step.commands.startswith("export FACECHAIN_API=")))
    assert reader.warnings(home) == {}
    for step in steps[end:]:
        reader.follow(step)


def checkpoint_finding(reader: Terminal) -> dict[str, str]:
    findings = json.loads(reader.follow(Step("facechain doctor --data-dir alice --json\n")))
    return next(finding for finding in findings if finding["name"] == "checkpoint")


@pytest.mark.netns
def test_network(tmp_path: Path) -> None:
    """Besides the page's steps: a reader who leaves out the checkpoint is told what is missing."""
    steps = [Step("ip link set lo up\n"), *steps_of("network-by-hand")]
    (checkpoint,) = (place for place, step in enumerate(steps) if "checkpoint create" in step.commands)
    save_proof, verify = (
        next(step.commands for step in steps if step.commands.startswith(f"facechain {command}"))
        for command in ("audit", "verify")
    )
    with terminal(tmp_path, *OWN_HOST, *warm_host()) as reader:
        for step in steps[:checkpoint]:
            reader.follow(step)
        assert "checkpoint create" in reader.follow(Step(save_proof))
        reader.follow(Step(f"{verify}rm -r image.fcproof carol\n", exit_code=8))
        assert "checkpoint witness" in checkpoint_finding(reader)["cure"]
        reader.follow(steps[checkpoint])
        assert checkpoint_finding(reader)["state"] == "good"
        assert reader.warnings(tmp_path) == {}
        for step in steps[checkpoint + 1 :]:
            assert "checkpoint create" not in reader.follow(step)
        assert reader.warnings(tmp_path) == {}


@needs_program("curl")
def test_mark(tmp_path: Path) -> None:
    with terminal(tmp_path, is_warm=True) as reader:
        follow_and_examine(reader, steps_of("marks", section="Mark and check your first images"), tmp_path)


def test_produce_and_audit(tmp_path: Path) -> None:
    steps = [*TEST_NETWORK, *shell_steps_of("producer", "Register your first batch")]
    for section in ("Audit", "Regenerate an image", "Edited copies"):
        steps += shell_steps_of("check", section)
    with terminal(tmp_path, is_warm=True) as reader:
        follow_and_examine(reader, steps, tmp_path)


def test_produce_select_and_correct(tmp_path: Path) -> None:
    section = "Pick the faces before you publish"
    text = (DOCS / "producer.md").read_text("utf-8").split(f"## {section}")[1].partition("\n## ")[0]
    assert len(text.split()) < 200
    with terminal(tmp_path, is_warm=True) as reader:
        for step in (*TEST_NETWORK, *shell_steps_of("producer", section)):
            reader.follow(step)
        second = re.findall(r"^link\s+(\S+)$", reader.printed, re.MULTILINE)[-1]
        reader.follow(Step(f"facechain fetch '{second}' --out got\n"))
        reader.follow(Step("facechain audit got --regenerate\n", shown="VERIFIED…"))
        reader.follow(Step("facechain audit first/images/00000007.png\n", shown="WITHDRAWN…", exit_code=7))


def follow_training_guide(reader: Terminal, steps: list[Step]) -> None:
    """Follow the steps with quick blocks, and give the colleague a data directory of their own."""
    reader.follow(Step("ip link set lo up\n"))
    reader.type("export FACECHAIN_NETWORK_INIT_PRESET=test FACECHAIN_PASSPHRASE=sesame")
    for step in steps:
        if step.commands.startswith("facechain fetch"):
            reader.type("export FACECHAIN_DATA_DIR=~/colleague")
        reader.follow(step)


def at_tiny_size(step: Step) -> Step:
    options = TINY_SIZES.get(step.commands.split()[1], "")
    return replace(step, commands=f"{step.commands.rstrip()} {options}\n")


def test_training_guide_crops_photographs(tmp_path: Path) -> None:
    """The reader's photographs are portraits with a border."""
    if not provide_detector(tmp_path / "hub"):
        pytest.skip("FACECHAIN_TEST_YUNET does not name YuNet's file")
    crop = shell_steps_of("training", TRAINING_SECTION)[0]
    with terminal(tmp_path, is_warm=True) as reader:
        reader.follow(Step("facechain generate --variety studio --count 4 --border --seed a --out photos\n"))
        printed = reader.follow(crop)
    assert re.search(r"^crops +[1-4]$", printed, re.MULTILINE), printed
    assert (tmp_path / "faces/contact-sheet.html").exists()


@pytest.mark.netns
def test_training_guide_publishes_a_set(tmp_path: Path) -> None:
    """Generated faces take the place of the crops."""
    crop, *steps = shell_steps_of("training", TRAINING_SECTION)
    assert crop.commands == "facechain crop photos --out faces\n"
    faces = Step("facechain generate --generator celeba-32 --count 240 --size 64 --seed lab --out faces\n")
    with terminal(tmp_path, *OWN_HOST) as reader:
        follow_training_guide(reader, [faces, *map(at_tiny_size, steps)])
    assert len(list(tmp_path.glob("theirs/images/*.png"))) == 4
    trained, fetched = (tmp_path / folder / "generator.safetensors" for folder in ("run", "theirs"))
    assert fetched.read_bytes() == trained.read_bytes()


def test_anonymize(tmp_path: Path) -> None:
    """The reader's photograph is a generated face. Without the detector, `anonymize` gets `--aligned`."""
    has_detector = provide_detector(tmp_path / "hub")
    with terminal(tmp_path, is_warm=True) as reader:
        reader.follow(
            Step("facechain generate --generator celeba-32 --count 1 --first 5 --seed tutorial --out faces\n")
        )
        (tmp_path / "photos").mkdir()
        with Image.open(tmp_path / "faces/00000005.png") as face:
            face.resize((96, 96)).save(tmp_path / "photos/party.jpg")
        for step in shell_steps_of("anonymize"):
            if not has_detector:
                step.commands = step.commands.replace("facechain anonymize", "facechain anonymize --aligned")
            reader.follow(step)
    assert (tmp_path / "public/contact-sheet.html").exists()


def test_readme(tmp_path: Path) -> None:
    pytest.importorskip("onnxruntime")
    steps = steps_of("README", ROOT)
    (join,) = (step for step in steps if step.keeps_running)
    join.shown = "… connected to 127.0.0.1:…"
    (program,) = (step for step in steps if step.is_python)
    program.shown = "verified"
    with terminal(tmp_path) as reader:
        follow_and_examine(reader, steps, tmp_path)
    assert len(list(tmp_path.glob("test-people/images/*.png"))) == 24
    assert not (tmp_path / "data/facechain-testnet").exists()


def test_a_line_that_was_not_printed_is_noticed() -> None:
    output = "height   15, as far as\nthe network\npeers    1\n"
    assert find("height …, as far as the network\npeers 1\n", output)
    assert not find("peers 2\n", output)
    assert not find("height 1\n", output)
    assert not find("peers 1\nheight …\n", output)
