"""An answer speaks only of the part that matches, and an image that was made from marked ones names them."""

import io
import json
import re

import pytest
from PIL import Image, ImageChops, ImageOps

from facechain.cli.common.certificate_options import write_trial_certificate
from facechain.cli.main import run
from facechain.client import MarkingClient, NodeClient, UsageError
from facechain.client.base.low_level_client import NodeApi
from facechain.media.marks import MarkOptions, SourceType
from facechain.media.marks.c2pa_reader import open_context, read_store
from facechain.media.marks.facts.reader import read_manifest_facts
from facechain.media.verdict.signed_result import InvalidResultError, verify_result
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.image_store.storage.comparison_thumbnails import References
from facechain.system.data_dir import DataDir
from support.answers import check_answer, page_of, request
from support.chain import PRODUCER, SUBMITTER
from support.commands import output
from support.marking import chain, marker, signer_files
from support.photographs import file_of
from support.portrait import make_portrait, picture_of
from support.scenes import scene
from support.submitting import submit


@pytest.fixture
def connect(image_node, data_dir, tmp_path, monkeypatch):
    """Return a function that makes a marking client, which leaves references of its images on the node."""
    monkeypatch.setattr(ApiContext, "references", References(tmp_path / "references", quota_bytes=2**24))
    usual = {"key": SUBMITTER, "data_dir": data_dir, "keep_references": True, **signer_files(tmp_path)}
    return lambda address=None, **options: MarkingClient(address, **usual | options)


def portrait(seed=1):
    return picture_of(make_portrait(320, seed=seed))


def opened(marked):
    return Image.open(io.BytesIO(marked.data)).convert("RGB")


def jpeg(image):
    image.save(file := io.BytesIO(), "JPEG", quality=85)
    return file.getvalue()


def ask(image_node, data):
    answer = json.loads(request(f"{image_node.url}/v1/detect", data))
    check_answer("POST", "/v1/detect", answer)
    return answer


def sources_of(data):
    store = read_store(data, open_context(roots=chain().root))
    assert store.state == "trusted"
    return {bytes.fromhex(item["title"].split()[-1]) for item in store.active["ingredients"]}


def test_a_photograph_that_contains_a_registered_image_is_not_called_its_copy(
    image_node, connect, tmp_path, capsys
):
    with connect() as client:
        marked = client.mark(portrait(), "m")
        client.flush(wait=1)
    photograph = scene(1, (800, 600))
    photograph.paste(opened(marked), (440, 30))
    (path := tmp_path / "photograph.jpg").write_bytes(jpeg(photograph))

    found = ask(image_node, path.read_bytes())
    assert found["headline"].startswith("This image contains an AI-generated image, according to")
    assert re.search(
        r"about 2[12]% of this image, at the top right\. Nothing is known about the rest\.$",
        found["headline"],
    )
    assert list(found["part"]["box"].values()) == pytest.approx([440, 30, 320, 320], abs=4)
    assert (found["result"], found["confirmed"], found["match"]["comparison"]["regions"]) == (
        "altered",
        True,
        [],
    )
    signed = verify_result(json.dumps(found).encode()).detection
    assert (signed["headline"], signed["part"]) == (found["headline"], found["part"])
    with pytest.raises(InvalidResultError, match="differs from the signed"):
        verify_result(json.dumps(found | {"part": None}).encode())

    page = page_of(image_node, path.read_bytes())
    assert re.search(rf'data-part>\s*<rect x="{found["part"]["box"]["left"]}" ', page)
    assert "One part confirmed" in page
    assert "A part of this image matches the registered image" in page

    capsys.readouterr()
    assert run(["detect", str(path), "--upload", "--json"]) == 2
    uploaded = json.loads(capsys.readouterr().out)
    assert (uploaded["headline"], uploaded["part"]) == (found["headline"], found["part"])
    assert "its result was not verified" in uploaded["not_checked"][-1]


def test_the_command_sends_an_image_only_on_request_and_small_references_are_mentioned(
    image_node, connect, monkeypatch
):
    with connect() as client:
        marked = client.mark(portrait(), "m")
        client.flush(wait=1)
    sent, send = [], NodeApi.detection_answer
    monkeypatch.setattr(NodeApi, "detection_answer", lambda api, data: sent.append(data) or send(api, data))
    copy = jpeg(opened(marked))
    with NodeClient(image_node.url) as node:
        found = node.detect(copy).found
        assert (found.confirmed, sent) == (False, [])
        assert "facechain detect --upload" in found.notes[-1]
        found = node.detect(copy, upload=True).found
    assert (found.confirmed, sent) == (True, [copy])
    assert re.match("This is a copy of .* so small edits may be missed", found.headline)

    monkeypatch.setattr(NodeApi, "detection_answer", lambda api, _: send(api, b"refused by the node"))
    with NodeClient(image_node.url) as node:
        found = node.detect(copy, upload=True).found
    assert (found.finding, found.confirmed) == ("altered", False)
    assert found.not_checked[-1].startswith("The node did not compare the image")


def test_an_answer_leaves_open_what_surrounds_a_copy_and_what_was_pasted_into_it(image_node, connect):
    with connect() as client:
        copy = opened(client.mark(ImageOps.autocontrast(scene(4, (320, 320))), "m"))
        client.flush(wait=1)
    copy.paste(portrait().resize((80, 80)), (120, 120))
    headline = ask(image_node, jpeg(ImageOps.expand(copy, 50)))["headline"]
    assert headline.endswith("nothing is known about the rest. Nothing is known about the areas that differ.")


def test_a_watermark_outweighs_a_registration_as_a_photograph_with_covered_faces(
    image_node, connect, tmp_path, capsys
):
    with connect() as client:
        covered = opened(client.mark(ImageOps.autocontrast(scene(5, (320, 320))), "m"))
        client.flush(wait=1)
    covered.paste("grey", (130, 130, 170, 170))
    with marker() as mark:
        data = mark.for_covered_faces()(file_of(covered))
    (tmp_path / "covered.png").write_bytes(data)
    output(capsys, *submit(tmp_path / "covered.png", "--private"))
    found = ask(image_node, data)
    assert (found["result"], found["confirmed"]) == ("altered", True)
    assert "covered faces, but carries the watermark of an image that" in found["headline"]


def test_a_crop_of_two_joined_images_leads_to_the_joined_one(image_node, connect):
    with connect() as client:
        sources = [client.mark(scene(seed, (420, 420)), "source") for seed in (1, 2)]
        joined = Image.new("RGB", (840, 420))
        for place, source in enumerate(sources):
            joined.paste(opened(source), (420 * place, 0))
        marked = client.mark(joined, "joining")
        client.flush(wait=1)
    assert sources_of(marked.data) == {source.watermark for source in sources}
    found = ask(image_node, jpeg(opened(marked).crop((80, 40, 740, 390))))
    assert (found["confirmed"], found["part"], found["registration"]["model"]) == (True, None, "joining")

    found = ask(image_node, jpeg(ImageChops.offset(joined, 420, 0)))  # the two have changed places
    (other,) = found["other_watermarks"]
    assert sorted(part["box"]["left"] for part in (found["part"], other["part"])) == pytest.approx(
        [0, 420], abs=4
    )
    assert "Other registered images were found in it too" in found["headline"]


def test_an_edit_of_a_composite_is_a_composite(image_node, connect, silent, tmp_path):
    with connect() as client:
        source = client.mark(portrait(), "m", options=MarkOptions(source_type=SourceType.COMPOSITE))
        client.flush(wait=1)
    enlarged = opened(source).resize((400, 400))
    with connect(data_dir=tmp_path / "another machine") as client:
        edit = client.mark(enlarged, "m")
        client.flush(wait=1)
    with connect(silent, data_dir=tmp_path / "another machine") as client:
        again = client.mark(file_of(opened(edit).crop((20, 0, 400, 400))), "m")
    assert [read_manifest_facts(item.data).origin for item in (edit, again)] == ["composite"] * 2
    assert "partly AI-generated" in again.notes[-1]
    with NodeClient(image_node.url) as node:
        assert node.audit(edit.data).judgement.primary.provenance.is_composite


def test_the_command_remembers_its_composites_without_a_node(capsys, data_dir, tmp_path, silent, monkeypatch):
    monkeypatch.setenv("FACECHAIN_API", silent)
    monkeypatch.chdir(tmp_path)
    write_trial_certificate(DataDir(root=data_dir), chain())
    portrait().save("a.png")
    output(capsys, "mark", "a.png", "--out", "first", "--watermark", "--source-type", "composite")
    with Image.open("first/a.png") as first:
        first.resize((360, 360)).save("edit.jpg", quality=95)
    for result in ("marked", "found"):
        rows = output(
            capsys, "mark", "edit.jpg", "--out", "second", "--watermark", "--source-type", "generated"
        )
        assert rows[0]["result"] == result
    assert read_manifest_facts((tmp_path / "second/edit.jpg").read_bytes()).origin == "composite"


@pytest.mark.parametrize("is_upright", [False, True])
def test_another_providers_watermark_stays_and_is_named(is_upright, image_node, connect, tmp_path, capsys):
    with connect() as client:
        first = client.mark(ImageOps.autocontrast(scene(3, (400, 400))), "first-model")
        client.flush(wait=1)
    upload = opened(first) if is_upright else ImageOps.mirror(opened(first))
    options = MarkOptions(keep_other_watermark=is_upright)
    with connect(key=PRODUCER) as other:
        if is_upright:
            with pytest.raises(UsageError, match=r"already has a watermark.*keep_other_watermark=True"):
                other.mark(upload, "second-model")
        second = other.mark(upload, "second-model", options=options)
        assert other.mark(second.data, "second-model", options=options).data == second.data
        other.flush(wait=1)
    assert sources_of(second.data) == {first.watermark}
    assert first.watermark.hex() in second.notes[0]
    found = ask(image_node, second.data if is_upright else jpeg(opened(second)))
    assert "second-model" in found["headline"]
    assert re.search(
        r"also carries the watermark .*first-model\)\. A comparison confirms", found["notes"][-1]
    )
    assert [item["watermark"] for item in found["other_watermarks"]] == [first.watermark.hex()]
    (path := tmp_path / "second.png").write_bytes(second.data)
    assert output(capsys, "read", str(path))["watermark"] == second.watermark.hex()
