"""The folder of `generate`: its terms, copies with a border or a size, and a second run into it."""

import json
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.gan import Portraits
from facechain.gan.models.generators.copy_details import is_framed_as_portrait
from facechain.gan.models.latents import parse_seed
from facechain.gan.producing.generate_folder import generate_folder
from facechain.gan.producing.options import BatchOptions, ProducerSettings
from facechain.media.pixels.png_encoding import PngEncoding, encode_png
from facechain.media.portraits.options import PortraitOptions
from support.commands import failure, output
from support.onnx_generators import write_generator

COMMAND = (
    "generate",
    "--generator",
    "portraits",
    "--variety",
    "studio",
    "--seed",
    "ci",
    "--count",
    "2",
    "--out",
    "faces",
)
FIRST, SECOND = Path("faces/00000000.png"), Path("faces/00000001.png")
TERMS = Path("faces/LICENSE-IMAGES.md")


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def files():
    return {path.name: path.read_bytes() for path in Path("faces").iterdir()}


def generation_details():
    return dict(json.loads(Path("faces/stage.json").read_text())["stages"][-1]["details"])


def test_terms_and_credit_are_printed_and_written(capsys):
    assert run(list(COMMAND)) == 0
    for text in (capsys.readouterr().out, TERMS.read_text(encoding="utf-8")):
        assert "CC BY 4.0" in text
        assert "Kimmo Kärkkäinen and Jungseock Joo" in text


def test_terms_that_the_user_has_edited_are_kept_with_a_warning(capsys, caplog):
    output(capsys, *COMMAND)
    edited = TERMS.read_bytes().replace(b"Joo 2021)\n", b"Joo 2021); also credit ACME\n")
    assert b"ACME" in edited
    TERMS.write_bytes(edited)
    for _ in range(2):
        output(capsys, *COMMAND)
    assert TERMS.read_bytes() == edited
    assert caplog.text.count("LICENSE-IMAGES.md was not replaced") == 2


def test_the_terms_of_earlier_images_do_not_stay_beside_those_of_another_generator(capsys):
    output(capsys, *COMMAND)
    for name in files().keys() - {TERMS.name}:
        Path("faces", name).unlink()
    output(capsys, "generate", "--generator", str(write_generator(Path("g.onnx"))), *COMMAND[5:])
    assert not TERMS.exists()


def test_a_stopped_extension_leaves_the_records_of_the_earlier_images(capsys):
    output(capsys, *COMMAND)
    before = files()
    options = BatchOptions(seed=parse_seed("ci"), count=4, portraits=PortraitOptions(variety="studio"))

    def stop_at_the_third(_step, done, _total):
        if done == 3:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        generate_folder(options, ProducerSettings(device="cpu"), Path("faces"), on_progress=stop_at_the_third)
    assert before.items() < files().items()


@pytest.mark.parametrize("encoding", PngEncoding)
def test_portraits_of_either_encoding_are_kept_if_whole_and_rewritten_if_cut_short(capsys, encoding):
    output(capsys, *COMMAND)
    first, second = (np.asarray(Image.open(path)) for path in (FIRST, SECOND))
    FIRST.write_bytes(encode_png(first, encoding))
    SECOND.write_bytes(encode_png(second, encoding)[:2_000])
    output(capsys, *COMMAND)
    assert FIRST.read_bytes() == encode_png(first, encoding)
    assert SECOND.read_bytes() == encode_png(second, PngEncoding.RUN_LENGTH)


def test_scaled_copies_are_framed_as_portraits(capsys):
    output(capsys, *COMMAND, "--size", "64")
    assert is_framed_as_portrait(generation_details())
    assert "sampling" not in generation_details()


def test_resized_portraits_match_the_python_api_and_are_recorded_as_copies(capsys):
    output(capsys, *COMMAND, "--border", "--size", "96")
    image, _ = Portraits("ci", count=2, variety="studio", border=True, size=96)[1]
    with Image.open(SECOND) as written:
        assert (written.size, np.array_equal(written, image)) == ((96, 96), True)
    assert generation_details()["copy"] == "96x96 with a border"
    assert not is_framed_as_portrait(generation_details())
    assert "sampling" not in generation_details()


def test_the_size_that_a_portrait_has_makes_no_copy(capsys):
    output(capsys, *COMMAND)
    before = files()
    output(capsys, *COMMAND, "--size", "128")
    assert files() == before


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_second_run_gives_the_same_folder(capsys, is_stopped):
    output(capsys, *COMMAND, "--border")
    before = files()
    if is_stopped:
        SECOND.write_bytes(SECOND.read_bytes()[:500])
        for name in before.keys() - {FIRST.name, SECOND.name}:
            Path("faces", name).unlink()
    output(capsys, *COMMAND, "--border")
    assert files() == before


def test_a_larger_count_adds_images_and_keeps_a_recompressed_one(capsys):
    output(capsys, *COMMAND)
    with Image.open(FIRST) as image:
        image.copy().save(FIRST, compress_level=0)
    kept = FIRST.read_bytes()
    output(capsys, *COMMAND, "--count", "3")
    sizes = [item["size"] for item in json.loads(files()["manifest.json"])["objects"]]
    assert (FIRST.read_bytes(), len(sizes), sizes[0]) == (kept, 3, len(kept))


@pytest.mark.parametrize(
    "other", [("--seed", "other"), ("--border",), ("--count", "1"), ("--with", "age=0-2")]
)
def test_a_run_that_would_replace_an_image_changes_nothing(capsys, other):
    output(capsys, *COMMAND, "--with", "age=adult")
    FIRST.unlink()
    before = files()
    code, error = failure(capsys, *COMMAND, *other, *(() if "--with" in other else ("--with", "age=adult")))
    assert (code, f"would not generate, such as {SECOND.name}" in error, files()) == (3, True, before)
