"""On success, the main commands print a few lines, counting both streams. They keep verdict, author, terms and link."""

import re
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from support.chain import SUBMITTER
from support.commands import failure, output
from support.submitting import images, submit

AUTHOR, TERMS = SUBMITTER.public.hex()[:12], "CC BY 4.0"


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch, keeper):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def answer(capsys):
    def check(command, lines_max, start, *parts):
        assert run(command.split()) == 0, capsys.readouterr()
        out, err = capsys.readouterr()
        assert len((out + err).splitlines()) <= lines_max, out + err
        assert out.startswith(start), out
        assert [part for part in parts if part not in out] == [], out
        assert all(len(line) <= 100 for line in out.splitlines() if "?network=" not in line), out
        return out

    return check


def test_portraits_from_produce_to_verify(answer, capsys, monkeypatch, tmp_path):
    produce = "produce --generator portraits --count 12 --title People --key sam --wait 1"
    link = re.findall(r"http\S+", answer(produce, 10, "PUBLISHED: 12 images", AUTHOR, TERMS, "People"))[0]
    answer("submit --batch people --key sam", 10, "PUBLISHED: 12 images", AUTHOR, link)
    answer("audit people", 10, "VERIFIED", AUTHOR, TERMS, "Proven", "Not checked: clustering/", "Not exact")
    image = output(capsys, "audit", "people/images/00000003.png")
    for subject in ("people/images/00000003.png", image["hash"], image["claims"][0]["story"]["batch"]):
        answer(f"audit {subject} --proof saved.fcproof", 10, "VERIFIED", AUTHOR, TERMS, "Proven")
        Path("saved.fcproof").rename(f"{subject[:6]}.fcproof")
    answer(
        "verify people/images/00000003.png people.fcproof", 10, "VERIFIED", AUTHOR, TERMS, "does not prove"
    )
    shutil.copytree("people/images", "plain")
    answer("audit plain", 10, "VERIFIED  12 images", AUTHOR, TERMS)

    network = ["--trust-network", str(tmp_path / "data/genesis.json")]
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "stranger"))
    answer(f"fetch {link} --out all", 6, "FETCHED", AUTHOR, TERMS, "only from the link")
    answer(f"fetch {link} --out some --count 2", 6, "FETCHED: 2 of 12", AUTHOR, TERMS)
    answer(f"audit {link}", 10, "VERIFIED", AUTHOR, TERMS, "only from the link", "files were not compared")
    for command in ("audit", "verify"):
        answer(f"{command} all --regenerate", 10, "VERIFIED", AUTHOR, TERMS, "holds no photograph")
        answer(f"{command} some --subset", 10, "VERIFIED: 2 from a batch of 12", AUTHOR, TERMS)
    Path("plain/00000000.png").rename("plain/notes.bin")
    Path("plain/notes.bin").write_bytes(bytes(range(256)))
    uncovered = ("Not checked: notes.bin", "Not exact", "Incomplete", "withdrawn")
    answer("verify plain all/batch.fcproof --subset --regenerate", 10, "VERIFIED", AUTHOR, TERMS, *uncovered)
    assert run(["audit", "all", "--verbose", *network]) == 0
    assert "training data" in capsys.readouterr().out


@pytest.mark.parametrize(
    "options, start, part",
    [
        ("--no-submit", "PRODUCED: 2 images", "seed"),
        ("--private --wait 1", "REGISTERED: 2 images", "only exact hashes are public"),
    ],
)
def test_other_ways_to_produce(answer, monkeypatch, options, start, part):
    monkeypatch.setattr("facechain.gan.batch.produce.write_clustering", lambda *_: None)  # slow charts
    answer(f"produce --variety low --count 2 --out out --key sam {options}", 10, start, TERMS, part)


def test_a_claim_is_not_called_proven_and_bad_files_are_still_listed(answer, capsys):
    images(Path("faces"), 12)
    answer("submit --batch faces --key sam --model m --wait 1", 10, "PUBLISHED: 12 images", AUTHOR)
    for subject in ("faces", min(Path("faces").iterdir())):
        assert "Proven" not in answer(f"audit {subject}", 10, "VERIFIED", AUTHOR, "does not prove")
    Image.effect_noise((32, 32), 80).save("faces/other.png")
    assert run(["audit", "faces"]) == 1
    out, err = capsys.readouterr()
    assert out.startswith("NOT FOUND  faces/other.png")
    assert "13 audited: 12 verified, 1 not-found" in err


def test_list_has_a_dated_line_for_each_data_set(capsys):
    for start in (0, 5):
        output(
            capsys, *submit(images(Path(f"set-{start}"), 2, start=start), "--title", "Nightly", "--wait", "1")
        )
    entries = output(capsys, "list")["data_sets"]
    assert run(["list"]) == 0
    for entry, line in zip(entries, capsys.readouterr().out.splitlines(), strict=True):
        date = datetime.fromtimestamp(entry["time_ms"] / 1_000, UTC).date()
        assert line == f'{entry["short_id"]}  {date}  2 images  key {AUTHOR}…  no terms stated  "Nightly"'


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
