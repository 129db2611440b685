"""Signed detection results, from the route and the page to `facechain verify`."""

import base64
import datetime as dt
import hashlib
import json
import re
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from facechain.cli.main import run
from facechain.consensus.base.signing import NodeKey, Purpose, verify_signature
from facechain.media.errors import CertificateError
from facechain.media.marks import certificates
from facechain.media.marks.trial_certificates import TrialChain, make_trial_chain
from facechain.media.verdict.results import Detection, Finding
from facechain.media.verdict.signed_result import CertifiedKey, Detector, sign_result, verify_result
from facechain.node.api.base import sign_detection_results
from facechain.node.api.base.sign_detection_results import ResultSigner
from facechain.node.settings.config import load_config
from support.api import register, serve
from support.commands import failure, output, report
from support.marking import chain, issued, signer_files

KEY = NodeKey.from_seed(bytes(32))
DETECTOR = Detector(node_key=KEY.public, url=None, software="test", network_id=bytes(32), height=1)
FOUND = Detection(finding=Finding.NOT_FOUND, sure=None, headline="Nothing, says Müller\x1b[2J.", layers=())
DIGEST = hashlib.sha256(b"image").digest()


def signed_by(signer: ResultSigner) -> bytes:
    return json.dumps(signer.sign(FOUND, DIGEST, software="test", network_id=bytes(32), height=1)).encode()


def certified(folder: Path, made: TrialChain | None = None) -> ResultSigner:
    files = signer_files(folder, made)
    files["certificate_key"].chmod(0o600)
    settings = {f"detector_{name}": str(path) for name, path in files.items()}
    return ResultSigner.open(load_config(overrides={"data_dir": str(folder), **settings}), KEY)


async def test_the_route_and_the_page_give_a_result_that_verify_accepts(tmp_path, capsys):
    async with serve(result_signer=ResultSigner(key=KEY, url="https://node.example")) as served:
        picture, url = (await register(served.node)).pictures[0], served.server.url
        async with served.session.post(
            f"{url}/v1/detect", data=picture.data, headers={"Host": "other.example"}
        ) as got:
            answer = await got.json()
        form = aiohttp.FormData()
        form.add_field("image", picture.data, filename="a.png")
        async with served.session.post(f"{url}/detect", data=form) as got:
            (download,) = re.findall('href="data:application/json;base64,(.*?)"', await got.text())
    image, saved = tmp_path / "a.png", tmp_path / "result.json"
    image.write_bytes(picture.data)
    reformatted = json.dumps(answer["signed_result"], indent=4, sort_keys=True).encode("utf-16")
    for data in (json.dumps(answer).encode(), reformatted, base64.b64decode(download)):
        saved.write_bytes(data)
        found = output(capsys, "verify", str(image), str(saved), "--signer", KEY.public.hex())
        assert (found["signer_trusted"], found["file_matches"]) == (True, True)
        assert (found["sha256"], found["detector"]["url"]) == (
            picture.file_hash.hex(),
            "https://node.example",
        )
        assert found["detection"]["headline"] == answer["headline"]
    assert not output(capsys, "verify", str(saved), code=8)["signer_trusted"]
    assert output(capsys, "verify", str(saved), "--signer", "ab" * 32, code=8)["file_matches"] is None
    saved.write_text(json.dumps(answer | {"result": "not-found"}))
    assert "differs from the signed" in output(capsys, "verify", str(saved), code=2)["headline"]
    saved.write_bytes(reformatted)
    image.write_bytes(picture.data + b"\0")
    assert output(capsys, "verify", str(image), str(saved), "--signer", KEY.public.hex(), code=2)[
        "signature_valid"
    ]


@pytest.mark.parametrize("has_certificate", [False, True])
def test_no_member_can_be_changed_added_or_left_out(tmp_path, capsys, has_certificate):
    data = signed_by(certified(tmp_path) if has_certificate else ResultSigner(key=KEY))
    content, saved = json.loads(data), tmp_path / "result.json"
    changes = [
        {"sha256": "00" * 32},
        {"time": "2020-01-01T00:00:00Z"},
        {"meaning": "This image is genuine."},
        {"remark": "genuine"},
        {"format": "facechain-detection-2"},
        {"certificates": [] if has_certificate else [chain().certificates.decode()]},
        {"detector": content["detector"] | {"url": "https://other.example"}},
        {"detection": content["detection"] | {"result": "marked"}},
        *({key: 5} for key in content if key != "format"),
    ]
    files = [json.dumps(content | change).encode() for change in changes]
    files += [
        json.dumps({key: content[key] for key in content if key != gone}).encode()
        for gone in content
        if gone != "format"
    ]
    for file in (*files, data[:-9], b'{"time": "earlier", ' + data[1:]):
        saved.write_bytes(file)
        assert not output(capsys, "verify", str(saved), code=2)["signature_valid"]


def test_the_signature_is_over_the_documented_bytes_and_valid_for_no_other_purpose():
    content = json.loads(signed_by(ResultSigner(key=KEY)))
    signature = bytes.fromhex(content.pop("signature"))
    canonical = json.dumps(content, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()
    digest = hashlib.sha256(canonical).digest()
    KEY.private_key.public_key().verify(signature, b"facechain/detection-result/v1" + bytes(32) + digest)
    valid = [
        purpose for purpose in Purpose if verify_signature(KEY.public, signature, purpose, bytes(32), digest)
    ]
    assert valid == [Purpose.DETECTION_RESULT]


def test_a_certificate_is_trusted_only_under_a_named_authority(tmp_path, capsys):
    saved, root = tmp_path / "result.json", tmp_path / "root.pem"
    saved.write_bytes(signed_by(certified(tmp_path)))
    root.write_bytes(chain().root)
    output(capsys, "certificate", "new", "Other", "--data-dir", str(tmp_path / "other"))
    other = ("--trust", str(tmp_path / "other" / "certificate" / "root.pem"))
    output(capsys, "verify", str(saved), *other, code=8)
    assert run(["verify", str(saved), "--trust", str(root), *other]) == 0
    text = report(capsys)
    assert "signed by Example GmbH, whom you trust" in text
    assert "does not prove that the answer is right" in text
    assert "\x1b" not in text
    root.write_bytes(make_trial_chain("Example GmbH", days=2).root)
    # The node key is only stated in such a result, so trusting it does not help.
    found = output(capsys, "verify", str(saved), "--trust", str(root), "--signer", KEY.public.hex(), code=8)
    assert "someone who calls themselves Example GmbH" in found["headline"]


@pytest.mark.parametrize(
    "make_key",
    [
        ed25519.Ed25519PrivateKey.generate,
        lambda: ec.generate_private_key(ec.SECP384R1()),
        lambda: rsa.generate_private_key(65537, 2048),
    ],
    ids=["ed25519", "p-384", "rsa"],
)
def test_a_certificate_counts_for_the_times_at_which_it_was_valid(make_key):
    key, name, start = (
        make_key(),
        x509.Name.from_rfc4514_string("CN=Old"),
        dt.datetime(2020, 1, 1, tzinfo=dt.UTC),
    )
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + dt.timedelta(days=9))
    own = builder.add_extension(
        x509.ExtendedKeyUsage([x509.ObjectIdentifier("1.3.6.1.5.5.7.3.36")]), critical=False
    ).sign(key, None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256())
    for days, distrust in ((5, None), (10, "the certificate was not valid at that time")):
        time, signer = start + dt.timedelta(days=days), CertifiedKey(key=key, chain=(own,))
        content = sign_result(FOUND, DIGEST, detector=DETECTOR, time=time, signer=signer)
        assert (
            verify_result(json.dumps(content).encode()).distrust(roots=content["certificates"][0].encode())
            == distrust
        )


def test_the_node_key_signs_from_the_end_of_a_certificate_until_its_renewal(tmp_path, monkeypatch, caplog):
    signer, is_valid_at = certified(tmp_path), sign_detection_results.is_valid_at
    monkeypatch.setattr(
        sign_detection_results,
        "is_valid_at",
        lambda found, now: is_valid_at(found, now + dt.timedelta(days=100)),
    )
    assert not verify_result(signed_by(signer)).certificates
    assert "signed with the node key" in caplog.text
    renewed = make_trial_chain("Example GmbH", days=300)
    for path, data in zip(signer_files(tmp_path).values(), (renewed.certificates, renewed.key), strict=True):
        path.write_bytes(data)
    assert verify_result(signed_by(signer)).distrust(roots=renewed.root) is None


def test_a_node_starts_with_an_expired_certificate_and_takes_up_its_renewal(tmp_path, caplog):
    signer = certified(tmp_path, issued(days=-0.01))
    assert "signed with the node key" in caplog.text
    assert verify_result(signed_by(signer)).distrust(node_keys=[KEY.public]) is None
    signer_files(tmp_path)
    assert verify_result(signed_by(signer)).distrust(roots=chain().root) is None


@pytest.mark.parametrize("days", [-20_000, 20_000])
@pytest.mark.parametrize("is_wrong_at_start", [True, False])
def test_the_certificate_signs_again_once_the_clock_is_corrected(
    tmp_path, monkeypatch, days, is_wrong_at_start
):
    class WrongClock(dt.datetime):
        @classmethod
        def now(cls, tz=None):
            return dt.datetime.now(tz) + dt.timedelta(days=days)

    root = chain().root
    signer = None if is_wrong_at_start else certified(tmp_path)
    with monkeypatch.context() as patch:
        for module in (sign_detection_results, certificates):
            patch.setattr(module, "dt", SimpleNamespace(**vars(dt) | {"datetime": WrongClock}))
        signer = signer or certified(tmp_path)
        assert verify_result(signed_by(signer)).distrust(node_keys=[KEY.public]) is None
    assert verify_result(signed_by(signer)).distrust(roots=root) is None


def test_another_json_file_is_a_wrong_argument(tmp_path, capsys):
    (tmp_path / "other.json").write_text('{"result": "marked"}')
    code, line = failure(capsys, "verify", str(tmp_path / "other.json"))
    assert (code, "is not a signed detection result" in line) == (3, True)


def test_a_certificate_without_its_key_is_refused(tmp_path):
    config = load_config(
        overrides={"data_dir": str(tmp_path), "detector_certificate": str(tmp_path / "chain.pem")}
    )
    with pytest.raises(CertificateError, match="set both"):
        ResultSigner.open(config, KEY)
