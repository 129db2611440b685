"""A data set that names nobody leads to a filtered batch, and each step says what it could not check."""

import json
from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.cli.output_formatting.model_rows import privacy_line
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.measuring.privacy.dataset_warnings_before_training import (
    NOT_ALIGNED,
    UNKNOWN_PEOPLE,
    data_warnings,
)
from facechain.gan.models.config import PrivacyUnit
from facechain.gan.models.face_embedding import CELEBA_CROP
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_generator
from facechain.gan.producing.filtering.build_release_filter import calibrate_filter
from facechain.gan.producing.filtering.face_recognition_filter import choose_framing
from facechain.gan.real_faces.aligned_crops import is_aligned
from facechain.gan.real_faces.datasets import split_by_identity
from facechain.gan.real_faces.decode_image import fit
from facechain.media.dataset.stage_records import StageRecord
from support.faces import made_faces, write_folder

NAMED = made_faces(people=220, per_person=1)
FACES = replace(NAMED, identities=("",) * len(NAMED))
RATE = ("--false-match-rate", "1e-4")


def command(capsys, *arguments):
    code = run([*map(str, arguments), "--device", "cpu", "--json"])
    out, err = capsys.readouterr()
    assert code == 0, err
    return json.loads(out), err


def test_the_whole_way_without_names(tmp_path, capsys, cpu):
    data, folder, batch = write_folder(FACES, tmp_path / "data"), tmp_path / "run", tmp_path / "batch"
    tiny = ("--preset=tiny", "--images=8", "--holdout-share=0.5")
    _, said = command(capsys, "train", "--data", data, "--out", folder, *tiny)
    assert "only individual images" in said

    report, _ = command(
        capsys, "privacy-report", folder, "--data", data, "--generated", 8, "--no-verifier", *RATE
    )
    assert {attack["unit"] for attack in report["attacks"]} == {"image"}
    assert report["measured"]["filter_planted_rejected"] == report["measured"]["filter_planted"]

    sources = (
        f"--generator={folder}",
        f"--reference={data}",
        f"--data-dir={tmp_path / 'node'}",
        "--holdout-share=0.5",
    )
    produced, _ = command(
        capsys, "produce", *sources, *RATE, "--out", batch, "--count=2", "--clusters=1", "--no-submit"
    )
    records = map(StageRecord.from_json, json.loads((batch / "batch.json").read_text())["stages"])
    stages = {stage.stage_type: stage for stage in records}
    details = dict(stages[StageType.FILTER].details)
    assert details["features"] == "whitened-pca"
    assert details["reference_identities"] == "0"
    assert produced["warnings"] == [f"release filter: {details['unnamed_images']}"]
    assert "nobody is named, so held-out images may show training people" in privacy_line(
        stages[StageType.PRIVACY]
    )


def test_the_filter_rejects_noisy_copies_and_accepts_strangers_without_names():
    release = calibrate_filter(FACES, holdout_share=0.5, false_match_rate=1e-4)
    copies = split_by_identity(FACES, holdout_share=0.5)[0].images[:, :, ::-1]
    noisy = (copies + np.random.default_rng(0).normal(0, 3, copies.shape)).clip(0, 255).astype(np.uint8)
    assert not release.check(noisy).accepted.any()
    assert release.check(made_faces(people=60, per_person=1, seed=9).images).accepted.mean() > 0.8


@pytest.mark.parametrize("unnamed, caveat", [(0, ""), (20, "20 of 220 images name nobody")])
def test_unnamed_images_are_counted_and_not_taken_for_one_person(unnamed, caveat):
    faces = replace(NAMED, identities=("",) * unnamed + NAMED.identities[unnamed:])
    facts = calibrate_filter(faces, holdout_share=0.5, false_match_rate=1e-4).facts()
    assert facts.get("unnamed_images", "").partition(",")[0] == caveat
    assert facts["features"] == "whitened-pca"


def test_aligned_faces_are_told_from_scenes(cpu):
    renderer = Renderer(open_generator(None)[0], seed=bytes(32), device=cpu, micro_batch=16)
    portraits = np.stack([pixels for _, pixels in renderer.render(range(16))])
    scenes = np.stack(
        [fit(Image.fromarray(np.pad(image, ((0, 40), (30, 10), (0, 0)), "edge")), 32) for image in portraits]
    )
    faces = FACES.subset(np.arange(len(FACES)) < 16)
    assert is_aligned(replace(faces, images=portraits))
    assert choose_framing(replace(faces, images=portraits)) is CELEBA_CROP
    assert is_aligned(replace(faces, images=scenes)) is False
    assert is_aligned(faces) is None


def test_train_warns_of_scenes_and_names_the_steps_that_will_refuse_them(tmp_path, capsys, cpu):
    data = write_folder(made_faces(people=5, per_person=1, side=48), tmp_path / "photos")
    larger = "generator.resolution=32 discriminator.resolution=32 generator.widths=[8,8,8] discriminator.widths=[8,8,8]"
    options = (f"--set={assignment}" for assignment in larger.split())
    trained, said = command(
        capsys, "train", "--data", data, "--out", tmp_path / "run", "--preset=tiny", "--images=8", *options
    )
    assert trained["warnings"] == [NOT_ALIGNED]
    for announced in (NOT_ALIGNED, "privacy-report will refuse"):
        assert announced in said


def test_a_guarantee_per_image_warns_that_it_is_unknown_for_unnamed_people():
    assert list(data_warnings(FACES, PrivacyUnit.IMAGE)) == [UNKNOWN_PEOPLE]
    assert not list(data_warnings(NAMED, PrivacyUnit.IMAGE))
    assert not list(data_warnings(FACES, PrivacyUnit.NONE))
