"""The command, the page and the JSON route reach the same verdict on copies, forgeries and withdrawals."""

import io
import json
import re
import urllib.request

from PIL import Image

from facechain.cli.main import run
from facechain.media.pixels.image import decode_image
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed
from support.answers import check_answer
from support.commands import output
from support.credentials import created, maker
from support.portrait import make_portrait, picture_of, portrait_file
from support.submitting import submit


def post(url, data, kind):
    """Post without a token."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, data, {"Content-Type": kind})) as answer:
        return answer.read().decode()


def verdict(keeper, capsys, path):
    """Return the command's answer, having checked that route and page agree with it."""
    capsys.readouterr()
    run(["detect", str(path), "--json"])
    found, data = json.loads(capsys.readouterr().out), path.read_bytes()
    answer = json.loads(post(f"{keeper.url}/v1/detect", data, "image/png"))
    check_answer("POST", "/v1/detect", answer)
    for key in ("result", "headline", "confirmed", "match", "registration"):
        assert answer[key] == found[key]
    head = b'--part-7f3a\r\nContent-Disposition: form-data; name="image"; filename="a"\r\n\r\n'
    form = head + data + b"\r\n--part-7f3a--\r\n"
    page = post(f"{keeper.url}/detect", form, "multipart/form-data; boundary=part-7f3a")
    assert re.findall('data-finding="([a-z-]+)"', page) == [found["result"]]
    return found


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
