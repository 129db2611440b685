"""Batches whose files are not published, and what `submit` says about each choice."""

import io
import json
import re
from pathlib import Path

import pytest
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from facechain.cli.main import run
from facechain.client import AsyncNodeClient
from facechain.client.base.node_requests import NodeSession
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.matching.private_image_thumbnail import make_reference
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.node.wire.thumbnail_upload_body import sign_references
from support.chain import STRANGER, SUBMITTER
from support.commands import failure, output
from support.file_requests import Authors, ask, offer, on_disk, shows
from support.folder_trees import read_tree
from support.live import TOKEN, live_node
from support.pictures import describe, make_picture
from support.submitting import produced

SECRET, OTHER = make_picture(1), make_picture(2)


def encoded(image, form="PNG", **options):
    file = io.BytesIO()
    image.save(file, form, **options)
    return file.getvalue()


def opened(picture):
    return Image.open(io.BytesIO(picture.data))


@pytest.mark.parametrize("is_private", [False, True])
async def test_only_its_first_author_can_publish_a_file_later(tmp_path, is_private):
    authors = Authors()
    own = (
        [authors.batch(SUBMITTER, [SECRET], public=False)]
        if is_private
        else authors.unpublished(SUBMITTER, [SECRET])
    )
    copied = authors.batch(STRANGER, [SECRET, OTHER])
    async with (
        live_node(tmp_path / "a", authors.genesis, max_outbound=0) as first,
        live_node(tmp_path / "b", authors.genesis, peers=[first]) as second,
    ):
        assert all(answer.queued for answer in await first.node.submit([copied, *own]))
        assert await offer(first, SECRET) == 403, "also while both batches wait"
        await authors.mine(first, *own, copied)
        assert [await offer(first, picture) for picture in (SECRET, OTHER)] == [403, 200]
        first.node.peering.images.uploaded.write(SECRET.file_hash, SECRET.data)  # as an older release would
        await second.until(lambda: on_disk(tmp_path / "b", OTHER))
        assert await second.node.hub.images.fetch(SECRET.file_hash) is None
        assert not on_disk(tmp_path / "b", SECRET)
        assert not await shows(first, SECRET)

        await authors.mine(first, authors.batch(SUBMITTER, [SECRET]))
        assert await offer(first, SECRET) == 200
        await second.until(lambda: on_disk(tmp_path / "b", SECRET))


async def test_every_node_finds_a_copy_and_the_authors_own_confirms_it(tmp_path):
    image = opened(make_picture(7, side=96)).resize((600, 600), Image.Resampling.BICUBIC)
    original, copy = describe(encoded(image)), encoded(image.resize((400, 400)), "JPEG", quality=80)
    authors = Authors()

    async def detect(node, data):
        return json.loads((await ask(node, "/v1/detect", data, kind="image/png"))[1])

    async with (
        live_node(tmp_path / "own", authors.genesis, max_outbound=0) as own,
        live_node(tmp_path / "other", authors.genesis, peers=[own]) as other,
        AsyncNodeClient(f"http://{own.addresses.api}", token=TOKEN) as client,
    ):
        receipt = await client.submit(
            [original.data], key=SUBMITTER, unpublished=True, model="sdxl", keep_references=True
        )
        assert (receipt.objects["sent"], receipt.objects["references"]) == (0, 1)
        pool = own.node.pool
        await authors.mine(own, *(pool.get_by_id(item.id) for item in (*receipt.stages, *receipt.parts)))
        await other.until(lambda: other.height == 1)

        found = await detect(other, copy)
        assert (found["registration"]["file_hash"], found["confirmed"]) == (original.file_hash.hex(), False)
        assert any("not published" in text for text in found["not_checked"])
        assert (await detect(own, copy))["confirmed"] is True
        assert not await shows(own, original)
        assert not on_disk(tmp_path / "other", original)

        false = {original.file_hash: make_reference(decode_image(OTHER.data))}
        assert await client.api.put_references(STRANGER, false) == 0
        forged = SUBMITTER.public + sign_references(STRANGER, authors.genesis.network_id, false)[32:]
        assert (await ask(own, "/v1/references", forged))[0] == 400

        assert on_disk(tmp_path / "own", original)
        erasure = Erasure(batch=receipt.parts[0].id).payload()
        await authors.mine(own, authors.builder.statement(SUBMITTER, erasure))
        await own.until(lambda: not on_disk(tmp_path / "own", original))
        assert await client.api.put_references(SUBMITTER, false) == 0
        assert (await detect(own, copy))["confirmed"] is False


def submit(capsys, path, *options):
    return output(capsys, "submit", "--batch", str(path), "--key", "sam", *options)


def test_submit_names_the_files_with_prompts_and_positions(tmp_path, image_node, capsys):
    folder, text, exif = tmp_path / "images", PngInfo(), Image.Exif()
    folder.mkdir()
    text.add_text("parameters", "a cat\nSteps: 20, Sampler: Euler a, CFG scale: 7, Seed: 1")
    exif.get_ifd(0x8825).update({1: "N", 2: (52.0, 31.0, 12.0)})
    packet = (
        b'<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#"><rdf:Description '
        b'xmlns:exif="http://ns.adobe.com/exif/1.0/" exif:GPSLatitude="52,31.2N"/></rdf:RDF>'
    )
    opened(make_picture(1)).save(folder / "prompt.png", pnginfo=text)
    opened(make_picture(2)).save(folder / "exif.jpg", exif=exif)
    opened(make_picture(3)).save(folder / "xmp.webp", xmp=packet)
    opened(make_picture(4)).save(folder / "clean.jpg", comment="a caption")

    assert run(["submit", "--batch", str(folder), "--dry-run"]) == 5
    found = re.findall(r"(prompts|positions)[a-z ]*\((.*?)\)", " ".join(capsys.readouterr().err.split()))
    named = {what: sorted(Path(name).name for name in names.split(", ")) for what, names in found}
    assert named == {"prompts": ["prompt.png"], "positions": ["exif.jpg", "xmp.webp"]}
    assert submit(capsys, folder, "--yes", "--disclose", "prompts,metadata")["objects"]["sent"] == 4


@pytest.mark.parametrize("choice", ["--unpublished", "--private", "--encrypt"])
def test_numbers_in_names_stay_private_and_what_is_public_already_is_named(
    tmp_path, image_node, capsys, choice
):
    folder = tmp_path / "patients"
    folder.mkdir()
    for name, picture in (("19840312", SECRET), ("47110815", OTHER)):
        (folder / f"{name}.png").write_bytes(picture.data)
    assert submit(capsys, folder, choice, "--disclose", "previews")["warnings"] == []
    for number, picture in enumerate((SECRET, OTHER)):
        audit = output(capsys, "audit", picture.pixel_hash.hex())
        assert audit["claims"][0]["story"]["generator_index"] == number

    late = tmp_path / "late.png"
    late.write_bytes(make_picture(3).data)
    submit(capsys, late)
    (warning,) = submit(capsys, late, choice, "--disclose", "previews")["warnings"]
    assert "already public" in warning
    assert "late.png" in warning


@pytest.mark.parametrize(
    "earlier, choice, level",
    [
        ((), "--unpublished", "published"),
        ((), "--private", "published"),
        (("--no-objects",), "--unpublished", "published"),
        (("--unpublished",), "--private", "unpublished"),
        (("--unpublished",), "--unpublished", "unpublished"),
        (("--private",), "--private", "private"),
        (("--encrypt",), "--encrypt", "encrypted"),
    ],
)
def test_a_receipt_states_the_level_of_the_registration_that_it_reuses(
    earlier, choice, level, *, tmp_path, image_node, capsys
):
    (file := tmp_path / "face.png").write_bytes(SECRET.data)
    first = submit(capsys, file, *earlier)
    stored = read_tree(tmp_path / "objects")
    receipt = submit(capsys, file, choice)
    assert receipt["batch"] == first["batch"]
    assert receipt["publication"] == level
    for verbosity in ((), ("-v",)):
        assert run(["submit", "--batch", str(file), "--key", "sam", choice, *verbosity]) == 0
        text = " ".join(capsys.readouterr().out.split())
        assert ("public" if level == "published" else level) + ":" in text
        assert "cannot be fetched" not in text
        assert "once its files are uploaded" not in text.replace("it is in a block and ", "")
        if level == "published":
            assert "not published" not in text.replace("not published by this submission", "")
    assert read_tree(tmp_path / "objects") == stored


def test_a_produced_batch_cannot_be_unpublished_because_its_seed_would_be_public(
    tmp_path, image_node, capsys
):
    batch = str(produced(tmp_path / "batch"))
    _, error = failure(capsys, "submit", "--batch", batch, "--key", "sam", "--unpublished")
    assert "whose seed would be public" in error


@pytest.mark.parametrize("options", [("--unpublished", "--no-objects"), ("--private",)])
def test_submit_without_objects_audit_and_detect_send_no_pixels(
    options, tmp_path, image_node, capsys, monkeypatch
):
    requests, send = [], NodeSession._send

    def watched(client, *arguments, **more):
        requests.append(repr((arguments, more)))
        return send(client, *arguments, **more)

    monkeypatch.setattr(NodeSession, "_send", watched)
    file, copy = tmp_path / "image.png", tmp_path / "copy.jpg"
    file.write_bytes(SECRET.data)
    opened(SECRET).save(copy, quality=90)
    submit(capsys, file, *options)
    for command in ("audit", "detect"):
        for image in (file, copy):
            run([command, str(image)])
    assert any(SECRET.pixel_hash.hex() in request for request in requests)
    signs_of_pixels = ("/v1/detect", "/v1/references", "IHDR", "JFIF")
    assert [request for request in requests if any(sign in request for sign in signs_of_pixels)] == []
