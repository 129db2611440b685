"""The training guide works at its full size, on the real photographs in the folder that FACECHAIN_TEST_PHOTOS names."""

import os
from pathlib import Path

import pytest

from functional.manual.test_tutorials import TRAINING_SECTION, follow_training_guide, provide_detector
from support.manual import OWN_HOST, shell_steps_of, terminal
from support.photographs import needs_yunet

PHOTOS = os.environ.get("FACECHAIN_TEST_PHOTOS", "")


@needs_yunet
@pytest.mark.skipif(not PHOTOS, reason="FACECHAIN_TEST_PHOTOS does not name a folder of photographs")
@pytest.mark.netns
@pytest.mark.timeout(3600)
def test_training_guide_on_real_photographs(tmp_path: Path) -> None:
    provide_detector(tmp_path / "hub")
    (tmp_path / "photos").symlink_to(Path(PHOTOS).resolve())
    with terminal(tmp_path, *OWN_HOST) as reader:
        follow_training_guide(reader, shell_steps_of("training", TRAINING_SECTION))
