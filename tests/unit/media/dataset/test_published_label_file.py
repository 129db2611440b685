"""The file of published labels comes from a stranger, and must stay plain data of a bounded size."""

import json

import pytest

from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.published_labels import FILE_BYTES_MAX, FORMAT, PublishedLabels
from facechain.system.errors import FileRejected


def parse(**content):
    data = json.dumps({"format": FORMAT, "salt": "", "columns": ["a"], "rows": {"0": [1]}} | content).encode()
    return PublishedLabels.parse(data, RecordedFile.of(data))


@pytest.mark.parametrize(
    "name, value",
    [
        ("file_name", "a"),
        ("mask_file_names", ["a"]),
        ("image", "a"),
        ("a", [{"b": {"file_name": "a"}}]),
        ("a", {"bytes": None, "path": "a"}),
        ("a", json.loads("[" * 20 + "]" * 20)),
    ],
)
def test_column_that_leads_to_files_is_neither_written_nor_read(name, value):
    written = PublishedLabels.of(["0"], {name: [value], "person": [{"b": ["Ann"]}]}, b"")
    assert written.labels_of("0") == {"person": {"b": ["Ann"]}}
    with pytest.raises(FileRejected, match="open other files"):
        parse(columns=[name], rows={"0": [value]})


@pytest.mark.parametrize(
    "content, message",
    [
        ({"format": "facechain-published-labels-2"}, "unknown format"),
        ({"columns": ["a", "a"], "rows": {}}, "malformed"),
        ({"columns": [["a"]]}, "malformed"),
        ({"rows": {"0": [1, 2]}}, "malformed"),
        ({"rows": []}, "malformed"),
        ({"columns": ["a" * 20_000]}, "the limit is"),
        ({"columns": ["a" * 16_000], "rows": {str(row): [1] for row in range(20_000)}}, "every row"),
    ],
)
def test_malformed_or_inflating_file_is_refused(content, message):
    with pytest.raises(FileRejected, match=message):
        parse(**content)


def test_labels_beyond_the_limit_are_not_written():
    with pytest.raises(FileRejected, match="the limit is 16,777,216"):
        PublishedLabels.of(["0"], {"a": ["a" * FILE_BYTES_MAX]}, b"").encode()
