"""`facechain anonymize --review` and `--decisions`, from the correction to the audit."""

import json
import signal
import subprocess
import urllib.request

import pytest

from facechain.cli.main import run
from facechain.media import anonymization
from facechain.media.anonymization.review.decisions import PhotographDecisions
from support.api_thread import ApiThread
from support.commands import Capture, output
from support.photographs import DETECTOR, file_of, scene
from support.submitting import submit
from support.warm_start import warm_facechain

BOX = {"box": [5, 5, 25, 15], "action": "blur"}


def test_a_corrected_result_is_marked_and_registered_and_each_audit_states_its_review(
    node: ApiThread, tmp_path, capsys: Capture, monkeypatch
) -> None:
    monkeypatch.setattr(anonymization, "open_detector", lambda *_, **__: DETECTOR, raising=False)
    photos, out, file = tmp_path / "photos", tmp_path / "out", tmp_path / "decisions.json"
    photos.mkdir()
    for name, height in (("checked.jpg", 130), ("other.jpg", 132)):
        (photos / name).write_bytes(file_of(scene(200, height, (30, 40, 48), (130, 40, 48)), "JPEG"))
    command = ("anonymize", str(photos), "--out", str(out))
    face = output(capsys, *command)["images"][0]["faces"][1]["box"]
    decided = {"faces": [{"box": face, "action": "keep"}], "boxes": [BOX], "checked": True}
    file.write_text(json.dumps({"format": "facechain-decisions-1", "photographs": {"checked.jpg": decided}}))
    assert run([*command, "--decisions", str(file)]) == 0
    printed = capsys.readouterr()
    assert "1 rectangle covered, 1 real face kept" in printed.out
    assert "1 earlier result changed" in printed.err

    output(capsys, "certificate", "new", "Example GmbH")
    marked = output(capsys, *command, "--mark")["images"]
    assert [(item["marked"], item["checked"]) for item in marked] == [(True, True), (True, False)]
    node.node.blocks_after_submit = 1
    output(capsys, *submit(out, "--wait", "1"))
    provenance, other = (output(capsys, "audit", item["result"])["claims"][0]["story"] for item in marked)
    assert provenance["review"] == {"checked": True, "faces_kept": 1}
    assert other["review"] == {"checked": False, "faces_kept": 0}
    assert provenance["model"]["details"].items() >= {"faces_kept": "1", "images_checked": "1"}.items()
    phrase = "checked by a person; 1 real face kept on purpose"
    assert run(["audit", str(out / "checked.jpg")]) == 0
    assert f"  {phrase}" in capsys.readouterr().out
    with urllib.request.urlopen(f"{node.url}/image/{provenance['pixel_hash']}") as answer:
        assert f"Review: {phrase}" in answer.read().decode()


def test_the_command_serves_the_page_until_it_is_stopped_and_reports_the_review(tmp_path) -> None:
    (tmp_path / "crop.png").write_bytes(file_of(scene(64, 64)))
    command = [warm_facechain(), "anonymize", "crop.png", "--out", "out", "--aligned"]
    options = ["--review", "--json", "--data-dir", "data"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*command, *options], cwd=tmp_path, text=True, **pipes) as process:
        try:
            url = next(line for line in process.stderr if "http://" in line).split()[-1] + "photographs/0"
            with urllib.request.urlopen(url) as answer:
                headers = {"If-Match": json.load(answer)["version"]}
            body = json.dumps({"boxes": [BOX]}).encode()
            urllib.request.urlopen(urllib.request.Request(url, body, headers, method="PUT")).close()
        finally:
            process.send_signal(signal.SIGINT)
        printed, _ = process.communicate()
    assert (process.returncode, json.loads(printed)["images"][0]["boxes"]) == (0, [BOX["box"]])
    (saved,) = (tmp_path / "data" / "reviews").glob("out-*/decisions.json")
    assert json.loads(saved.read_text())["photographs"]["crop.png"]["boxes"] == [BOX]
    assert (saved.stat().st_mode & 0o077, saved.parent.stat().st_mode & 0o077) == (0, 0)


def decisions_text(name: str) -> str:
    content = {"format": "facechain-decisions-1", "photographs": {name: {"boxes": [BOX]}}}
    return json.dumps(content, ensure_ascii=False)


@pytest.fixture
def decide(tmp_path, monkeypatch) -> list[str]:
    """A command that applies d.json to a photograph whose name is decomposed, as macOS stores it."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    (tmp_path / "photos" / "trip").mkdir(parents=True)
    (tmp_path / "photos" / "trip" / "Bu\u0308ro.png").write_bytes(file_of(scene(64, 64)))
    return ["anonymize", "photos", "--aligned", "--no-replace", "--out", "out", "--decisions", "d.json"]


@pytest.mark.parametrize("name", ["trip/Büro.png", ".\\trip\\Büro.png"])
def test_decisions_apply_to_a_name_in_another_spelling(decide, tmp_path, capsys, name) -> None:
    (tmp_path / "d.json").write_text(decisions_text(name), "utf-16")
    assert run(decide) == 0
    assert "1 rectangle covered" in capsys.readouterr().out


@pytest.mark.parametrize(
    "content, cause",
    [
        (decisions_text("Büro.png").encode("cp1252"), "byte 0xfc in line 1; save it as UTF-8"),
        (decisions_text("a").replace('"blur"', "“blur”").encode(), "replace the LEFT DOUBLE QUOTATION MARK"),
        (decisions_text("a").replace("}]", "},]").encode(), "remove the comma after the last item"),
        (decisions_text("a").replace('"a"', r'"x\y.png"').encode(), "backslashes"),
        (decisions_text("a").replace('"', "'").encode(), "use double quotes"),
    ],
    ids=range(5),
)
def test_the_fault_of_a_decisions_file_is_named(decide, tmp_path, capsys, content, cause) -> None:
    (tmp_path / "d.json").write_bytes(content)
    assert run(decide) == 3
    assert cause in capsys.readouterr().err


def test_only_a_review_creates_a_missing_decisions_file(decide, tmp_path, capsys, monkeypatch) -> None:
    async def correct_and_finish(session) -> None:
        session.folder.decide("trip/Bu\u0308ro.png", PhotographDecisions.from_json({"boxes": [BOX]}))

    monkeypatch.setattr("facechain.cli.anonymize.review._serve", correct_and_finish)
    assert run(decide) == 3
    assert "'d.json' does not exist" in capsys.readouterr().err
    assert run([*decide, "--review"]) == 0
    assert "created d.json" in capsys.readouterr().err
    assert "blur" in (tmp_path / "d.json").read_text()
