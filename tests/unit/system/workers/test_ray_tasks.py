"""Every Ray task compares the worker's release with the command's. `make check-ray` does so on a real cluster."""

import subprocess
import sys

import pytest

import facechain
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.system.workers.ray_tasks import OtherReleaseError, RayTasks, _checking_task
from support.folder_trees import image, write_tree
from support.pretended_ray import PretendedRay

OURS = "0.15.0.post20270105083012+g213675cd"


@pytest.fixture
def ray(monkeypatch):
    monkeypatch.setattr(facechain, "__version__", OURS, raising=False)
    monkeypatch.setitem(sys.modules, "ray", ray := PretendedRay(CPU=1))
    return ray


@pytest.mark.parametrize("theirs", ["0.14.0", "0.15.1", "0.12.0.post20270103142922+g03173fc8"])
def test_a_worker_of_another_release_does_nothing_even_if_it_joins_later(theirs, ray, tmp_path):
    tasks = RayTasks()
    start = tasks.starter(write_tree)
    assert tasks.result(start(tmp_path, {"first": b""})) == tmp_path
    facechain.__version__ = theirs
    with pytest.raises(OtherReleaseError) as caught:
        tasks.result(start(tmp_path, {"second": b""}))
    assert theirs in caught.value.message
    assert OURS in caught.value.message
    assert not (tmp_path / "second").exists()


@pytest.mark.parametrize("theirs, warnings", [(OURS, 0), ("0.15.0", 1)])
def test_another_build_of_the_release_brings_one_warning(theirs, warnings, ray, caplog):
    tasks = RayTasks()
    facechain.__version__ = theirs
    assert [tasks.result(tasks.starter(abs)(-number)) for number in (1, 2)] == [1, 2]
    assert len(caplog.records) == warnings


def test_the_check_runs_on_a_worker_without_facechain():
    cloudpickle = pytest.importorskip("ray.cloudpickle")
    program = (
        "import pickle, sys; sys.modules['facechain'] = None; "
        "print(pickle.load(sys.stdin.buffer)('0.15.0', b'', []))"
    )
    sent = cloudpickle.dumps(_checking_task("work"))
    done = subprocess.run([sys.executable, "-c", program], input=sent, capture_output=True, check=True)
    assert done.stdout.strip() == b"('', False, None)"


@pytest.mark.slow
def test_anonymising_ends_at_the_first_worker_of_another_release(ray, tmp_path):
    def workers_after_a_downgrade(tasks, timeout):
        facechain.__version__ = "0.14.0"
        return tasks, []

    ray.put, ray.wait = bytes, workers_after_a_downgrade
    photos = write_tree(tmp_path / "photos", {f"{number}.png": image(number, side=64) for number in range(3)})
    with pytest.raises(OtherReleaseError):
        anonymize_files(photos, tmp_path / "out", ALIGNED, engine="ray", ray_address="pretended")
    assert not list(tmp_path.glob("out/*.png"))
