"""A node older than 0.15.0 gets no signature and no file, and a route that it lacks is an error."""

from dataclasses import replace

import pytest

from facechain.client import ClientError, NodeApi
from facechain.client.base.node_version import is_supported
from facechain.client.submitting.lookups.batch_parts import all_parts
from facechain.client.submitting.outbox import statement_signing
from support.commands import failure, output
from support.lone_node import LoneNode
from support.relay import refusal, relay
from support.submitting import images, submit

OLD = "0.9.0.post20270101233239+gb828913c"


@pytest.fixture
def downgrade(monkeypatch):
    status = LoneNode.status
    return lambda: monkeypatch.setattr(LoneNode, "status", lambda node: replace(status(node), version=OLD))


@pytest.mark.parametrize("version", ["0.15.0", "0.15.0.post20270105083012+g213675cd", "0.100.0", "1.0.0"])
def test_current_and_later_versions_are_supported(version):
    assert is_supported(version)


@pytest.mark.parametrize("version", ["0.1.0", OLD, "0.14.0.post20270104114103+1.gd6532dd3", "", None, 15])
def test_older_and_unreadable_versions_are_not_supported(version):
    assert not is_supported(version)


def test_commands_sign_nothing_for_an_older_node(image_node, downgrade, tmp_path, capsys, monkeypatch):
    batch = output(capsys, *submit(images(tmp_path / "first"), "--wait", "1"))["batches"][0]
    downgrade()
    signed = []
    monkeypatch.setattr(statement_signing, "sign_statement", lambda *arguments, **_: signed.append(arguments))
    for command in (
        submit(images(tmp_path / "second", start=9), "--unpublished", "--disclose", "previews"),
        ("erase", batch, "--key", "sam"),
    ):
        code, message = failure(capsys, *command)
        assert code == 5
        assert "needs release 0.15.0" in message
    assert signed == []


async def test_older_node_receives_no_upload(image_node, downgrade):
    downgrade()
    paths = []

    def note(path, body):
        paths.append(path)
        return body

    async with relay(image_node.url, note) as url, NodeApi(url, token=image_node.token) as client:
        with pytest.raises(ClientError, match="needs release"):
            await client.put_object(bytes(32), b"image")
    assert paths == ["/v1/status"]


async def test_route_that_an_older_node_lacks_is_an_error(image_node, downgrade):
    downgrade()

    def without_parts(path, body):
        return refusal(404, "no-such-path") if path.endswith("/parts") else body

    async with relay(image_node.url, without_parts) as url, NodeApi(url) as client:
        with pytest.raises(ClientError, match="needs release"):
            await all_parts(client, bytes(32))
