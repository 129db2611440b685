"""The command, the page and the JSON route reach the same verdict on copies, forgeries and withdrawals."""

import asyncio
import io
import json
import re
import urllib.request

from PIL import Image

from facechain.cli.main import run
from facechain.consensus.payloads import Retract
from facechain.media.marks.source_type_writer import add_source
from facechain.media.pixels.pixel_hashing import MAX_SIDE_PIXELS, decode_image
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed
from facechain.node.api.views import images
from facechain.node.maintenance.prune import prune_store
from support.answers import check_answer
from support.chain import PRODUCER, SUBMITTER
from support.commands import output, report
from support.credentials import action, created, maker, signed
from support.pictures import make_picture, picture_batch
from support.portrait import make_portrait, picture_of, portrait_file
from support.submitting import submit


def request(url, data=None, kind="image/png"):
    """Get, or post `data`, without a token."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, data, {"Content-Type": kind})) as answer:
        return answer.read().decode()


def verdict(keeper, capsys, path):
    """Return the command's answer, having checked that route and page agree with it."""
    capsys.readouterr()
    run(["detect", str(path), "--json"])
    found, data = json.loads(capsys.readouterr().out), path.read_bytes()
    answer = json.loads(request(f"{keeper.url}/v1/detect", data, "image/png"))
    check_answer("POST", "/v1/detect", answer)
    for key in ("result", "headline", "confirmed", "match", "registration"):
        assert answer[key] == found[key]
    assert re.findall('data-finding="([a-z-]+)"', page_of(keeper, data)) == [found["result"]]
    return found


def page_of(keeper, data):
    head = b'--part-7f3a\r\nContent-Disposition: form-data; name="image"; filename="a"\r\n\r\n'
    form = head + data + b"\r\n--part-7f3a--\r\n"
    return request(f"{keeper.url}/detect", form, "multipart/form-data; boundary=part-7f3a")


def test_a_watermark_only_nominates(keeper, tmp_path, capsys, monkeypatch):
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
    found = verdict(keeper, capsys, tmp_path / "pasted.png")
    assert (found["result"], found["confirmed"], found["exit_code"]) == ("altered", True, 2)
    box = found["match"]["comparison"]["regions"][0]["image"]
    assert box["left"] < 190 < box["left"] + box["width"]

    code = read(decode_image((tmp_path / "marked/a.png").read_bytes())).code
    picture_of(embed(make_portrait(384, seed=2), code)).save("other.png")
    found = verdict(keeper, capsys, tmp_path / "other.png")
    assert (found["result"], found["match"]) == ("not-found", None)
    assert "the watermark of another image" in found["headline"]

    marked.crop((50, 50, 334, 334)).save("cut.jpg", quality=90)
    assert run(["audit", "cut.jpg"]) == 2
    assert run(["retract", batch, "--reason", "a real person", "--key", "sam", "--wait", "1"]) == 0
    found = verdict(keeper, capsys, tmp_path / "cut.jpg")
    assert (found["result"], found["exit_code"]) == ("withdrawn", 7)
    assert "registered as AI-generated" in found["headline"]
    assert "a real person" in found["headline"]


def test_a_trusted_camera_outranks_a_match_that_only_resembles(keeper, tmp_path, capsys):
    camera, photograph = maker("Example Camera"), portrait_file(3, form="JPEG", quality=95)
    with Image.open(io.BytesIO(photograph)) as retouched:
        retouched.paste("red", (130, 130, 150, 150))
        retouched.save(tmp_path / "retouched.png")
    output(capsys, *submit(tmp_path / "retouched.png"))
    path, root = tmp_path / "photograph.jpg", tmp_path / "root.pem"
    path.write_bytes(created(camera, "digitalCapture", data=photograph))
    root.write_bytes(camera.root)

    found = verdict(keeper, capsys, path)
    assert (found["result"], found["confirmed"]) == ("altered", False)
    assert "resembles" in found["headline"]
    assert "AI-generated" not in found["headline"]
    assert found["match"]["false_match_chance"] > 0
    assert run(["detect", str(path), "--trust", str(root), "--json"]) == 1
    found = json.loads(capsys.readouterr().out)
    assert (found["result"], found["sure"]) == ("says-otherwise", "high")
    assert "resembles" in found["notes"][0]


def answers(keeper, capsys, path):
    """Return the answers of the command and of the route."""
    capsys.readouterr()
    run(["detect", str(path), "--json"])
    by_route = request(f"{keeper.url}/v1/detect", path.read_bytes(), "image/png")
    return json.loads(capsys.readouterr().out), json.loads(by_route)


def test_a_later_withdrawal_does_not_decide_once_the_oldest_registration_is_pruned(keeper, tmp_path, capsys):
    path, picture = tmp_path / "a.png", make_picture(1)
    path.write_bytes(picture.data)
    keeper._call(keeper.node.put(SUBMITTER, *picture_batch([picture])))
    oldest = keeper.node.chain.tree.tip.height
    payload, header = picture_batch([picture])
    later = asyncio.run_coroutine_threadsafe(keeper.node.put(PRODUCER, payload, header), keeper._loop).result(
        30
    )
    keeper._call(keeper.node.put(PRODUCER, Retract(target=later.id, record=0, reason="not mine")))
    prune_store(keeper.node.chain.store, keeper.node.chain.tree.tip.height - oldest)
    image = json.loads(request(f"{keeper.url}/v1/images/{picture.pixel_hash.hex()}"))
    assert (image["result"], [claim["pruned"] for claim in image["claims"]]) == (None, [True, False])
    assert "pruned on this node" in request(f"{keeper.url}/image/{picture.pixel_hash.hex()}")
    assert run(["audit", str(path)]) == 8
    assert run(["audit", picture.pixel_hash.hex()]) == 8
    for found in answers(keeper, capsys, path):
        assert found["result"] == "cannot-tell"
        assert "names a registration but cannot prove it" in found["headline"]


def test_a_broken_signature_without_an_origin_is_in_the_headline_of_a_node_without_peers(
    keeper, tmp_path, capsys
):
    data = bytearray(signed(maker("Example Press"), action("created"), data=portrait_file(3, form="JPEG")))
    data[-20] ^= 1
    path = tmp_path / "changed.jpg"
    path.write_bytes(data)
    changed = "was changed after someone who calls themselves Example Press"
    assert changed in verdict(keeper, capsys, path)["headline"]
    keeper.node.connected = []
    for found in answers(keeper, capsys, path):
        assert found["result"] == "cannot-tell"
        assert changed in found["headline"]
        assert "has no peers" in found["headline"]


def test_a_search_that_the_node_did_not_complete_settles_nothing(keeper, tmp_path, capsys, monkeypatch):
    path = tmp_path / "a.png"
    path.write_bytes(make_picture(900, side=64).data)
    assert (run(["audit", str(path)]), run(["detect", str(path)])) == (1, 1)
    # Only nodes of earlier releases answer so.
    monkeypatch.setattr(images, "search_perceptual_hashes", lambda *_, **__: ([], 2_000_000, False))
    for command in ("audit", "detect"):
        capsys.readouterr()
        assert run([command, str(path), "--json"]) == 8
        found = json.loads(capsys.readouterr().out)
        assert found["result"] == "cannot-tell"
        assert "did not search all registered images" in found["headline"]


def test_the_metadata_of_an_image_beyond_the_limits_is_reported(keeper, tmp_path, capsys):
    path = tmp_path / "wide.png"
    Image.new("L", (MAX_SIDE_PIXELS + 1, 8)).save(path)
    assert run(["detect", str(path)]) == 3
    path.write_bytes(add_source(path.read_bytes()))
    found = verdict(keeper, capsys, path)
    assert (found["result"], found["sure"]) == ("marked", "low")
    assert found["not_checked"][0].startswith("Watermark and registry were not checked")
    assert "Watermark and registry were not checked" in page_of(keeper, path.read_bytes())
    marks = output(capsys, "read", str(path))
    assert marks["source_field"] == "trainedAlgorithmicMedia"
    assert run(["read", str(path)]) == 0
    assert re.search(f"watermark +not checked: .*{MAX_SIDE_PIXELS}", report(capsys))
