"""Other programs read the archives that `ZipStream` writes, and refuse those that were cut short."""

import io
import zipfile

import pytest

from facechain.media.dataset import zip_stream
from facechain.media.dataset.zip_stream import DeflatedFile, ZipStream

FILES = {"images/0.png": b"first", "empty": b"", "table": b"row\n" * 1000}


def archive(time_ms=1_700_000_000_000):
    stream, table = ZipStream(time_ms), DeflatedFile()
    for _ in range(1000):
        table.write(b"row\n")
    entries = [stream.add(name, FILES[name]) for name in ("images/0.png", "empty")]
    return b"".join((*entries, stream.add_deflated("table", table), *stream.finish()))


@pytest.mark.parametrize("limits", [{}, {"SIZE_LIMIT": 10}, {"COUNT_LIMIT": 2}])
def test_archive_has_its_files_with_and_without_zip64(limits, monkeypatch):
    for name, value in limits.items():
        monkeypatch.setattr(zip_stream, name, value)
    data = archive()
    assert (b"PK\6\6" in data, len(data) < 1000) == (bool(limits), True)
    with zipfile.ZipFile(io.BytesIO(data)) as read:
        assert {name: read.read(name) for name in read.namelist()} == FILES
        assert read.getinfo("table").date_time == (2023, 11, 14, 22, 13, 20)


def test_no_start_of_an_archive_is_an_archive():
    data = archive()
    assert not any(zipfile.is_zipfile(io.BytesIO(data[:size])) for size in range(len(data)))


@pytest.mark.parametrize("time_ms, year", [(0, 1980), (2**62, 2107)])
def test_time_outside_the_format_is_the_nearest_one(time_ms, year):
    with zipfile.ZipFile(io.BytesIO(archive(time_ms))) as read:
        assert read.getinfo("table").date_time[0] == year
