"""A watermark leads to the registration however its file is submitted, or the user is warned."""

import asyncio
import io
import json
import sys
from contextlib import closing
from functools import cache
from hashlib import sha256

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.cli.operate.upload_registration import register
from facechain.client.base.low_level_client import NodeApi
from facechain.client.batch.batch_reader import read_batch, read_images
from facechain.client.batch.hashing_worker_process import HashingWorker
from facechain.client.batch.open_folder_or_archive import open_source
from facechain.media.formats.chunks import png_chunks
from facechain.media.watermark.registration_code import NUMBERING_FILE, Numbering, watermark_code
from facechain.node.api.auth.named_tokens import Scope, Tokens
from support.api import serve
from support.chain import SUBMITTER, make_genesis
from support.commands import output
from support.lone_node import LoneNode
from support.marking import marker
from support.portrait import portrait_file
from support.submitting import submit

ONE, OTHER = bytes([1]) * 32, bytes([2]) * 32


@cache
def marked(seed, number, *, side=300, has_seed=True):
    """Without the seed, it is a file as release 0.2.0 wrote it."""
    with marker() as mark:
        data = portrait_file(seed[0] + 10 * number, side)
        return mark(data, watermark_code(seed, number), seed=seed if has_seed else None)


def stripped(data):
    Image.open(io.BytesIO(data)).save(file := io.BytesIO(), "PNG")
    return file.getvalue()


def with_manifest_of(donor, data):
    (chunk,) = (chunk for chunk in png_chunks(donor) if chunk.name == b"caBX")
    return stripped(data)[:33] + donor[chunk.start : chunk.end] + stripped(data)[33:]


def folder_of(path, **files):
    path.mkdir()
    for name, data in files.items():
        (path / f"{name}.png").write_bytes(data)
    return path


def ask(node, question):
    async def asking():
        async with NodeApi(node.url) as api:
            return await question(api)

    return asyncio.run(asking())


def claims(node, seed, number):
    answer = ask(node, lambda api: api.get(f"/v1/watermarks/{watermark_code(seed, number).hex()}"))
    return [claim["file_hash"] for claim in answer["claims"]]


def test_files_of_several_seeds_and_sizes_become_parts_of_one_submission(
    image_node, tmp_path, capsys, monkeypatch
):
    files = {(ONE, 5): marked(ONE, 5), (OTHER, 5): marked(OTHER, 5), (ONE, 2): marked(ONE, 2)}
    files[ONE, 3] = marked(ONE, 3, side=320)
    folder = folder_of(tmp_path / "in", a=portrait_file(9), **dict(zip("bcde", files.values(), strict=True)))
    monkeypatch.setitem(sys.modules, "c2pa", None)
    receipt = output(capsys, *submit(folder, "--wait", "1"))
    assert ([part["images"] for part in receipt["parts"]], receipt["warnings"]) == ([2, 1, 1, 1], [])
    assert receipt["objects"] == {"sent": 5}
    for (seed, number), data in files.items():
        assert claims(image_node, seed, number) == [sha256(data).hexdigest()]
    assert claims(image_node, ONE, 6) == [], "the image without a watermark takes no number of a seed"
    assert output(capsys, *submit(folder))["resubmission"] is True


def test_a_private_submission_commits_to_the_seeds_and_opens_none(image_node, tmp_path, capsys):
    folder = folder_of(tmp_path / "in", a=marked(ONE, 5), b=marked(OTHER, 5))
    receipt = output(capsys, *submit(folder, "--private", "--wait", "1"))
    assert [len(claims(image_node, seed, 5)) for seed in (ONE, OTHER)] == [1, 1]
    for batch in map(bytes.fromhex, receipt["batches"]):
        statement = ask(image_node, lambda api, batch=batch: api.statement_bytes(batch))
        assert ONE not in statement
        assert OTHER not in statement


def test_a_missing_seed_is_reported_and_the_sidecar_mends_it(image_node, tmp_path, capsys):
    folder = folder_of(tmp_path / "in", renamed=marked(ONE, 0, has_seed=False))
    assert run([*submit(folder, "--wait", "1"), "--json"]) == 0
    printed = capsys.readouterr()
    (warning,) = json.loads(printed.out)["warnings"]
    assert f"seed is missing: {folder / 'renamed.png'}" in warning
    assert f"warning: {warning}" in printed.err
    assert claims(image_node, ONE, 0) == []
    (folder / NUMBERING_FILE).write_bytes(Numbering(seed=ONE, numbers={"a.png": 0}).encode())
    receipt = output(capsys, *submit(folder, "--wait", "1"))
    assert (receipt["warnings"], receipt["resubmission"]) == ([], False)
    assert len(claims(image_node, ONE, 0)) == 1
    assert output(capsys, *submit(folder))["resubmission"] is True


async def test_posted_bytes_keep_their_number_or_get_a_warning(tmp_path):
    tokens = Tokens(tmp_path / "tokens")
    token = tokens.add("service", Scope.SUBMIT, SUBMITTER)
    async with serve(LoneNode(make_genesis()), tokens=tokens, register=register) as served:
        for data, warnings in ((marked(ONE, 5), 0), (marked(ONE, 0, has_seed=False), 1)):
            _, receipt, _ = await served.post(data, content_type="image/png", token=token, path="/v1/images")
            assert len(receipt["warnings"]) == warnings
        await served.node.seal()
        assert len((await served.get(f"/v1/watermarks/{watermark_code(ONE, 5).hex()}"))["claims"]) == 1


@pytest.mark.parametrize(
    "image, expected, words",
    [
        (lambda: portrait_file(9), (None, 0), "not found in the pixels"),
        (lambda: marked(OTHER, 5), (None, 0), "seed is missing"),
        (lambda: marked(ONE, 2), (ONE, 2), "does not match the image"),
    ],
    ids=["no watermark", "another seed", "another number"],
)
def test_a_manifest_from_another_image_gives_no_number(image, expected, words):
    batch = read_images([with_manifest_of(marked(ONE, 5), image())])
    assert (batch.seed, batch.records[0].generator_index) == expected
    (warning,) = batch.warnings
    assert words in warning


def test_the_seed_is_found_below_another_signers_manifest():
    with marker("Other AG") as other:
        batch = read_images([other(marked(ONE, 5))])
    assert (batch.seed, batch.records[0].generator_index, batch.warnings) == (ONE, 5, ())


def test_beside_a_sidecar_the_pixels_count_more_than_a_name(tmp_path):
    folder = folder_of(tmp_path / "in", a=stripped(marked(ONE, 5)), b=portrait_file(9))
    (folder / NUMBERING_FILE).write_bytes(Numbering(seed=ONE, numbers={"a.png": 0, "b.png": 1}).encode())
    batch = read_batch(folder)
    assert (batch.seeds, batch.records[0].generator_index) == (((1, ONE), (1, None)), 5)
    (warning,) = batch.warnings
    assert "b.png" in warning


def test_a_helper_process_loses_no_seed(tmp_path):
    folder = folder_of(tmp_path / "in", a=marked(ONE, 5))
    with open_source(folder) as source, closing(HashingWorker()) as process:
        (facts,) = process.examine(source, source.names)
    assert facts.watermark.seeds == (ONE,)
