"""Getting the detector's file, and what the real detector finds."""

import hashlib
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.media.anonymization import anonymize_image, open_detector
from facechain.media.anonymization.detection.yunet import FILE, REPOSITORY
from facechain.media.errors import ConfigError, MissingPackageError
from support.photographs import YUNET, file_of, needs_yunet, scene


class Hub(BaseHTTPRequestHandler):
    """Serves the server's `content` as huggingface.co serves a file."""

    def do_HEAD(self):
        content = self.server.content
        is_there = content and self.path == f"/{REPOSITORY}/resolve/main/{FILE}"
        self.send_response(200 if is_there else 404)
        self.send_header("X-Repo-Commit", "1" * 40)
        self.send_header("ETag", f'"{hashlib.sha256(content).hexdigest()}"')
        self.send_header("Content-Length", str(len(content) if is_there else 0))
        self.end_headers()
        return is_there

    def do_GET(self):
        if self.do_HEAD():
            self.wfile.write(self.server.content)

    def log_message(self, *_):
        pass


def anonymize_with_hub(content, folder):
    (folder / "view.png").write_bytes(file_of(scene(64, 48)))
    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server:
        server.content = content
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("HF_")}
        hub = {"HF_ENDPOINT": f"http://127.0.0.1:{server.server_port}", "HF_HOME": str(folder / "hub")}
        done = subprocess.run(
            [sys.executable, "-m", "facechain", "anonymize", folder / "view.png", "--out", folder / "out"],
            env=inherited | hub | {"HF_HUB_DISABLE_TELEMETRY": "1", "no_proxy": "127.0.0.1"},
            capture_output=True,
            text=True,
            check=False,
        )
        server.shutdown()
    return done


@pytest.mark.parametrize(
    "content, message", [(b"other", "is not the face detector"), (b"", "cannot download")]
)
def test_nothing_is_written_without_the_right_download(tmp_path, content, message):
    done = anonymize_with_hub(content, tmp_path)
    assert done.returncode == 3
    assert message in done.stderr
    assert "--detector" in done.stderr
    assert not (tmp_path / "out").exists()


def test_another_file_and_a_missing_package_are_named(tmp_path, monkeypatch):
    (tmp_path / "other.onnx").write_bytes(b"other")
    with pytest.raises(ConfigError, match=hashlib.sha256(b"other").hexdigest()):
        open_detector(tmp_path / "other.onnx")
    monkeypatch.setitem(sys.modules, "huggingface_hub", None)
    with pytest.raises(MissingPackageError, match=r"\[pretrained\]"):
        open_detector()


@needs_yunet
def test_the_downloaded_detector_is_used(tmp_path):
    done = anonymize_with_hub(Path(YUNET).read_bytes(), tmp_path)
    assert (done.returncode, done.stdout) == (0, f"{tmp_path}/out/view.png: no face found\n")


@needs_yunet
@pytest.mark.parametrize(
    "degrees, width", [(0, 80), (0, 512), (0, 2_400), (30, 256), (90, 256), (180, 256), (270, 256)]
)
def test_a_real_face_is_replaced_at_any_size_and_angle(degrees, width):
    from matplotlib import cbook

    with cbook.get_sample_data("grace_hopper.jpg") as file:
        portrait = Image.open(file).crop((0, 0, 512, 448)).resize((width, width * 7 // 8))
    portrait = portrait.rotate(degrees, Image.Resampling.BICUBIC, expand=True)
    faces = anonymize_image(file_of(portrait, "BMP"), open_detector(YUNET)).faces
    (box,) = (face.box for face in faces if face.is_replaced)
    assert np.reshape(box, (2, 2)).mean(axis=0) == pytest.approx(np.array(portrait.size) / 2, abs=width / 16)
    assert 0.3 < (box[2] - box[0]) / width < 0.55
