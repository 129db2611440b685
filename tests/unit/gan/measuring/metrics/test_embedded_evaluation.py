"""The figures that come with the embedded generator, and what card and stage record say of them."""

import hashlib
import json
from typing import Any

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.measuring.metrics.discriminator import DiscriminatorMetrics
from facechain.gan.measuring.metrics.results_and_intervals import MetricResult
from facechain.gan.models.generators.load_generator import ASSETS

DOCUMENT = ASSETS / "evaluation.json"
TOLD: dict[str, Any] = json.loads(DOCUMENT.read_text())
CARD = (ASSETS / "MODEL_CARD.md").read_text()


def test_the_record_bears_the_documents_hash_and_the_document_the_generators() -> None:
    (record,) = [one for one in read_stages(ASSETS / "stage.json") if one.stage_type is StageType.EVALUATION]
    assert record.artifact == hashlib.sha256(DOCUMENT.read_bytes()).digest()
    generator = hashlib.sha256((ASSETS / "generator.safetensors").read_bytes()).hexdigest()
    assert TOLD["generator_sha256"] == dict(record.details)["generator_sha256"] == generator


def test_the_card_has_the_measured_distances() -> None:
    measures = [MetricResult.from_json(item) for item in TOLD["measures"]]
    distances = {one.name: one.value for one in measures if one.space and one.left.startswith("generated")}
    for name in ("fd_efficientnet_lite0", "fd_dlib_face"):
        assert f"`{name}` of **{distances[name]:.3g}**" in CARD


def test_the_card_has_the_discriminators_result_and_says_that_its_state_is_kept() -> None:
    told = DiscriminatorMetrics.from_json(TOLD["discriminator"])
    assert f"**{told.auc:.3f}** ({told.auc_interval[0]:.3f} to {told.auc_interval[1]:.3f};" in CARD
    assert "**not published**" in CARD
    assert TOLD["training_state"].startswith("not published")
