"""The version number that a batch states."""

import pytest

from facechain.consensus.audit.batch_versions import version_number


@pytest.mark.parametrize("stated, number", [("2", 2), ("10", 10), ("0", 1), ("2.1", 1), ("9" * 10, 1)])
def test_anything_but_a_small_positive_number_is_version_1(stated, number):
    assert version_number([("data_set_version", stated)]) == number


def test_batch_without_a_number_is_version_1():
    assert version_number([]) == 1
