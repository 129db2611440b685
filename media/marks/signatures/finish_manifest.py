"""Finishes a C2PA manifest that the C2PA library has embedded as a draft: corrects its fingerprint, and signs it.

C2PA requires the value of a soft binding (the image's fingerprint) to be a CBOR byte string. The library
takes a manifest's content as JSON, and so can only write a list of numbers (contentauth/c2pa-rs#2689). This
module converts that list, updates its hash in the claim, and signs the claim. Each part keeps its length,
through the padding fields that C2PA defines, so nothing in the file moves and the hash of the image stays
valid.

The library's signing callback could make the correction too, but reserves 10 kB for each signature. This
module can go once the library writes byte strings.

Source: C2PA technical specification 2.2, sections "Soft Binding", "Going Back and Filling In" and
"Time-stamps"; RFC 9052, section 4.4.
"""

import hashlib
from collections.abc import Callable, Iterator
from typing import Any, Final

import cbor2

from facechain.media.errors import SigningError
from facechain.media.formats import chunks, jumbf
from facechain.media.formats.identification import GIF, JPEG, PNG, format_of
from facechain.media.marks.manifest_parser import GIF_EXTENSION, SOFT_BINDING, find_store

_COSE_SIGN1: Final = 18
"""The CBOR tag of a COSE signature by one signer."""
_JPEG_HEAD_BYTES: Final = 8
_LENGTH_BYTES_MAX: Final = 4
"""The most bytes by which the CBOR header of a byte string grows with the string's length."""


def finish_manifest(
    draft: bytes, sign: Callable[[bytes], bytes], stamp: Callable[[bytes], bytes] | None
) -> bytes:
    """Sign the draft C2PA manifest in the image file `draft`, and return the finished file.

    `sign` returns the signature of the given bytes, and `stamp` an RFC 3161 time stamp token for them.

    Raises:
        SigningError: signing failed, or the draft has no room for the result.
    """
    store = find_store(draft)
    if store is None:
        raise SigningError("the C2PA library did not embed a readable manifest")
    *_, (_, manifest) = jumbf.superboxes(store[jumbf.HEADER_BYTES :])
    parts = dict(jumbf.superboxes(manifest))
    finished, claim = manifest, _cbor_of(parts["c2pa.claim.v2"])
    for label, assertion in jumbf.superboxes(parts["c2pa.assertions"]):
        if label.startswith(SOFT_BINDING):
            corrected = assertion.replace(_cbor_of(assertion), _with_byte_strings(_cbor_of(assertion)))
            finished = finished.replace(assertion, corrected)
            claim = claim.replace(hashlib.sha256(assertion).digest(), hashlib.sha256(corrected).digest())
    finished = finished.replace(_cbor_of(parts["c2pa.claim.v2"]), claim)
    signature = _cbor_of(parts["c2pa.signature"])
    finished = finished.replace(signature, _signed(signature, claim, sign, stamp))
    return _with_store(draft, store, store.replace(manifest, finished))


def _cbor_of(superbox: bytes) -> bytes:
    return jumbf.first_box(superbox, b"cbor") or b""


def _with_byte_strings(encoded: bytes) -> bytes:
    """Convert the lists of numbers in a manifest's CBOR fingerprint entry to byte strings, keeping its length."""
    binding = cbor2.loads(encoded)
    if "pad" not in binding:
        return encoded
    for block in binding["blocks"]:
        block["value"] = bytes(block["value"])
    return _padded(lambda padding: binding | padding, len(encoded))


def _signed(
    draft: bytes, claim: bytes, sign: Callable[[bytes], bytes], stamp: Callable[[bytes], bytes] | None
) -> bytes:
    """Sign a C2PA manifest's `claim`, and return the COSE structure that replaces the placeholder signature `draft`.

    The result has the same length, algorithm and certificates as the placeholder.
    """
    protected = cbor2.loads(draft).value[0]
    signature = sign(cbor2.dumps(["Signature1", protected, b"", claim]))
    headers = {}
    if stamp is not None:
        token = stamp(cbor2.dumps(["CounterSignature", protected, b"", cbor2.dumps(signature)]))
        headers["sigTst2"] = {"tstTokens": [{"val": token}]}
    return _padded(
        lambda padding: cbor2.CBORTag(_COSE_SIGN1, [protected, headers | padding, None, signature]),
        len(draft),
    )


def _padded(build: Callable[[dict[str, Any]], object], size: int) -> bytes:
    """Encode `build(padding)` as CBOR, with the padding fields that make it exactly `size` bytes long.

    The field `pad` alone cannot reach the sizes at which its own header grows, which is why C2PA has `pad2`.
    """
    for second in ({}, {"pad2": b""}):
        free = size - len(cbor2.dumps(build({"pad": b""} | second)))
        for length in range(max(free - _LENGTH_BYTES_MAX, 0), free + 1):
            encoded = cbor2.dumps(build({"pad": bytes(length)} | second), canonical=True)
            if len(encoded) == size:
                return encoded
    raise SigningError(
        f"the signature and its timestamp exceed the {size:,} bytes reserved for them in the manifest"
    )


def _with_store(data: bytes, old: bytes, new: bytes) -> bytes:
    """Overwrite the block of manifests `old` in an image file with the block `new`, which has the same length."""
    if format_of(data) is PNG:
        return data.replace(chunks.png_chunk(b"caBX", old), chunks.png_chunk(b"caBX", new))
    if format_of(data) not in {JPEG, GIF}:
        return data.replace(old, new)
    changed, done = bytearray(data), 0
    for start, end in _jpeg_pieces(data, old) if format_of(data) is JPEG else _gif_pieces(data):
        changed[start:end] = new[done : done + end - start]
        done += end - start
    return bytes(changed)


def _jpeg_pieces(data: bytes, store: bytes) -> Iterator[tuple[int, int]]:
    """Yield the byte ranges of a JPEG file that hold the pieces of `store`, its block of C2PA manifests.

    Each JPEG segment repeats the block's header. Only the first copy is included.
    """
    header, skipped = store[: jumbf.HEADER_BYTES], 0
    for segment in chunks.jpeg_segments(data):
        if segment.name == chunks.START_OF_SCAN:
            return
        piece = segment.content[_JPEG_HEAD_BYTES:]
        if segment.name == chunks.APP11 and piece[: len(header)] == header:
            yield segment.end - len(piece) + skipped, segment.end
            skipped = len(header)


def _gif_pieces(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the byte ranges of the sub-blocks over which a GIF's block of manifests is split."""
    at = data.index(GIF_EXTENSION) + len(GIF_EXTENSION)
    while size := data[at]:
        yield at + 1, at + 1 + size
        at += 1 + size
