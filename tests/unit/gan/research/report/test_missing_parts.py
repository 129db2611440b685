"""A report advises only commands that its run has enough faces for."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest

from facechain.gan.measuring.portraits.labels import PortraitLabels
from facechain.gan.measuring.possible_steps import PossibleSteps
from facechain.gan.measuring.run_commands import RunCommands
from facechain.gan.real_faces.identities import PeopleRule
from facechain.gan.research.report.missing_parts import ReportAdvice
from support.commands import output
from support.faces import made_faces


def data_facts(training, held_out, people=0):
    images = training + held_out
    return {
        "images": images,
        "identities": people,
        "training_images": training,
        "heldout_images": held_out,
        "heldout_share": held_out / images,
    }


def advice_for(*counts):
    commands = RunCommands(generator=Path("run"))
    return ReportAdvice(commands=commands, dataset=data_facts(*counts))


@pytest.mark.parametrize("counts", [(49, 7), (56, 0), (8, 40)])
def test_a_small_run_gets_no_command_that_would_fail(counts):
    advice = advice_for(*counts)
    assert not advice.evaluation().commands
    assert not advice.privacy().commands
    assert advice.batch().commands


def test_many_faces_of_few_people_can_be_evaluated_but_not_attacked():
    advice = advice_for(140, 20, 16)
    assert "--count 140" in advice.evaluation()
    assert not advice.privacy().commands


def test_the_advice_for_a_checkpoint_follows_the_data_of_its_run(run_folder, tmp_path, capsys):
    run = shutil.copytree(run_folder, tmp_path / "run")
    facts = json.loads((run / "dataset.json").read_text()) | data_facts(4000, 4000)
    (run / "dataset.json").write_text(json.dumps(facts))
    checkpoint = max((run / "checkpoints").iterdir())
    options = ("--mining-blocks", "0", "--out", str(tmp_path / "report.html"))
    missing = output(capsys, "report", str(checkpoint), *options)["missing"]
    assert any("--count 4000" in line for line in missing)


@pytest.mark.parametrize("chosen, has_report", [(60, True), (12, False)])
def test_only_the_photographs_that_a_portrait_run_chose_count_for_its_privacy_report(
    tmp_path, chosen, has_report
):
    faces = made_faces(people=60, per_person=1)
    unused = dict.fromkeys(("attributes", "geometry", "embeddings", "framing"), np.zeros(2))
    PortraitLabels(digest=faces.digest, names=np.array(faces.names[:chosen]), **unused).save(tmp_path)
    possible = PossibleSteps.of(faces, people=PeopleRule.TABLES_OR_GUESS, holdout_share=0.5, run=tmp_path)
    assert possible.has_privacy_report == has_report
