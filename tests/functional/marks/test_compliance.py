"""`facechain compliance`, as an officer asks about a batch before its release."""

import json
import sys
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from facechain.cli.main import run
from facechain.client.base.low_level_client import NodeApi
from facechain.client.compliance.image_checks import has_lost_marks, manifests_in
from facechain.client.compliance.report import _signs_results
from facechain.client.compliance.trial_setup_check import is_local_address, is_self_made
from facechain.media.watermark.registration_code import watermark_code
from facechain.node.api.handlers import detection
from support.api_thread import ApiThread
from support.commands import Capture, output
from support.marking import Listener, chain, marker
from support.pictures import make_picture
from support.portrait import portrait_file
from support.submitting import SEED, images, submit


def batch_of(folder: Path, capsys: Capture, *more: str) -> str:
    """Submit a folder and return the id of its batch."""
    assert run(submit(folder, "--wait", "1", "--json", *more)) == 0
    content = json.loads(capsys.readouterr().out)
    found: str = content["batches"][0]
    return found


def states(capsys: Capture, *arguments: object) -> tuple[int, dict[str, str]]:
    code = run(["compliance", *map(str, arguments), "--json"])
    content = json.loads(capsys.readouterr().out)
    assert content["complete"] == (code == 0)
    return code, {row["number"]: row["state"] for row in content["measures"]}


def test_each_measure_is_told_with_what_shows_it(
    tmp_path: Path, image_node: ApiThread, capsys: Capture
) -> None:
    folder, root = tmp_path / "marked", tmp_path / "root.pem"
    folder.mkdir()
    root.write_bytes(chain().root)
    with marker() as mark:
        for number in range(2):
            (folder / f"{number}.png").write_bytes(mark(make_picture(number, side=64).data))
    batch = batch_of(folder, capsys)
    code, found = states(capsys, batch, "--trust", root)
    assert (code, found["1.1.1"], found["1.1.2"], found["1.1.3"]) == (2, "done", "not done", "done")
    assert (found["3.1"], found["3.3"]) == ("done", "done")
    assert states(capsys, batch)[1]["3.1"] == "not done", "nobody trusts a certificate for trials"
    link = f"{image_node.url}/statement/{batch}?network={image_node.genesis.network_id.hex()}"
    assert run(["compliance", link]) == 2
    assert "images of 64 pixels are too small" in capsys.readouterr().out


def test_the_detector_is_done_only_if_the_node_signs_its_results(
    tmp_path: Path, image_node: ApiThread, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    batch = batch_of(images(tmp_path / "plain"), capsys)
    found = states(capsys, batch, "--look-at", 1)[1]
    assert (found["2.1"], "2.1.2" in found) == ("done", False)
    monkeypatch.setattr(detection, "ANSWER_KEY", "other")  # nodes of earlier releases lack this member
    assert states(capsys, batch, "--look-at", 1)[1]["2.1"] == "in part"


async def test_a_proxy_that_blocks_the_detector_does_not_end_the_report() -> None:
    with Listener() as proxy:
        async with NodeApi(proxy.url) as client:
            assert not await _signs_results(client)
    assert proxy.asked


def test_images_that_the_node_does_not_hold_are_looked_at_where_they_lie(
    tmp_path: Path, node: ApiThread, capsys: Capture
) -> None:
    folder = images(tmp_path / "plain")
    node.node.blocks_after_submit = 1
    batch = batch_of(folder, capsys)
    assert states(capsys, batch)[1]["1.1.1"] == "not looked at"
    assert states(capsys, batch, "--images", folder, "--look-at", "2")[1]["1.1.1"] == "not done"
    private = batch_of(images(tmp_path / "private", start=5), capsys, "--private")
    assert states(capsys, private)[1]["1.1.1"] == "not looked at"
    assert states(capsys, private, "--images", tmp_path / "private")[1]["1.1.1"] == "not done"
    assert run(["compliance", "ab" * 32]) == 1
    assert run(["compliance", "no id"]) == 3


def test_without_the_extra_it_is_named(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setitem(sys.modules, "c2pa", None)
    assert run(["compliance", "ab" * 32]) == 5
    assert "'c2pa' extra with `" in capsys.readouterr().err


def marked_folder(folder: Path, side: int = 300) -> Path:
    """Return a folder with one image that has a manifest and a watermark."""
    folder.mkdir()
    with marker() as mark:
        (folder / "a.png").write_bytes(mark(portrait_file(1, side), watermark_code(SEED, 0), seed=SEED))
    (folder.parent / "root.pem").write_bytes(chain().root)
    return folder


@pytest.mark.parametrize("option", ["--private", "--encrypt", "--unpublished"])
def test_a_batch_without_published_files_passes_when_a_copy_leads_back(
    tmp_path, image_node, capsys, monkeypatch, option
):
    monkeypatch.delattr(NodeApi, "manifests_of")  # it would send the copy to the node
    folder = marked_folder(tmp_path / "marked")
    batch, trust = batch_of(folder, capsys, option), ("--trust", tmp_path / "root.pem")
    code, found = states(capsys, batch, "--images", folder, *trust)
    assert (code, found["3.3"]) == (0, "done")
    assert states(capsys, batch, *trust)[1]["3.3"] == "not looked at"


def test_a_private_batch_without_watermarks_is_not_robust(tmp_path, image_node, capsys):
    folder = images(tmp_path / "plain", 1)
    assert states(capsys, batch_of(folder, capsys, "--private"), "--images", folder)[1]["3.3"] == "not done"


def test_the_report_starts_with_a_verdict_and_names_what_is_a_trial(tmp_path, image_node, capsys):
    arguments = [
        "compliance",
        batch_of(marked_folder(tmp_path / "marked"), capsys),
        "--trust",
        str(tmp_path / "root.pem"),
    ]
    assert run(arguments) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "Complete for a trial only. Met only in a trial set-up: 1.1.1, 2.1, 3.1, 3.4."
    assert max(map(len, lines)) <= 100
    assert sum(line.endswith("done, trial only") for line in lines) == 4
    report = output(capsys, *arguments)
    assert (report["complete"], report["trial_only"]) == (True, True)
    assert [row["number"] for row in report["measures"] if row["trial"]] == ["1.1.1", "2.1", "3.1", "3.4"]
    assert run(arguments[:2]) == 2
    assert capsys.readouterr().out.startswith("Incomplete. Not met: 3.1.")


def test_earlier_manifests_are_checked(tmp_path, image_node, capsys):
    originals, marked = tmp_path / "originals", tmp_path / "marked"
    for folder in (originals, marked):
        folder.mkdir()
    with marker("Other Ltd") as other, marker() as mark:
        for number, name in enumerate(("kept.png", "stripped.png")):
            plain = make_picture(number, side=64).data
            (originals / name).write_bytes(earlier := other(plain))
            (marked / name).write_bytes(mark(plain if number else earlier))
    batch = batch_of(marked, capsys)
    assert states(capsys, batch)[1]["1.2"] == "done", "the file itself shows no trace"
    assert states(capsys, batch, "--images", marked, "--originals", originals)[1]["1.2"] == "in part"
    for arguments in (
        ("--originals", originals),
        ("--images", marked, "--originals", images(tmp_path / "other")),
    ):
        assert run(["compliance", batch, *map(str, arguments)]) == 3

    manifests = manifests_in((marked / "kept.png").read_bytes())
    assert not has_lost_marks(manifests, (), ())
    assert has_lost_marks(dict([manifests.popitem()]), (), ()), "the newest names one that is gone"


@pytest.mark.parametrize(
    "host",
    [
        "127.0.0.1",
        "[::1]",
        "localhost",
        "10.1.2.3",
        "192.168.0.9",
        "100.64.0.1",
        "[fd00::1]",
        "node1",
        "node.internal.",
    ],
)
def test_an_address_that_the_public_cannot_reach(host):
    assert is_local_address(f"http://{host}:7441")


def test_a_public_address_and_the_certificate_of_an_authority_are_no_trial():
    assert not is_local_address("https://node.example.org/facechain")
    own = x509.load_pem_x509_certificates(chain().certificates)[0]
    responder = x509.AccessDescription(
        x509.AuthorityInformationAccessOID.OCSP, x509.UniformResourceIdentifier("http://ocsp.example.org")
    )
    issued = (
        x509.CertificateBuilder(
            own.issuer, own.subject, own.public_key(), 1, own.not_valid_before_utc, own.not_valid_after_utc
        )
        .add_extension(x509.AuthorityInformationAccess([responder]), critical=False)
        .sign(Ed25519PrivateKey.generate(), None)
    )
    assert (is_self_made(own), is_self_made(issued)) == (True, False)
