"""`--title`, the closing output of `submit` and `produce`, and the ids that they print."""

import json
import shutil
import sys
from pathlib import Path
from urllib.request import urlopen

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import NodeClient, UsageError
from facechain.media.dataset.title import safe_title
from support.chain import SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output
from support.submitting import images, submit

PRODUCE = ("produce", "--count", "2", "--cluster-by", "pixels", "--out", "out", "--key", "sam")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch, image_node):
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)


@pytest.fixture
def two_parts():
    folder = images(Path("faces"), 2)
    Image.new("RGB", (48, 48), (9, 8, 7)).save(folder / "larger.png")
    return folder


def get(node, path):
    with urlopen(f"{node.url}/v1/{path}") as answer:
        return json.load(answer)


def titled_stages(node):
    stages = [get(node, f"statements/{stage['id']}")["payload"] for stage in get(node, "stages")["stages"]]
    return [stage["details"]["title"] for stage in stages if "title" in (stage or {}).get("details", ())]


@pytest.mark.parametrize("privacy", [(), ("--private",), ("--unpublished",), ("--encrypt",)])
def test_all_parts_name_a_title_stage_that_no_other_batch_has(two_parts, image_node, capsys, privacy):
    options = ("--title", " Test  people", "--model", "m", *privacy)
    first = output(capsys, *submit(two_parts, *options))
    second = output(capsys, *submit(images(Path("more"), start=7), *options))
    headers = [
        get(image_node, f"statements/{part}")["batch"] for part in first["batches"] + second["batches"]
    ]
    assert headers[0]["clustering"] == headers[1]["clustering"] != headers[2]["clustering"]
    assert headers[0]["model"] == headers[2]["model"]
    assert titled_stages(image_node) == ["Test people"] * 2
    assert run(submit(two_parts, "--model", "m", "--verbose", *privacy)) == 0
    printed = capsys.readouterr().out
    assert ("facechain fetch" in printed) is (not privacy)
    assert all(text in printed for text in ("Test people", SUBMITTER.public.hex()[:12], first["link"]))


@pytest.mark.parametrize("has_outbox", [True, False])
@pytest.mark.parametrize("first", [(), ("--title", "First")])
def test_second_title_is_refused_and_not_published(
    two_parts, image_node, capsys, data_dir, *, first, has_outbox
):
    receipt = output(capsys, *submit(two_parts, *first, "--wait", "1"))
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    assert "cannot be changed" in failure(capsys, *submit(two_parts, "--title", "Second"))[1]
    assert output(capsys, "submit", "--resume")["receipts"] == []
    assert titled_stages(image_node) == list(first[1:])
    assert output(capsys, *submit(two_parts, *first))["link"] == receipt["link"]


def test_unsent_batch_takes_the_latest_title(two_parts, image_node, capsys, silent):
    for title in ("Tpyo", "Typo"):
        failure(capsys, *submit(two_parts, "--title", title, "--api", silent))
    assert run(["outbox", "list"]) == 0
    assert "no receipt yet" in failure(capsys, "outbox", "receipt", capsys.readouterr().out.split()[4])[1]
    assert output(capsys, "submit", "--resume")["receipts"][0]["title"] == "Typo"
    assert titled_stages(image_node) == ["Typo"]


@pytest.mark.parametrize("title", ["", " \u200d", "x" * 101, "a\x1b[2J", "a\u202eb", "\udcff"])
def test_title_that_cannot_be_shown_is_refused(two_parts, image_node, capsys, title):
    assert failure(capsys, *PRODUCE, "--title", title)[0] == 3
    with NodeClient(image_node.url) as client, pytest.raises(UsageError, match="a title"):
        client.submit(two_parts, key=SUBMITTER, title=title)
    shown = safe_title(title) or ""
    assert shown.isprintable()
    assert len(shown) <= 100


def test_card_shows_the_registered_title_as_text_with_its_author(image_node, capsys):
    made = output(capsys, *PRODUCE, "--per-person", "2", "--title", "Draft", "--no-submit")
    assert (made["title"], made["link"]) == ("Draft", None)
    assert "\n# Draft\n" in Path("out/README.md").read_text()
    title = "<!-- to here --> [a](http://b) \\1"
    with NodeClient(image_node.url) as client:
        assert client.dry_run(Path("out")).title == "Draft"
        assert client.submit(Path("out"), key=SUBMITTER, title=title).title == title
    card, author = Path("out/README.md").read_text(), f"key {SUBMITTER.public.hex()}"
    assert r"# \<!-- to here --\> \[a\](http\://b) \\1" in card
    assert f"\n\n2 synthetic faces of 128x128 pixels, titled by {author}." in card
    assert "Draft" not in card
    described = json.loads(Path("out/croissant.json").read_text())
    assert (described["name"], described["creator"]["name"]) == (title, author)
    assert run(["audit", "out"]) == 0


def hide_pytorch(patch):
    patch.setitem(sys.modules, "torch", None)
    patch.delitem(sys.modules, "facechain.gan.models.checkpoints", raising=False)


def test_stopped_run_keeps_its_generator_and_may_lose_its_title(image_node, capsys, silent, monkeypatch):
    with monkeypatch.context() as patch:
        hide_pytorch(patch)
        assert run([*PRODUCE, "--title", "Secret", "--api", silent]) != 0
    capsys.readouterr()
    assert run([*PRODUCE, "--no-objects", "--wait", "1"]) == 0
    printed = capsys.readouterr().out
    assert titled_stages(image_node) == []
    assert not any("Secret" in Path("out", name).read_text() for name in ("README.md", "croissant.json"))
    assert printed.startswith("PUBLISHED")
    assert json.loads(Path("out/batch.json").read_text())["seed"] not in printed
    assert run(["fetch", printed.partition("\nlink")[2].split()[0], "--out", "fetched"]) == 0


def test_stopped_run_of_celeba_is_not_replaced_by_portraits(capsys, silent, monkeypatch):
    assert run([*PRODUCE, "--generator=celeba-32", "--micro-batch", "2", "--api", silent]) != 0
    assert "non-commercial research only; --generator portraits" in capsys.readouterr().err
    hide_pytorch(monkeypatch)
    assert run([*PRODUCE, "--micro-batch", "2"]) == 5
    assert "the stopped run began with celeba-32" in capsys.readouterr().err


def test_full_receipt_says_which_block_completed_the_batch(two_parts, capsys):
    receipt = output(capsys, *submit(two_parts, "--wait", "1"))
    assert run(submit(two_parts, "--verbose")) == 0
    (row,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("receipt "))
    assert f"in block {max(part['height'] for part in receipt['parts'])} " in row


@pytest.mark.parametrize("has_outbox", [True, False])
def test_listed_id_is_accepted_for_all_parts(two_parts, capsys, data_dir, has_outbox):
    receipt = output(capsys, *submit(two_parts))
    for options in ((), ("--verbose",)):
        assert run(submit(two_parts, *options)) == 0
        assert (receipt["batches"][0] in capsys.readouterr().out) is bool(options)
    assert run(["outbox", "list"]) == 0
    short = capsys.readouterr().out.split()[4]
    assert output(capsys, "outbox", "receipt", short)["batch"] == receipt["group"]
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    output(capsys, "fetch", short, "--out", "fetched")
    assert (
        len(output(capsys, "retract", short, "--reason", "x", "--key", "sam", "--wait", "1")["statements"])
        == 2
    )
    assert [run(["audit", str(target)]) for target in (short, *two_parts.iterdir())] == [7] * 4
    assert run(["erase", receipt["batch"], "--key", "sam"]) == 0


def test_receipt_warns_if_its_id_leads_to_an_earlier_registration(two_parts, capsys):
    assert output(capsys, *submit(two_parts, "--private"))["warnings"] == []
    receipt = output(capsys, *submit(two_parts, "--disclose", "withheld"))
    assert "use the link" in receipt["warnings"][0]
    assert receipt["batches"][0] in receipt["link"]
