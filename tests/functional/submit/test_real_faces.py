"""Every way of giving faces as real teaches the memory, and every way of publishing them asks it."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.client import DisclosureRefusedError, MarkingClient
from facechain.gan.real_faces.cropping.crop_photographs import crop_photographs
from facechain.gan.real_faces.cropping.face_crops import CropOptions
from facechain.media.anonymization import anonymize_files, anonymize_image, release_k_anonymous
from facechain.media.marks import open_marker
from facechain.media.marks.source_type_reader import SOURCES
from facechain.media.marks.source_type_writer import with_source
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import KnownImages, NotRecordedError
from facechain.system.data_dir import default_data_dir
from support.chain import SUBMITTER
from support.commands import output
from support.folder_trees import write_tree
from support.known_images import face, known, remember, saved_as, unmounted
from support.marking import signer_files
from support.photographs import DETECTOR, file_of, opened, scene

SIGNED = "--key sam --wait 1"
REAL = "show real people"


@pytest.fixture
def said(typed, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    return lambda line, code=0: " ".join(typed(*line.split(), code=code).split())


def photograph(number, *faces):
    """Return a large photograph with small faces, whose anonymised result has nearly the same perceptual hash."""
    pixels = np.asarray(opened(face(number, 640)).convert("L").convert("RGB")).copy()
    for left, top, size in faces:
        area = np.s_[top : top + size, left : left + size * 3 // 4]
        pixels[area] = scene(640, 640, (left, top, size))[area]
        pixels[area][size // 5 :, :, 1] = np.random.default_rng(number).integers(
            0, 110, pixels[area][size // 5 :].shape[:2]
        )
    return file_of(pixels)


def crop():
    return crop_photographs(Path("photos"), Path("out"), DETECTOR, CropOptions(min_face=16, min_sharpness=0))


def anonymize(**options):
    return anonymize_files("photos", "out", DETECTOR, replace=False, workers=1, **options)


def delete_memory(data_dir):
    for folder in (data_dir, default_data_dir()):
        (folder / "known-images.sqlite").unlink()


@pytest.mark.parametrize(
    "way",
    [
        f"submit --batch picked {SIGNED} --yes",
        f"submit --batch picked {SIGNED} --private",
        "submit --batch picked --dry-run",
        f"submit --batch picked {SIGNED} --publish-folder --attach b.jpg",
        "mark picked --out marked",
        "produce --images picked --model m --out batch --no-submit",
    ],
)
def test_a_real_face_saved_as_jpeg_is_refused(said, capsys, way):
    output(capsys, "certificate", "new", "Example")
    remember(face(1))
    write_tree("picked", {"a.png": face(2), "b.jpg": saved_as(face(1))})
    refusal = said(way, code=5)
    assert REAL in refusal
    assert "b.jpg" in refusal
    assert "a.png" not in refusal


@pytest.mark.parametrize("form", ["file", "PIL image"])
def test_a_marking_client_refuses_a_real_face_saved_as_jpeg(said, tmp_path, form):
    remember(face(1, 256))
    real, other = (saved_as(face(number, 256)) for number in (1, 2))
    with MarkingClient(key=SUBMITTER, data_dir=Path("data"), **signer_files(tmp_path)) as client:
        client.mark(other if form == "file" else opened(other), "m")
        with pytest.raises(DisclosureRefusedError, match=REAL):
            client.mark(real if form == "file" else opened(real), "m")


def test_files_that_were_kept_back_are_compared_before_their_first_upload(said):
    write_tree("picked", {"b.jpg": saved_as(face(1))})
    said(f"submit --batch picked {SIGNED} --no-objects")
    remember(face(1))
    assert REAL in said("submit --batch picked --key sam --upload-only --yes", code=5)


def test_a_generated_batch_is_left_to_the_release_filter_on_any_machine(said, data_dir):
    said("produce --generator portraits --count 1 --out batch --no-submit")
    (data_dir / "known-images.sqlite").unlink()
    remember(real := saved_as(Path("batch/images/00000000.png").read_bytes()))
    assert known("batch/images/00000000.png").is_real
    said(f"submit --batch batch {SIGNED}")
    assert not known("batch/images/00000000.png").is_real
    assert known(real).is_real


@pytest.mark.parametrize("is_saved_again", [False, True])
def test_a_real_face_in_a_damaged_file_is_not_attached(said, is_saved_again):
    damaged = saved_as(face(1))[:-2]
    remember(face(1) if is_saved_again else damaged)
    write_tree("picked", {"a.png": face(2), "b.jpg": damaged})
    command = "submit --batch picked --publish-folder --attach b.jpg --dry-run"
    assert REAL in said(command, code=5)
    write_tree("picked", {"b.jpg": saved_as(face(3))[:-2]})
    said(command)


def test_an_anonymised_photograph_without_its_label_is_not_attached(said):
    result = anonymize_image(photograph(1, (100, 100, 40)), DETECTOR, replace=False).data
    write_tree("picked", {"a.png": face(2), "b.png": file_of(np.asarray(opened(result)))})
    assert "anonymised photographs" in said(
        "submit --batch picked --publish-folder --attach b.png --dry-run", code=5
    )


def test_anonymize_remembers_in_the_data_directory_that_it_is_given(said):
    write_tree("photos", {"a.png": face(1)})
    said("anonymize photos --aligned --no-replace --out out --data-dir lab")
    (default_data_dir() / "known-images.sqlite").unlink()
    assert known(face(1), Path("lab")).is_real


def test_a_memory_that_cannot_be_reached_stops_a_submission(said):
    write_tree("picked", {"a.png": face(2)})
    default_data_dir().parent.mkdir(parents=True)
    default_data_dir().symlink_to(default_data_dir())
    assert str(default_data_dir()) in said("submit --batch picked --dry-run", code=5)


def test_forgetting_a_copy_leaves_its_original_protected(said):
    write_tree("photos", {"copy.jpg": saved_as(face(1))})
    remember(face(1))
    assert "stay refused" in said("forget photos/copy.jpg", code=5)
    assert known("photos/copy.jpg").is_real


def test_forget_clears_only_the_named_files(said, capsys):
    write_tree("photos", {"synthetic.png": face(1), "real.png": face(2), "new.png": face(3)})
    remember(face(1), face(2))
    assert "facechain forget" in said("submit --batch photos --dry-run", code=5)
    result = output(capsys, "forget", "photos/synthetic.png", "photos/new.png")
    assert result == {"forgotten": ["photos/synthetic.png"], "unknown": ["photos/new.png"]}
    assert "synthetic.png" not in said("submit --batch photos --dry-run", code=5)
    said("forget photos", code=3)
    said("submit --batch photos/synthetic.png --dry-run")


@pytest.mark.parametrize("is_repeated", [False, True])
@pytest.mark.parametrize("command", [crop, anonymize])
def test_photographs_with_a_face_are_remembered_also_when_they_are_skipped(
    said, data_dir, command, is_repeated
):
    generated = with_source(photograph(3, (100, 100, 60)), f"{SOURCES}trainedAlgorithmicMedia").data
    files = {
        "people.png": photograph(1, (100, 100, 60)),
        "landscape.png": photograph(2),
        "made.png": generated,
    }
    write_tree("photos", files)
    command()
    if is_repeated:
        delete_memory(data_dir)
        command()
    assert [name for name, data in files.items() if known(data).is_real] == ["people.png"]
    assert known(saved_as(files["people.png"], scale=0.5)).is_real
    (result,) = Path("out").rglob("people*.png")
    if command is crop:
        assert known(saved_as(result.read_bytes())).is_real
    else:
        assert known(result).is_anonymized


@pytest.mark.parametrize("is_marked", [False, True])
def test_an_anonymised_photograph_is_registered_privately_and_its_original_not_at_all(
    said, capsys, is_marked
):
    write_tree("photos", {"a.png": (original := photograph(1, (100, 100, 16)))})
    if is_marked:
        output(capsys, "certificate", "new", "Example")
        folder = Path("data/certificate")
        with open_marker(folder / "chain.pem", folder / "key.pem") as marker:
            anonymize(marker=marker)
    else:
        anonymize()
    result = Path("out/a.png").read_bytes()
    assert KnownImages().look_up([((), ImageHashes.of_file(result).fingerprint)])[0].is_real
    write_tree("copy", {"a.png": saved_as(result, "PNG")})
    assert "anonymised photographs" in said(f"submit --batch copy {SIGNED}", code=5)
    assert "anonymised photograph" in said("produce --images copy --model m --out batch --no-submit", code=3)
    write_tree("original", {"a.jpg": saved_as(original)})
    assert REAL in said(f"submit --batch original {SIGNED} --private", code=5)
    said(f"submit --batch out {SIGNED}")


def test_python_calls_on_images_in_memory_remember_them(said):
    done = anonymize_image(original := photograph(1, (100, 100, 60)), DETECTOR, replace=False)
    assert known(saved_as(original)).is_real
    assert known(done.data).is_anonymized
    release_k_anonymous(np.stack([np.asarray(opened(face(n))) for n in (2, 3)]), ["a", "b"], "out", k=2)
    assert known(saved_as(face(3))).is_real


@pytest.mark.parametrize("command", [crop, anonymize])
def test_nothing_is_written_if_no_directory_can_record_the_faces(said, data_dir, command):
    write_tree("photos", {"a.png": photograph(1, (100, 100, 60))})
    shutil.rmtree(data_dir)
    for folder in (data_dir, default_data_dir()):
        unmounted(folder)
    with pytest.raises(NotRecordedError, match="target is missing"):
        command()
    assert not Path("out").exists()


def test_portraits_and_dry_runs_need_no_writable_directory(said, data_dir):
    shutil.rmtree(data_dir)
    for folder in (data_dir, default_data_dir()):
        unmounted(folder)
    said("generate --generator portraits --count 1 --out made")
    assert "WOULD" in said("submit --batch made --dry-run")


def test_audit_and_detect_remember_nothing(said, capsys):
    write_tree("photos", {"a.png": face(1)})
    for command in ("audit", "detect"):
        run([command, "photos/a.png"])
        assert capsys.readouterr().out
    assert KnownImages().files() == []


def test_doctor_reports_a_damaged_memory_in_either_directory(said, data_dir, capsys):
    def findings():
        run(["doctor", "--json"])
        return [item for item in json.loads(capsys.readouterr().out) if item["name"] == "known images"]

    remember(face(1))
    assert findings() == []
    for folder in (data_dir, default_data_dir()):
        intact = (file := folder / "known-images.sqlite").read_bytes()
        file.write_bytes(intact[:-4096] + b"\xff" * 4096)
        (finding,) = findings()
        assert finding["state"] == "problem"
        assert f"mv {file} " in finding["cure"]
        file.write_bytes(intact)
