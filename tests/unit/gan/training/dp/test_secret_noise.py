"""The samples and the noise of private training are independent, secret, and the same after a restart."""

import hashlib
import hmac
import stat

import numpy as np
import pytest
import torch
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import ChaCha20
from scipy import stats

from facechain.gan.base.errors import PrivacyError
from facechain.gan.training.dp.secret_noise import Secret, SecretFolder, require_secret
from facechain.media.dataset.secret_files import SECRET_START

SECRET = Secret(key=bytes(range(32)))
STEPS = sorted({*range(12), *(2**power for power in range(33)), *(10**power for power in range(7))})


def test_no_random_word_repeats_across_keys_purposes_and_steps():
    keys = [SECRET_START + key for key in (bytes(32), bytes(31) + b"1", b"1" + bytes(31))]
    purposes = ("noise", "sample", "image", "flip", "label", "shift-row", "shift-column")
    words = np.array(
        [Secret(key=key).words(name, step, 20) for key in keys for name in purposes for step in STEPS]
    )
    assert len(np.unique(words)) == len(keys) * len(purposes) * len(STEPS) * 20


def test_no_noise_value_or_sample_repeats_within_a_step_or_across_steps():
    noise = torch.cat([SECRET.noise(step, 101 if step else 140_000) for step in STEPS])
    assert len(noise.abs().unique()) == len(noise) == 140_000 + 101 * (len(STEPS) - 1)
    assert len({tuple(SECRET.sample(step, records=200, rate=0.3)) for step in STEPS}) == len(STEPS)


def test_the_noise_is_standard_normal_with_its_tails_and_uncorrelated_at_every_distance():
    noise = SECRET.noise(5, 2**16).numpy()
    assert stats.kstest(noise, "norm").pvalue > 0.001
    assert noise.std() == pytest.approx(1, abs=0.01)
    assert min(noise.max(), -noise.min()) > 3.7
    correlations = np.fft.irfft(np.abs(np.fft.rfft(noise)) ** 2) / len(noise)
    assert np.abs(correlations[1:]).max() < 0.025


@pytest.mark.parametrize("rate", [0.0, 0.02, 0.5, 1.0])
def test_each_record_is_sampled_independently_and_a_sample_may_be_empty(rate):
    samples = [SECRET.sample(step, records=6, rate=rate) for step in range(1_000)]
    for count in np.bincount(np.concatenate(samples), minlength=6):
        assert abs(count - 1_000 * rate) <= 4 * stats.binom.std(1_000, rate)
    sizes = np.bincount([len(sample) for sample in samples], minlength=7)
    assert sizes / 1_000 == pytest.approx(stats.binom.pmf(range(7), 6, rate), abs=0.04)


def test_a_record_is_sampled_if_its_own_word_is_below_the_rate():
    shares = SECRET.words("sample", 7, 100_000) / 2**64
    assert np.array_equal(SECRET.sample(7, records=100_000, rate=0.0123), np.flatnonzero(shares < 0.0123))


def test_a_key_gives_the_same_draws_after_an_upgrade():
    """A step that is repeated with other noise would spend its share of the budget twice."""
    assert SECRET.noise(7, 3).tolist() == pytest.approx(
        [-0.33868881817596, 1.69147449678663, -0.52815053924597], abs=1e-12
    )
    assert SECRET.fingerprint == "c38e5bc033494375cc161ebfe19cf89d034f12e4f8c37cfeeca4c56edf6d3ef9"


def test_the_most_extreme_words_give_finite_noise(monkeypatch):
    for word in (0, 2**64 - 1):
        monkeypatch.setattr(Secret, "words", lambda *given, word=word: np.full(given[-1], word, np.uint64))
        assert SECRET.noise(0, 2).isfinite().all()


def test_each_run_gets_a_new_key_and_another_salt_that_only_the_owner_can_read(tmp_path):
    folder, contents = SecretFolder.of(tmp_path), set()
    for _ in range(2):
        torch.manual_seed(0)
        assert folder.create() == folder.read()
        contents |= {path.read_bytes().removeprefix(SECRET_START) for path in folder.path.iterdir()}
    assert [len(content) for content in contents] == [32] * 4
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")}
    assert modes == {"secret": 0o700, "noise.key": 0o600, "dataset.salt": 0o600}


def test_the_end_of_a_run_deletes_the_key_and_keeps_the_salt(tmp_path):
    folder = SecretFolder.of(tmp_path)
    assert require_secret(folder.create()) == folder.read()
    folder.end()
    folder.end()
    (salt,) = folder.path.iterdir()
    salted = b"facechain/dataset-commitment/v1" + salt.read_bytes() + b"\xab" * 32
    assert folder.commit("ab" * 32) == hashlib.sha256(salted).digest()
    with pytest.raises(PrivacyError, match=r"noise\.key") as caught:
        require_secret(folder.read())
    assert caught.value.advice


def test_a_long_stream_is_the_ciphers_own():
    count = 300_001
    key = hmac.digest(SECRET.key, b"facechain/private/noise/3", "sha256")
    stream = Cipher(ChaCha20(key, bytes(16)), mode=None).encryptor().update(bytes(8 * count))
    assert SECRET.words("noise", 3, count).tobytes() == stream
