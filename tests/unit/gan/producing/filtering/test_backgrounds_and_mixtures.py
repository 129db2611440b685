"""The release filter finds a copy whatever surrounds its face, and warns of a reference that it cannot compare."""

from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.consensus.audit.privacy_claims import FilterReference
from facechain.gan.measuring.privacy.report import _filter_facts
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.filtering.filter_framing import check_framing
from facechain.gan.producing.filtering.inner_faces import InnerFaces
from facechain.gan.producing.filtering.recognizer_filter import CopyFinder
from facechain.gan.producing.source import BatchSource
from facechain.gan.real_faces.datasets import open_dataset, split_by_identity
from facechain.gan.real_faces.framing_check import ALIGNED, framing_difference, sample_by_hash
from support.framed_faces import SMALL_REFERENCE, crops, framed, surrounded, write_faces

pytestmark = pytest.mark.slow
pytest.importorskip("torch")

REAL = 210
ROWS, COLUMNS = np.mgrid[:32, :32]


def tighter(face):
    return np.asarray(Image.fromarray(face).resize((32, 32), box=(4, 6, 28, 30)))


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    real = write_faces(tmp_path_factory.mktemp("reference") / "real", crops()[:REAL])
    source = BatchSource.of_generator(*open_any_generator("celeba-32"))
    return source.reference_faces(real, kind="pixels", **SMALL_REFERENCE)


@pytest.fixture(scope="module")
def filters(reference):
    return {version: replace(reference, version=version).open_filter() for version in (2, 3)}


def warning_for(release_filter, images):
    release_filter.framing_warning = None
    check_framing(release_filter, images)
    return release_filter.framing_warning


@pytest.mark.parametrize(
    "surround",
    [
        lambda faces: surrounded(faces, 0),
        lambda faces: surrounded(faces, (30, 60, 200))[:, :, ::-1],
        lambda faces: surrounded(faces, faces[::-1, ::-1]),
        lambda faces: surrounded(faces, 255, kept=np.abs(COLUMNS - 15.5) < 10),
    ],
    ids=["removed", "blue and mirrored", "replaced", "side bars"],
)
def test_copies_with_another_background_are_rejected(filters, surround):
    copies = surround(crops()[:40])
    assert not filters[3].check(copies).accepted.any()
    assert filters[2].check(copies).accepted.any()


def test_strangers_and_blank_images_pass_as_before(filters):
    others = np.concatenate([crops()[REAL:], surrounded(crops()[REAL:], 0), np.zeros_like(crops()[:1])])
    assert filters[3].check(others).accepted.tolist() == filters[2].check(others).accepted.tolist()
    assert len(filters[3].check(others[:0]).accepted) == 0


def test_a_mask_that_only_the_generated_faces_have_causes_a_warning(filters):
    assert "a mask" in warning_for(filters[3], surrounded(crops()[-32:], 0))


def test_a_small_plain_corner_causes_no_warning(filters):
    assert warning_for(filters[3], surrounded(crops()[-32:], 128, kept=ROWS + COLUMNS > 6)) is None


def test_a_mask_that_both_sets_share_causes_no_warning(reference, tmp_path):
    masked = surrounded(crops(), 0)
    release_filter = replace(reference, path=write_faces(tmp_path / "masked", masked[:REAL])).open_filter()
    assert warning_for(release_filter, masked[-32:]) is None


def test_the_recognisers_comparison_of_pixels_names_the_face_behind_a_mask(reference):
    faces = open_dataset(reference.path, resolution=32)
    is_copy, rows = CopyFinder([faces], np.arange(REAL)).find(surrounded(faces.images[:40], 0))
    assert is_copy.all()
    assert rows.tolist() == list(range(40))


def test_a_runs_privacy_report_counts_copies_behind_a_mask(reference):
    training, held_out = split_by_identity(open_dataset(reference.path, resolution=32), holdout_share=0.5)
    facts, _ = _filter_facts(training, held_out, surrounded(training.images[:40], 0), 1e-4)
    assert facts["filter_generated_rejected"] == 40


def test_inner_faces_are_not_compared_in_tiny_images():
    assert InnerFaces.of([crops()[:, ::2, ::2]], np.arange(len(crops()))) is None


def test_the_sample_does_not_depend_on_the_order_of_the_files():
    images = np.random.default_rng(0).integers(0, 256, (600, 2, 2, 3), np.uint8)
    assert np.array_equal(sample_by_hash(images), sample_by_hash(images[::-1]))


@pytest.mark.parametrize(
    "reframe", [tighter, lambda face: framed(face, (160, 120), 30, 10, 32)], ids=["tighter", "whole"]
)
def test_a_fifth_of_the_reference_from_another_source_is_noticed(reframe):
    mixed = [reframe(face) if row % 5 == 1 else face for row, face in enumerate(crops()[:80])]
    difference = framing_difference([mixed[::5]], ALIGNED, hashed_samples=[sample_by_hash(mixed)])
    assert "real images are framed differently" in difference


def test_a_mixed_reference_causes_a_warning_unless_it_is_the_training_data(reference, tmp_path):
    mixed = [tighter(face) if row % 4 == 1 else face for row, face in enumerate(crops()[:REAL])]
    release_filter = replace(reference, path=write_faces(tmp_path / "mixed", mixed)).open_filter()
    assert "framed differently" in warning_for(release_filter, crops()[-32:])
    release_filter.coverage = replace(release_filter.coverage, reference=FilterReference.ALL)
    assert warning_for(release_filter, crops()[-32:]) is None
