"""`submit` and its dry run say beforehand if the daily quota will hold a batch up."""

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from facechain.client.submitting.delivering import statement_sender
from facechain.node.api.handlers import read_handlers
from support.chain import SUBMITTER
from support.commands import output
from support.submitting import images, serve, submit

HELD_UP = "daily quota will delay"


@pytest.fixture
def node(data_dir, monkeypatch):
    """A day has two blocks, and room for one full part of 33 images."""
    day = {"spacing_ms": 43_200_000, "half_life_ms": 30 * 86_400_000, "max_author_day_bytes": 4_500}
    thread = serve(monkeypatch, version=2, max_statement_bytes=4_096, **day)
    yield thread
    thread.__exit__(None, None, None)


def warnings(capsys, folder, *options):
    return " ".join(output(capsys, *submit(folder, "--dry-run", *options))["warnings"])


def test_batch_above_the_quota_is_warned_of_before_the_first_signature(node, tmp_path, capsys, monkeypatch):
    folder, before_signing, sign = images(tmp_path / "faces", 80), [], statement_sender.sign_now
    text = warnings(capsys, folder)
    assert "33 of the 80" in text
    assert "in about 24 h, and then once a day (2 runs" in text

    def noting(*arguments, **options):
        before_signing.append(capsys.readouterr().err)
        return sign(*arguments, **options)

    monkeypatch.setattr(statement_sender, "sign_now", noting)
    assert run(submit(folder)) == 5
    assert HELD_UP in before_signing[0]
    capsys.readouterr()
    node.seal(2)
    assert "33 of the 47" in warnings(capsys, folder)


def test_waiting_and_mined_statements_count_until_the_day_ends(node, tmp_path, capsys):
    first, second = images(tmp_path / "first", 30), images(tmp_path / "second", 20, start=30)
    assert warnings(capsys, second) == ""
    output(capsys, *submit(first))
    assert "only 0 of the 20" in warnings(capsys, second)
    node.seal(1)
    assert "in about 12 h" in warnings(capsys, second)
    with NodeClient(node.url) as client:
        assert HELD_UP in client.dry_run(second, author=SUBMITTER.public).warnings[0]
    node.seal(1)
    assert warnings(capsys, second) == ""


def test_repeated_batch_needs_no_quota_but_a_new_version_does(node, tmp_path, capsys):
    folder = images(tmp_path / "faces", 30)
    for _ in range(2):
        assert run(submit(folder)) == 0
        assert HELD_UP not in capsys.readouterr().err
    assert HELD_UP in warnings(capsys, folder, "--publish-folder")


def test_python_client_logs_the_warning(node, tmp_path, caplog):
    with NodeClient(node.url) as client, pytest.raises(RefusedError, match="author-quota"):
        client.submit(images(tmp_path / "faces", 40), key=SUBMITTER)
    assert HELD_UP in caplog.text


def test_node_that_reports_no_usage_leaves_the_whole_quota(node, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(read_handlers, "quota_view", lambda *_: None)
    assert "33 of the 40" in warnings(capsys, images(tmp_path / "faces", 40))
