"""A link leads on to its mirrors and to the reader's own node, and no further node undoes what an earlier one said."""

import asyncio
import os
import shutil
import socket
import urllib.error
import urllib.request
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp import web

from facechain.cli.main import run
from facechain.client import AsyncNodeClient, NodeApi, NodeClient, UnreachableError, read_link
from facechain.client.base.errors import CheckFailedError
from facechain.client.base.transport import HttpTransport
from facechain.consensus.base.hashing import sha256
from facechain.node.settings.last_start import note_start
from facechain.system.data_dir import DataDir
from support.api_thread import ApiThread
from support.chain import make_genesis
from support.commands import output
from support.folder_trees import download_zip, image, read_tree, write_tree
from support.relay import relay
from support.submitting import PAST_MS

FACES = {"ann/1.png": image(1), "ann/2.png": image(2), "bob/1.png": image(3)}
SET = FACES | {"LICENSE": b"For research.", "ages.csv": b"ann,30\n"}
SIGNED = ("--key", "sam", "--wait", "1")


class Lab:
    """A node that has published `SET`, and can start other nodes with its present chain and files."""

    def __init__(self, node, capsys, stack, tmp_path):
        self.node, self._capsys, self._stack, self._root, self._blocks = node, capsys, stack, tmp_path, []
        seal = node.node.seal_template

        async def noting(*arguments, **options):
            self._blocks.append(await seal(*arguments, **options))
            return self._blocks[-1]

        node.node.seal_template = noting
        write_tree("ours", SET)
        self.link = read_link(self.do("submit", "--batch", "ours", "--publish-folder")["link"])
        self.list_file = next(data for data in read_tree("objects").values() if b"ages.csv" in data)

    def do(self, *arguments):
        return output(self._capsys, *arguments, *SIGNED, "--api", self.node.url)

    def mirror(self, name="mirror", *, without=(), blocks=None):
        folder = shutil.copytree(self._root / "objects", self._root / name)
        lose(folder, without)
        mirror = self._stack.enter_context(ApiThread(self.node.genesis, objects=folder))
        mirror._call(mirror.node.chain_writer.add_blocks(self._blocks[:blocks], lambda _: None))
        mirror.node.clock.now_ms = self.node.node.clock.now_ms
        return mirror

    def link_to(self, host, *mirrors):
        return replace(self.link, node=host, mirrors=mirrors).with_mirrors


def lose(folder, files):
    for data in files:
        next(Path(folder).rglob(sha256(data).hex())).unlink()


@pytest.fixture
def lab(image_node, capsys, tmp_path, monkeypatch, silent):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_API", silent)
    with ExitStack() as stack:
        yield Lab(image_node, capsys, stack, tmp_path)


@pytest.fixture
def reader(tmp_path):
    return ("--data-dir", str(tmp_path / "reader"))


@pytest.fixture
def requests(monkeypatch):
    """The node of each request, and whether it had a token."""
    seen, ask, urls = [], HttpTransport.ask, {}
    init = HttpTransport.__init__

    def opening(transport, url, **options):
        urls[transport] = url
        init(transport, url, **options)

    def noting(transport, *arguments, headers, **options):
        seen.append((urls[transport], "Authorization" in headers))
        return ask(transport, *arguments, headers=headers, **options)

    monkeypatch.setattr(HttpTransport, "__init__", opening)
    monkeypatch.setattr(HttpTransport, "ask", noting)
    return seen


def fetch(capsys, link, *options, code=0):
    return output(capsys, "fetch", link, "--out", "theirs", *options, code=code)


def said(capsys, *arguments, code=0):
    found = run(list(arguments))
    text = " ".join(" ".join(capsys.readouterr()).split())
    assert found == code, text
    return text


def test_dead_link_leads_past_useless_mirrors_and_sends_them_no_token(lab, capsys, reader, silent, requests):
    mirror, behind = lab.mirror(), lab.mirror("behind", blocks=0)
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS + 1)) as other_network:
        link = lab.link_to(f"{silent}/gone", other_network.url, behind.url, mirror.url)
        requests.clear()
        text = said(capsys, "fetch", link, "--out", "theirs", *reader)
        assert read_tree("theirs") == SET
        assert f"answered by {mirror.url}" in text
        assert all(cause in text for cause in ("could not reach", "is on network", "not on the node's chain"))
        assert f"the node at {behind.url} could not help: " in text
        assert "could not help: could not reach" not in text  # that error names the node itself
        assert f"the node at {other_network.url} could not help" not in text
        for subject in (link, "theirs", lab.link.batch.hex()[:12]):
            assert f"the node at {mirror.url} answered" in said(capsys, "audit", subject, *reader)
    assert not [url for url, has_token in requests if has_token and url != silent]


def test_readers_own_node_comes_last_and_api_allows_no_other(
    lab, capsys, reader, *, silent, monkeypatch, requests
):
    mirror = lab.mirror()
    said(capsys, "fetch", lab.link_to(lab.node.url, mirror.url), "--api", f"{silent}/named", *reader, code=4)
    assert "no other node could help" in said(capsys, "fetch", lab.link_to(f"{silent}/gone"), *reader, code=4)
    monkeypatch.setenv("FACECHAIN_API", mirror.url)
    assert fetch(capsys, lab.link_to(lab.node.url, mirror.url), *reader)["nodes"] == [lab.node.url]
    assert mirror.url not in dict(requests)
    assert fetch(capsys, lab.link_to(silent), *reader)["nodes"] == [mirror.url]


def test_nodes_that_each_lack_files_give_the_whole_set_together(lab, capsys, reader):
    first = lab.mirror("first", without=[FACES["ann/1.png"], FACES["ann/2.png"], SET["LICENSE"]])
    second = lab.mirror("second", without=[FACES["ann/1.png"], FACES["bob/1.png"], SET["ages.csv"]])
    lose("objects", [lab.list_file, FACES["ann/2.png"], SET["LICENSE"], SET["ages.csv"]])
    result = fetch(capsys, lab.link_to(lab.node.url, first.url, second.url), *reader)
    assert read_tree("theirs") == SET
    assert (result["downloaded"], result["attachments"]) == (3, 2)
    assert result["nodes"] == [lab.node.url, first.url, second.url]


@pytest.mark.parametrize("method", ["image_objects", "attachments", "linked_evidence"])
def test_fetch_continues_at_a_mirror_when_its_node_goes_away(lab, capsys, reader, monkeypatch, method):
    mirror, real = lab.mirror(), getattr(NodeApi, method)
    lab.do("retract", "ours/bob/1.png", "--reason", "no")

    async def failing(client, *arguments):
        if client.api == lab.node.url:
            raise UnreachableError("the connection broke")
        return await real(client, *arguments)

    monkeypatch.setattr(NodeApi, method, failing)
    result = fetch(capsys, lab.link_to(lab.node.url, mirror.url), *reader)
    assert (result["nodes"], result["withdrawn"]) == ([lab.node.url, mirror.url], ["bob/1.png"])
    assert read_tree("theirs").keys() == SET.keys() - {"bob/1.png"}


@pytest.mark.parametrize("lagging_is_first", [False, True])
def test_lagging_node_brings_no_withdrawn_image(lab, capsys, reader, silent, lagging_is_first):
    lagging = lab.mirror(without=[SET["LICENSE"]])
    lab.do("retract", "ours/bob/1.png", "--reason", "no")
    lose("objects", [FACES["ann/1.png"]])
    order = (lagging.url, lab.node.url) if lagging_is_first else (lab.node.url, lagging.url)
    for link in (lab.link_to(*order), lab.link_to(silent, lagging.url)):
        result = fetch(capsys, link, *reader)
        assert result["withdrawn"] == ["bob/1.png"]
        assert read_tree("theirs").keys() == SET.keys() - {"bob/1.png"}
    assert "know about withdrawals" in " ".join(result["warnings"])


@pytest.mark.parametrize(
    "command, code",
    [
        (("retract", "LINK", "--reason", "no"), 7),
        (("erase", "LINK", "--attachments"), 0),
        (("erase", "ours/bob/1.png"), 0),
    ],
)
def test_no_mirror_is_asked_after_a_withdrawal_or_an_erasure(lab, capsys, reader, requests, *, command, code):
    mirror = lab.mirror()
    lab.do(*(str(lab.link) if word == "LINK" else word for word in command))
    link = lab.link_to(lab.node.url, mirror.url)
    said(capsys, "fetch", link, *reader, code=code)
    run(["audit", link, *reader])
    assert mirror.url not in dict(requests)


@pytest.mark.parametrize("path", ["/v1/evidence/", "/v1/objects/", "/attachments/download"])
def test_no_mirror_is_asked_after_false_evidence_or_a_wrong_file(lab, tmp_path, requests, path):
    mirror = lab.mirror()
    lose("objects", [SET["LICENSE"]])

    def lie(asked, body):
        return body[:-1] + bytes([body[-1] ^ 1]) if path in asked else body

    async def ask():
        async with relay(lab.node.url, lie) as url, AsyncNodeClient(data_dir=tmp_path / "reader") as node:
            try:
                return (await node.fetch(read_link(lab.link_to(url, mirror.url)))).exit_code
            except CheckFailedError as error:
                return error.exit_code

    assert asyncio.run(ask()) == CheckFailedError.exit_code
    assert mirror.url not in dict(requests)


def test_redirect_is_named_and_not_followed(lab, tmp_path, requests):
    mirror = lab.mirror()

    def moved(path, _):
        return web.Response(status=301, headers={"Location": lab.node.url + path})

    async def ask():
        async with relay(lab.node.url, moved) as url, AsyncNodeClient(data_dir=tmp_path / "reader") as node:
            with pytest.raises(UnreachableError, match=lab.node.url):
                await node.fetch(read_link(lab.link_to(url)))
            return await node.fetch(read_link(lab.link_to(url, mirror.url)))

    requests.clear()
    fetched = asyncio.run(ask())
    assert fetched.is_complete
    assert lab.node.url in fetched.warnings[0]
    assert lab.node.url not in dict(requests)


def test_cut_off_node_says_how_old_its_evidence_is(lab, capsys, reader):
    ask = ("--api", lab.node.url, "--trust-network", str(lab.link), *reader)
    commands = [
        ("fetch", str(lab.link), "--out", "theirs"),
        ("audit", "theirs"),
        ("audit", "ours/ann"),
        ("audit", "ours/ann/1.png"),
        ("audit", "ours/ann/1.png", "ours/ann/2.png"),
    ]
    for is_cut_off in (False, True):
        if is_cut_off:
            lab.node.node.connected.clear()
        for command in commands:
            text = said(capsys, *command, *ask, code=8 if is_cut_off and command[0] == "audit" else 0)
            assert ("has no peers, so its evidence dates from 2023-11-14 " in text) == is_cut_off, command
        with NodeClient(lab.node.url, network=lab.link.network.hex()) as node:
            assert bool(node.audit(Path("ours/ann/1.png")).cut_off) == is_cut_off
        with urllib.request.urlopen(str(lab.link)) as page:
            assert (b"has no peers, so these pages" in page.read()) == is_cut_off


@pytest.mark.parametrize("name", ["ann/1.png", "ages.csv"])
def test_set_without_one_file_gets_no_zip(lab, monkeypatch, name):
    monkeypatch.setenv("FACECHAIN_API", lab.mirror(without=[SET[name]]).url)
    with pytest.raises(urllib.error.HTTPError) as refused:
        download_zip(lab.link.batch.hex())
    with refused.value as answer:
        assert b"missing 1 of the batch's" in answer.read()


def test_set_without_its_list_gets_no_zip_and_does_not_verify_as_whole(lab, capsys, reader, monkeypatch):
    monkeypatch.setenv("FACECHAIN_API", lab.node.url)
    lose("objects", [lab.list_file])
    with pytest.raises(urllib.error.HTTPError) as refused:
        download_zip(lab.link.batch.hex())
    with refused.value as answer:
        assert b"missing the batch's file list" in answer.read()
    with urllib.request.urlopen(str(lab.link)) as page:
        assert b"missing some of the files" in page.read()
    fetch(capsys, str(lab.link), *reader, code=1)
    for command in ("audit", "verify"):
        assert "the author's file list is missing" in said(capsys, command, "theirs", *reader)


def test_audit_at_a_lagging_mirror_keeps_the_withdrawal_that_the_folder_proves(lab, capsys, reader):
    link = lab.link_to(lab.node.url, lab.mirror().url)
    fetch(capsys, link, *reader)
    lab.do("retract", str(lab.link), "--reason", "a mistake")
    said(
        capsys, "fetch", str(lab.link), "--out", "theirs", *reader, code=7
    )  # the plain link keeps the mirror
    (record,) = Path(reader[1], "fetched").glob("*.json")
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        record.write_text(
            record.read_text().replace(lab.node.url, f"http://127.0.0.1:{unused.getsockname()[1]}")
        )
        assert "answered" in said(capsys, "audit", "theirs", *reader, code=7)


def test_fetch_by_id_remembers_the_authors_node(lab, capsys):
    fetch(capsys, str(lab.link))
    fetch(capsys, lab.link.batch.hex())  # the user's own node is asked first, and is down
    assert fetch(capsys, lab.link.batch.hex())["nodes"] == [lab.node.url]


@pytest.mark.parametrize("edited", [b"ann,31\n", b"ann"], ids=["changed", "shortened"])
def test_fetched_file_that_the_user_edited_stays(lab, capsys, reader, edited):
    fetch(capsys, str(lab.link), *reader)
    file = Path("theirs/ages.csv")
    a_minute_later = file.stat().st_mtime + 60
    file.write_bytes(edited)
    os.utime(file, (a_minute_later, a_minute_later))
    assert run(["fetch", str(lab.link), "--out", "theirs", *reader]) != 0
    assert file.read_bytes() == edited


def test_older_file_that_the_user_copied_over_a_fetched_one_stays(lab, capsys, reader):
    fetch(capsys, str(lab.link), *reader)
    os.utime(write_tree("old", {"ages.csv": b"ann"}) / "ages.csv", (1, 1))
    shutil.copy2("old/ages.csv", "theirs/ages.csv")
    assert run(["fetch", str(lab.link), "--out", "theirs", *reader]) != 0
    assert Path("theirs/ages.csv").read_bytes() == b"ann"


def test_token_of_a_directory_with_a_node_goes_to_another_only_with_writes(
    lab, capsys, requests, data_dir, monkeypatch
):
    mirror, link = lab.mirror(), str(lab.link)
    monkeypatch.delenv("FACECHAIN_API_TOKEN")
    (data_dir / "api-token").write_text(lab.node.token)

    def reads_with_token(node):
        requests.clear()
        shutil.rmtree("theirs", ignore_errors=True)
        fetch(capsys, link, "--api", node.url)
        said(capsys, "audit", link, "--api", node.url)
        with NodeClient(node.url) as client:
            client.status()
        return {has_token for _, has_token in requests}

    assert reads_with_token(mirror) == {True}
    note_start(DataDir(root=data_dir), lab.node.url.removeprefix("http://"))
    assert (reads_with_token(lab.node), reads_with_token(mirror)) == ({True}, {False})
    (data_dir / "api-token").write_text(mirror.token)
    output(capsys, "submit", "--batch", "ours", "--upload-only", "--api", mirror.url)
    with ApiThread(lab.node.genesis, read_token=True) as closed:
        assert "set FACECHAIN_API_TOKEN" in said(capsys, "node", "status", "--api", closed.url, code=5)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", closed.token)
        said(capsys, "node", "status", "--api", closed.url)
