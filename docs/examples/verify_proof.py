"""Check a facechain proof file without facechain: an example for programs of your own, in any language.

    python verify_proof.py PICTURE PROOF.fcproof NETWORK_ID

It needs Python 3.14 and PyNaCl, follows docs/formats.md and docs/protocol.md, and believes nothing but the network id.
PICTURE is the registered file itself. The answer is a result of docs/check.md or, for `failed`, also the layer.
"""

import hashlib
import struct
import sys
from collections import namedtuple
from io import BytesIO
from itertools import pairwise
from pathlib import Path

from nacl.exceptions import CryptoError
from nacl.signing import VerifyKey

IMAGE_BATCH, STAGE, RETRACT, ATTESTATION, CHECKPOINT = 1, 2, 7, 8, 9  # kinds of statements
PRODUCER, SUBMITTER, DATASET, TRAINING = 2, 3, 1, 2  # roles, and types of stages
PARTS = ("parameters", "roles", "sequences", "stages", "history", "index")  # of a state
PARAMETERS, ROLES, _, STAGES, HISTORY, _ = range(6)
ABSENT, MAGIC, BODY_TAG = bytes(32), b"FCPROOF\x00\x00", b"\x11facechain/body/v1"
HEADER = ">IQ32s32s32sQI32sQ"
HELD_FROM_BLOCK_1 = bytes.fromhex("93919201cfffffffffffffffffc0c0")
ERRORS = (CryptoError, LookupError, RecursionError, TypeError, ValueError, struct.error)
LONG = {0xC4: (bytes, 1, 0), 0xC5: (bytes, 2, 1 << 8), 0xC6: (bytes, 4, 1 << 16), 0xCC: (int, 1, 1 << 7)}
LONG |= {0xCD: (int, 2, 1 << 8), 0xCE: (int, 4, 1 << 16), 0xCF: (int, 8, 1 << 32)}
LONG |= {0xD9: (str, 1, 32), 0xDA: (str, 2, 1 << 8), 0xDC: (list, 2, 16)}

Header = namedtuple("Header", "version height previous body state time bits producer nonce hash seal")
Statement = namedtuple("Statement", "kind author batch id leaf payload")
Genesis = namedtuple("Genesis", "network params time administrators bits block_0")


def need(condition):
    """Refuse the proof unless a condition holds."""
    if not condition:
        raise ValueError


def sha(*parts):
    """SHA-256 of all parts together."""
    return hashlib.sha256(b"".join(parts)).digest()


def read(stream):
    """Read one value of MessagePack in its shortest form."""
    first = stream.read(1)[0]
    if first < 0x80 or first in (0xC0, 0xC2, 0xC3):
        return {0xC0: None, 0xC2: False, 0xC3: True}.get(first, first)
    kind, size = (list, first & 0x0F) if first < 0xA0 else (str, first & 0x1F)
    if first >= 0xC0:
        kind, width, least = LONG[first]
        size = int.from_bytes(stream.read(width), "big")
        need(size >= least)
    if kind is int:
        return size
    if kind is list:
        return [read(stream) for _ in range(size)]
    part = stream.read(size)
    need(len(part) == size)
    return part if kind is bytes else part.decode()


def unpack(data, *counts):
    """Return the list that fills the bytes. Its length is one of `counts`."""
    value = read(stream := BytesIO(data))
    need(isinstance(value, list) and len(value) in counts and not stream.read())
    return value


def split(packed, size=32):
    """Cut bytes into parts of one size."""
    return [packed[at : at + size] for at in range(0, len(packed), size)]


def header(data):
    """Read a header, and the seal that may follow it."""
    return Header(*struct.unpack(HEADER, data[:160]), sha(data[:160]), data[160:])


def check_signature(key, signature, purpose, network, *parts):
    """Check who signed; libsodium has the rules of docs/protocol.md."""
    VerifyKey(key).verify(b"facechain/" + purpose + b"/v1" + network + b"".join(parts), signature)


def statement(head, signature, payload, network=None):
    """Read a statement; in a network, check that its author signed it with this payload."""
    kind, author, _, _, _, payload_hash, batch = unpack(head, 7)
    if network is not None:
        need(sha(payload) == payload_hash)
        check_signature(author, signature, b"statement", network, sha(head))
    return Statement(kind, author, batch, sha(head), sha(head, signature), payload)


def climb(hashed, index, size, path):
    """Return the root that a path leads to from leaf number `index` of `size` (RFC 6962)."""
    if size == 1:
        need(index == 0 and not path)
        return hashed
    middle = 1 << (size - 1).bit_length() - 1
    if index < middle:
        return sha(b"\x01", climb(hashed, index, middle, path[:-32]), path[-32:])
    return sha(b"\x01", path[-32:], climb(hashed, index - middle, size - middle, path[:-32]))


def sparse(entries, depth=0):
    """Return the root of the sparse tree over entries, whose keys are hashes."""
    if len(entries) < 2:
        return next((sha(b"\x00", key, sha(value)) for key, value in entries.items()), ABSENT)
    sides = {}, {}
    for key, value in entries.items():
        sides[key[depth // 8] >> 7 - depth % 8 & 1][key] = value
    return sha(b"\x01", *(sparse(side, depth + 1) for side in sides))


def entry(roots, part, key, proven):
    """Return what a state holds under a key; None for nothing."""
    (value, proof), key = proven, sha(key)
    packed, end = unpack(proof, 2)
    siblings, place = split(packed), int.from_bytes(key, "big")
    if value is not None:
        need(end == key + sha(value))
    elif end is not None:
        need(end[:32] != key and (place ^ int.from_bytes(end[:32], "big")) >> 256 - len(siblings) == 0)
    hashed = ABSENT if end is None else sha(b"\x00", end)
    for depth, sibling in zip(reversed(range(len(siblings))), siblings, strict=True):
        hashed = sha(b"\x01", *((sibling, hashed) if place >> 255 - depth & 1 else (hashed, sibling)))
    need(hashed == roots[part])
    return value


def state_root(roots):
    """Return the root over the parts of a state."""
    heads = [bytes([0x92, 0xA0 + len(name)]) + name.encode() + b"\xc4\x20" for name in PARTS]
    leaves = [sha(b"\x00", head, root) for head, root in zip(heads, roots, strict=True)]
    pairs = [sha(b"\x01", *leaves[at : at + 2]) for at in (0, 2, 4)]
    return sha(b"\x01", sha(b"\x01", *pairs[:2]), pairs[2])


def check_in_body(place, said, block):
    """Check that a statement stands in the body of a block."""
    index, count, size, root, path = place[4:]
    need(block.body == sha(BODY_TAG, struct.pack(">QQ", count, size), root))
    need(climb(sha(b"\x00", said.leaf), index, count, path) == root)


def holds(value, height):
    """Tell whether a role entry gives authority at a height."""
    return value is not None and any(start <= height < end for start, end in unpack(value, 3)[0])


def compact(target):
    """Return the bits of a target."""
    exponent = target.bit_length() // 8 + 1
    return exponent << 24 | target << 24 >> 8 * exponent


def read_genesis(data):
    """Read a genesis, which all its administrators signed, and make block 0 from it."""
    unsigned, signatures = unpack(data, 2)
    network, (_, draft, _, params, time, administrators, grants) = sha(unsigned), unpack(unsigned, 7)
    for key, signature in zip(administrators, signatures, strict=True):
        check_signature(key, signature, b"genesis", network)
    bits = compact(16 ** (64 - params[4])) if params[0] == 2 else params[3]  # fixed, or the limit
    roles = [b"r" + bytes([role]) + key for role, key in grants] + [b"r\x01" + key for key in administrators]
    held = {sha(b"a"): b"".join(administrators), **dict.fromkeys(map(sha, roles), HELD_FROM_BLOCK_1)}
    schedule = struct.pack(">IIIQ", 0, draft - 1, draft - 1, 0)
    said = {sha(b"n"): network} | ({sha(b"v"): schedule} if draft > 2 else {})
    root = state_root([sparse(said), sparse(held), ABSENT, ABSENT, sha(), sha()])
    body = sha(BODY_TAG, bytes(16), sha())
    first = struct.pack(HEADER, draft - 1, 0, network, body, root, time, bits, ABSENT, 0)
    return Genesis(network, params, time, administrators, bits, sha(first))


def check_headers(headers, genesis):
    """Check the time of headers, and the seals of those that have one."""
    for block in headers:
        need((block.height == 0 or block.time > genesis.time) and (block.version < 4 or not block.seal))
        if block.seal:
            check_signature(block.producer, block.seal, b"seal", genesis.network, block.hash)


def number(value):
    """Write a number as MessagePack."""
    width = next(width for width in (1, 2, 4, 8) if value < 1 << 8 * width)
    return (b"" if value < 0x80 else bytes([0xCB + width.bit_length()])) + value.to_bytes(width, "big")


def follow(links, genesis):
    """Walk along the links; return the sealed header of the last block and the administrators after it."""
    sealed, height, known, quorum = None, 0, set(genesis.administrators), genesis.params[13]
    for link in links:
        sealed, packed, proven, votes = unpack(link, 4)
        block, roots = header(sealed), split(packed)
        payload = b"\x92" + number(block.height) + b"\xc4\x20" + block.hash
        said = [statement(*vote, payload, genesis.network) for vote in votes]
        authors = sorted({vote.author for vote in said if vote.kind == CHECKPOINT} & known)
        need([vote.author for vote in said] == authors and len(authors) >= quorum and block.height > height)
        need(state_root(roots) == block.state and not check_headers([block], genesis))
        height, known = block.height, set(split(entry(roots, ROLES, b"a", proven) or b""))
        quorum = next((part[0] for part in known if len(part) == 1), quorum)  # when it was changed
    return sealed, known


def stage_entries(roots, related, lineage, told):
    """Check the related entries of a file of version 4, and return those of the stages by id."""
    ids = sorted({*lineage[:12], *(said.id for said in told if said.kind == STAGE)})
    attesters = sorted({said.author for said in told if said.kind == ATTESTATION})
    for key, roles in zip(attesters, related[1], strict=True):
        for role, proven in zip((1, 2, 3, 4), roles, strict=True):
            entry(roots, ROLES, b"r" + bytes([role]) + key, proven)
    proofs = zip(ids, related[0], strict=True)
    return {key: unpack(entry(roots, STAGES, key, proven), 5, 6) for key, proven in proofs}


def layers(fields, network, file_hash, pixel_hash, found):
    """Name each check of docs/trust.md, then check it; put the answer into `found`."""
    genesis, sealed, packed, path_0, anchor_role, blocks, ancestors, sealer_role, author_roles = fields[:9]
    batch, listed, (record, index, record_path), others, (mark, mark_path), links, later = fields[9:16]
    related, counts = fields[16:]
    anchor, roots, line = header(sealed), split(packed), [header(item) for item in split(ancestors, 160)]
    blocks, paths = [header(item) for item, _ in blocks], [path for _, path in blocks]
    block, image = blocks[0], statement(*batch[1:4])

    yield "file bytes"
    need(file_hash in (None, record[32:64]) or pixel_hash is not None)
    yield "pixels"
    need(pixel_hash in (None, record[:32]))
    yield "record"
    need(image.kind == IMAGE_BATCH and index < image.batch[0])
    yield "batch root"
    need(climb(sha(b"\x00", record), index, image.batch[0], record_path) == image.batch[1])
    yield "signature"
    need(not batch[3])
    genesis = read_genesis(genesis)
    check_signature(image.author, batch[2], b"statement", genesis.network, image.id)
    yield "authority"
    keys = [b"r" + bytes([role]) + image.author for role in (PRODUCER, SUBMITTER)]
    held = [entry(roots, ROLES, key, proven) for key, proven in zip(keys, author_roles, strict=True)]
    need(any(holds(value, block.height) for value in held))
    kind, _, height, author, retracted = unpack(entry(roots, STAGES, image.id, listed), 5, 6)[:5]
    need((kind, height, author) == (IMAGE_BATCH, block.height, image.author))
    yield "body root"
    need(batch[0] == 0 and not check_in_body(batch, image, block))
    yield "header"
    check_headers([*blocks, anchor, *line], genesis)
    for sealed_by, role in ((block, sealer_role), (anchor, anchor_role)):
        need(holds(entry(roots, ROLES, b"r\x02" + sealed_by.producer, role), sealed_by.height))
    linked = [b.previous == a.hash and b.height == a.height + 1 for a, b in pairwise([*line, block])]
    need(all(linked) and len(linked) == min(block.height, 11))
    yield "work"
    for item in [item for item in (*blocks, anchor, *line) if item.height]:
        target, limit = ((bits & 0x7FFFFF) << 8 * (bits >> 24) >> 24 for bits in (item.bits, genesis.bits))
        need(compact(target) == item.bits and int.from_bytes(item.hash, "big") < target <= limit)
        need(genesis.params[0] != 2 or target == limit)
    yield "chain"
    need(genesis.network == network and state_root(roots) == anchor.state)
    value, (last, administrators) = entry(roots, PARAMETERS, b"c", mark), follow(links, genesis)
    need((not links or last == sealed) and (value or not mark_path))
    places = [(item.height, item.hash, path) for item, path in zip(blocks, paths, strict=True)]
    places += [] if value is None else [(int.from_bytes(value[:8], "big"), value[8:], mark_path)]
    for height, block_hash, path in [(0, genesis.block_0, path_0), *places]:
        if block_hash != anchor.hash or path:
            need(climb(sha(b"\x00", block_hash), height, anchor.height, path) == roots[HISTORY])
    yield "provenance"
    told = [statement(*place[1:4], network) for place in others]
    for place, said in zip(others, told, strict=True):
        check_in_body(place, said, blocks[place[0]])
    owners = {said.id: said.author for said in (image, *told)}
    need({*image.batch[6:9]} - {ABSENT} <= {*owners} and (anchor.version > 1) == (counts is not None))
    need((anchor.version > 2) == (related is not None))
    stages = {said.id: unpack(said.payload, 5) for said in told if said.kind == STAGE}
    lineage = [item for item in image.batch[6:9] if item != ABSENT]
    for item in lineage:
        lineage += [other for other in dict.fromkeys(stages.get(item, [0, 0, ()])[2]) if other not in lineage]
    entries = {} if related is None else stage_entries(roots, related, lineage, told)
    entries[image.id], key = unpack(listed[0], 5, 6), image.id + struct.pack(">I", index)
    counted = (counts and entry(roots, STAGES, b"w" + key, counts[0])) or b""
    reinstated = {(item, None): value[5][8:] for item, value in entries.items() if value[5:]}
    reinstated[image.id, index], withdrawn = counted[12:], []
    for place, said in zip(others, told, strict=True):
        target = said.kind == RETRACT and tuple(unpack(said.payload, 3)[:2])
        if target and blocks[place[0]].height >= int.from_bytes(reinstated.get(target, b""), "big"):
            withdrawn.append((*target, said.author))
    for item, value in entries.items():  # neither a stage nor its withdrawal is left out
        need(value[0] != STAGE or (item in stages and (not value[4] or item in [w[0] for w in withdrawn])))
    if counts is not None:  # no withdrawal of the image is left out, but for the fifth and later ones
        by = {author for target, part, author in withdrawn if (target, part) == (image.id, index)}
        need(len(by) >= min(4, int.from_bytes(counted[:4], "big")))
        entry(roots, STAGES, b"t" + key + record[:32], counts[1])
    revoked = {image.author} if related and not any(holds(v, anchor.height + 1) for v in held) else set()
    for said in (statement(*unpack(item, 3), network) for item in later):
        target, part, _ = unpack(said.payload, 3)
        need(said.kind == RETRACT and part in (None, index) and (links or not related))
        need(said.author in {owners[target]} - revoked | administrators)
        withdrawn.append((target, part, said.author))
    grave = [(image.id, index), (image.id, None)]
    grave += [(item, None) for item in lineage if stages.get(item, [0])[0] in (DATASET, TRAINING)]
    suspect = {unpack(value, 3)[2] for value in held if value is not None} - {None}
    facts = {"unvouched": not links, "withdrawn": retracted or {item[:2] for item in withdrawn} & {*grave}}
    facts["disputed"] = any(since <= block.height for since in suspect)
    found += [answer for answer, is_true in facts.items() if is_true]


def judge(data, network, *, file_hash=None, pixel_hash=None):
    """Return the answer and, of a proof that fails, the layer."""
    layer, found = "form", []
    try:
        size = {MAGIC + b"\x01": 14, MAGIC + b"\x02": 16, MAGIC + b"\x03": 17, MAGIC + b"\x04": 18}[data[:10]]
        fields = [*unpack(data[10:], size), *([], [], None)[size - 14 :]]
        fields[16:16] = [None] * (size < 18)
        need(size != 16 or fields[14])
        for layer in layers(fields, network, file_hash, pixel_hash, found):
            pass
    except ERRORS:
        return "failed", layer
    return [*found, "verified"][0], None


if __name__ == "__main__":
    picture, proof = (Path(name).read_bytes() for name in sys.argv[1:3])
    print(*filter(None, judge(proof, bytes.fromhex(sys.argv[3]), file_hash=sha(picture))))
