"""The table of built-in generators agrees with the shipped files and with the terms of use."""

import hashlib

import pytest

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES
from facechain.media.built_in_generators import GENERATORS, built_in_generator, is_provable


@pytest.mark.parametrize("generator", GENERATORS, ids=lambda generator: generator.name)
def test_a_shipped_file_is_recognised_by_its_hash(generator):
    digest = hashlib.sha256(generator.file.read_bytes()).digest()
    assert built_in_generator(digest) is built_in_generator(digest.hex()) is generator
    assert is_provable(digest) == (generator.name == "portraits")


def test_the_terms_of_use_know_the_same_generators():
    assert {digest: row.name for row in GENERATORS for digest in row.hashes} == BUILT_IN_NAMES


@pytest.mark.parametrize("weights", [None, "", "portraits", bytes(32)])
def test_no_other_model_is_provable(weights):
    assert not is_provable(weights)
