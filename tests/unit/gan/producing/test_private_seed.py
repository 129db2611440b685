"""Anyone can test guesses of a private batch's seed, so its folder records whether the seed is random."""

import hashlib
import json

import pytest
from click.testing import CliRunner

from facechain.cli.production.produce import produce
from facechain.gan.models.latents import looks_random

RANDOM = hashlib.sha256(b"stands for 32 random bytes").hexdigest()


@pytest.mark.parametrize(
    "seed",
    ["2026", "correct horse battery staple", "0" * 60 + "2026", "deadbeef" * 8, bytes(range(32)).hex()],
)
def test_numbers_texts_and_patterns_are_not_random(seed):
    assert not looks_random(seed)


@pytest.mark.parametrize(
    "options, is_guessable",
    [
        (("--private", "--seed", "2026"), True),
        (("--encrypt", "--seed", "2026"), True),
        (("--private", "--seed", RANDOM.upper()), False),
        (("--private",), False),
    ],
)
def test_a_private_batch_records_whether_its_seed_is_random(options, is_guessable, run_folder, tmp_path):
    places = ("--generator", run_folder, "--out", tmp_path / "batch", "--store", tmp_path / "store")
    arguments = (*places, "--count", 2, "--clusters", 1, "--no-submit", "--json", *options)
    result = CliRunner().invoke(produce, list(map(str, arguments)))
    assert result.exit_code == 0, (result.output, result.exception)
    assert json.loads((tmp_path / "batch/batch.json").read_text())["random_seed"] != is_guessable
