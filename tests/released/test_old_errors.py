"""An error has the `expected` and `got` that it had in 4f1e3ac, although its message is now a sentence."""

import pickle
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest

from facechain.cli.errors import describe
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.media.errors import ExplainedError
from facechain.node.client import ClientError

BROKEN_ZIP = b"PK\x03\x04" + bytes(50)
CROPS, NAMES = np.zeros((2, 64, 64, 3), np.uint8), ("ann", "bo")
FILES = {"empty/notes.txt": b"", "list.json": b"[]", "cut/batch.json": b"{"}

# The function by its path in 4f1e3ac, its arguments, and that release's `expected` and `got`.
CALLS = [
    ("media.marks:Model", {"name": " "}, "some text", "nothing"),
    ("media.marks:Model", {"name": "m", "weights": b"ab"}, "a SHA-256 of 32 bytes", "2 bytes"),
    (
        "media.anonymization:release_k_anonymous",
        {"images": CROPS, "people": NAMES, "out": Path("out"), "k": 3},
        "at least 2, and at most the number of people (2)",
        "3",
    ),
    (
        "media.watermark.embedding:check_size",
        {"width": 8, "height": 9},
        "at least 256 pixels a side, and at most 8 times as long as wide",
        "8 x 9",
    ),
    ("node.client:NodeApi", {"api": "ftp://"}, "a URL such as http://127.0.0.1:7441", "'ftp://'"),
    (
        "node.client.batch.folder:read_batch",
        {"path": Path("empty")},
        "at least one image",
        "none, only notes.txt",
    ),
    (
        "node.client.batch.folder:read_batch",
        {"path": Path("cut")},
        "JSON",
        "Expecting property name enclosed in double quotes: line 1 column 2 (char 1)",
    ),
    (
        "gan.data.datasets:open_dataset",
        {"path": Path("gone"), "resolution": 32},
        "a folder or a zip archive",
        "gone",
    ),
    ("gan.documents:read_document", {"path": Path("list.json")}, "a JSON object", "list"),
    ("gan.model.latents:parse_seed", {"text": ""}, "64 hex digits or any text", "nothing"),
    (
        "gan.model.config:OptimizerConfig",
        {"learning_rate": 0.1, "learning_rate_end": 0.1, "beta1": 1, "beta2": 0},
        "0 <= x < 1",
        "1",
    ),
]


@pytest.mark.parametrize("path, arguments, expected, got", CALLS)
def test_an_error_keeps_its_values(path, arguments, expected, got, *, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, content in FILES.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_bytes(content)
    module, name = path.split(":")
    with pytest.raises((ClientError, ExplainedError)) as caught:
        getattr(import_module(f"facechain.{module}"), name)(**arguments)
    from_worker = pickle.loads(pickle.dumps(caught.value))
    assert (from_worker.expected, from_worker.got) == (expected, got)
    assert f"expected {expected}" not in str(from_worker)


def test_advice_is_still_given_read_and_changed_as_hint() -> None:
    class OwnError(ExplainedError):
        def __init__(self) -> None:
            super().__init__("it failed", hint="try again")
            self.hint += " later"

    error = OwnError()
    assert (error.hint, error.advice) == ("try again later", "try again later")
    assert str(error) == describe(error) == "it failed; try again later"


def test_a_failed_file_keeps_its_values(tmp_path) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "broken.zip").write_bytes(BROKEN_ZIP)
    (failure,) = anonymize_files(tmp_path / "in", tmp_path / "out", ALIGNED).failed
    assert (failure.error.expected, failure.error.got) == ("a zip archive", "File is not a zip file")
    assert "expected" not in str(failure.error)
