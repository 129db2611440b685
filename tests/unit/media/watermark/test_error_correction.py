"""The code word: 8 bytes come back from wrong signs, and stay the same for good."""

import hashlib

import numpy as np
from hypothesis import given, settings
from hypothesis import strategies as st

from facechain.media.watermark.error_correction import (
    CODED,
    FREE_BITS,
    UNSET_BIT,
    code_of,
    encode,
    nearest_words,
    word_of,
)
from facechain.media.watermark.wave_pattern import WAVES, carriers_of, signs_of

CODE = bytes.fromhex("0123456789abcdef")


def closed(code, seed=0):
    """The word with its free bits chosen."""
    word = word_of(code)
    return np.where(word == UNSET_BIT, np.random.default_rng(seed).integers(0, 2, len(word)), word).astype(
        np.int8
    )


@settings(max_examples=10)
@given(st.binary(min_size=8, max_size=8), st.integers(0, 2**32 - 1))
def test_the_bytes_come_back_although_a_tenth_of_the_signs_is_wrong(code, seed):
    signs = encode(closed(code, seed))
    wrong = np.random.default_rng(seed).permutation(CODED) < CODED // 10
    assert code_of(nearest_words(np.where(wrong, -signs, signs)[None])[0]) == code


def test_free_bits_bring_the_code_word_nearer_and_change_nothing_else():
    picture = np.random.default_rng(3).normal(size=CODED).astype(np.float32)
    free = nearest_words(picture[None], word_of(CODE))[0]
    assert np.count_nonzero(word_of(CODE) == UNSET_BIT) == FREE_BITS
    assert code_of(free) == CODE
    assert encode(free) @ picture > max(encode(closed(CODE, seed)) @ picture for seed in range(20))


def test_a_word_whose_check_value_does_not_fit_says_nothing():
    word = closed(CODE)
    word[5] ^= 1
    assert code_of(word) is None


def test_carriers_give_the_signs_back():
    signs = encode(closed(CODE))
    assert np.array_equal(np.sign(signs_of(carriers_of(signs))), signs)


def test_the_pattern_never_changes_since_marked_pictures_are_out_there():
    word = np.where(word_of(CODE) == UNSET_BIT, 0, word_of(CODE)).astype(np.int8)
    carriers = carriers_of(encode(word)).view(np.float32)
    pattern = WAVES.astype(np.int8).tobytes() + np.sign(carriers).astype(np.int8).tobytes()
    assert (
        hashlib.sha256(pattern).hexdigest()
        == "4a25c718977bf2e7e1555b1a31e32e8b392377f2f5ffce851c8d85e98bd3f124"
    )
