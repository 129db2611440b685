"""The README and the tutorials work as they are written, in a real shell, and print what they show."""

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from huggingface_hub import try_to_load_from_cache
from PIL import Image

from facechain.media.faces.detection import yunet
from support.manual import (
    OWN_HOST,
    ROOT,
    Step,
    Terminal,
    find,
    is_shown_in_full,
    shell_steps_of,
    steps_of,
    terminal,
)
from support.photographs import YUNET
from support.programs import needs_program
from support.warm_start import warm_host

PHOTOS = os.environ.get("FACECHAIN_TEST_PHOTOS", "")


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
    steps = [Step("ip link set lo up\n"), *steps_of("first-network")]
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
        follow_and_examine(reader, steps_of("mark"), tmp_path)


def test_produce(tmp_path: Path) -> None:
    with terminal(tmp_path, is_warm=True) as reader:
        follow_and_examine(reader, shell_steps_of("producer"), tmp_path)


@pytest.mark.skipif(
    not (PHOTOS and YUNET), reason="FACECHAIN_TEST_PHOTOS and FACECHAIN_TEST_YUNET are not both set"
)
@pytest.mark.timeout(3600)
def test_produce_from_own_photographs(tmp_path: Path) -> None:
    provide_detector(tmp_path / "hub")
    with terminal(tmp_path) as reader:
        reader.follow(Step(f"ln -s '{Path(PHOTOS).resolve()}' photos\n"))
        start_network = shell_steps_of("producer")[:2]
        for step in (*start_network, *shell_steps_of("training-privacy")):
            reader.follow(step)


def test_anonymize(tmp_path: Path) -> None:
    """The reader's photograph is a generated face. Without the detector, `anonymize` gets `--aligned`."""
    has_detector = provide_detector(tmp_path / "hub")
    with terminal(tmp_path, is_warm=True) as reader:
        reader.follow(Step("facechain generate --count 1 --first 5 --seed tutorial --out faces\n"))
        (tmp_path / "photos").mkdir()
        with Image.open(tmp_path / "faces/00000005.png") as face:
            face.resize((96, 96)).save(tmp_path / "photos/party.jpg")
        for step in shell_steps_of("anonymize"):
            if not has_detector:
                step.commands = step.commands.replace("facechain anonymize", "facechain anonymize --aligned")
            reader.follow(step)
    assert (tmp_path / "public/contact-sheet.html").exists()


def test_readme(tmp_path: Path) -> None:
    steps = [replace(step, marks_every_cut=True) for step in steps_of("README", ROOT)]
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


def test_a_cut_that_is_not_marked_is_noticed() -> None:
    output = "PUBLISHED: 4 images\nwarning: no seed was\n  registered\nlink http://node/1\n"
    assert is_shown_in_full("PUBLISHED: 4 images\n…\nlink …\n", output)
    assert is_shown_in_full("PUBLISHED: 4 images\nwarning: …\nlink …\n", output)
    assert not is_shown_in_full("PUBLISHED: 4 images\nlink …\n", output)
    assert not is_shown_in_full("PUBLISHED: 4 images\nwarning: …\n", output)
    assert not is_shown_in_full("link …\n", output)
    assert not is_shown_in_full("", output)
