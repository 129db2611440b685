"""The built-in generator `portraits` gives the same pixels on every machine."""

import hashlib

import numpy as np
import onnx.reference
import pytest

from facechain.gan.base.provenance_records import terms_of, training_record
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.clusters.clustering import ClusteringOptions, cluster_images
from facechain.gan.producing.clusters.descriptions import describe_clusters
from facechain.gan.training.starting_weights import open_start
from facechain.media.faces.crop_geometry_and_attributes import to_pixels
from facechain.media.portraits.codes import portrait_codes
from facechain.media.portraits.options import PortraitOptions

SEED = bytes(range(32))
PIXELS = ["a2a7aca670d7f5d3", "3756dd4530d91068", "05eeb0bcf853b52b", "c8beaf961543c136"]
"""The beginnings of the SHA-256 of the first images' pixels. They change only with the generator's file."""


@pytest.fixture(scope="module")
def built_in():
    return open_any_generator("portraits")


@pytest.fixture(scope="module")
def images(built_in):
    return [pixels for _, pixels in Renderer(built_in[0], seed=SEED, device="cpu").render(range(len(PIXELS)))]


def test_the_pixels_are_the_recorded_ones(images):
    assert [hashlib.sha256(pixels.tobytes()).hexdigest()[:16] for pixels in images] == PIXELS


def test_another_runtime_gives_the_same_pixels(built_in, images):
    codes, _ = portrait_codes(SEED, [0], PortraitOptions())
    (planes,) = onnx.reference.ReferenceEvaluator(str(built_in[0].path)).run(None, {"code": codes})
    assert np.array_equal(to_pixels(planes)[0], images[0])


@pytest.mark.parametrize("yaw", ["left", "front", "right"])
def test_clusters_are_described_with_the_requested_yaw(built_in, yaw):
    turned = PortraitOptions.parse([f"yaw={yaw}"])
    faces = Renderer(
        built_in[0], seed=SEED, device="cpu", micro_batch=12, portraits=turned
    ).render_micro_batch(0)
    clustering = cluster_images(faces, options=ClusteringOptions(clusters=1).for_portraits(), seed=SEED)
    assert describe_clusters(clustering).summary(0)["pose"] == yaw


def test_the_records_and_the_card_name_the_file_and_its_terms(built_in):
    generator, stages = built_in
    assert training_record(stages).artifact == generator.digest
    assert terms_of(training_record(stages)).startswith("CC BY 4.0")
    assert generator.digest.hex() in generator.path.with_name("MODEL_CARD.md").read_text()
    assert sum(path.stat().st_size for path in generator.path.parent.iterdir()) < 15e6


def test_training_can_start_from_it(built_in):
    start = open_start("portraits")
    assert (start.sha256, start.generator.config.preset) == (built_in[0].digest.hex(), "portraits")
