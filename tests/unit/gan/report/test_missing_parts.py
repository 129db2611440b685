"""A report advises only commands that its run has enough faces for, and warns the operator of a private run."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest

from facechain.gan.data.identities import PeopleRule
from facechain.gan.portrait_training.labels import PortraitLabels
from facechain.gan.report.missing_parts import ReportAdvice, first_command_of
from facechain.gan.report.possible_steps import PossibleSteps
from facechain.gan.report.run_commands import OUTSIDE_OF_EPSILON, RunCommands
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


def advice_for(*counts, is_private=False):
    commands = RunCommands(generator=Path("run"), is_private=is_private)
    return ReportAdvice(commands=commands, dataset=data_facts(*counts))


@pytest.mark.parametrize("is_private", [False, True])
def test_a_private_run_is_told_what_epsilon_does_not_cover(is_private):
    advice = advice_for(7000, 1000, is_private=is_private)
    for step in (advice.privacy(), advice.batch()):
        assert (OUTSIDE_OF_EPSILON in first_command_of(step)) == is_private


@pytest.mark.parametrize("counts", [(49, 7), (56, 0), (8, 40)])
def test_a_small_run_gets_no_command_that_would_fail(counts):
    advice = advice_for(*counts)
    assert not advice.evaluation().commands
    assert not advice.privacy().commands
    assert "--reference" not in advice.batch()
    assert "may contain copies" in first_command_of(advice.batch())


def test_many_faces_of_few_people_can_be_evaluated_but_not_attacked():
    advice = advice_for(140, 20, 16)
    assert "--count 140" in advice.evaluation()
    assert not advice.privacy().commands


def test_a_large_run_that_held_out_nobody_still_gets_the_release_filter():
    assert "--reference" in advice_for(8000, 0).batch()


def test_the_advice_for_a_checkpoint_follows_the_data_of_its_run(run_folder, tmp_path, capsys):
    run = shutil.copytree(run_folder, tmp_path / "run")
    facts = json.loads((run / "dataset.json").read_text()) | data_facts(4000, 4000)
    (run / "dataset.json").write_text(json.dumps(facts))
    checkpoint = max((run / "checkpoints").iterdir())
    options = ("--mining-blocks", "0", "--out", str(tmp_path / "report.html"))
    missing = output(capsys, "report", str(checkpoint), *options)["missing"]
    assert any("--reference FACES --holdout-share 0.5" in line for line in missing)


@pytest.mark.parametrize("chosen, has_report", [(60, True), (12, False)])
def test_only_the_photographs_that_a_portrait_run_chose_count_for_its_privacy_report(
    tmp_path, chosen, has_report
):
    faces = made_faces(people=60, per_person=1)
    unused = dict.fromkeys(("attributes", "geometry", "embeddings", "framing"), np.zeros(2))
    PortraitLabels(digest=faces.digest, names=np.array(faces.names[:chosen]), **unused).save(tmp_path)
    possible = PossibleSteps.of(faces, people=PeopleRule.TABLES_OR_GUESS, holdout_share=0.5, run=tmp_path)
    assert possible.has_privacy_report == has_report
