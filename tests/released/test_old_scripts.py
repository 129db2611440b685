"""Requests and folders that a9bab1c accepted are still accepted, with a warning for what is ignored."""

import io
import json
import re
import zipfile
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.api.middleware import LENIENT_PATHS, WRITE_PARAMETERS
from facechain.node.client.batch.batch_reader import read_batch, read_images
from facechain.node.client.batch.batch_rejection import BatchRejected
from facechain.node.upload_registration import register
from released.records import read_record
from support.api import serve
from support.chain import SUBMITTER, make_genesis
from support.lone_node import LoneNode
from support.pictures import make_picture

DAMAGED_GIF = b"GIF89a\x08\x00"
IGNORED = "unknown query parameters were ignored: source, a%0Ab"


def packed(name: str, data: bytes) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(name, data)
    return file.getvalue()


def folder_with(path: Path, files: dict[str, bytes]) -> Path:
    path.mkdir()
    for name, data in {"good.png": make_picture(1).data, **files}.items():
        (path / name).write_bytes(data)
    return path


def test_the_routes_that_ignore_unknown_parameters_are_those_of_a9bab1c() -> None:
    recorded = read_record("a9bab1c", "surface.json")["routes"]
    assert {
        path for method, path in WRITE_PARAMETERS if f"{method} {re.sub(r'{[a-z]+}', '{}', path)}" in recorded
    } == LENIENT_PATHS


async def test_an_unknown_parameter_is_ignored_unless_it_asks_for_privacy(tmp_path: Path) -> None:
    tokens = Tokens(tmp_path / "tokens")
    token = tokens.add("app", Scope.SUBMIT, SUBMITTER)
    node = LoneNode(make_genesis())
    async with serve(node, tokens=tokens, register=register, objects=tmp_path / "objects") as served:

        async def post(query: str):
            data = make_picture(1).data
            return await served.post(data, content_type="image/png", token=token, path=f"/v1/images?{query}")

        for name in ("private", "unpublished", "encrypt", "publish", "Private"):
            status, content, _ = await post(f"source=app&{name}=true")
            assert (status, content["error"]["got"]) == (400, name)
        assert not list(node.pool.leaves())
        status, receipt, headers = await post("source=app&source=web&a%0Ab=1")
    assert (status, receipt["images"]) == (202, 1)
    assert receipt["warnings"][-1] == headers["Facechain-Warning"] == IGNORED


def test_mark_warns_of_files_that_it_only_found_in_a_folder(tmp_path: Path, capsys) -> None:
    deep = make_picture(2).data
    for name in ("a.png", "a.zip", "a.zip", "a.zip", "a.zip"):
        deep = packed(name, deep)
    files = {
        "cut.gif": DAMAGED_GIF,
        "cut.zip": b"PK\3\4",
        "deep.zip": deep,
        "old.zip": packed("cut.png", make_picture(3).data[:60]),
    }
    folder, data_dir = folder_with(tmp_path / "in", files), ["--data-dir", str(tmp_path / "data")]
    assert run(["certificate", "new", "Example GmbH", *data_dir]) == 0

    def mark(path: Path) -> int:
        capsys.readouterr()
        return run(["mark", str(path), "--out", str(tmp_path / "out"), "--json", *data_dir])

    assert mark(folder) == 0
    out, err = capsys.readouterr()
    assert [row["picture"] for row in json.loads(out)] == [str(folder / "good.png")]
    assert re.findall(rf"warning: not marked: {folder}/(\w+\.\w+)", err) == list(files)
    assert [mark(folder / name) for name in files] == [3] * len(files)
    (folder / "good.png").unlink()
    assert mark(folder) == 3
    assert mark(folder_with(tmp_path / "still", {"cut.png": make_picture(3).data[:60]})) == 3


def test_submit_skips_a_damaged_gif_that_it_only_found_in_a_folder(tmp_path: Path) -> None:
    folder = folder_with(tmp_path / "in", {"cut.GIF": DAMAGED_GIF, "empty.gif": b""})
    batch = read_batch(folder)
    assert batch.names == ("good.png",)
    assert batch.omitted == (str(folder / "cut.GIF"), str(folder / "empty.gif"))
    with pytest.raises(BatchRejected, match=r"cut\.GIF"):
        read_batch(folder / "cut.GIF")
    with pytest.raises(BatchRejected, match=r"cut\.GIF"):
        read_images([folder / "good.png", folder / "cut.GIF"])
