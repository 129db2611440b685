"""A key gets a name from administrators; audits, lists and pages show it, and look-alikes are refused."""

import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.keys.keystore import Keystore
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER
from support.commands import Capture, failure, output, report
from support.submitting import images

PROPOSE = ("role", "propose", "--key", "admin", "--wait", "1")


@pytest.fixture
def named(image_node: ApiThread, data_dir: Path, capsys: Capture) -> ApiThread:
    """The key `stranger` is a submitter called Example Lab."""
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    output(
        capsys, *PROPOSE, "submitter", "stranger", "--grant", "--name", "Example Lab", "--note", "as decided"
    )
    return image_node


def page(image_node: ApiThread, path: str) -> str:
    with urllib.request.urlopen(f"{image_node.url}{path}") as answer:
        return str(answer.read().decode())


def test_audits_lists_and_pages_show_the_name(named: ApiThread, tmp_path: Path, capsys: Capture) -> None:
    key = STRANGER.public.hex()
    folder = images(tmp_path / "images", 1)
    receipt = output(capsys, "submit", "--batch", str(folder), "--key", "stranger")
    picture = str(folder / "00000000.png")
    found = output(capsys, "audit", picture)
    assert found["claims"][0]["story"]["author_name"] == "Example Lab"
    assert run(["audit", picture]) == 0
    assert f"Example Lab (key {key})" in report(capsys)
    assert run(["audit", picture, "--verbose"]) == 0
    assert f"Example Lab (key {key})" in report(capsys)
    assert run(["role", "list"]) == 0
    assert f"{key}  Example Lab" in capsys.readouterr().out
    names = {entry["key"]: entry["name"] for entry in output(capsys, "role", "list")["entries"]}
    assert (names[key], names[SUBMITTER.public.hex()]) == ("Example Lab", None)
    for path in (
        f"/image/{found['hash']}",
        f"/statement/{receipt['batches'][0]}",
        f"/account/{key}",
        f"/block/{found['claims'][0]['story']['block']['height']}",
        "/network",
    ):
        assert "Example Lab" in page(named, path), path


def test_look_alikes_and_misplaced_names_are_refused(named: ApiThread, capsys: Capture) -> None:
    other = PRODUCER.public.hex()
    for arguments, text in (
        (("submitter", other, "--grant", "--name", "Ex\u0430mple-Lab"), "could be confused with"),
        (("submitter", other, "--grant", "--name", "a;b"), "--name must be 1 to 64 letters"),
        (("submitter", "stranger", "--grant", "--name", "Other"), "already has the submitter role"),
        (("admin", other, "--grant", "--name", "Other"), "producer and submitter roles"),
        (("submitter", "stranger", "--revoke", "--name", "Other"), "only with --grant, not with --revoke"),
    ):
        code, line = failure(capsys, *PROPOSE, *arguments)
        assert (code, text in line) == (3, True), line


def test_a_founder_gets_a_name_with_the_role_submitter(named, capsys):
    founder = PRODUCER.public.hex()
    assert output(capsys, *PROPOSE, "producer", founder, "--grant", "--name", "Founding Lab")["in_force"]
    entries = [entry for entry in output(capsys, "role", "list")["entries"] if entry["key"] == founder]
    assert {(entry["role"], entry["name"]) for entry in entries} == {
        ("producer", "Founding Lab"),
        ("submitter", "Founding Lab"),
    }


def test_a_submitter_of_the_genesis_gets_a_name_as_the_error_advises(named, capsys):
    founder = SUBMITTER.public.hex()
    naming = (*PROPOSE, "submitter", founder, "--grant", "--name", "Founding Lab")
    assert "revoke its submitter role" in failure(capsys, *naming)[1]
    output(capsys, *PROPOSE, "submitter", founder, "--revoke")
    output(capsys, *naming)
    (entry,) = (entry for entry in output(capsys, "role", "list")["entries"] if entry["key"] == founder)
    assert (entry["held"], entry["name"]) == (True, "Founding Lab")


def test_a_look_alike_is_not_approved_and_never_shown(named: ApiThread, capsys: Capture) -> None:
    other = PRODUCER.public.hex()
    said = output(capsys, *PROPOSE, "submitter", other, "--grant", "--note", "name: EXAMPLE LAB")
    code, line = failure(capsys, "role", "approve", said["id"], "--key", "admin")
    assert (code, "'EXAMPLE LAB' could be confused with 'Example Lab'" in line) == (2, True), line
    entries = output(capsys, "role", "list")["entries"]
    assert {entry["name"] for entry in entries if entry["key"] == other} == {None}
