"""On success, the main commands print a few lines, counting both streams. They keep verdict, author, terms and link."""

import re
import shlex
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.cli.output_formatting.answer import ONLY_A_CLAIM
from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS
from support.chain import SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output
from support.submitting import images, produced, serve, submit

AUTHOR, TERMS = SUBMITTER.public.hex()[:12], "CC BY 4.0"
AS_OF = ("The proof is as of 20", "later withdrawals")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch, image_node):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def answer(capsys):
    def check(command, lines_max, start, *parts):
        assert run(command.split()) == 0, capsys.readouterr()
        out, err = capsys.readouterr()
        assert len((out + err).splitlines()) <= lines_max, out + err
        assert out.startswith(start), out
        assert [part for part in parts if part not in out] == [], out
        prose = re.sub("`facechain [^`]*`", "", out)
        assert all(len(line) <= 100 for line in prose.splitlines() if "?network=" not in line), out
        return out

    return check


def test_portraits_from_produce_to_verify(answer, capsys, monkeypatch, tmp_path):
    produce = "produce --generator portraits --count 12 --title People --key sam --wait 1"
    link = re.findall(r"http\S+", answer(produce, 12, "PUBLISHED: 12 images", AUTHOR, TERMS, "People"))[0]
    answer("submit --batch people --key sam", 10, "PUBLISHED: 12 images", AUTHOR, TERMS, link)
    answer("audit people", 12, "VERIFIED", AUTHOR, TERMS, "Proven", "Not checked: clustering/", "Not exact")
    image = output(capsys, "audit", "people/images/00000003.png")
    assert f"\ncluster  {image['claims'][0]['story']['cluster']}\n" in answer(
        f"audit {image['hash']}", 12, "VERIFIED"
    )
    for subject in ("people/images/00000003.png", image["hash"], image["claims"][0]["story"]["batch"]):
        answer(f"audit {subject} --proof saved.fcproof", 12, "VERIFIED", AUTHOR, TERMS, "Proven")
        Path("saved.fcproof").rename(f"{subject[:6]}.fcproof")
    answer(
        "verify people/images/00000003.png people.fcproof", 12, "VERIFIED", AUTHOR, TERMS, "does not prove"
    )
    shutil.copytree("people/images", "plain")
    assert ONLY_A_CLAIM not in answer("audit plain", 10, "VERIFIED: 12 images", AUTHOR, TERMS)

    network = ["--trust-network", str(tmp_path / "data/genesis.json")]
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "stranger"))
    answer(f"fetch {link} --out all", 10, "FETCHED", AUTHOR, TERMS, "from the link")
    answer(f"fetch {link} --out some --count 2", 10, "FETCHED: 2 of 12", AUTHOR, TERMS)
    answer(f"audit {link}", 12, "VERIFIED", AUTHOR, TERMS, "from the link", "files were not compared")
    for command in ("audit", "verify"):
        answer(f"{command} all --regenerate", 12, "VERIFIED", AUTHOR, TERMS, "no image in this folder")
        answer(f"{command} some --subset", 12, "VERIFIED: 2 of the 12 images", AUTHOR, TERMS)
    Path("all/notes.txt").write_text("my notes")
    answer("verify all --regenerate", 14, "VERIFIED", "Not compared: ", *AS_OF)
    Path("plain/00000000.png").rename("plain/notes.bin")
    Path("plain/notes.bin").write_bytes(bytes(range(256)))
    uncovered = ("Not checked: notes.bin", "Not exact", "Incomplete", *AS_OF)
    answer("verify plain all/batch.fcproof --subset --regenerate", 14, "VERIFIED", AUTHOR, TERMS, *uncovered)
    assert run(["audit", "all", "--verbose", *network]) == 0
    assert "training data" in capsys.readouterr().out


@pytest.mark.parametrize(
    "options, start, part",
    [
        ("--no-submit", "PRODUCED: 2 images", "seed"),
        ("--publish-labels --title T --wait 1", "PUBLISHED: 2 images", "link"),
        (
            "--private --wait 1",
            "REGISTERED: 2 images",
            "only exact hashes and the batch's description are public",
        ),
    ],
)
def test_other_ways_to_produce(answer, monkeypatch, options, start, part):
    skip_cluster_files(monkeypatch)
    answer(f"produce --variety low --count 2 --out out --key sam {options}", 12, start, TERMS, part)


def test_a_claim_is_not_called_proven_and_bad_files_are_still_listed(answer, capsys):
    images(Path("faces"), 12)
    answer("submit --batch faces --key sam --model m --wait 1", 10, "PUBLISHED: 12 images", AUTHOR)
    for subject in ("faces", min(Path("faces").iterdir())):
        assert "Proven" not in answer(f"audit {subject}", 10, "VERIFIED", AUTHOR, "does not prove")
    Image.effect_noise((32, 32), 80).save("faces/other.png")
    assert run(["audit", "faces"]) == 1
    out = capsys.readouterr().out
    assert out.startswith("NOT FOUND: in faces, 1 image is not found (13 audited)")
    assert "\nnot found  other.png" in out
    assert run(["audit", "faces", "--verbose"]) == 1
    out, err = capsys.readouterr()
    assert "NOT FOUND  faces/other.png" in out
    assert "13 audited: 12 verified, 1 not found" in err


def test_list_has_a_dated_line_for_each_data_set(capsys):
    for start in (0, 5):
        output(
            capsys, *submit(images(Path(f"set-{start}"), 2, start=start), "--title", "Nightly", "--wait", "1")
        )
    entries = output(capsys, "list")["data_sets"]
    assert run(["list"]) == 0
    for entry, line in zip(entries, capsys.readouterr().out.splitlines(), strict=True):
        date = datetime.fromtimestamp(entry["time_ms"] / 1_000, UTC).date()
        assert (
            line
            == f'{entry["short_id"]}  {date}  2 images  key {SUBMITTER.public.hex()}  no terms stated  "Nightly"'
        )


def test_a_link_names_all_parts_of_its_batch(capsys):
    folder = images(Path("faces"), 2)
    Image.new("RGB", (48, 48), (9, 8, 7)).save(folder / "larger.png")
    receipt = output(capsys, *submit(folder, "--wait", "1"))
    link, sign = receipt["link"], ("--key", "sam", "--wait", "1")
    assert output(capsys, "outbox", "receipt", link)["batch"] == receipt["batch"]
    assert len(output(capsys, "erase", link, *sign)["statements"]) == 2
    foreign = f"{link.partition('=')[0]}={'ab' * 32}"
    assert "the link is for network" in failure(capsys, "retract", foreign, "--reason", "x", *sign)[1]
    assert len(output(capsys, "retract", link, "--reason", "x", *sign)["statements"]) == 2
    assert len(output(capsys, "reinstate", link, "--dry-run", "--key", "sam")["targets"]) == 2
    assert run(["outbox", "drop", link]) == 0


def test_a_plain_folder_shows_the_terms_of_each_batch_of_one_model(answer, capsys):
    Path("plain").mkdir()
    models = set()
    for number, details in enumerate(((("checkpoint_sha256", min(CELEBA_GENERATORS)),), ())):
        folder = produced(Path(f"set-{number}"), 1, seed=number, generation=details)
        answer(
            f"submit --batch {folder} --key sam --wait 1",
            10,
            "PUBLISHED",
            CELEBA_TERMS if details else "not stated",
        )
        models.add(output(capsys, *submit(folder))["stages"][1]["id"])
        shutil.copy(folder / "images/00000000.png", f"plain/{number}.png")
    assert len(models) == 1
    answer("audit plain", 10, "VERIFIED", CELEBA_TERMS, "not stated", "did not prove that there are none")


def test_loose_images_of_several_batches_are_incomplete_and_tables_are_no_labels(answer, capsys):
    Path("mixed").mkdir()
    for start in (0, 5):
        folder = images(Path(f"set-{start}"), 2, start=start)
        answer(f"submit --batch {folder} --key sam --wait 1", 10, "PUBLISHED", "terms   not stated")
        shutil.copy(min(folder.iterdir()), f"mixed/{start}.png")
    Path("mixed/metadata.csv").write_text("file_name,age\n0.png,3\n5.png,4\nabsent.png,5\n")
    parts = ("Incomplete: images are missing from 2 of the 2 batches", "Not compared: metadata.csv.")
    answer("audit mixed", 12, "VERIFIED", "Not checked: the label age.", *parts)


def test_the_receipt_says_that_the_node_stores_no_images(answer, monkeypatch):
    thread = serve(monkeypatch)
    try:
        thread.node.blocks_after_submit = 1
        command = f"submit --batch {images(Path('faces'), 1)} --key sam --wait 1"
        assert "yet" not in answer(command, 10, "REGISTERED", "this node stores no images")
    finally:
        thread.__exit__(None, None, None)


def test_no_step_leads_to_the_node_of_a_link(capsys, image_node, monkeypatch, silent):
    foreign = f"{silent}/statement/{'cd' * 32}?network={'ab' * 32}"
    for command in (["audit", foreign], ["erase", foreign, "--key", "sam"]):
        assert "--api http" not in failure(capsys, *command)[1]
    link = f"{image_node.url}/statement/{'cd' * 32}"
    monkeypatch.setenv("FACECHAIN_API", silent)
    for command in (["retract", link, "--reason", "x"], ["erase", link], ["view", "grant", link, "sam"]):
        code, error = failure(capsys, *command, "--key", "sam")
        assert (code, image_node.url in error) == (4, False), error


def test_the_printed_commands_resume_and_fetch_from_the_named_node(capsys, image_node, monkeypatch, silent):
    monkeypatch.setenv("FACECHAIN_API", silent)
    folder = images(Path("faces"), 1)
    for command in (
        submit(folder),
        ["produce", "--images", "faces", "--model", "m", "--out", "o", "--key", "sam"],
    ):
        assert run([*command, "--api", silent]) == 4
        assert capsys.readouterr().err.endswith(
            f", and then run `facechain submit --resume --api {silent}`\n"
        )
    output(capsys, "submit", "--resume", "--api", image_node.url, "--wait", "1")
    for more in ([], ["--data-dir", "stranger"]):
        assert run(["list", "--api", image_node.url, *more]) == 0
        err = capsys.readouterr().err
        assert "not been verified" in err
        assert run(shlex.split(err.partition("check one: facechain")[2])) == 0
        assert capsys.readouterr().out.startswith("FETCHED")
