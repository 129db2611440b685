"""`fetch --only` takes a part of a published folder, and later runs add to it."""

import subprocess
from pathlib import Path
from urllib.request import urlopen

import pytest

from facechain.cli.main import run
from support.commands import failure, output
from support.folder_trees import image, read_tree, write_tree, zipped

FACES = {"ann/1.png": image(1), "ann/2.png": image(2), "bob/1.png": image(3)}
SET = FACES | {f"ann/{number}.txt": b"%d" % number for number in range(8)} | {"tables/ages.csv": b"ann,30\n"}


@pytest.fixture
def publish(image_node, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_tree("ours", SET)
    return lambda *options: output(
        capsys, "submit", "--batch", "ours", "--key", "sam", "--wait", "1", *options
    )["link"]


def test_parts_add_up_to_the_whole_and_each_verifies_as_a_subset(publish, capsys):
    fetch, expected = ("fetch", publish("--publish-folder"), "--out", "theirs"), set()
    for options, added in (
        (("--only", "*.csv"), {"tables/ages.csv"}),
        (("--only", "bob/", "--only", "ann/0.txt"), {"bob/1.png", "ann/0.txt"}),
        (("--only", "*.png", "--count", "1"), {"ann/1.png"}),
    ):
        assert run([*fetch, *options]) == 0
        assert "--subset" in capsys.readouterr().out
        assert read_tree("theirs").keys() == (expected := expected | added)
        assert (run(["verify", "theirs", "--subset"]), run(["verify", "theirs"])) == (0, 1)
        subprocess.run(["sha256sum", "--quiet", "-c", "facechain.sha256"], cwd="theirs", check=True)
    assert run(list(fetch)) == run(["verify", "theirs"]) == 0
    assert read_tree("theirs") == SET


def test_sample_says_how_to_leave_the_attachments_out(publish, capsys):
    assert run(["fetch", publish("--publish-folder"), "--count", "1"]) == 0
    assert "add --only" in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("options, cause", [(("--publish-folder",), "ann, bob"), ((), "use --count")])
def test_pattern_that_can_match_nothing_is_refused_before_a_folder_is_made(publish, capsys, options, cause):
    code, text = failure(capsys, "fetch", publish(*options), "--only", "masks", "--out", "theirs")
    assert (code, cause in text, Path("theirs").exists()) == (3, True, False)


def page_of(link):
    with urlopen(link) as answer:
        return answer.read().decode()


def test_page_shows_the_top_folder_first_and_the_other_files_in_groups(publish):
    write_tree("ours", {"terms.md": b"Ask us", "README.md": b"# Our *faces*"})
    page = page_of(publish("--publish-folder", "--terms", "Ask us"))
    texts = ("<h3>Our <em>faces</em></h3>", ">terms.md</a>", ">tables/ages.csv</a>", "ann/*.txt", "8 files")
    places = [page.index(text) for text in texts]
    assert places == sorted(places)
    assert ("facechain fetch" in page, "howpublished" in page, "generator unnamed" in page) == (
        True,
        True,
        False,
    )


@pytest.mark.parametrize(
    "shards", [{}, {"shard-0.zip": zipped({"9.png": image(9)})}], ids=["loose", "shards"]
)
def test_page_of_a_set_that_is_hosted_elsewhere_offers_to_fetch_only_its_list(publish, shards):
    write_tree("ours", shards)
    page = page_of(publish("--publish-folder", "--no-objects"))
    assert [text in page for text in ("hosts them elsewhere", "/faces/user-17")] == [True, False]
    assert page.count("facechain fetch") == page.count("This command adds the signed file list")
    assert all(name in page for name in shards)
