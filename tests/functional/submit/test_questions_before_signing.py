"""At a terminal, `submit`, `produce`, `retract` and `erase` ask before a likely mistake. A script gets a warning."""

import io
import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.client import NodeClient
from support.chain import SUBMITTER
from support.commands import output
from support.folder_trees import image, read_tree, write_tree

FACES = {f"fake/{number}.png": image(number) for number in range(3)} | {"README.md": b"Faces"}
MIXED = FACES | {"real/0.png": image(5), "real/1.png": image(6), "logo.png": image(7)}
SIGNED = ("--key", "sam", "--wait", "1")
PLAIN = ("submit", "--batch", "ours", *SIGNED)
PUBLISH = (*PLAIN, "--publish-folder")


@pytest.fixture
def typed(image_node, tmp_path, monkeypatch, capsys):
    """Return a function that runs a command at a terminal, with an answer at hand, and returns what was printed."""
    monkeypatch.chdir(tmp_path)

    def command(*arguments, answer="", code=0):
        height, keyboard = len(image_node.node.chain.tree.active), io.StringIO(f"{answer}\n")
        keyboard.isatty = lambda: True
        with monkeypatch.context() as terminal:
            terminal.setattr(sys, "stdin", keyboard)
            terminal.setattr(sys.stderr, "isatty", lambda: True)
            found = run(list(arguments))
        text = "".join(reversed(capsys.readouterr()))
        assert found == code, text
        if code:
            assert (len(image_node.node.chain.tree.active), image_node.waiting()) == (height, [])
        return text

    return command


def meant(text):
    """Return the arguments of the first command that a text suggests."""
    return shlex.split(re.search(r"run `facechain (.*)`", text)[1])


def words(text):
    return " ".join(text.split())


def is_registered(capsys, path):
    code = run(["audit", path])
    capsys.readouterr()
    return code == 0


def test_unlike_groups_are_asked_about_and_the_suggestion_attaches_the_others(typed, capsys):
    write_tree("ours", MIXED)
    groups = "registered as AI-generated: fake/*.png (3), real/*.png (2), logo.png (1)"
    assert groups in typed(*PUBLISH, "--dry-run")
    assert meant(typed(*PLAIN, code=5))[-2:] == ["--batch", "ours/fake"]
    asked = typed(*PUBLISH, code=5)
    assert groups in words(asked)
    receipt = typed(*meant(asked))
    assert "registered as AI-generated: fake/*.png (3)\n" in receipt
    assert [is_registered(capsys, f"ours/{name}") for name in ("fake/0.png", "real/0.png")] == [True, False]
    output(capsys, "fetch", receipt.split()[-1], "--out", "theirs")
    assert read_tree("theirs") == MIXED


@pytest.mark.parametrize("options, answer", [((), "y"), (("--yes",), ""), (("--json",), "")])
def test_yes_goes_on_and_the_same_command_is_not_asked_again(typed, options, answer):
    write_tree("ours", MIXED)
    assert "unlike groups" in words(typed(*PUBLISH, *options, answer=answer))
    assert "unlike groups" not in words(typed(*PUBLISH))


def test_script_gets_a_warning_and_a_plain_set_none(typed, capsys):
    write_tree("ours", MIXED)
    assert "unlike groups" in output(capsys, *PUBLISH)["likely_mistakes"][0]
    write_tree("plain", {f"{name}/1.png": image(10 + number) for number, name in enumerate("abcde")})
    assert "warning" not in typed("submit", "--batch", "plain", "--publish-folder", *SIGNED)


def test_register_needs_a_published_folder_and_a_match(typed):
    write_tree("ours", MIXED)
    assert "--register needs --publish-folder" in typed(*PLAIN, "--register", "fake", code=3)
    assert "--register 'faces' matches no file" in typed(*PUBLISH, "--register", "faces", code=3)
    text = typed(*PUBLISH, "--register", "*.png", "--attach", "real", "--dry-run")
    assert "AI-generated: fake/*.png (3), logo.png (1)\n" in text


def test_version_that_forgets_title_terms_and_attachments_is_asked_about(typed, capsys):
    write_tree("ours", MIXED)
    first = output(capsys, *PUBLISH, "--register", "fake", "--title", "Our faces", "--terms", "CC BY 4.0")
    write_tree("ours", {"README.md": b"Corrected"})
    asked = typed(*PUBLISH, "--replaces", first["link"], code=5)
    assert all(
        text in words(asked) for text in ('"Our faces"', '"CC BY 4.0"', "real/*.png (2), logo.png (1)")
    )
    receipt = typed(*meant(asked))
    assert all(text in receipt for text in ("Our faces", "CC BY 4.0", "AI-generated: fake/*.png (3)\n"))


def test_question_names_the_smallest_of_many_groups_and_suggests_only_the_generated_one(typed):
    folders = [*(f"{top}/style/{name}" for top in ("x", "x/y", "x/y/z") for name in "abc"), "x/generation/a"]
    files = {f"{folder}/1.png": image(number) for number, folder in enumerate(folders)}
    write_tree("ours", files | {"logo.png": image(20)})
    asked = typed(*PUBLISH, code=5)
    assert all(f"{name} (1)" in words(asked) for name in (*files, "logo.png"))
    assert meant(asked)[-2:] == ["--register", "x/generation/a/1.png"]


def test_suggestion_registers_a_few_numbered_fakes_and_not_the_photographs_beside_them(typed):
    photographs = {f"000{number}.png": image(number) for number in range(4)}
    write_tree("ours", photographs | {"fake_1.png": image(5), "fake_2.png": image(6)})
    option, pattern = meant(typed(*PUBLISH, code=5))[-2:]
    assert option == "--register"
    assert pattern.startswith("fake_")


def test_suggestion_registers_the_faces_and_not_a_figure_about_their_generation(typed):
    faces = {f"images/{number}.png": image(number) for number in range(3)}
    write_tree("ours", faces | {"face_generation_steps.png": image(5)})
    assert meant(typed(*PUBLISH, code=5))[-2:] == ["--register", "images/*.png"]


@pytest.fixture
def producing(typed, capsys, monkeypatch):
    """Publish a version with a title and terms, and return a `produce` command that replaces it without them."""
    monkeypatch.setattr("facechain.gan.batch.produce.write_clustering", lambda *_: None)  # slow charts
    write_tree("ours", FACES)
    stated = ("--title", "Our faces", "--model", "painter", "--terms", "CC BY 4.0")
    link = output(capsys, *PLAIN, *stated)["link"]
    write_tree("more", {f"{number}.png": image(30 + number) for number in range(2)})
    source = ("--images", "more", "--model", "painter", "--cluster-by", "pixels")
    return ("produce", *source, "--out", "second", "--replaces", link)


def test_produce_asks_about_a_dropped_title_and_terms_before_it_makes_the_batch(typed, producing):
    asked = typed(*producing, *SIGNED, code=5)
    assert ('"Our faces"' in words(asked), '"CC BY 4.0"' in words(asked)) == (True, True)
    assert not list(Path().glob("*second*"))
    receipt = typed(*meant(asked))
    assert ("Our faces" in receipt, "CC BY 4.0" in receipt, "has none" in words(receipt)) == (
        True,
        True,
        False,
    )


@pytest.mark.parametrize("options, answer, questions", [((), "y", 1), (("--yes",), "", 0)])
def test_produce_goes_on_after_one_warning(typed, producing, options, answer, questions):
    text = words(typed(*producing, *SIGNED, *options, answer=answer))
    assert (text.count("has the title"), text.count("[y/N]")) == (1, questions)


def test_produced_folder_that_drops_the_title_is_asked_about_when_it_is_submitted(typed, producing, capsys):
    output(capsys, *producing, "--no-submit")
    submit = ("submit", "--batch", "second", *SIGNED)
    asked = typed(*submit, code=5)
    assert "has the title" in words(asked)
    receipt = output(capsys, *meant(asked))
    assert receipt["title"] == "Our faces"
    (warning,) = receipt["likely_mistakes"]
    assert "has the terms" in warning  # they cannot be added to a produced folder


@pytest.mark.parametrize("has_outbox", [True, False])
def test_changed_folder_without_replaces_is_asked_about(typed, capsys, data_dir, has_outbox):
    write_tree("ours", FACES)
    links = [output(capsys, *PUBLISH)["link"]]
    for text in (b"second", b"third"):
        if not has_outbox:
            shutil.rmtree(data_dir / "outbox")
        write_tree("ours", {"README.md": text})
        command = meant(typed(*PUBLISH, code=5))
        assert command[-2:] == ["--replaces", links[-1]]
        links.append(typed(*command).split()[-1])


def test_reused_folder_with_other_images_is_a_new_batch(typed):
    for number in range(2):
        write_tree("ours", {"1.png": image(number)})
        assert "warning" not in typed(*PLAIN)


def test_retract_and_erase_ask_before_other_batches_lose_images(typed, capsys):
    write_tree("ours", FACES)
    first = output(capsys, *PUBLISH)["link"]
    write_tree("ours", {"staff.csv": b"salaries"})
    second = output(capsys, *PUBLISH)["link"]
    assert "would lose 3 images" in words(typed("retract", first, "--reason", "first try", *SIGNED, code=5))
    asked = typed("erase", second, *SIGNED, code=5)
    assert "facechain retract" in asked
    assert "Erase them" not in typed(*meant(asked))
    output(capsys, "fetch", first, "--out", "theirs")
    assert read_tree("theirs") == FACES
    typed("erase", "ours/fake/0.png", *SIGNED, answer="yes")
    typed("erase", "ours/fake/1.png", *SIGNED, "--yes")
    typed("erase", second, *SIGNED, "--force")


@pytest.mark.parametrize("is_version", [True, False])
def test_erasing_attachments_names_the_versions_that_still_have_them(typed, capsys, is_version):
    write_tree("ours", FACES | {"staff.csv": b"salaries"})
    first = output(capsys, *PUBLISH)["link"]
    write_tree("ours", {"README.md": b"Corrected"})
    second = output(capsys, *PUBLISH, *(("--replaces", first) if is_version else ()))["link"]
    text = words(typed("erase", second, "--attachments", *SIGNED))
    assert "still has staff.csv." in text
    assert meant(text) == ["erase", first, "--attachments", "--key", "KEY"]
    assert "warning" not in typed(*meant(text.replace("KEY", "sam")), "--wait", "1")


def test_python_client_gets_the_warning_and_can_choose(typed):
    folder = write_tree("ours", MIXED)
    with NodeClient() as node:
        assert "unlike groups" in node.dry_run(folder, publish_folder=True).likely_mistakes[0]
        receipt = node.submit(folder, key=SUBMITTER, publish_folder=True, register=["fake"])
    assert (receipt.registered, receipt.likely_mistakes) == ((("fake/*.png", 3),), ())


def test_name_that_also_matches_photographs_further_down_is_asked_about(typed):
    write_tree("ours", {"faces/0.png": image(0), "real/faces/0.png": image(1), "logo.png": image(2)})
    asked = typed(*PUBLISH, "--register", "faces", code=5)
    assert "matches at any depth" in words(asked)
    assert "AI-generated: faces/0.png (1)\n" in typed(*meant(asked))


def test_receipt_of_a_plain_batch_states_the_claim(typed):
    write_tree("ours", FACES)
    assert "registered as AI-generated: fake/*.png (3)\n" in typed(*PLAIN)
