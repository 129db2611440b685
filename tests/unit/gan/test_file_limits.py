"""Files that are far too large for what they are said to be: refused by their size, unread."""

from collections.abc import Callable
from pathlib import Path

import pytest

from facechain.client.auditing.trust.header_chain import HeaderChain
from facechain.client.base.errors import UsageError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.measuring.privacy.report import data_of_run
from facechain.gan.models.checkpoints import load_generator
from facechain.gan.training.resumed_settings import read_resumed_settings
from facechain.system.errors import ExplainedError

FAR_TOO_LARGE = 2**40
"""Bytes; the files are holes, which take no room on the disk."""


@pytest.mark.parametrize(
    "name, read",
    [
        ("generator.safetensors", load_generator),
        ("stage.json", read_stages),
        ("config.json", lambda path: read_resumed_settings(path.parent)),
        ("dataset.json", lambda path: data_of_run(path.parent)),
    ],
)
def test_a_file_of_a_run_is_refused_by_its_size(
    name: str, read: Callable[[Path], object], tmp_path: Path
) -> None:
    with (tmp_path / name).open("wb") as file:
        file.truncate(FAR_TOO_LARGE)
    with pytest.raises(ExplainedError, match="too large"):
        read(tmp_path / name)


@pytest.mark.parametrize(
    "start, told", [(b"FCHEADS\0", "the limit is 4,294,967,296 bytes"), (b"", "headers file")]
)
def test_a_headers_file_is_refused_by_its_size_or_its_start(start: bytes, told: str, tmp_path: Path) -> None:
    path = tmp_path / "chain.fcheaders"
    with path.open("wb") as file:
        file.write(start)
        file.truncate(FAR_TOO_LARGE)
    with pytest.raises(UsageError) as caught:
        HeaderChain.read(path, now_ms=0)
    assert told in caught.value.diagnostics()
