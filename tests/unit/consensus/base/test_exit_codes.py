"""The line that an error shows to the user."""

import errno
import pickle

from facechain.consensus.base.exit_codes import CodedError, ReportedError, format_error, truncate


class DiskError(ReportedError, OSError):
    pass


def test_a_coded_error_starts_with_its_code():
    class FullError(CodedError):
        code = "disk-full"

    assert FullError("no room").diagnostics() == "disk-full: no room"


def test_a_message_leaves_out_only_the_parts_that_are_none():
    assert format_error("size", 1, 0, "try again") == "size: expected 1, got 0; try again"
    assert format_error("size", None, 0, None) == "size: got 0"
    assert format_error("size", None, None, None) == "size"


def test_only_text_beyond_the_limit_is_cut():
    assert (truncate("abc", 3), truncate("abcd", 3)) == ("abc", "abc…")


def test_error_of_the_system_keeps_its_fields_in_another_process():
    error = DiskError("no room", advice="delete a file")
    error.errno, error.filename = errno.ENOSPC, "chain.sqlite"
    copied = pickle.loads(pickle.dumps(error))
    assert copied.errno == errno.ENOSPC
    assert copied.filename == "chain.sqlite"
    assert copied.advice == "delete a file"
