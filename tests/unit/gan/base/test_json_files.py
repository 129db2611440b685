"""A run's log of figures survives an interrupted append."""

import pytest

from facechain.gan.base.json_files import read_rows, write_rows


@pytest.mark.parametrize("rest", [b"", b'{"step": ', bytes(9)])
def test_incomplete_last_row_is_left_out(tmp_path, rest):
    path = tmp_path / "stats.jsonl"
    write_rows(path, [{"step": 1}])
    path.write_bytes(path.read_bytes() + rest)
    assert read_rows(path) == [{"step": 1}]
