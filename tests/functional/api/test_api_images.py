"""Pictures that programs send: registered under the key that their token signs with."""

import os
import re
import subprocess
import tempfile
import zipfile
from io import BytesIO
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.operate import upload_registration
from facechain.cli.operate.upload_registration import register
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.api.handlers import register_images
from facechain.node.api.routes import ROUTES, Access
from support.api import Served, bearer, serve
from support.api_thread import ApiThread
from support.chain import STRANGER, SUBMITTER, make_genesis
from support.commands import Capture, failure, output
from support.lone_node import LoneNode
from support.pictures import make_picture
from support.programs import needs_program

ZIP = "application/zip"


def packed(*files: tuple[str, bytes]) -> bytes:
    archive = BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as writer:
        for name, data in files:
            writer.writestr(name, data)
    return archive.getvalue()


async def send(served: Served, token: str, body: bytes, media: str = "image/png") -> tuple[int, dict]:
    status, content, _ = await served.post(body, content_type=media, token=token, path="/v1/images")
    return status, content


async def test_a_picture_and_an_archive_are_registered_once_under_the_tokens_key(tmp_path: Path) -> None:
    tokens = Tokens(tmp_path / "tokens")
    museum = tokens.add("museum", Scope.SUBMIT, SUBMITTER)
    first, second, third = (make_picture(number) for number in range(3))
    node = LoneNode(make_genesis())
    async with serve(node, tokens=tokens, register=register, objects=tmp_path / "objects") as served:
        status, receipt = await send(served, museum, first.data)
        assert (status, receipt["author"], receipt["images"]) == (202, SUBMITTER.public.hex(), 1)
        assert receipt["objects"]["sent"] == 1
        await node.seal()
        assert (await served.get(f"/v1/images/{first.pixel_hash.hex()}"))["result"] == "verified"
        status, again = await send(served, museum, first.data)
        assert (status, again["batches"], again["level"]) == (200, receipt["batches"], "sealed")
        archive = packed(("a/2.png", second.data), ("a/3.png", third.data), ("notes.txt", b"hello"))
        status, receipt = await send(served, museum, archive, ZIP)
        assert (status, receipt["images"]) == (202, 2)
        assert receipt["left_out"] == ["notes.txt"]


async def test_who_may_not_and_what_cannot_be_registered_is_told(tmp_path: Path) -> None:
    tokens = Tokens(tmp_path / "tokens")
    museum = tokens.add("museum", Scope.SUBMIT, SUBMITTER)
    stranger = tokens.add("stranger", Scope.SUBMIT, STRANGER)
    plain = tokens.add("plain", Scope.SUBMIT)
    picture = make_picture(1).data
    async with serve(LoneNode(make_genesis()), tokens=tokens, register=register) as served:
        answers = [
            await send(served, plain, picture),
            await send(served, stranger, picture),
            await send(served, museum, picture, "text/plain"),
            await send(served, museum, picture[:60]),
            await send(served, museum, packed(("notes.txt", b"hello")), ZIP),
            await send(served, museum, packed(("more.zip", b"")), ZIP),
            await send(served, museum, packed(("bomb.png", bytes(2**28 + 1))), ZIP),
        ]
    assert [(status, content["error"]["code"]) for status, content in answers] == [
        (403, "no-signer"),
        (403, "unauthorized-author"),
        (415, "media-type"),
        *[(400, "image-refused")] * 4,
    ]
    texts = [content["detail"] for _, content in answers]
    assert "facechain node token new NAME --key KEY" in texts[0]
    assert not any(tempfile.gettempdir() in text or "facechain-" in text for text in texts)


async def test_every_route_that_writes_refuses_a_parameter_that_it_does_not_know(
    tmp_path: Path,
) -> None:
    tokens = Tokens(tmp_path / "tokens")
    given = {
        Access.WRITE: tokens.add("museum", Scope.SUBMIT, SUBMITTER),
        Access.ADMIN: tokens.add("root", Scope.ADMIN),
    }
    node = LoneNode(make_genesis())
    async with serve(node, tokens=tokens, register=register) as served:

        async def ask(method: str, path: str, access: Access) -> tuple[int, str, object]:
            headers = {**bearer(given[access]), "Content-Type": "image/png"}
            async with served.session.request(
                method, served.server.url + path, data=make_picture(1).data, headers=headers
            ) as answer:
                error = (await answer.json())["error"]
            return answer.status, error["code"], error["got"]

        for route in ROUTES:
            if route.access in given:
                for name in ("private", "publsh", "nocache"):
                    path = re.sub(r"{\w+}", "ab" * 32, route.path) + f"?{name}=true"
                    assert await ask(route.method, path, route.access) == (400, "unknown-parameter", name)
        assert await ask("DELETE", "/v1/bans?peer=a&peer=b", Access.ADMIN) == (400, "bad-request", 2)
        assert not list(node.pool.leaves())
        await served.get("/v1/status?nocache=1", status=200)


async def test_what_one_request_and_all_together_may_take_is_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tokens = Tokens(tmp_path / "tokens")
    museum = tokens.add("museum", Scope.SUBMIT, SUBMITTER)
    two = packed(*((f"{number}.png", make_picture(number).data) for number in range(2)))
    async with serve(LoneNode(make_genesis()), tokens=tokens, register=register) as served:
        monkeypatch.setattr(upload_registration, "FILES_MAX", 1)
        status, content = await send(served, museum, two, ZIP)
        assert (status, content["error"]["expected"]) == (400, "at most 1 files")
        monkeypatch.setattr(register_images, "REGISTRATIONS_MAX", 0)
        status, content, headers = await served.post(
            make_picture(1).data, content_type="image/png", token=museum, path="/v1/images"
        )
        assert (status, content["error"]["code"], headers["Retry-After"]) == (503, "busy", "10")


@needs_program("curl")
def test_the_first_steps_of_the_page_work(data_dir: Path, tmp_path: Path) -> None:
    page = (Path(__file__).parents[3] / "docs/api.md").read_text(encoding="utf-8")
    steps, _marking = re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    (tmp_path / "face.png").write_bytes(make_picture(1).data)
    token = Tokens(data_dir / "tokens").add("museum", Scope.SUBMIT, SUBMITTER)
    with ApiThread(make_genesis(), tokens=Tokens(data_dir / "tokens"), register=register) as node:
        node.node.blocks_after_submit = 1
        done = subprocess.run(
            ["sh", "-euc", steps],
            check=False,
            cwd=tmp_path,
            env={**os.environ, "TOKEN": token, "NODE": node.url, "no_proxy": "*"},
            capture_output=True,
            text=True,
            timeout=120,
        )
    assert done.returncode == 0, done.stdout + done.stderr
    assert '"complete": true' in done.stdout
    assert '"result": "verified"' in done.stdout


def test_a_token_takes_a_key_and_keeps_it_locked(
    data_dir: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert run(["node", "token", "new", "museum", "--key", "sam"]) == 0
    token = capsys.readouterr().out.strip()
    assert output(capsys, "node", "token", "list") == [
        {"name": "museum", "scope": "submit", "key": SUBMITTER.public.hex()}
    ]
    kept = (data_dir / "tokens/museum.json").read_text()
    assert SUBMITTER.private_key.private_bytes_raw().hex() not in kept
    tokens = Tokens(data_dir / "tokens")
    signer = tokens.signer(f"Bearer {token}")
    assert signer is not None
    assert signer.public == SUBMITTER.public
    assert tokens.signer(f"Bearer {'0' * 64}") is None
    (stored,) = tokens.all()
    for known_to_the_node in (b"", stored.digest, stored.digest.hex().encode()):
        with pytest.raises(ValueError, match="does not belong to this token"):
            stored.signer.open(known_to_the_node)
    (data_dir / "tokens/museum.json").write_text(kept.replace(SUBMITTER.public.hex(), STRANGER.public.hex()))
    assert Tokens(data_dir / "tokens").signer(f"Bearer {token}") is None
    assert (
        "--key works only with --scope submit"
        in failure(capsys, "node", "token", "new", "x", "--scope", "read", "--key", "sam")[1]
    )
