"""The privacy line of an audit: statement, attacks that succeed, and the number of the other facts."""

import json
from importlib.resources import files

import pytest

from facechain.cli.output_formatting.model_rows import _stage_fact, privacy_line
from facechain.consensus.audit.extract_provenance import StageFact
from facechain.consensus.enums_and_permissions import StageType
from facechain.node.api.views.statements import stage_view
from support.chain import make_stage

ATTACKS = {
    "mia_image_nearest_auc": "0.4887",
    "mia_image_nearest_auc_interval": "0.4635 to 0.5141",
    "mia_person_discriminator_auc": "0.6168",
    "mia_person_discriminator_auc_interval": "0.5889 to 0.6488",
    "mia_person_discriminator_compared": "742 members, 656 others",
}
GUARANTEE = {"dp_epsilon": "9.87", "dp_delta": "1e-05", "dp_unit": "identity"}


@pytest.mark.parametrize(
    "name, details, line",
    [
        ("no differential privacy", {}, "no differential privacy"),
        (
            "no differential privacy",
            ATTACKS,
            "no differential privacy; attacks that succeed: discriminator by person (AUC 0.6168); the discriminator is in the training state, not in the generator file; --json shows 3 more details",
        ),
        (
            "differential privacy, ε = 9.87",
            GUARANTEE | {key: value for key, value in ATTACKS.items() if "nearest" in key},
            "differential privacy, ε = 9.87, δ = 1e-05 per identity; none of 1 attacks succeeds; the strongest has an AUC of 0.4887 (95% interval 0.4635 to 0.5141, where 0.5 is guessing); --json shows 2 more details",
        ),
        (
            "mine",
            {"mia_image_x_auc": "1", "mia_image_x_auc_interval": "high", "dp_unit": "y"},
            "mine; --json shows 3 more details",
        ),
    ],
)
def test_the_line_of_a_record(name: str, details: dict[str, str], line: str) -> None:
    assert privacy_line(make_stage(StageType.PRIVACY, name=name, **details)) == line


def test_the_embedded_generators_record_is_a_short_line() -> None:
    records = json.loads(files("facechain.gan").joinpath("assets", "stage.json").read_text())["stages"]
    (privacy,) = (record for record in records if record["stage_type"] == "privacy")
    line = privacy_line(make_stage(StageType.PRIVACY, name=privacy["name"], **dict(privacy["details"])))
    assert line.startswith("no differential privacy; attacks that succeed: discriminator by image (AUC 0.6")
    assert len(line) < 250


@pytest.mark.parametrize("stage_type", [StageType.TRAINING, StageType.PRIVACY])
@pytest.mark.parametrize(
    "details, is_warned", [({}, False), (GUARANTEE, True), (GUARANTEE | {"dp_draws": "per record"}, False)]
)
def test_an_epsilon_of_an_earlier_release_gets_a_warning(stage_type, details, is_warned) -> None:
    stage = make_stage(stage_type, name="run", **details)
    fact = StageFact(id=bytes(32), author=bytes(32), stage=stage, retractions=())
    assert ("not established" in str(_stage_fact("model", fact, bytes(32)))) is is_warned
    assert ("not established" in (stage_view(stage)["warning"] or "")) is is_warned
