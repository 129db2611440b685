"""A key hands its roles to another one, over a node's real API."""

from pathlib import Path

from facechain.node.keys.keystore import Keystore
from support.api_thread import ApiThread
from support.chain import keys
from support.commands import Capture, failure, output
from support.submitting import images, submit

(SUCCESSOR,) = keys(1, start=810)


def test_a_new_key_takes_over(image_node: ApiThread, data_dir: Path, tmp_path: Path, capsys: Capture) -> None:
    Keystore(data_dir / "keys").add("sam-2", SUCCESSOR, None)
    rotated = output(capsys, "key", "rotate", "sam-2", "--key", "sam", "--wait", "1")
    assert rotated["height"] == 1
    path = images(tmp_path / "images", 1)
    code, error = failure(capsys, *submit(path))
    assert (code, "unauthorized-author" in error) == (5, True)
    assert output(capsys, "submit", "--batch", str(path), "--key", "sam-2")["images"] == 1
    code, error = failure(capsys, "key", "rotate", "sam-2", "--key", "stranger")
    assert (code, "unauthorized-author" in error) == (5, True)
