"""A new version keeps the title, the terms and the attachments of the earlier one, unless its command states others."""

import json
import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from facechain.consensus.audit.model_terms import CELEBA_TERMS
from facechain.media.dataset.card import PORTRAITS_TERMS
from facechain.node.keys.keystore import Keystore
from support.chain import PRODUCER, SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output
from support.folder_trees import image, write_tree

SET = {"fake/0.png": image(0), "fake/1.png": image(1), "real/0.png": image(5), "logo.png": image(7)}
SIGNED = ("--key", "sam", "--wait", "1")
PLAIN = ("submit", "--batch", "ours", *SIGNED)
PUBLISH = (*PLAIN, "--publish-folder")
STATED = ("--title", "Our faces", "--terms", "CC BY 4.0")


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def first(capsys):
    write_tree("ours", SET)
    return output(capsys, *PUBLISH, *STATED, "--register", "fake")["link"]


def newest_terms(capsys):
    return output(capsys, "list")["data_sets"][0]["terms"]


@pytest.mark.parametrize("has_outbox", [True, False])
def test_version_inherits_title_terms_and_attachments(first, capsys, data_dir, has_outbox):
    if not has_outbox:
        shutil.rmtree(data_dir / "outbox")
    Path("ours/logo.png").rename("ours/fake/2.png")
    write_tree("ours", {"fake/3.png": image(3), "real/new/1.png": image(6)})
    for options in (("--dry-run",), ()):
        second = output(capsys, *PUBLISH, "--replaces", first, *options)
        assert second["title"] == "Our faces"
        assert second["images"] == 3
    assert newest_terms(capsys) == "CC BY 4.0"


def test_stated_options_take_precedence(first, capsys):
    second = output(
        capsys, *PUBLISH, "--replaces", first, "--title", "New", "--terms", "", "--attach", "1.png"
    )
    assert second["title"] == "New"
    assert newest_terms(capsys) is None
    assert second["images"] == 1


def test_attaching_one_image_does_not_waive_the_question_about_a_new_group(capsys):
    write_tree("ours", {"img/fake_1.png": image(1), "img/fake_2.jpg": image(2), "img/real_1.png": image(3)})
    version = (*PUBLISH, "--replaces", output(capsys, *PUBLISH, "--attach", "real_*")["link"])
    write_tree("ours", {"img/fake_3.png": image(4), "teaser.png": image(5)})
    assert output(capsys, *version, "--attach", "teaser.png", "--dry-run")["likely_mistakes"] == []
    write_tree("ours", {"img/real_2.png": image(6)})
    assert run([*version, "--attach", "teaser.png"]) == 5
    assert "img/real_2.png (1)" in " ".join(capsys.readouterr().err.split())
    assert output(capsys, *version, "--attach", "teaser.png", "--attach", "real_*")["images"] == 3


def test_published_folder_is_not_replaced_by_plain_images(first, capsys):
    code, error = failure(capsys, *PLAIN, "--replaces", first, "--yes")
    assert code == 5
    assert "--publish-folder" in error
    with NodeClient() as node:
        with pytest.raises(RefusedError, match="published folder"):
            node.submit([image(9)], key=SUBMITTER, replaces=first)
        assert node.submit(Path("ours"), key=SUBMITTER, replaces=first, publish_folder=True).images == 2


def test_images_of_an_unchanged_shard_stay_attached(capsys):
    shutil.make_archive("ours/a", "tar", write_tree("loose", SET))
    first = output(capsys, *PUBLISH, "--no-objects", "--register", "fake")["link"]
    assert output(capsys, *PUBLISH, "--no-objects", "--replaces", first)["images"] == 2


def test_version_without_the_earlier_file_list_needs_a_choice(first, capsys, data_dir):
    output(capsys, "erase", first, "--attachments", *SIGNED)
    shutil.rmtree(data_dir / "outbox")
    for options in ((), ("--attach", "logo.png")):
        assert run([*PUBLISH, "--replaces", first, *options]) == 5
        assert "may have attached these images" in capsys.readouterr().err
    assert output(capsys, *PUBLISH, "--replaces", first, "--register", "fake")["images"] == 2


def test_version_of_an_unknown_batch_is_not_saved_without_a_node(first, capsys, data_dir, silent):
    shutil.rmtree(data_dir / "outbox")
    assert failure(capsys, *PUBLISH, "--replaces", first, "--api", silent)[0] == 4
    assert output(capsys, "outbox", "list") == []


def test_produced_version_inherits_and_stays_private(capsys, monkeypatch):
    skip_cluster_files(monkeypatch)
    write_tree("ours", {"0.png": image(0)})
    first = output(capsys, *PLAIN, *STATED, "--private")["batch"]
    write_tree("more", {f"{number}.png": image(30 + number) for number in range(2)})
    source = ("--images", "more", "--model", "painter", "--cluster-by", "pixels")
    produce = ("produce", *source, "--out", "second", "--replaces", first, *SIGNED)
    assert run([*produce, "--yes"]) == 5
    assert not Path("second").exists()
    capsys.readouterr()
    receipt = output(capsys, *produce, "--disclose", "withheld")["receipt"]
    assert receipt["title"] == "Our faces"
    assert newest_terms(capsys) == "CC BY 4.0"
    assert run(["audit", "second"]) == 0


def test_produced_version_inherits_the_authors_terms_but_no_other_generators(first, capsys):
    produce = ("produce", "--count", "2", *SIGNED)
    plain = output(capsys, *PLAIN[:2], "ours/fake/0.png", *SIGNED, "--terms", "Research only")["link"]
    portraits = output(capsys, *produce, "--out", "a", "--replaces", plain)["link"]
    assert newest_terms(capsys).endswith("the author also states: Research only")
    write_tree("other", {"0.png": image(20), "1.png": image(21)})
    output(capsys, *produce, "--out", "b", "--images", "other", "--model", "Mine", "--replaces", portraits)
    assert newest_terms(capsys) == "Research only"


@pytest.mark.parametrize("has_outbox", [True, False])
@pytest.mark.parametrize("has_earlier_model", [False, True])
def test_bare_images_keep_the_terms_of_the_earlier_generators_ancestor(
    capsys, data_dir, monkeypatch, has_outbox, has_earlier_model
):
    skip_cluster_files(monkeypatch)
    write_tree("faces", {f"{number}.png": image(number) for number in range(3)})
    output(
        capsys,
        "produce",
        "--images",
        "faces",
        "--model",
        "m",
        "--cluster-by",
        "pixels",
        "--out",
        "v1",
        "--no-submit",
    )
    batch = json.loads(Path("v1/batch.json").read_text())
    batch["stages"][0]["details"] = sorted([*batch["stages"][0]["details"], ["trained_from", "celeba-32"]])
    Path("v1/batch.json").write_text(json.dumps(batch))
    receipt = output(capsys, "submit", "--batch", "v1", *SIGNED)
    if has_earlier_model:
        source = ("--images", "faces", "--count", "2", "--model-statement", receipt["stages"][0]["id"])
        receipt = output(capsys, "produce", *source, "--cluster-by", "pixels", "--out", "more", *SIGNED)[
            "receipt"
        ]
    link = receipt["link"]
    also = f"{CELEBA_TERMS}; the author also states: Cite us"
    steps = [((), CELEBA_TERMS), (("--terms", "Cite us"), also), ((), also), (("--terms", ""), CELEBA_TERMS)]
    for options, terms in steps:
        if not has_outbox:
            shutil.rmtree(data_dir / "outbox")
        version = ("submit", "--batch", "faces", *SIGNED, "--replaces", link, *options)
        assert output(capsys, *version, "--dry-run")["terms"] == terms
        link = output(capsys, *version)["link"]
        assert newest_terms(capsys) == terms
        assert output(capsys, "audit", "faces/0.png")["claims"][-1]["story"]["terms"] == terms
    output(capsys, "produce", "--count", "2", *SIGNED, "--out", "portraits", "--replaces", link)
    assert newest_terms(capsys) == PORTRAITS_TERMS


@pytest.mark.parametrize("options, terms", [((), CELEBA_TERMS), (("--terms", "CC0"), "CC0")])
def test_produced_version_of_existing_images_keeps_a_restriction(capsys, monkeypatch, options, terms):
    skip_cluster_files(monkeypatch)
    first = output(capsys, "produce", "--generator", "celeba-32", "--count", "3", "--out", "v1", *SIGNED)
    shutil.copytree("v1/images", "picked", ignore=shutil.ignore_patterns("00000001.png"))
    source = ("--images", "picked", "--model", "m", "--cluster-by", "pixels", *options)
    output(capsys, "produce", *source, "--out", "v2", "--replaces", first["receipt"]["link"], *SIGNED)
    assert newest_terms(capsys) == terms
    assert run(["audit", "v2"]) == 0


def test_strangers_attachment_does_not_keep_a_batch_from_being_removed(capsys, data_dir):
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    write_tree("ours", {"0.png": image(0)})
    link = output(capsys, *PLAIN)["link"]
    write_tree("theirs", {"fake/1.png": image(1), "logo.png": image(0)})
    theirs = ("--batch", "theirs", "--publish-folder", "--register", "fake", "--key", "other", "--wait", "1")
    output(capsys, "submit", *theirs)
    assert run(["erase", link, *SIGNED]) == 0
    assert "would lose 1 of its attachments" in capsys.readouterr().err
