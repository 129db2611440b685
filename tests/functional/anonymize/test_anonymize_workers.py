"""Anonymising in worker processes: on this machine, and on Ray."""

import json
import logging
import os
import pickle
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from facechain.media.anonymization import ALIGNED, anonymize_files, open_detector
from facechain.media.anonymization.parallel.scheduling import FEW_IMAGES
from facechain.media.errors import OutOfMemoryError
from facechain.system.errors import ConfigError
from facechain.system.processes import ProcessId, wait_for_end
from support import failing_detector as failing
from support import marking
from support.deadline import wait_until
from support.failing_detector import FailingDetector
from support.namespaces import ONLY_LOOPBACK
from support.photographs import YUNET, file_of, needs_yunet, opened, scene
from support.portrait import make_portrait, picture_of

PATH = {"PYTHONPATH": os.pathsep.join(str(Path(__file__).parents[3] / name) for name in (".layout", "tests"))}


def crops(folder, sides):
    folder.mkdir()
    for number, side in enumerate(sides):
        (folder / f"{number:02}.png").write_bytes(file_of(scene(side, side)))
    return folder


def results(out):
    """Return the content of each result, after checking that the record and the contact sheet list it."""
    found = {file.name: file.read_bytes() for file in out.glob("*.png")}
    assert found.keys() <= json.loads((out / "anonymization.json").read_text())["images"].keys()
    assert all(name in (out / "contact-sheet.html").read_text() for name in found)
    return found


def test_an_image_that_exhausts_the_memory_or_kills_its_worker_fails_alone(tmp_path):
    sides = (64, failing.EXHAUSTS_NUMPY, failing.DIES_ONCE, failing.DIES, 64)
    source, detector = crops(tmp_path / "in", sides), FailingDetector(tmp_path / "processes")
    report = anonymize_files(source, tmp_path / "out", detector, workers=1)
    assert [(Path(item.source).name, type(item.error)) for item in report.failed] == [
        ("01.png", OutOfMemoryError),
        ("03.png", OutOfMemoryError),
    ]
    assert results(tmp_path / "out").keys() == {"00.png", "02.png", "04.png"}
    assert not any(map(ProcessId.of, detector.processes()))


@pytest.mark.parametrize("level", [logging.WARNING, logging.DEBUG])
def test_a_crash_names_its_signal_and_debugging_shows_the_workers_message(tmp_path, capfd, caplog, level):
    caplog.set_level(level, "facechain.system.workers")
    source, detector = crops(tmp_path / "in", [failing.CRASHES]), FailingDetector(tmp_path / "processes")
    (failed,) = anonymize_files(source, tmp_path / "out", detector, workers=1).failed
    assert "crashed on this image (SIGABRT)" in str(failed.error)
    printed = capfd.readouterr().err
    assert ["last words" in printed, "failing_detector.py" in printed] == 2 * [level == logging.DEBUG]


def test_a_detector_of_the_caller_runs_in_its_process_where_a_lack_of_memory_fails_one_image(tmp_path):
    source = crops(tmp_path / "in", (failing.EXHAUSTS_OPENCV, failing.EXHAUSTS_NUMPY, 64))
    detector = FailingDetector(tmp_path / "processes")
    report = anonymize_files(source, tmp_path / "out", detector)
    assert ["not enough memory" in str(item.error) for item in report.failed] == [True, True]
    assert (results(tmp_path / "out").keys(), detector.processes()) == ({"02.png"}, [os.getpid()])


def test_workers_draw_fresh_faces_and_their_errors_and_marks_arrive_in_order(tmp_path):
    first, second = crops(tmp_path / "a", 6 * [64]), crops(tmp_path / "b", [64])
    (first / "03.png").write_bytes(file_of(scene(80, 64)))
    out, detector = tmp_path / "out", FailingDetector(tmp_path / "processes")
    with marking.marker() as marker:
        report = anonymize_files([second, first], out, detector, marker=marker, workers=2)
    assert [Path(file.source) for file in report.files] == [
        second / "00.png",
        *(first / f"0{number}.png" for number in (1, 2, 4, 5)),
    ]
    taken, wide = (item.error for item in report.failed)
    assert (f"already the copy of {second}" in str(taken), wide.code) == (True, "image-size")
    assert all(file.is_marked for file in report.files)
    assert len({opened(data).tobytes() for data in results(out).values()}) == 5
    assert os.getpid() not in detector.processes()


SCRIPT_WITHOUT_GUARD = """
import sys
from pathlib import Path
from facechain.media.anonymization import anonymize_files
from support.failing_detector import FailingDetector

root = Path(sys.argv[1])
with (root / "starts").open("a") as file:
    file.write("start")
anonymize_files(root / "in", root / "out", FailingDetector(root / "processes"), workers=2)
"""


def test_a_killed_script_leaves_no_busy_worker_and_the_next_run_finishes_it(tmp_path):
    source = crops(tmp_path / "in", (64, failing.HANGS, *FEW_IMAGES * [64]))
    out, detector = tmp_path / "out", FailingDetector(tmp_path / "processes")
    (tmp_path / "script.py").write_text(SCRIPT_WITHOUT_GUARD)
    with subprocess.Popen(
        [sys.executable, tmp_path / "script.py", tmp_path], env=os.environ | PATH
    ) as script:
        try:
            wait_until(
                lambda: (tmp_path / "hangs").exists() and (out / "02.png").exists(),
                seconds=60,
                what="results",
            )
            workers = [ProcessId.of(pid) for pid in detector.processes()]
        finally:
            script.kill()
    assert (len(workers), wait_for_end(workers, seconds=30)) == (2, ())
    assert (tmp_path / "starts").read_text() == "start"

    before, report = results(out), anonymize_files(source, out, ALIGNED)
    assert {file.result.name for file in report.files if file.is_from_earlier_run} == before.keys()
    assert before.items() <= results(out).items()
    assert (len(results(out)), report.failed) == (FEW_IMAGES + 2, ())


def test_a_detector_that_workers_cannot_get_is_refused(tmp_path, monkeypatch):
    source, detector = crops(tmp_path / "in", [64]), FailingDetector(tmp_path / "processes")
    monkeypatch.setattr(sys, "path", [entry for entry in sys.path if not Path(entry, "support").is_dir()])
    with pytest.raises(ConfigError, match=r"cannot load .*No module named 'support'"):
        anonymize_files(source, tmp_path / "out", detector, workers=1)
    detector.log = lambda: None
    with pytest.raises(ConfigError, match="cannot be sent to worker processes"):
        anonymize_files(source, tmp_path / "out", detector, workers=1)


@needs_yunet
def test_a_copy_of_the_real_detector_finds_the_same():
    detector, image = open_detector(YUNET), np.asarray(picture_of(make_portrait(200)).convert("RGB"))
    assert pickle.loads(pickle.dumps(detector)).network(image).tolist() == detector.network(image).tolist()


@pytest.mark.netns
@pytest.mark.timeout(600)
def test_on_ray_a_dead_worker_costs_only_its_image(tmp_path):
    source, out = crops(tmp_path / "in", (64, failing.DIES, 64, 64)), tmp_path / "out"
    script = (
        "import sys; from pathlib import Path; from facechain.cli.anonymize.anonymize import FaceOptions; "
        "from facechain.cli.main import main; from support.failing_detector import FailingDetector; "
        f"FaceOptions.open_detector = lambda _: FailingDetector(Path({str(tmp_path / 'processes')!r})); main()"
    )
    command = ["anonymize", source, "--out", out, "--json", "--engine", "ray", "--workers", "1"]
    done = subprocess.run(
        [*ONLY_LOOPBACK, sys.executable, "-c", script, *command],
        env=os.environ | PATH,
        capture_output=True,
        text=True,
        check=False,
    )
    assert "01.png: the worker process died" in done.stderr
    assert len(json.loads(done.stdout)["images"]) == len(set(results(out).values())) == 3
