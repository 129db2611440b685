"""A program marks folders and archives; no two images share a file or a number."""

import io
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from PIL import Image

from facechain.media.errors import TargetExistsError
from facechain.media.marks import mark_files, open_marker
from facechain.media.marks.c2pa_reader import open_context, read_store
from facechain.media.marks.manifest_parser import REGISTRATION
from facechain.media.pixels.frames import read_frames
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.watermark.registration_code import NUMBERING_FILE, Numbering, split_code, watermark_code
from support.marking import chain, picture
from support.portrait import portrait_file
from support.sync_log import SyncLog


@pytest.fixture
def marker(tmp_path):
    (tmp_path / "chain.pem").write_bytes(chain().certificates)
    (tmp_path / "key.pem").write_bytes(chain().key)
    with open_marker(tmp_path / "chain.pem", tmp_path / "key.pem") as opened:
        yield opened


def put(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path


def registration(path):
    return next(read_store(path.read_bytes(), open_context()).says(REGISTRATION))


def number(path):
    said = registration(path)
    code = bytes.fromhex(said["watermark"])
    assert code == watermark_code(bytes.fromhex(said["watermark_seed"]), split_code(code)[1])
    return split_code(code)[1]


def test_archives_and_files_without_an_extension_are_marked(marker, tmp_path):
    put(tmp_path / "in" / "bare", picture())
    with zipfile.ZipFile(tmp_path / "in" / "a.zip", "w") as archive:
        archive.writestr("x/b.jpg", picture("JPEG"))
    out = tmp_path / "out"
    report = mark_files([tmp_path / "in", str(tmp_path / "in" / "a.zip")], out, marker)
    assert report.failed == ()
    assert {file.copy.relative_to(out).as_posix() for file in report.files} == {
        "bare",
        "a.zip/x/b.jpg",
        "x/b.jpg",
    }
    assert all("watermark_seed" not in registration(file.copy) for file in report.files)


@pytest.mark.slow
@pytest.mark.parametrize("compression", ["raw", "tiff_lzw"])
def test_a_tiff_of_several_pages_is_marked_and_then_watermarked(marker, tmp_path, compression):
    first, second = (Image.open(io.BytesIO(portrait_file(seed))) for seed in (1, 2))
    first.save(tmp_path / "a.tif", save_all=True, append_images=[second], compression=compression)
    signed, watermarked = tmp_path / "signed" / "a.tif", tmp_path / "watermarked" / "a.tif"
    assert mark_files([tmp_path / "a.tif"], signed.parent, marker).failed == ()
    assert decode_image(signed.read_bytes()) == decode_image((tmp_path / "a.tif").read_bytes())
    assert mark_files([signed], watermarked.parent, marker, watermark=True).failed == ()
    assert len(list(read_frames(watermarked.read_bytes()))) == 2
    assert read_store(watermarked.read_bytes(), open_context()).state != "invalid"
    assert number(watermarked) == 0


@pytest.mark.parametrize("kind", [str, Path])
def test_a_single_path_marks_only_that_file(marker, tmp_path, monkeypatch, kind):
    put(tmp_path / "cat.png", picture())
    put(tmp_path / "family" / "holiday.png", picture())
    monkeypatch.chdir(tmp_path)
    report = mark_files(kind("cat.png"), "out", marker)
    assert ([file.copy for file in report.files], report.failed) == ([Path("out/cat.png")], ())


def test_two_inputs_of_one_name_are_reported_together(marker, tmp_path):
    first, second = put(tmp_path / "1" / "a", picture()), put(tmp_path / "2" / "a", picture("JPEG"))
    put(tmp_path / "3" / "a" / "b.png", picture())
    report = mark_files([first, second, tmp_path / "3", first], tmp_path / "out", marker)
    assert [file.result for file in report.files] == ["marked", "found"]
    clash, folder = report.failed
    assert clash.source == str(second)
    assert f"already the copy of {first}" in str(clash.error)
    assert isinstance(folder.error, TargetExistsError)


@pytest.mark.slow
def test_a_reused_name_gets_a_new_number_and_a_second_run_signs_nothing(marker, tmp_path):
    source, out = put(tmp_path / "a.png", portrait_file(1)), tmp_path / "out"
    mark_files([source], out, marker, watermark=True)
    assert number(out / "a.png") == 0
    (out / "a.png").unlink()
    put(source, portrait_file(2))
    mark_files([source], out, marker, watermark=True)
    assert number(out / "a.png") == 1
    (out / NUMBERING_FILE).unlink()
    assert [file.result for file in mark_files([source], out, marker, watermark=True).files] == ["found"]


@pytest.mark.slow
def test_a_copy_without_the_seed_counts_as_done_and_one_without_a_watermark_does_not(marker, tmp_path):
    sources = [put(tmp_path / name, portrait_file(1)) for name in ("a.png", "b.png")]
    put(tmp_path / "out" / "a.png", marker(portrait_file(1), watermark_code(bytes(32), 4)))
    put(tmp_path / "out" / "b.png", marker(portrait_file(1)))
    report = mark_files(sources, tmp_path / "out", marker, watermark=True)
    assert [file.result for file in report.files] == ["found"]
    assert [failure.source for failure in report.failed] == [str(sources[1])]


@pytest.mark.slow
def test_runs_that_overlap_share_no_number_and_replace_no_file(marker, tmp_path):
    out = tmp_path / "out"
    put(tmp_path / "1" / "a.png", portrait_file(1))
    put(tmp_path / "1" / "both.png", portrait_file(2))
    put(tmp_path / "2" / "b.png", portrait_file(3))
    put(tmp_path / "2" / "both.png", portrait_file(4))

    def other_run(_step, done, _total):
        if done == 1:
            assert mark_files([tmp_path / "2"], out, marker, watermark=True).failed == ()

    report = mark_files([tmp_path / "1"], out, marker, watermark=True, on_progress=other_run)
    assert [failure.source for failure in report.failed] == [str(tmp_path / "1" / "both.png")]
    assert [number(out / name) for name in ("a.png", "b.png", "both.png")] == [0, 2, 3]


def test_runs_that_start_together_draw_different_numbers_of_one_seed(marker, tmp_path):
    sources = [put(tmp_path / f"{index}.png", b"damaged") for index in range(16)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda path: mark_files([path], tmp_path / "out", marker, watermark=True), sources))
    numbering = Numbering.decode((tmp_path / "out" / NUMBERING_FILE).read_bytes())
    assert sorted(numbering.numbers.values()) == list(range(16))


def test_marked_copies_are_on_disk_when_the_run_ends(marker, tmp_path, monkeypatch):
    put(tmp_path / "in/trip/a.png", picture())
    log = SyncLog(tmp_path, monkeypatch)
    mark_files([tmp_path / "in"], tmp_path / "out", marker)
    assert log.at_risk(tmp_path / "out") == []


def test_a_file_that_appears_while_its_namesake_is_marked_stays(marker, tmp_path, monkeypatch):
    target, mark = tmp_path / "out" / "a.png", type(marker).mark_file

    def overtaken(*arguments, **options):
        put(target, b"another program's")
        return mark(*arguments, **options)

    monkeypatch.setattr(type(marker), "mark_file", overtaken)
    report = mark_files([put(tmp_path / "in" / "a.png", picture()).parent], target.parent, marker)
    assert (len(report.failed), target.read_bytes()) == (1, b"another program's")
