"""Manifests are signed with every kind of certificate, read back, time-stamped, and follow a renewal."""

import io
import logging
import os
import shutil
import socket

import c2pa
import cbor2
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from facechain.cli.main import run
from facechain.media.errors import SigningError
from facechain.media.marks import certificates, open_marker, signing
from facechain.media.marks.c2pa_reader import open_context
from facechain.media.marks.certificates import PURPOSES, CertificateExpiredError
from facechain.media.marks.manifest_parser import SOFT_BINDING, find_store, read_assertions, split_store
from facechain.media.marks.mark_summary import read_marks
from facechain.media.marks.signatures import time_stamps as stamping
from facechain.media.marks.signatures.finish_manifest import _padded
from facechain.media.marks.source_type_writer import TRAINED
from support.marking import Listener, chain, issued, marker, picture, signer_files, time_stamps


def opened(folder, made, **options):
    return open_marker(*signer_files(folder, made).values(), **options)


def summary(marked, made):
    return read_marks(marked, roots=made.root)["manifest"]


@pytest.mark.parametrize("purpose", sorted(item.dotted_string for item in PURPOSES))
def test_each_purpose_alone_signs_and_is_trusted(tmp_path, purpose):
    made = issued(purposes=(purpose,))
    with opened(tmp_path, made) as mark:
        found = summary(mark(picture()), made)
    assert (found["state"], found["certificate"], found["problems"]) == ("trusted", "valid", [])


@pytest.mark.parametrize(
    "make",
    [
        lambda: ec.generate_private_key(ec.SECP384R1()),
        lambda: ec.generate_private_key(ec.SECP521R1()),
        ed25519.Ed25519PrivateKey.generate,
        lambda: rsa.generate_private_key(65537, 2048),
    ],
    ids=["P-384", "P-521", "Ed25519", "RSA"],
)
@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
def test_each_kind_of_key_signs_with_and_without_a_time_stamp(tmp_path, make):
    made = issued(key=make())
    with Listener(time_stamps(tmp_path)) as authority:
        for url in (None, authority.url):
            with opened(tmp_path, made, time_stamp_url=url) as mark:
                found = summary(mark(picture()), made)
            assert (found["state"], bool(found["time"])) == ("trusted", bool(url))


def soft_binding_value(marked):
    *_, newest = split_store(find_store(marked)).values()
    ((_, binding),) = read_assertions(newest, (SOFT_BINDING,))
    return binding["blocks"][0]["value"]


@pytest.mark.parametrize("form", ["PNG", "JPEG", "WEBP", "TIFF", "AVIF", "GIF"])
def test_the_fingerprint_is_a_byte_string_also_after_a_long_earlier_manifest(form):
    action = {"action": "c2pa.created", "digitalSourceType": TRAINED, "description": "long " * 26_000}
    definition = {"assertions": [{"label": "c2pa.actions.v2", "data": {"actions": [action]}}]}
    with marker("Other AG") as other, c2pa.Builder(definition, context=open_context()) as builder:
        earlier = other._signer.sign(builder, f"image/{form.lower()}", picture(form))
    with marker() as mark:
        for marked in (mark(picture(form)), mark(earlier)):
            assert isinstance(soft_binding_value(marked), bytes)
            assert summary(marked, chain())["state"] == "trusted"


def test_padding_reaches_the_sizes_at_which_its_header_grows():
    for size in range(12, 300):
        encoded = _padded(lambda padding: padding, size)
        assert len(encoded) == size
        assert not any(b"".join(cbor2.loads(encoded).values()))


@pytest.mark.parametrize(
    "intact, damaged", [(b"io.iscc.v0", b"io.iscc.v9"), (b"jinstanceID", b"kinstanceID")]
)
def test_a_manifest_that_does_not_read_back_is_not_handed_out(monkeypatch, intact, damaged):
    finish = signing.finish_manifest
    monkeypatch.setattr(signing, "finish_manifest", lambda *given: finish(*given).replace(intact, damaged))
    with marker() as mark, pytest.raises(SigningError, match="failed validation"):
        mark(picture("JPEG"))


def test_an_image_whose_earlier_manifest_is_invalid_can_still_be_marked():
    with marker("Other AG") as other, marker() as mark:
        earlier = other(picture("JPEG")).replace(b"io.iscc.v0", b"io.iscc.v9")
        assert summary(mark(earlier), chain())["signer"] == "Example GmbH"


def test_a_renewed_certificate_is_used_once_its_key_is_there_too(tmp_path, caplog):
    old, new = issued("CN=Old,O=Example", days=10), issued("CN=New,O=Example")
    with opened(tmp_path, old) as mark, caplog.at_level(logging.WARNING, "facechain.marking"):
        (tmp_path / "chain.pem").write_bytes(new.certificates)
        assert [summary(mark(picture()), old)["state"] for _ in range(2)] == ["trusted"] * 2
        (tmp_path / "signer.pem").write_bytes(new.key)
        assert summary(mark(picture()), new)["state"] == "trusted"
        (tmp_path / "chain.pem").unlink()
        assert summary(mark(picture()), new)["signer"] == "New"
    half_renewed, reminder, missing = caplog.messages
    assert "not the private key for New" in half_renewed
    assert "certificate of Old expires on" in reminder
    assert "No such file" in missing


def test_an_expired_certificate_is_named_and_a_late_renewal_mends_it(tmp_path, monkeypatch):
    with opened(tmp_path, issued("CN=Old,O=Example")) as mark:
        monkeypatch.setattr(certificates, "_has_expired", lambda own: certificates.name_of(own) == "Old")
        with pytest.raises(CertificateExpiredError, match=r"of Old expired on .* renew"):
            mark(picture())
        signer_files(tmp_path)
        assert summary(mark(picture()), chain())["state"] == "trusted"


def test_a_certificate_from_a_pipe_is_read_once(tmp_path, caplog):
    reading, writing = os.pipe()
    with io.FileIO(writing, "w") as pipe:
        pipe.write(chain().certificates)
    key = signer_files(tmp_path)["certificate_key"]
    with io.FileIO(reading), open_marker(f"/dev/fd/{reading}", key) as mark:
        assert summary(mark(picture()), chain())["state"] == "trusted"
    assert not caplog.messages


def test_a_silent_authority_is_named_without_its_password_and_is_not_asked_again_at_once(monkeypatch):
    monkeypatch.setattr(stamping, "ANSWER_SECONDS", 0.05)
    monkeypatch.setattr(stamping, "PAUSE_SECONDS", 999)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}/"
        with marker(time_stamp_url=f"http://jane:secret@{address}") as mark:
            for _ in range(2):
                with pytest.raises(
                    stamping.TimeStampError, match=f"authority http://{address} did not respond"
                ):
                    mark(picture())
        silent.settimeout(0)
        with silent.accept()[0] as asked:
            assert b"Authorization: Basic amFuZTpzZWNyZXQ=" in asked.recv(4096)
        with pytest.raises(BlockingIOError):
            silent.accept()


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
@pytest.mark.parametrize("spoil", [lambda _: b"<html>", lambda answer: answer[:-4] + bytes(4)])
def test_an_answer_that_is_no_valid_time_stamp_is_refused(tmp_path, spoil):
    answer = time_stamps(tmp_path)
    with (
        Listener(lambda request: spoil(answer(request))) as authority,
        marker(time_stamp_url=authority.url) as mark,
        pytest.raises(stamping.TimeStampError, match=authority.url),
    ):
        mark(picture())


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
@pytest.mark.parametrize("ending", [bytes(4), b""], ids=["wrong signature", "cut off"])
def test_a_second_authority_takes_over_after_an_invalid_token(tmp_path, caplog, ending):
    answer = time_stamps(tmp_path)
    with (
        Listener(lambda request: answer(request)[:-4] + ending) as invalid,
        Listener(answer) as sound,
        marker(time_stamp_url=f"{invalid.url} {sound.url}") as mark,
    ):
        for _ in range(2):
            assert read_marks(mark(picture()))["manifest"]["time"]
    assert (len(invalid.asked), len(sound.asked)) == (1, 2)
    assert caplog.text.count(f"{invalid.url} returned an invalid timestamp") == 1


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
def test_a_time_stamp_for_another_request_is_refused(tmp_path):
    answer = time_stamps(tmp_path)
    with Listener(lambda _: answer(replaying.asked[0])) as replaying:
        authority = stamping.TimeStampAuthorities(replaying.url)
        assert authority.stamp(b"the same message")
        with pytest.raises(stamping.TimeStampError, match="for this request"):  # only the nonce differs
            authority.stamp(b"the same message")


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
def test_a_busy_authority_is_asked_again_and_a_second_one_stands_in(tmp_path, monkeypatch):
    monkeypatch.setattr(stamping, "FIRST_RETRY_SECONDS", 0.001)
    answer, refusals = time_stamps(tmp_path), [(503, {}), (429, {})]
    with (
        Listener(lambda request: refusals.pop() if refusals else answer(request)) as busy,
        Listener() as broken,
    ):
        with marker(time_stamp_url=f"{broken.url} {busy.url}") as mark:
            assert read_marks(mark(picture()))["manifest"]["time"]
        assert (len(broken.asked), len(busy.asked)) == (1, 3)
        refusals.append((429, {"Retry-After": "3600"}))
        with pytest.raises(stamping.TimeStampError, match=f"{busy.url} .* 429; .* {broken.url} .* 404"):
            stamping.TimeStampAuthorities(f"{busy.url} {broken.url}").stamp(b"")
        assert len(busy.asked) == 4, "it asked for a longer wait than the time limit allows"


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl stamps the time")
def test_a_silent_authority_is_asked_last(tmp_path, monkeypatch):
    monkeypatch.setattr(stamping, "PAUSE_SECONDS", 0)
    with socket.create_server(("127.0.0.1", 0)) as silent, Listener(time_stamps(tmp_path)) as second:
        authorities = stamping.TimeStampAuthorities(
            f"http://127.0.0.1:{silent.getsockname()[1]} {second.url}"
        )
        with pytest.raises(stamping.TimeStampError, match="did not respond"):
            authorities._authorities[0].stamp(b"", timeout_seconds=0.01)
        silent.accept()[0].close()
        assert authorities.stamp(b"")
        silent.settimeout(0)
        with pytest.raises(BlockingIOError):
            silent.accept()


def test_a_certificate_without_an_organisation_signs_with_a_warning(tmp_path, caplog, capsys):
    for subject, count in (("CN=Lab,O=Lab", 0), ("CN=Lab", 1)):
        with opened(tmp_path, issued(subject)) as mark:
            assert mark(picture())
        assert run(["certificate", "check", str(tmp_path / "chain.pem")]) == 0
        assert [text.count("no organisation") for text in (caplog.text, capsys.readouterr().err)] == [
            count
        ] * 2
