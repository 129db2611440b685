"""Errors keep their expected and actual values, and print them only after a bare subject."""

from facechain.client.base.errors import UsageError


def test_values_behind_a_sentence_are_kept_but_not_printed():
    cause = UsageError("the file is too large").with_values(expected="1 MB").with_values(got="2 MB")
    error = UsageError(f"a.png: {cause}").with_values_of(cause)
    assert (str(error), error.expected, error.got) == ("a.png: the file is too large", "1 MB", "2 MB")
    assert str(UsageError("size", expected="1 MB", got="2 MB")) == "size: expected 1 MB, got 2 MB"
