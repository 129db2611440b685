"""At a terminal, `submit`, `produce`, `retract` and `erase` ask before a likely mistake. A script needs --yes."""

import re
import shlex
import shutil
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from support.chain import SUBMITTER
from support.commands import failure, output
from support.folder_trees import image, read_tree, write_tree

FACES = {f"fake/{number}.png": image(number) for number in range(3)} | {"README.md": b"Faces"}
MIXED = FACES | {"real/0.png": image(5), "real/1.png": image(6), "logo.png": image(7)}
SIGNED = ("--key", "sam", "--wait", "1")
PLAIN = ("submit", "--batch", "ours", *SIGNED)
PUBLISH = (*PLAIN, "--publish-folder")


def meant(text):
    """Return the arguments of the first command that a text suggests."""
    return shlex.split(re.search(r"run\s+`facechain (.*)`", text)[1])


def words(text):
    return " ".join(text.split())


def is_registered(capsys, path):
    code = run(["audit", path])
    capsys.readouterr()
    return code == 0


def test_unlike_groups_are_asked_about_and_a_suggested_group_is_asked_about_too(typed, capsys):
    write_tree("ours", MIXED)
    groups = "registered as AI-generated: fake/*.png (3), real/*.png (2), logo.png (1)"
    assert groups in typed(*PUBLISH, "--dry-run")
    assert "`facechain" not in typed(*PLAIN, code=5)
    asked = typed(*PUBLISH, code=5)
    assert groups in words(asked)
    assert "if only fake/*.png is AI-generated, run" in words(asked)
    assert "--ask '--attach=real/*.png' --attach=logo.png`" in asked
    receipt = typed(*PUBLISH, "--register", "fake")
    assert "registered as AI-generated: fake/*.png (3)\n" in receipt
    assert [is_registered(capsys, f"ours/{name}") for name in ("fake/0.png", "real/0.png")] == [True, False]
    output(capsys, "fetch", receipt.split()[-1], "--out", "theirs")
    assert read_tree("theirs") == MIXED


@pytest.mark.parametrize("options, answer", [((), "y"), (("--yes",), "")])
def test_yes_goes_on_and_the_same_command_is_not_asked_again(typed, options, answer):
    write_tree("ours", MIXED)
    assert "dissimilar groups" in words(typed(*PUBLISH, *options, answer=answer))
    assert "dissimilar groups" not in words(typed(*PUBLISH))


def test_script_needs_a_yes_and_a_plain_set_none(typed, capsys):
    write_tree("ours", MIXED)
    assert run([*PUBLISH, "--json"]) == 5
    assert "dissimilar groups" in output(capsys, *PUBLISH, "--yes")["likely_mistakes"][0]
    write_tree("plain", {f"{name}/1.png": image(10 + number) for number, name in enumerate("abcde")})
    assert "warning" not in typed("submit", "--batch", "plain", "--publish-folder", *SIGNED)


def test_gps_position_in_a_sidecar_is_refused_or_published_unchanged(typed):
    sidecar = '<rdf:Description exif:GPSLatitude="52,31.2N"/>'.encode("utf-16")
    write_tree(
        Path("ours"), FACES | {"fake/1.png.XMP": sidecar, "fake/2.xmp": b'<rdf:Description xmp:Rating="3"/>'}
    )
    question = words(typed(*PUBLISH, code=5))
    assert "positions (ours/fake/1.png.XMP)" in question
    typed(*PUBLISH, "--disclose", "metadata")
    assert Path("ours/fake/1.png.XMP").read_bytes() == sidecar


@pytest.mark.parametrize(
    "options, headline, files",
    [
        ((), "WOULD PUBLISH", "public"),
        (("--no-objects",), "WOULD REGISTER", "not uploaded"),
        (("--unpublished",), "WOULD REGISTER", "unpublished"),
        (("--private",), "WOULD REGISTER", "private"),
        (("--encrypt",), "WOULD REGISTER", "encrypted"),
    ],
)
def test_dry_run_says_what_would_be_published_by_whom_and_how(typed, capsys, options, headline, files):
    write_tree("ours", {f"{number}.png": image(number) for number in range(2)})
    assert run([*PLAIN, "--dry-run", "--title", "Two", "--terms", "CC0", "--model", "sdxl", *options]) == 0
    first, *rest = capsys.readouterr().out.splitlines()
    rows = dict(line.split(maxsplit=1) for line in rest)
    assert first == f"{headline}: 2 images"
    assert list(rows) == ["title", "author", "terms", "model", "files", "claim"]
    assert (rows["title"], rows["terms"], rows["model"]) == ("Two", "CC0", "sdxl")
    assert SUBMITTER.public.hex() in rows["author"]
    assert rows["files"].startswith(files)


def test_register_needs_a_published_folder_and_a_match(typed):
    write_tree("ours", MIXED)
    assert "--register requires --publish-folder" in typed(*PLAIN, "--register", "fake", code=3)
    assert "--register 'faces' does not match" in typed(*PUBLISH, "--register", "faces", code=3)
    text = typed(*PUBLISH, "--register", "*.png", "--attach", "real", "--dry-run")
    assert "AI-generated: fake/*.png (3), logo.png (1)\n" in text


def test_version_that_registers_former_attachments_is_asked_about(typed, capsys):
    write_tree("ours", MIXED)
    first = output(capsys, *PUBLISH, "--register", "fake")
    asked = typed(*PUBLISH, "--register", "*.png", "--replaces", first["link"], code=5)
    assert "real/*.png (2), logo.png (1)" in words(asked)
    assert "AI-generated: fake/*.png (3)\n" in typed(*meant(asked), answer="y")


def test_question_names_the_smallest_of_many_groups(typed):
    folders = [*(f"{top}/style/{name}" for top in ("x", "x/y", "x/y/z") for name in "abc"), "x/generation/a"]
    files = {f"{folder}/1.png": image(number) for number, folder in enumerate(folders)}
    write_tree("ours", files | {"logo.png": image(20)})
    asked = typed(*PUBLISH, code=5)
    assert all(f"{name} (1)" in words(asked) for name in (*files, "logo.png"))


def test_ask_names_every_folder_and_needs_a_yes(typed, capsys):
    named = ["CelebA", "ProGAN", "StyleGAN2", "StyleGAN3"]
    files = {
        f"{folder}/1.png": image(number)
        for number, folder in enumerate([*named, *(f"x/id_{n}" for n in range(5))])
    }
    write_tree("ours", files | {f"notes/{name}.csv": b"a" for name in "abcdefgh"})
    chosen = (*PUBLISH, "--register", "*.png", "--ask")
    rows = [
        *(f"registered {name}/1.png (1)" for name in named),
        "registered x/id_*/1.png (5)",
        "attached notes/h.csv (1)",
    ]
    assert run(list(chosen)) == 5
    texts = [
        capsys.readouterr().err,
        typed(*chosen, "--json", code=5, is_piped=True),
        typed(*chosen, "--dry-run"),
    ]
    assert "registered x/id_4/1.png attached notes/a.csv" in words(typed(*chosen, "--dry-run", "--verbose"))
    assert run([*chosen, "--yes"]) == 0
    for text in (*texts, capsys.readouterr().err):
        assert [row for row in rows if row not in words(text)] == []


def test_command_with_piped_output_is_asked(typed):
    write_tree("ours", MIXED)
    assert "dissimilar groups" in words(typed(*PUBLISH, is_piped=True, code=5))


@pytest.mark.parametrize(
    "option, has_outbox",
    [("--encrypt", True), ("--no-objects", True), ("--private", False), ("--unpublished", False)],
)
def test_more_public_version_is_refused_even_with_a_yes(typed, capsys, data_dir, option, has_outbox):
    write_tree("ours", FACES)
    version = (*PLAIN, "--replaces", output(capsys, *PLAIN, option)["batches"][0])
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    shutil.rmtree("ours")
    write_tree("ours", {"fake/9.png": image(9)})
    for _ in range(2):  # also after the same version was signed with the option
        assert meant(typed(*version, "--yes", code=5))[-1] == option
        assert "more public" not in words(typed(*version, option))
    assert "PUBLISHED" in typed(*version, "--disclose", "withheld")


def test_masks_among_the_faces_of_a_shard_are_withdrawn_by_a_pattern(typed, capsys):
    files = {f"{n}.{kind}.png": image(10 * k + n) for n in range(5) for k, kind in enumerate(("face", "seg"))}
    shutil.make_archive("ours/00000", "tar", write_tree("loose", files))
    first = output(capsys, *PUBLISH, "--no-objects", "--yes")["link"]
    command = meant(typed(*PUBLISH, "--no-objects", "--attach", "*.seg.png", "--replaces", first))
    assert command[1] == "ours/00000.tar/*.seg.png"
    typed(*command, "--wait", "1")
    assert [is_registered(capsys, f"loose/4.{kind}.png") for kind in ("face", "seg")] == [True, False]


def test_generated_portraits_are_said_not_to_be_provable(typed, capsys):
    output(capsys, "generate", "--generator", "portraits", "--count", "1", "--out", "ours")
    assert "make them with `facechain produce`" in words(typed(*PLAIN))


@pytest.mark.parametrize("form", ["tar", "zip"])
def test_claim_in_a_shard_is_named_and_the_printed_command_ends_it(typed, capsys, form):
    shutil.make_archive("ours/data/00000", form, write_tree("loose", MIXED))
    hosted = (*PUBLISH, "--no-objects")
    first = output(capsys, *hosted, "--register", "*.png")["link"]
    text = typed(*hosted, "--register", "fake", "--replaces", first, "--ask", answer="y")
    assert f"attached data/00000.{form}/real/1.png" in words(text)
    typed(*meant(text), "--wait", "1")
    assert [is_registered(capsys, f"loose/{name}.png") for name in ("fake/0", "real/1", "logo")] == [
        True,
        False,
        False,
    ]
    again = typed(*hosted, "--register", "*.png", "--replaces", text.split()[-1], code=5)
    assert "the earlier version attached these images" in words(again)


def test_repacked_shard_warns_of_a_formerly_attached_folder_but_not_of_more_faces(typed, capsys):
    files = {"sdxl/0.png": image(0), "sdxl/1.png": image(1), "FairFace/0.png": image(2)}
    shutil.make_archive("ours/a", "tar", write_tree("loose", files))
    hosted = (*PUBLISH, "--no-objects")
    first = output(capsys, *hosted, "--register", "sdxl")["link"]
    shutil.rmtree("ours")
    shutil.make_archive("ours/b", "zip", write_tree("loose", {"sdxl/2.png": image(3)}))
    text = words(typed(*hosted, "--replaces", first, code=5))
    assert "in its shards, but this one registers them as AI-generated: b.zip/FairFace/0.png (1)" in text
    assert "may have attached" not in words(typed(*hosted, "--register", "sdxl", "--replaces", first))


@pytest.mark.parametrize("has_outbox", [True, False])
def test_changed_folder_without_replaces_gets_a_note_with_the_newest_link(
    typed, capsys, data_dir, has_outbox
):
    write_tree("ours", FACES)
    link = output(capsys, *PUBLISH)["link"]
    for text in (b"second", b"third"):
        if not has_outbox:
            shutil.rmtree(data_dir / "outbox")
        write_tree("ours", {"README.md": text})
        assert link in output(capsys, *PUBLISH, "--dry-run")["likely_mistakes"][0]
        link = output(capsys, *PUBLISH, "--replaces", link)["link"]
    write_tree("ours", {"README.md": b"fourth"})
    assert "published before" in output(capsys, *PUBLISH)["likely_mistakes"][0]


def test_reused_folder_with_other_images_is_a_new_batch(typed):
    for number in range(2):
        write_tree("ours", {"1.png": image(number)})
        assert "warning" not in typed(*PLAIN)


def test_shared_batch_is_refused_and_a_shared_image_is_asked_about(typed, capsys):
    write_tree("ours", FACES)
    first = output(capsys, *PUBLISH)["link"]
    write_tree("ours", {"staff.csv": b"salaries"})
    second = output(capsys, *PUBLISH)["link"]
    assert "would lose 3 images" in words(typed("retract", first, "--reason", "first try", *SIGNED, code=5))
    asked = typed("erase", second, *SIGNED, code=5)
    assert "facechain retract" in asked
    assert "nothing is left to erase" in typed(*meant(asked), code=5)
    typed(*meant(asked.partition("attachments, ")[2]))
    output(capsys, "fetch", first, "--out", "theirs")
    assert read_tree("theirs") == FACES
    typed("erase", "ours/fake/0.png", *SIGNED, answer="yes")
    typed("erase", "ours/fake/1.png", *SIGNED, "--yes")
    typed("erase", second, *SIGNED, "--force")


@pytest.mark.parametrize("is_version", [True, False])
def test_erasing_attachments_names_the_versions_that_still_have_them(typed, capsys, is_version):
    write_tree("ours", FACES | {"staff.csv": b"salaries"})
    first = output(capsys, *PUBLISH)["link"]
    write_tree("ours", {"README.md": b"Corrected", "staff.csv": b"more salaries"})
    second = output(capsys, *PUBLISH, *(("--replaces", first) if is_version else ()))["link"]
    text = words(typed("erase", second, "--attachments", *SIGNED))
    assert "still include README.md, staff.csv." in text
    assert meant(text) == ["erase", first, "--attachments", "--key", "KEY"]
    assert "warning" not in typed(*meant(text.replace("KEY", "sam")), "--wait", "1")


def test_erasing_old_attachments_suggests_no_command_for_the_newest_version(typed, capsys):
    write_tree("ours", FACES | {"staff.csv": b"salaries"})
    first = output(capsys, *PUBLISH)["link"]
    write_tree("ours", {"staff.csv": b"names"})
    output(capsys, *PUBLISH, "--replaces", first)
    text = words(typed("erase", first, "--attachments", *SIGNED))
    assert "staff.csv. It is the newest version" in text
    assert "facechain erase" not in text


def test_python_client_is_refused_and_can_choose(typed):
    folder = write_tree("ours", MIXED)
    with NodeClient() as node:
        assert "dissimilar groups" in node.dry_run(folder, publish_folder=True).likely_mistakes[0]
        with pytest.raises(RefusedError, match="yes=True"):
            node.submit(folder, key=SUBMITTER, publish_folder=True)
        receipt = node.submit(folder, key=SUBMITTER, publish_folder=True, register=["fake"])
    assert (receipt.registered, receipt.likely_mistakes) == ((("fake/*.png", 3),), ())


def test_name_that_also_matches_photographs_further_down_is_asked_about(typed):
    write_tree("ours", {"faces/0.png": image(0), "real/faces/0.png": image(1), "logo.png": image(2)})
    asked = typed(*PUBLISH, "--register", "faces", code=5)
    assert "matches at any depth" in words(asked)
    assert "AI-generated: faces/0.png (1)\n" in typed(*PUBLISH, "--register", "faces", "--attach", "real")


def test_receipt_of_a_plain_batch_states_the_claim(typed):
    write_tree("ours", FACES)
    assert "registered as AI-generated: fake/*.png (3)\n" in typed(*PLAIN)


@pytest.mark.parametrize(
    "command, word", [(("retract", "--reason", "wrong"), "WITHDRAWN"), (("erase",), "ERASED")]
)
def test_removal_without_a_key_shows_the_usual_one_and_asks(typed, capsys, data_dir, command, word):
    write_tree("ours", FACES)
    output(capsys, *PLAIN)
    for file in (data_dir / "keys").iterdir():
        if file.stem != "sam":
            file.unlink()
    arguments = (*command, "ours/fake/0.png", "--wait", "1")
    assert failure(capsys, *arguments)[0] == 3, "a script must name the key"
    asked = words(typed(*arguments, code=5))
    assert f"signing with the key sam ({SUBMITTER.public.hex()})" in asked
    assert ("never publish their pixels again" in asked) == (word == "ERASED")
    assert f"{word}: ours/fake/0.png\n" in typed(*arguments, answer="y")


def test_pixels_of_an_erased_file_are_refused(typed, capsys):
    write_tree("ours", FACES)
    output(capsys, "erase", output(capsys, *PLAIN)["link"], *SIGNED)
    Path("again").mkdir()
    with Image.open("ours/fake/0.png") as face:
        face.save("again/0.png", compress_level=0)
    assert "never publish those pixels again" in words(typed("submit", "--batch", "again", *SIGNED, code=5))


def test_folder_without_the_option_gets_the_right_command(typed):
    write_tree("ours", FACES)
    advised = meant(typed("submit", "ours", "--title", "ours", *SIGNED, code=3))
    assert advised == ["submit", "--title", "ours", *SIGNED, "--batch", "ours"]
    assert "PUBLISHED: 3 images" in typed(*advised)
    assert "one folder or zip archive" in words(typed("submit", "--batch", "a.png", "b.png", code=3))


def test_files_that_were_kept_off_the_node_need_a_yes_from_any_path(
    image_node, capsys, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    write_tree("ours", {"0.png": image(0)})
    output(capsys, *PLAIN, "--no-objects")
    with NodeClient() as node:
        with pytest.raises(RefusedError, match="kept off the node"):
            node.submit([image(0), image(1)], key=SUBMITTER)
        node.submit([image(2)], key=SUBMITTER)
        node.submit([image(0), image(1)], key=SUBMITTER, yes=True)
