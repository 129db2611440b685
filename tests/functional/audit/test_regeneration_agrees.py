"""`audit` and `verify` agree on a lab's own generator in every form, also if the lab's machine rounds differently."""

import io
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import find_generator, open_any_generator
from facechain.gan.models.generators.regenerate_image import RegisteredImage, regenerate
from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
from facechain.media.watermark.interface import BuiltInWatermarks, embed_in
from facechain.media.watermark.registration_code import watermark_code
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output, report
from support.forms import FORMS
from support.onnx_generators import write_generator
from support.portrait_batches import checkpoint, portrait

OWN = ("--regenerate", "--generator", "own.onnx")


@pytest.fixture
def produce(image_node, tmp_path, monkeypatch, capsys):
    """Return a function that publishes three images from a machine that rounds differently, and returns their link."""
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    write_generator(Path("own.onnx"))
    render = Renderer.render_micro_batch

    def publish(*options, generator="own.onnx", change=lambda pixels: pixels, out="batch"):
        def elsewhere(renderer, block):
            pixels = np.array(render(renderer, block))
            pixels[:, ::7, ::5] ^= 1
            pixels[1] = change(pixels[1])
            return pixels

        with monkeypatch.context() as patch:
            patch.setattr(Renderer, "render_micro_batch", elsewhere)
            words = f"produce --count 3 --micro-batch 3 --key sam --wait 1 --seed {out} --out {out}".split()
            assert run([*words, "--generator", generator, *options]) == 0
        checkpoint(image_node)
        return capsys.readouterr().out.split()[-1]

    return publish


@pytest.fixture
def answer(capsys):
    def first_word_and_code(*words):
        capsys.readouterr()
        code = run(list(map(str, words)))
        return report(capsys).partition(":")[0], code

    return first_word_and_code


@pytest.mark.parametrize("is_swapped", [False, True])
@pytest.mark.parametrize("generator", ["own.onnx", "trained.safetensors"])
def test_rounding_passes_and_a_swapped_image_fails_in_every_form(produce, answer, generator, is_swapped):
    shutil.copy(find_generator("celeba-32"), "trained.safetensors")
    shutil.copy(find_generator("celeba-32").with_name("stage.json"), ".")
    link = produce(generator=generator, change=lambda pixels: 255 - pixels if is_swapped else pixels)
    assert run(["fetch", link, "--out", "got"]) == 0
    options = ("--regenerate", "--generator", generator)
    codes = {"link": answer("audit", link, *options)[1]}
    for number, (form, make) in enumerate(FORMS.items()):
        path = make(Path("got"), Path(f"form{number}"))
        codes[f"audit {form}"] = answer("audit", path, *options)[1]
        codes[f"verify {form}"] = answer("verify", path, "got/batch.fcproof", *options)[1]
    assert codes == dict.fromkeys(codes, 2 if is_swapped else 0)


def test_missing_model_neither_passes_nor_fails(produce, answer, capsys):
    assert run(["fetch", produce(), "--out", "got"]) == 0
    table = FORMS["Parquet"](Path("got"), Path("table"))
    for words in (
        ["audit", "got"],
        ["verify", "got"],
        ["audit", table],
        ["verify", table, "got/batch.fcproof"],
    ):
        assert answer(*words, "--regenerate") == ("CANNOT TELL", 8)
    assert run(["verify", "got", "--exact"]) == 2
    text = "".join(capsys.readouterr())
    assert ("--generator" in text, "FAILED" in text) == (True, False)
    Path("got/images/00000000.png").rename("got/images/other.png")
    assert answer("verify", "got", "--regenerate") == ("ALTERED", 2)


def test_hash_without_pixels_cannot_be_checked_and_a_mismatch_outranks_that(
    produce, answer, capsys, tmp_path
):
    link = produce(change=lambda pixels: 255 - pixels)
    honest, swapped = (output(capsys, "audit", f"batch/images/0000000{at}.png") for at in (0, 1))
    assert answer("audit", honest["hash"], *OWN) == ("VERIFIED", 0)
    for found, expected in ((honest, ("FAILED", 2)), (swapped, ("CANNOT TELL", 8))):
        next(tmp_path.glob(f"objects/*/{found['claims'][0]['story']['file_hash']}")).unlink()
        assert answer("audit", link, *OWN) == expected
    code, said = failure(capsys, "audit", honest["hash"], *OWN)
    assert (code, "audit the image file" in said) == (8, True)


def test_small_difference_that_a_trustmark_could_cause_is_not_called_a_forgery(produce, answer):
    write_generator(Path("own.onnx"), side=160)
    produce(change=lambda pixels: pixels ^ 2)
    assert answer("audit", "batch", *OWN) == ("CANNOT TELL", 8)
    corner = np.pad(np.full((20, 20, 3), 128, np.uint8), ((0, 140), (0, 140), (0, 0)))
    produce(change=lambda pixels: pixels ^ corner, out="swapped")
    assert answer("audit", "swapped", *OWN) == ("FAILED", 2)


@pytest.mark.parametrize("is_smooth", [True, False])
def test_watermark_that_enlarges_rounding_is_no_evidence(tmp_path, monkeypatch, is_smooth):
    if is_smooth:
        face = np.asarray(Image.open(io.BytesIO(portrait(0))).resize((256, 256)))
        monkeypatch.setattr(Renderer, "render_micro_batch", lambda *_: face[None])
    path, seed = write_generator(tmp_path / "large.onnx", side=256), bytes(32)
    loaded, _ = open_any_generator(path)
    plain = np.array(Renderer(loaded, seed=seed, device="cpu", micro_batch=1).render_micro_batch(0)[0])
    plain[::7, ::5] ^= 1
    marked = embed_in(plain, watermark_code(seed, 0), BuiltInWatermarks())
    digest = pixel_hash(Pixels.from_array(marked))
    image = RegisteredImage(pixel_hash=digest, model=loaded.digest, seed=seed, index=0, micro_batch=1)
    found = regenerate(image, pixels=marked, generator=path)
    assert found.difference_levels > 1
    assert found.is_within_rounding if is_smooth else found.may_be_watermark
