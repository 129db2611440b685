"""`facechain mark`, `read` and `certificate`, as somebody would use them."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.marks.mark import mark
from facechain.client.batch.batch_reader import read_batch
from facechain.media.watermark.registration_code import watermark_code
from support.marking import picture
from support.metadata import source_packet
from support.portrait import make_portrait, picture_of

AUTHOR = "58" + "66" * 31
"""A public key: the base point of Ed25519."""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Two pictures, a text, and a data directory."""
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    faces = tmp_path / "faces"
    (faces / "more").mkdir(parents=True)
    (faces / "a.png").write_bytes(picture())
    (faces / "more" / "b.jpg").write_bytes(picture("JPEG"))
    (faces / "names.txt").write_text("a, b")
    return faces


@pytest.fixture
def root(folder: Path, capsys: pytest.CaptureFixture[str]) -> Path:
    """The root of a certificate for trials."""
    assert run(["certificate", "new", "Example GmbH", "--json"]) == 0
    return Path(json.loads(capsys.readouterr().out)["root"])


def test_a_certificate_that_the_settings_have_moved_is_used(folder: Path, root: Path, capsys) -> None:
    moved = root.parent.rename(folder.parent / "moved")
    command = ["mark", str(folder / "a.png"), "--out", str(folder.parent / "out")]
    assert run(command) == 3
    settings = 'mark_certificate = "../moved/chain.pem"\nmark_certificate_key = "../moved/key.pem"\n'
    (folder.parent / "data" / "config.toml").write_text(settings)
    assert run(command) == 0
    assert run(["read", str(folder.parent / "out" / "a.png"), "--trust", str(moved / root.name)]) == 0
    assert "the signer is on your trust list" in capsys.readouterr().out
    (moved / "key.pem").chmod(0o644)
    assert run([*command[:-1], str(folder.parent / "again")]) != 0
    assert "accessible to other users" in capsys.readouterr().err


def test_a_folder_is_marked_once(folder: Path, root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    out = folder / "marked"
    command = ["mark", str(folder), "--out", str(out)]
    assert run([*command, "--author", AUTHOR, "--json"]) == 0
    first = json.loads(capsys.readouterr().out)
    assert [(Path(row["copy"]).relative_to(out), row["result"]) for row in first] == [
        (Path("a.png"), "marked"),
        (Path("more/b.jpg"), "marked"),
    ]
    before = (out / "a.png").read_bytes()
    assert run([*command, "--author", AUTHOR, "--json"]) == 0
    assert [row["result"] for row in json.loads(capsys.readouterr().out)] == ["found", "found"]
    assert (out / "a.png").read_bytes() == before
    assert run(["read", str(out / "more" / "b.jpg"), "--trust", str(root)]) == 0
    shown = capsys.readouterr().out
    assert "valid, and the signer is on your trust list" in shown
    assert "trainedAlgorithmicMedia" in shown
    assert run([*command, "--generator", "ab" * 32]) == 5, "a mark that says more is another one"
    again = ["mark", str(out / "a.png"), "--out", str(folder / "again")]
    assert run(again) == 0
    assert (folder / "again" / "a.png").read_bytes() == before, "it says already what is asked for"


@pytest.mark.slow
def test_watermarks_lead_to_what_submit_registers(folder, root, capsys):
    for name, form in (("a.png", "PNG"), ("more/b.jpg", "JPEG")):
        picture_of(make_portrait(300, seed=len(name))).save(folder / name, form, quality=95)
    out = folder.parent / "out"
    command = ["mark", str(folder), "--out", str(out), "--watermark", "--json"]
    assert run(command) == 0
    capsys.readouterr()
    assert run(command) == 0
    assert [row["result"] for row in json.loads(capsys.readouterr().out)] == ["found", "found"]
    batch = read_batch(out)
    codes = [watermark_code(batch.seed, record.generator_index).hex() for record in batch.records]
    for name, code in zip(batch.names, codes, strict=True):
        assert run(["read", str(out / name), "--json"]) == 0
        told = json.loads(capsys.readouterr().out)
        assert told["watermark"] == told["manifest"]["registration"]["watermark"] == code
        assert "c2pa.watermarked.unbound" in told["manifest"]["actions"]
    one = read_batch(out / "more" / "b.jpg")
    assert (
        watermark_code(one.seed, one.records[0].generator_index).hex()
        == codes[batch.names.index("more/b.jpg")]
    )
    picture_of(make_portrait(300)).save(folder / "plain.png")
    assert run(["read", str(folder / "plain.png")]) == 1


@pytest.mark.parametrize(
    "words, variable, kind",
    [
        (["--watermark", "."], "", "facechain"),
        ([".", "--watermark"], "", "facechain"),
        (["--watermark", "trustmark", "."], "", "trustmark"),
        (["--watermark=trustmark", "."], "", "trustmark"),
        (["--watermark", "--", "."], "", "facechain"),
        (["."], "1", "facechain"),
        (["."], "trustmark", "trustmark"),
        (["."], "0", None),
        (["."], "", None),
    ],
)
def test_behind_the_flag_for_watermarks_may_be_a_kind_or_a_picture(words, variable, kind, monkeypatch):
    monkeypatch.setenv("FACECHAIN_MARK_WATERMARK", variable)
    given = mark.make_context("mark", ["--out", "out", *words], auto_envvar_prefix="FACECHAIN_MARK").params
    assert (given["watermark"] or None) == kind
    assert given["pictures"] == (Path(),)


@pytest.mark.slow
def test_without_adobes_package_it_is_named(folder, root, capsys, monkeypatch):
    monkeypatch.setitem(sys.modules, "trustmark", None)
    out = folder / "out"
    assert run(["mark", str(folder), "--out", str(out), "--watermark", "trustmark"]) == 5
    assert "'trustmark' extra with `" in capsys.readouterr().err
    assert not out.exists()
    picture_of(make_portrait(300)).save(folder / "a.png")
    assert run(["read", str(folder / "a.png")]) == 1
    assert "cannot check for TrustMarks" in capsys.readouterr().err


def test_one_damaged_picture_does_not_keep_the_others_from_being_marked(
    folder: Path, root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (folder / "a.png").write_bytes(picture()[:90])
    assert run(["mark", str(folder), "--out", str(folder.parent / "out")]) == 3
    told = capsys.readouterr()
    assert told.out == f"marked  {folder.parent}/out/more/b.jpg\n"
    assert "a.png: image-damaged" in told.err


def test_reading_tells_none_from_damaged(
    folder: Path, root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["read", str(folder / "a.png")]) == 1
    assert "no mark was found in" in capsys.readouterr().out
    assert run(["read", str(folder / "names.txt")]) == 3
    assert run(["read", str(folder / "a.png"), "--trust", str(folder / "a.png")]) == 3
    assert "a.png has no valid certificate in PEM" in capsys.readouterr().err
    assert run(["mark", str(folder / "a.png"), "--out", str(folder)]) == 5
    assert run(["mark", str(folder / "a.png"), "--out", str(folder / "out")]) == 0
    marked = bytearray((folder / "out" / "a.png").read_bytes())
    marked[marked.index(b"IHDR") + 12] ^= 1  # its checksum, which decoders may pass over
    (folder / "a.png").write_bytes(marked)
    capsys.readouterr()
    assert run(["read", str(folder / "a.png")]) == 2
    assert "NOT VALID" in capsys.readouterr().out


def test_options_that_do_not_fit_are_told(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    mark = ["mark", str(folder), "--out", str(folder / "out")]
    assert run(mark) == 3
    assert "facechain certificate new NAME" in capsys.readouterr().err
    assert run(["certificate", "new", "Example GmbH"]) == 0
    assert run(["certificate", "new", "Example GmbH"]) == 5
    files = folder.parent / "data" / "certificate"
    shutil.copy(files / "chain.pem", folder / "own.pem")
    assert run([*mark, "--certificate", str(folder / "own.pem")]) == 3
    assert run([*mark, "--certificate-key", str(files / "key.pem")]) == 3
    capsys.readouterr()
    assert run([*mark, "--certificate", str(folder / "own.pem"), "--sign-command", "sign 'it"]) == 3
    assert "No closing quotation" in capsys.readouterr().err
    assert run(["certificate", "check", str(files / "chain.pem")]) == 0
    assert "es256" in capsys.readouterr().out
    assert run(["certificate", "check", str(files / "root.pem")]) == 3
    assert "digitalSignature" in capsys.readouterr().err


@pytest.mark.parametrize("package", ["c2pa", "iscc_lib"])
def test_without_the_extra_it_is_named(
    package: str,
    folder: Path,
    root: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setitem(sys.modules, package, None)
    assert run(["mark", str(folder), "--out", str(folder / "out")]) == 5
    assert "'c2pa' extra with `" in capsys.readouterr().err


def test_a_damaged_gif_in_a_folder_is_an_error(folder, root, capsys):
    (folder / "cut.gif").write_bytes(b"GIF89a")
    assert run(["mark", str(folder), "--out", str(folder.parent / "out")]) == 3
    assert "cut.gif" in capsys.readouterr().err


def test_files_that_stay_behind_are_named(folder, root, capsys):
    assert run(["mark", str(folder), "--out", str(folder.parent / "out")]) == 0
    assert f"{folder}: left out: names.txt\n" in capsys.readouterr().err


def test_a_numbering_beyond_its_limit_is_refused(folder, root, capsys):
    out = folder.parent / "out"
    out.mkdir()
    with (out / "facechain-watermarks.json").open("wb") as file:
        file.truncate(2**28 + 1)
    assert run(["mark", str(folder), "--out", str(out), "--watermark"]) == 3
    assert f"larger than the limit of {2**28:,} bytes" in capsys.readouterr().err


def test_options_reach_the_marker_and_what_is_not_kept_is_reported(
    folder: Path, root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    prompt = b"a lighthouse\nSteps: 20, Sampler: Euler a"
    photograph = folder / "photograph.jpg"
    photograph.write_bytes(picture("JPEG", xmp=source_packet("digitalCapture"), comment=prompt))
    command = ["mark", str(photograph), "--out", str(folder / "out"), "--json"]
    assert run(command) == 3
    assert "--source-type composite" in capsys.readouterr().err
    assert run([*command, "--source-type", "composite", "--remove-prompts"]) == 0
    shown = capsys.readouterr()
    ((note,),) = (row["notes"] for row in json.loads(shown.out))
    assert "from 'digitalCapture' to 'compositeWithTrainedAlgorithmicMedia'" in note
    assert f"photograph.jpg: {note}" in shown.err
    assert prompt not in (folder / "out" / "photograph.jpg").read_bytes()


def test_an_optional_watermark_is_left_out_where_it_is_impossible(
    folder: Path, root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command = ["mark", str(folder / "a.png"), "--out", str(folder / "marked"), "--json"]
    assert run([*command, "--watermark-optional"]) == 3
    assert run([*command, "--watermark"]) == 3
    capsys.readouterr()
    for result, notes in (("marked", 1), ("found", 0)):
        assert run([*command, "--watermark", "--watermark-optional", "--watermark-strength", "faint"]) == 0
        (row,) = json.loads(capsys.readouterr().out)
        assert (row["result"], len(row["notes"])) == (result, notes)
    assert len(read_batch(folder / "marked").records) == 1
