"""Without a connection, each download of weights fails at once and in silence."""

import logging
import socket
from pathlib import Path

import huggingface_hub.constants
import pytest

from facechain.gan.base.errors import CheckpointError
from facechain.gan.measuring.metrics import dinov2
from facechain.gan.models import resnet_weights, vision_transformer
from facechain.gan.models.published_weights import FILE
from facechain.media.faces.detection import yunet


@pytest.fixture(autouse=True)
def closed_hub(tmp_path, monkeypatch, caplog):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"http://127.0.0.1:{closed.getsockname()[1]}"
        template = address + "/{repo_id}/resolve/{revision}/{filename}"
        settings = {
            "ENDPOINT": address,
            "HUGGINGFACE_CO_URL_TEMPLATE": template,
            "HF_HUB_CACHE": str(tmp_path),
        }
        for name, value in (settings | {"HF_HUB_OFFLINE": False, "HF_HUB_DISABLE_TELEMETRY": True}).items():
            monkeypatch.setattr(huggingface_hub.constants, name, value)
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        monkeypatch.setattr(logging.getLogger("huggingface_hub"), "handlers", [caplog.handler])
        assert huggingface_hub.hf_hub_url("a/b", "c").startswith(address)
        yield


@pytest.mark.parametrize(
    "download", [dinov2._download, resnet_weights.WEIGHTS.download, vision_transformer.WEIGHTS.download]
)
def test_a_download_is_not_retried(download, caplog):
    with pytest.raises(CheckpointError, match=r"cannot download .*refused"):
        download()
    assert "Retrying" not in caplog.text


def test_cached_weights_need_no_connection(tmp_path):
    folder = tmp_path / f"models--{resnet_weights.REPOSITORY.replace('/', '--')}"
    file = folder / "snapshots" / resnet_weights.WEIGHTS.revision / FILE
    file.parent.mkdir(parents=True)
    file.touch()
    assert resnet_weights.WEIGHTS.download() == file


def test_first_request_waits_as_long_as_the_user_has_set(monkeypatch):
    ask, timeouts = huggingface_hub.get_hf_file_metadata, []
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_ETAG_TIMEOUT", 60)
    monkeypatch.setattr(
        huggingface_hub,
        "get_hf_file_metadata",
        lambda url, timeout: timeouts.append(timeout) or ask(url, timeout=timeout),
    )
    with pytest.raises(CheckpointError, match="refused"):
        resnet_weights.WEIGHTS.download()
    assert timeouts == [60]


@pytest.mark.parametrize(
    "download", [dinov2._download, resnet_weights.WEIGHTS.download, yunet._cached_or_downloaded]
)
def test_a_full_disk_is_not_blamed_on_the_download(download, monkeypatch, tmp_path):
    def fill_the_disk(*_, **__):
        Path("/dev/full").write_bytes(b"weights")

    monkeypatch.setattr(huggingface_hub, "get_hf_file_metadata", lambda *_, **__: None)
    monkeypatch.setattr(huggingface_hub, "hf_hub_download", fill_the_disk)
    with pytest.raises(OSError, match="No space left") as raised:
        download()
    assert raised.value.filename == str(tmp_path)
