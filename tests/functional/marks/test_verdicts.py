"""The command, the page and the JSON route reach the same verdict on copies, forgeries and withdrawals."""

import asyncio
import io
import json
import re

from PIL import Image

from facechain.cli.main import run
from facechain.client import MarkingClient
from facechain.consensus.payloads import Retract
from facechain.media.marks import MarkOptions, SourceType
from facechain.media.matching.best_match import NOMINATED_MAX
from facechain.media.pixels.limits import MAX_SIDE_PIXELS
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed
from facechain.media.watermark.registration_code import watermark_code
from facechain.node.api.views import image_registrations
from facechain.node.maintenance.prune import prune_store
from support.answers import check_answer, page_of, request
from support.api import write_objects
from support.chain import PRODUCER, SUBMITTER
from support.commands import output, report
from support.credentials import action, created, maker, signed
from support.marking import marker, signer_files
from support.metadata import labelled_synthetic
from support.photographs import file_of
from support.pictures import describe, make_picture, picture_batch
from support.portrait import make_portrait, picture_of, portrait_file
from support.submitting import submit


def verdict(image_node, capsys, path):
    """Return the command's answer, having checked that route and page agree with it."""
    capsys.readouterr()
    run(["detect", str(path), "--json"])
    found, data = json.loads(capsys.readouterr().out), path.read_bytes()
    answer = json.loads(request(f"{image_node.url}/v1/detect", data, "image/png"))
    check_answer("POST", "/v1/detect", answer)
    for key in ("result", "headline", "confirmed", "match", "registration"):
        assert answer[key] == found[key]
    assert re.findall('data-finding="([a-z-]+)"', page_of(image_node, data)) == [found["result"]]
    return found


def manifests_of(image_node, path):
    """Return the names of the manifests that C2PA's search by content finds for an image file."""
    answer = json.loads(request(f"{image_node.url}/v1/matches/byContent", path.read_bytes()))
    return [item["manifestId"] for item in answer["matches"]]


def test_a_watermark_only_nominates(image_node, tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run(["certificate", "new", "Example"]) == 0
    (tmp_path / "a.png").write_bytes(portrait_file(1, side=384))
    assert run(["mark", "a.png", "--out", "marked", "--watermark"]) == 0
    capsys.readouterr()
    (batch,) = output(capsys, *submit(tmp_path / "marked"))["batches"]
    with Image.open("marked/a.png") as opened:
        marked = opened.convert("RGB")

    pasted = marked.copy()
    pasted.paste("black", (140, 140, 240, 240))
    pasted.save("pasted.png")
    found = verdict(image_node, capsys, tmp_path / "pasted.png")
    assert (found["result"], found["confirmed"], found["exit_code"]) == ("altered", True, 2)
    box = found["match"]["comparison"]["regions"][0]["image"]
    assert box["left"] < 190 < box["left"] + box["width"]

    code = read(decode_image((tmp_path / "marked/a.png").read_bytes())).code
    picture_of(embed(make_portrait(384, seed=2), code)).save("other.png")
    found = verdict(image_node, capsys, tmp_path / "other.png")
    assert (found["result"], found["match"]) == ("not-found", None)
    assert "the watermark of another image" in found["headline"]

    marked.crop((50, 50, 334, 334)).save("cut.jpg", quality=90)
    assert run(["audit", "cut.jpg"]) == 2
    assert run(["retract", batch, "--reason", "a real person", "--key", "sam", "--wait", "1"]) == 0
    found = verdict(image_node, capsys, tmp_path / "cut.jpg")
    assert (found["result"], found["exit_code"]) == ("withdrawn", 7)
    assert "registered as AI-generated" in found["headline"]
    assert "a real person" in found["headline"]


def test_a_trusted_camera_outranks_a_match_that_only_resembles(image_node, tmp_path, capsys):
    camera, photograph = maker("Example Camera"), portrait_file(3, form="JPEG", quality=95)
    with Image.open(io.BytesIO(photograph)) as retouched:
        retouched.paste("red", (130, 130, 150, 150))
        retouched.save(tmp_path / "retouched.png")
    output(capsys, *submit(tmp_path / "retouched.png"))
    path, root = tmp_path / "photograph.jpg", tmp_path / "root.pem"
    path.write_bytes(created(camera, "digitalCapture", data=photograph))
    root.write_bytes(camera.root)

    found = verdict(image_node, capsys, path)
    assert (found["result"], found["confirmed"]) == ("altered", False)
    assert "resembles" in found["headline"]
    assert "AI-generated" not in found["headline"]
    assert found["match"]["false_match_chance"] > 0
    assert run(["detect", str(path), "--trust", str(root), "--json"]) == 1
    found = json.loads(capsys.readouterr().out)
    assert (found["result"], found["sure"]) == ("says-otherwise", "high")
    assert "resembles" in found["notes"][0]


def test_a_photograph_is_not_called_a_copy_of_its_retouched_version(image_node, tmp_path, capsys):
    original, retouched = tmp_path / "original.png", tmp_path / "retouched.png"
    original.write_bytes(portrait_file(3, side=192))
    enlarged = file_of(picture_of(make_portrait(192, seed=3)).resize((288, 288)))
    with marker(marking=MarkOptions(source_type=SourceType.COMPOSITE)) as mark:
        retouched.write_bytes(mark(enlarged, watermark_code(bytes(32), 0), seed=bytes(32)))
    (batch,) = output(capsys, *submit(retouched))["batches"]

    found = verdict(image_node, capsys, original)
    assert (found["result"], found["confirmed"], found["match"]["may_be_source"]) == ("altered", False, True)
    assert "registered as partly AI-generated" in found["headline"]
    assert "may be the source" in found["headline"]
    assert "copy" not in found["headline"]
    assert not found["notes"]
    assert run(["audit", str(original)]) == 2
    assert "this may be its source" in " ".join(report(capsys).split())
    assert manifests_of(image_node, original) == []

    picture_of(decode_image(retouched.read_bytes())).save(tmp_path / "copy.jpg", quality=90)
    found = answers(image_node, capsys, tmp_path / "copy.jpg")[1]
    assert found["confirmed"]
    assert found["headline"].startswith("This is a copy of a partly AI-generated image")
    assert manifests_of(image_node, tmp_path / "copy.jpg") == manifests_of(image_node, retouched) != []
    assert run(["retract", batch, "--reason", "a mistake", "--key", "sam", "--wait", "1"]) == 0
    assert run(["detect", str(original)]) == 2


def test_an_image_with_the_watermark_of_a_composite_is_not_called_its_source(image_node, tmp_path, capsys):
    with marker(marking=MarkOptions(source_type=SourceType.COMPOSITE)) as mark:
        marked = mark(portrait_file(3, side=256), watermark_code(bytes(32), 0), seed=bytes(32))
    (tmp_path / "retouched.png").write_bytes(marked)
    output(capsys, *submit(tmp_path / "retouched.png", "--unpublished", "--disclose", "previews"))
    picture_of(decode_image(marked)).save(tmp_path / "copy.jpg", quality=90)
    assert run(["audit", str(tmp_path / "copy.jpg")]) == 2
    text = " ".join(report(capsys).split())
    assert "with its watermark; that image is partly AI-generated" in text
    assert "its source" not in text


def test_the_oldest_registration_decides_among_more_renditions_than_a_search_lists(
    image_node, tmp_path, capsys
):
    whole = picture_of(make_portrait(128, seed=5))
    cut = whole.crop((3, 3, 125, 125))
    whole.save(tmp_path / "first.png")
    (batch,) = output(capsys, *submit(tmp_path / "first.png"))["batches"]
    later = [file_of(cut.resize((side, side))) for side in range(130, 130 + NOMINATED_MAX + 2)]
    with marker() as mark:  # the first image is registered again, now with a manifest
        signed_first = mark((tmp_path / "first.png").read_bytes())
        later = [describe(data) for data in (*map(mark, later[:3]), *later[3:], signed_first)]
    image_node._call(image_node.node.put(PRODUCER, *picture_batch(later)))
    write_objects(tmp_path / "objects", later)
    cut.save(tmp_path / "copy.jpg", quality=90)
    phash = describe((tmp_path / "copy.jpg").read_bytes()).phash.hex()
    search = json.loads(request(f"{image_node.url}/v1/looks/{phash}?limit={NOMINATED_MAX}"))
    assert batch not in {item["claim"]["batch"] for item in search["matches"]}
    found = verdict(image_node, capsys, tmp_path / "copy.jpg")
    assert (found["confirmed"], found["registration"]["batch"]) == (True, batch)
    (own,) = manifests_of(image_node, tmp_path / "first.png")
    assert manifests_of(image_node, tmp_path / "copy.jpg")[0] == own


def test_the_watermark_of_an_unpublished_image_says_what_is_known(image_node, tmp_path, capsys):
    arguments = {"key": SUBMITTER, "token": image_node.token, "data_dir": tmp_path, **signer_files(tmp_path)}
    with MarkingClient(image_node.url, **arguments) as client:
        marked = client.mark(picture_of(make_portrait(256, seed=1)), "sdxl")
        client.flush(wait=1)
    image = picture_of(decode_image(marked.data))
    image.save(tmp_path / "copy.jpg", quality=90)
    picture_of(embed(make_portrait(256, seed=2), marked.watermark)).save(tmp_path / "other.png")
    start = r"This image carries the watermark of an image that .* registered as AI-generated on .* \(model: sdxl\)\. "

    found = verdict(image_node, capsys, tmp_path / "copy.jpg")
    assert re.fullmatch(
        start + "Their perceptual hashes agree, but the pixels were not compared.", found["headline"]
    )
    assert (found["result"], found["confirmed"], found["sure"]) == ("altered", False, "medium")
    assert "perceptual" not in "".join(found["notes"])
    other = answers(image_node, capsys, tmp_path / "other.png")[0]
    assert re.match(start + "Their perceptual hashes do not agree", other["headline"])
    assert (other["result"], other["confirmed"], "resembl" in json.dumps(other)) == ("altered", False, False)
    assert run(["audit", str(tmp_path / "other.png")]) == 2
    assert "resembl" not in report(capsys)

    # A later rendition whose file can be compared does not take over.
    later = [describe(file_of(image.resize((280, 280))))]
    image_node._call(image_node.node.put(PRODUCER, *picture_batch(later)))
    write_objects(tmp_path / "objects", later)
    for answer in answers(image_node, capsys, tmp_path / "copy.jpg"):
        assert answer["headline"] == found["headline"]
    picture_of(make_portrait(256, seed=1)).save(tmp_path / "unmarked.png")
    assert "registered earlier" in "".join(answers(image_node, capsys, tmp_path / "unmarked.png")[0]["notes"])


def test_a_copy_with_too_little_detail_to_compare_is_not_denied(image_node, tmp_path, capsys):
    with marker() as mark:
        marked = mark(
            file_of(Image.new("RGB", (320, 320), "gainsboro")), watermark_code(bytes(32), 0), seed=bytes(32)
        )
    (tmp_path / "grey.png").write_bytes(marked)
    output(capsys, *submit(tmp_path / "grey.png"))
    screen = Image.new("RGB", (360, 520), "white")
    screen.paste(picture_of(decode_image(marked)).resize((360, 360)), (0, 80))
    screen.save(tmp_path / "screenshot.jpg", quality=70)
    for found in answers(image_node, capsys, tmp_path / "screenshot.jpg"):
        assert (found["result"], found["confirmed"]) == ("altered", False)
        assert "too little detail to compare" in found["headline"]
        assert "file" not in "".join(found["not_checked"])


def answers(image_node, capsys, path):
    """Return the answers of the command and of the route."""
    capsys.readouterr()
    run(["detect", str(path), "--json"])
    by_route = request(f"{image_node.url}/v1/detect", path.read_bytes(), "image/png")
    return json.loads(capsys.readouterr().out), json.loads(by_route)


def test_a_later_withdrawal_does_not_decide_once_the_oldest_registration_is_pruned(
    image_node, tmp_path, capsys
):
    path, picture = tmp_path / "a.png", make_picture(1)
    path.write_bytes(picture.data)
    image_node._call(image_node.node.put(SUBMITTER, *picture_batch([picture])))
    oldest = image_node.node.chain.tree.tip.height
    payload, header = picture_batch([picture])
    later = asyncio.run_coroutine_threadsafe(
        image_node.node.put(PRODUCER, payload, header), image_node._loop
    ).result(30)
    image_node._call(image_node.node.put(PRODUCER, Retract(target=later.id, record=0, reason="not mine")))
    prune_store(image_node.node.chain.store, image_node.node.chain.tree.tip.height - oldest)
    image = json.loads(request(f"{image_node.url}/v1/images/{picture.pixel_hash.hex()}"))
    assert (image["result"], [claim["pruned"] for claim in image["claims"]]) == (None, [True, False])
    assert "pruned on this node" in request(f"{image_node.url}/image/{picture.pixel_hash.hex()}")
    assert run(["audit", str(path)]) == 8
    assert run(["audit", picture.pixel_hash.hex()]) == 8
    for found in answers(image_node, capsys, path):
        assert found["result"] == "cannot-tell"
        assert "registration but cannot prove it" in found["headline"]


def test_a_broken_signature_without_an_origin_is_in_the_headline_of_a_node_without_peers(
    image_node, tmp_path, capsys
):
    data = bytearray(signed(maker("Example Press"), action("created"), data=portrait_file(3, form="JPEG")))
    data[-20] ^= 1
    path = tmp_path / "changed.jpg"
    path.write_bytes(data)
    changed = "was changed after someone who calls themselves Example Press"
    assert changed in verdict(image_node, capsys, path)["headline"]
    image_node.node.connected = []
    for found in answers(image_node, capsys, path):
        assert found["result"] == "cannot-tell"
        assert changed in found["headline"]
        assert "has no peers" in found["headline"]


def test_a_search_that_the_node_did_not_complete_settles_nothing(image_node, tmp_path, capsys, monkeypatch):
    path = tmp_path / "a.png"
    path.write_bytes(make_picture(900, side=64).data)
    assert (run(["audit", str(path)]), run(["detect", str(path)])) == (1, 1)
    # Only nodes of earlier releases answer so.
    monkeypatch.setattr(
        image_registrations, "search_perceptual_hashes", lambda *_, **__: ([], 2_000_000, False)
    )
    for command in ("audit", "detect"):
        capsys.readouterr()
        assert run([command, str(path), "--json"]) == 8
        found = json.loads(capsys.readouterr().out)
        assert found["result"] == "cannot-tell"
        assert "did not search all registered images" in found["headline"]


def test_the_metadata_of_an_image_beyond_the_limits_is_reported(image_node, tmp_path, capsys):
    path = tmp_path / "wide.png"
    Image.new("L", (MAX_SIDE_PIXELS + 1, 8)).save(path)
    assert run(["detect", str(path)]) == 3
    path.write_bytes(labelled_synthetic(path.read_bytes()))
    found = verdict(image_node, capsys, path)
    assert (found["result"], found["sure"]) == ("marked", "low")
    assert found["not_checked"][0].startswith("Watermark and registry were not checked")
    assert "Watermark and registry were not checked" in page_of(image_node, path.read_bytes())
    marks = output(capsys, "read", str(path))
    assert marks["source_field"] == "trainedAlgorithmicMedia"
    assert run(["read", str(path)]) == 0
    assert re.search(f"watermark +not checked: .*{MAX_SIDE_PIXELS}", report(capsys))
