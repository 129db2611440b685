"""Getting the detector's file, and what the real detector finds."""

import hashlib
import os
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import product
from pathlib import Path

import cv2
import numpy as np
import pytest
from PIL import Image

from facechain.media.anonymization import anonymize_image, open_detector
from facechain.media.faces.detection import FaceSearch, yunet
from facechain.media.faces.detection.centerface import OUTPUTS, CenterFace
from facechain.media.faces.detection.yunet import FILE, REPOSITORY
from facechain.system.errors import ConfigError, MissingPackageError
from support.commands import joined
from support.photographs import YUNET, file_of, needs_yunet, scene


@pytest.fixture(autouse=True)
def _own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


class Hub(BaseHTTPRequestHandler):
    """Serves the server's `content` as huggingface.co serves a file. Without content, it refuses, as a proxy may."""

    def do_HEAD(self):
        content = self.server.content
        self.server.requests.append(self.path)
        is_there = content and self.path == f"/{REPOSITORY}/resolve/main/{FILE}"
        self.send_response(200 if is_there else 404 if content else 403)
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


def anonymize_with_hub(content, folder, out="out"):
    (folder / "view.png").write_bytes(file_of(scene(64, 48)))
    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server:
        server.content, server.requests = content, []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("HF_")}
        hub = {"HF_ENDPOINT": f"http://127.0.0.1:{server.server_port}", "HF_HOME": str(folder / "hub")}
        hub |= dict.fromkeys(
            ("HF_HUB_ETAG_TIMEOUT", "HF_HUB_DOWNLOAD_TIMEOUT"), "1500000000"
        )  # too much for poll
        done = subprocess.run(
            [sys.executable, "-m", "facechain", "anonymize", folder / "view.png", "--out", folder / out],
            env=inherited | hub | {"HF_HUB_DISABLE_TELEMETRY": "1", "no_proxy": "127.0.0.1"},
            capture_output=True,
            text=True,
            check=False,
        )
        server.shutdown()
    done.requests = server.requests
    return done


@pytest.mark.parametrize(
    "content, message",
    [(b"other", "is not the YuNet"), (b"", "cannot download the face detector: 403 Forbidden")],
)
def test_nothing_is_written_without_the_right_download(tmp_path, content, message):
    done = anonymize_with_hub(content, tmp_path)
    assert done.returncode == 3
    assert message in done.stderr
    assert "--detector" in done.stderr
    assert not (tmp_path / "out").exists()


def test_without_a_connection_the_download_fails_at_once_with_one_message(tmp_path):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        hub = {"HF_ENDPOINT": f"http://127.0.0.1:{closed.getsockname()[1]}", "HF_HOME": str(tmp_path)}
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("HF_")}
        command = [sys.executable, "-m", "facechain", "anonymize", tmp_path, "--out", tmp_path / "out"]
        environment = inherited | hub | {"HF_HUB_DISABLE_TELEMETRY": "1", "no_proxy": "127.0.0.1"}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, joined(done.stderr).count("\n")) == (3, 1), done.stderr
    assert "cannot download the face detector" in done.stderr


def test_another_file_and_a_missing_package_are_named(tmp_path, monkeypatch):
    (tmp_path / "other.onnx").write_bytes(b"other")
    with pytest.raises(ConfigError, match=hashlib.sha256(b"other").hexdigest()):
        open_detector(tmp_path / "other.onnx")
    monkeypatch.setitem(sys.modules, "huggingface_hub", None)
    with pytest.raises(MissingPackageError, match="'pretrained' extra"):
        open_detector()


@needs_yunet
def test_the_downloaded_detector_is_used(tmp_path):
    done = anonymize_with_hub(Path(YUNET).read_bytes(), tmp_path)
    assert (done.returncode, done.stdout) == (0, f"{tmp_path}/out/view.png: no face found\n")
    again = anonymize_with_hub(b"", tmp_path, "again")
    assert (again.returncode, again.requests) == (0, [])


def test_a_named_file_is_remembered_until_its_copy_is_damaged(tmp_path, monkeypatch):
    monkeypatch.setattr(yunet, "SHA256", hashlib.sha256(b"weights").hexdigest())
    monkeypatch.setattr(yunet, "_YuNet", lambda weights: weights)
    monkeypatch.setitem(sys.modules, "huggingface_hub", None)
    named, copy = tmp_path / "by-hand.onnx", tmp_path / "cache/facechain" / FILE
    for _ in range(2):
        named.write_bytes(b"weights")
        open_detector(named)
        named.unlink()
        assert open_detector().network == b"weights"
        copy.write_bytes(b"damaged")
        with pytest.raises(MissingPackageError):
            open_detector()
    named.write_bytes(b"weights")
    monkeypatch.setenv("XDG_CACHE_HOME", str(named / "not a folder"))
    assert open_detector(named).network == b"weights"


def test_a_cached_file_is_used_without_a_request_unless_it_is_damaged(tmp_path, monkeypatch):
    import huggingface_hub.constants

    requests = []
    snapshots = tmp_path / f"models--{REPOSITORY.replace('/', '--')}" / "snapshots"
    for commit, content in (("1", b"damaged"), ("2", b"weights")):
        (snapshots / commit).mkdir(parents=True)
        (snapshots / commit / FILE).write_bytes(content)
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr(
        huggingface_hub, "hf_hub_download", lambda *_, **options: requests.append(options) or "new"
    )
    monkeypatch.setattr(huggingface_hub, "get_hf_file_metadata", lambda *_, **__: None)
    monkeypatch.setattr(yunet, "SHA256", hashlib.sha256(b"weights").hexdigest())
    assert (yunet._cached_or_downloaded(), requests) == (snapshots / "2" / FILE, [])
    (snapshots / "2" / FILE).unlink()
    assert (yunet._cached_or_downloaded(), requests) == (Path("new"), [{"force_download": True}])


def yunet_like_network():
    """Return a network with YuNet's declared shapes that sees a face of 6 x 8 cells in each red cell of its second grid."""
    from onnx import TensorProto, helper, numpy_helper

    biases = {"cls": [0], "obj": [1], "bbox": [0.5, 0.5, *np.log([6, 8])], "kps": range(10)}
    nodes, weights, ends = [], [], []
    for (kind, bias), stride in product(biases.items(), (8, 16, 32)):
        name, kernel = f"{kind}_{stride}", np.zeros((len(bias), 3, stride, stride), np.float32)
        kernel[:, 2] = (name == "cls_16") / stride**2 / 255
        constants = {
            f"w{name}": kernel,
            f"b{name}": np.float32(bias),
            f"s{name}": np.int64([1, -1, len(bias)]),
        }
        weights += map(numpy_helper.from_array, constants.values(), constants, strict=True)
        nodes += [
            helper.make_node("Conv", ["input", f"w{name}", f"b{name}"], [f"c{name}"], strides=[stride] * 2),
            helper.make_node("Transpose", [f"c{name}"], [f"t{name}"], perm=[0, 2, 3, 1]),
            helper.make_node("Reshape", [f"t{name}", f"s{name}"], [name]),
        ]
        ends.append(
            helper.make_tensor_value_info(name, TensorProto.FLOAT, [1, (640 // stride) ** 2, len(bias)])
        )
    start = helper.make_tensor_value_info("input", TensorProto.FLOAT, [1, 3, 640, 640])
    graph = helper.make_graph(nodes, "cells", [start], ends, weights)
    return helper.make_model(
        graph, ir_version=6, opset_imports=[helper.make_opsetid("", 11)]
    ).SerializeToString()


def test_outputs_become_one_row_for_each_face_in_an_image_of_any_size():
    network, image = yunet._YuNet(yunet_like_network()), np.zeros((70, 300, 3), np.uint8)
    assert network(image).shape == (0, 15)
    for column, red in {2: 200, 3: 255, 10: 20, 15: 102}.items():  # overlapping, best, too weak, apart
        image[16:32, 16 * column : 16 * column + 16, 0] = red
    best, apart = network(image)
    assert best == pytest.approx([8, -40, 96, 128, 48, 32, 80, 64, 112, 96, 144, 128, 176, 160, 1], abs=0.01)
    assert apart[[0, 14]] == pytest.approx([200, 0.4**0.5], abs=0.01)


@needs_yunet
@pytest.mark.parametrize("size", [(1, 1), (96, 96), (333, 401)])
def test_the_rows_are_those_of_opencv(size):
    from matplotlib import cbook

    with cbook.get_sample_data("grace_hopper.jpg") as file:
        image = np.tile(Image.open(file).resize(size), (2, 3, 1))
    reference = cv2.FaceDetectorYN.create(YUNET, "", image.shape[1::-1], yunet.CONFIDENCE_MIN)
    expected, rows = reference.detect(image[..., ::-1].copy())[1], open_detector(YUNET).network(image)
    expected = np.empty((0, 15)) if expected is None else expected
    assert len(rows) >= 6 or size == (1, 1)
    assert np.sort(rows, axis=0) == pytest.approx(np.sort(expected, axis=0), abs=0.01)


def centerface_file(path):
    """Write a network with CenterFace's outputs that sees a face of 30 x 40 pixels on each red spot."""
    from onnx import TensorProto, helper, numpy_helper, save

    biases = ([0], np.log([40 / 4, 30 / 4]), [0, 0], [0.4, 0.3, 0.4, 0.7, 0.6, 0.5, 0.75, 0.3, 0.75, 0.7])
    nodes, weights = [], []
    for name, bias in zip(OUTPUTS, biases, strict=True):
        kernel = np.zeros((len(bias), 3, 4, 4), np.float32)
        kernel[:, 0] = 0.6 / 16 / 255 if name == OUTPUTS[0] else 0
        weights += map(
            numpy_helper.from_array, (kernel, np.float32(bias)), (f"w{name}", f"b{name}"), strict=True
        )
        nodes.append(
            helper.make_node(
                "Conv", ["image", f"w{name}", f"b{name}"], [name], kernel_shape=[4, 4], strides=[4, 4]
            )
        )
    ends = [
        helper.make_tensor_value_info(name, TensorProto.FLOAT, [1, len(bias), f"h{name}", f"w{name}"])
        for name, bias in zip(("image", *OUTPUTS), ([0] * 3, *biases), strict=True)
    ]
    save(helper.make_model(helper.make_graph(nodes, "spots", ends[:1], ends[1:], weights)), path)
    return path


def test_the_second_detector_adds_its_faces_and_another_file_is_refused(tmp_path):
    image = np.zeros((230, 300, 3), np.uint8)
    image[100:104, 200:204, 0] = 255
    second = CenterFace(centerface_file(tmp_path / "centerface.onnx"))
    assert second(image)[0, :6] == pytest.approx([187, 82, 30, 40, 196, 98], abs=0.01)
    search = FaceSearch(lambda _: np.empty((0, 15)), name="", sensitivity="high", second_network=second)
    (face,) = search.find(image)
    assert (face.box, face.placement) == (pytest.approx((184, 78, 221, 127), abs=1), None)
    (tmp_path / "other.onnx").write_bytes(b"other")
    with pytest.raises(ConfigError, match="is not the CenterFace"):
        CenterFace(tmp_path / "other.onnx")


@needs_yunet
def test_no_face_of_a_dense_crowd_is_lost():
    from matplotlib import cbook

    with cbook.get_sample_data("grace_hopper.jpg") as file:
        face = np.asarray(Image.open(file).crop((110, 70, 410, 370)).resize((28, 28)))
    assert len(open_detector(YUNET).network(np.tile(face, (36, 36, 1)))) >= 36 * 36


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
