"""A data directory with keys, and nodes that serve their API from a thread."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import STRANGER, SUBMITTER
from support.submitting import serve


@pytest.fixture
def data_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "data"
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(folder))
    keystore = Keystore(folder / "keys")
    keystore.add("sam", SUBMITTER, None)
    keystore.add("stranger", STRANGER, None)
    return folder


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, data_dir: Path) -> Iterator[ApiThread]:
    thread = serve(monkeypatch)
    write_document(data_dir / "genesis.json", GenesisDocument.of(thread.genesis))
    yield thread
    thread.__exit__(None, None, None)


@pytest.fixture
def image_node(monkeypatch: pytest.MonkeyPatch, data_dir: Path, tmp_path: Path) -> Iterator[ApiThread]:
    """A node that holds the images of public batches and seals a block after each submission."""
    thread = serve(monkeypatch, tmp_path / "objects")
    write_document(data_dir / "genesis.json", GenesisDocument.of(thread.genesis))
    thread.node.blocks_after_submit = 1
    yield thread
    thread.__exit__(None, None, None)


@pytest.fixture
def small_node(monkeypatch: pytest.MonkeyPatch, data_dir: Path) -> Iterator[ApiThread]:
    """A network whose statements hold 33 public images."""
    thread = serve(monkeypatch, max_statement_bytes=4_096)
    yield thread
    thread.__exit__(None, None, None)


@pytest.fixture
def silent() -> Iterator[str]:
    """The address of a socket of this test's own, at which nobody listens."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def mixed_folders(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give `submit` its yes in advance, for tests whose folders mix formats and layouts on purpose."""
    monkeypatch.setenv("FACECHAIN_SUBMIT_YES", "1")
