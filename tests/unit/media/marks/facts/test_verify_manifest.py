"""Image, signature, certificate and trust are separate answers."""

import hashlib

import cbor2
import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from facechain.media.errors import CertificateError
from facechain.media.formats import jumbf
from facechain.media.formats.chunks import jpeg_segment
from facechain.media.marks.facts.fact_types import Certificate, Origin, TimeStamp
from facechain.media.marks.facts.reader import read_manifest_facts
from facechain.media.marks.facts.trust_lists import TrustLists, load_trust_lists
from facechain.media.marks.manifest_parser import find_store, read_assertions, split_store
from support.credentials import CAMERA, GENERATED, created, edited, maker
from support.marking import Listener, time_stamps

STUDIO, LENS = maker("Studio"), maker("Lens")


def read(data, *trusted, time_stamps=b""):
    signers = b"".join(item.root for item in trusted)
    return read_manifest_facts(data, trust=TrustLists(signers=signers, time_stamps=time_stamps))


def answers(manifest):
    step = manifest.active
    return manifest.image_unchanged, step.signature_valid, step.certificate, step.signer_trusted


def with_other_pixels(data):
    return data[:-10] + bytes([data[-10] ^ 1]) + data[-9:]


def test_a_signer_is_trusted_only_under_a_listed_root():
    data = created(STUDIO, GENERATED)
    assert answers(read(data, LENS, STUDIO)) == (True, True, Certificate.VALID, True)
    assert read(data, STUDIO).is_origin_trusted
    unknown = read(data, LENS)
    assert answers(unknown) == (True, True, Certificate.VALID, False)
    assert (unknown.is_origin_intact, unknown.is_origin_trusted) == (True, False)


def test_a_changed_image_keeps_its_valid_signature():
    manifest = read(with_other_pixels(created(STUDIO, GENERATED)), STUDIO)
    assert answers(manifest) == (False, True, Certificate.VALID, True)
    assert (manifest.is_broken, manifest.is_origin_intact) == (True, False)


@pytest.mark.parametrize(
    "old, new", [(b"Example Studio", b"Another Studio"), (b"c2pa.created", b"c2pa.cropped")]
)
def test_a_changed_claim_or_assertion_breaks_the_signature(old, new):
    manifest = read(created(STUDIO, GENERATED).replace(old, new), STUDIO)
    assert (manifest.active.signature_valid, manifest.is_broken, manifest.is_origin_intact) == (
        False,
        True,
        False,
    )


@pytest.mark.parametrize(
    "options, state",
    [
        ({"days": -1}, Certificate.EXPIRED),
        ({"purpose": ExtendedKeyUsageOID.SERVER_AUTH}, Certificate.UNSUITABLE),
        ({"purpose": ExtendedKeyUsageOID.TIME_STAMPING}, Certificate.UNSUITABLE),
    ],
)
def test_a_bad_certificate_is_not_a_change(options, state):
    signer = maker("Studio", **options)
    data = created(signer, GENERATED)
    manifest = read(data, signer)
    assert answers(manifest) == (True, True, state, False)
    assert (manifest.is_broken, manifest.origin, manifest.is_origin_intact) == (
        False,
        Origin.GENERATED,
        False,
    )
    assert read(with_other_pixels(data), signer).is_broken
    assert read(data.replace(b"Example Studio", b"Another Studio"), signer).active.signature_valid is False


def test_a_trusted_parent_lends_no_trust_to_a_later_edit():
    data = edited(STUDIO, created(LENS, CAMERA))
    for trusted, expected in (
        ((LENS,), [False, True]),
        ((STUDIO,), [True, False]),
        ((STUDIO, LENS), [True, True]),
    ):
        manifest = read(data, *trusted)
        assert [step.signer_trusted for step in manifest.steps] == expected
        assert (manifest.origin, manifest.is_origin_trusted) == (Origin.CAMERA, all(expected))


def test_a_parent_that_was_forged_before_the_edit_is_not_believed():
    forged = created(LENS, CAMERA).replace(b"Example Studio", b"Another Studio")
    manifest = read(edited(STUDIO, forged), STUDIO, LENS)
    assert [step.signature_valid for step in manifest.steps] == [True, False]
    assert (manifest.is_broken, manifest.is_origin_intact) == (False, False)


def test_the_list_for_time_stamps_vouches_for_no_signer(tmp_path):
    with Listener(time_stamps(tmp_path)) as server:
        data = created(STUDIO, GENERATED, time_stamp_url=server.url)
    authority = (tmp_path / "own.pem").read_bytes()
    assert read(data, STUDIO).active.time_stamp is TimeStamp.UNTRUSTED
    step = read(data, LENS, time_stamps=authority + STUDIO.root).active
    assert (step.time_stamp, step.signer_trusted) == (TimeStamp.TRUSTED, False)
    assert read(data, STUDIO, time_stamps=authority).active.signer_trusted
    assert read(created(STUDIO, GENERATED), STUDIO).active.time_stamp is TimeStamp.NONE


def with_wider_exclusion(data):
    """Sign again, with a hash that leaves out all bytes before the manifest too."""
    (manifest,) = split_store(find_store(data)).values()
    parts = dict(jumbf.superboxes(manifest))
    box = dict(jumbf.superboxes(parts["c2pa.assertions"]))["c2pa.hash.data"]
    ((_, binding),) = read_assertions(manifest, ("c2pa.hash.data",))
    (excluded,) = binding["exclusions"]
    end = excluded["start"] + excluded["length"]
    new_box = box.replace(cbor2.dumps(excluded), cbor2.dumps({"start": 0, "length": end}))
    new_box = new_box.replace(binding["hash"], hashlib.sha256(data[end:]).digest())
    claim = jumbf.first_box(parts["c2pa.claim.v2"], b"cbor")
    new_claim = claim.replace(hashlib.sha256(box).digest(), hashlib.sha256(new_box).digest())
    protected, _, _, signature = cbor2.loads(jumbf.first_box(parts["c2pa.signature"], b"cbor")).value
    new_signature = LENS.sign(cbor2.dumps(["Signature1", protected, b"", new_claim]))
    return data.replace(box, new_box).replace(claim, new_claim).replace(signature, new_signature)


def test_a_hash_that_leaves_out_too_much_shows_no_change_and_proves_nothing():
    data = with_wider_exclusion(created(LENS, CAMERA))
    manifest = read(data, LENS)
    assert answers(manifest) == (None, True, Certificate.VALID, True)
    assert (manifest.is_broken, manifest.is_origin_intact) == (False, False)
    assert read(with_other_pixels(data), LENS).is_broken


def test_metadata_that_was_added_after_signing_is_a_change():
    data = created(LENS, CAMERA)
    assert read(data[:2] + jpeg_segment(b"\xfe", b"added") + data[2:], LENS).image_unchanged is False


def test_a_trust_list_that_cannot_be_used_is_named(tmp_path):
    path = tmp_path / "roots.pem"
    with pytest.raises(CertificateError, match=r"cannot read the trust list .*roots\.pem"):
        load_trust_lists(path, None)
    path.write_text("no certificate")
    with pytest.raises(CertificateError, match=r"roots\.pem has no valid certificate in PEM"):
        load_trust_lists(None, path)
