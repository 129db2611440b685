"""Check that pixels are not registered, without facechain: an example beside verify_proof.py, of which it takes the tools.

    python verify_absence.py PIXEL_HASH PROOF.fcproof NETWORK_ID

The answer is `not-found` with the block up to which that is proven, `unvouched` (no administrators of that network vouch
for the chain), or `failed` with the layer that does not hold.
"""

import sys
from pathlib import Path

from verify_proof import (
    ERRORS,
    HISTORY,
    ROLES,
    check_headers,
    climb,
    compact,
    entry,
    follow,
    header,
    holds,
    need,
    read_genesis,
    sha,
    split,
    state_root,
    unpack,
)

INDEX, INDEX_TAG = 5, b"\x19facechain/record-index/v1"


def check_gap(run, gap, pixel_hash):
    """Check that a run has no such hash: one leaf shows what stands around it."""
    rows, root, (index, leaf, path) = int.from_bytes(run[17:25], "big"), run[25:], gap
    hashes, count = split(leaf), -(-rows // 16)
    need(climb(sha(b"\x00", leaf), index, count, path) == root)
    need(len(leaf) == 32 * min(17, rows - 16 * index) and pixel_hash not in hashes)
    need(index == 0 or hashes[0] < pixel_hash)
    need(index == count - 1 or pixel_hash < hashes[-1])


def layers(fields, network, pixel_hash):
    """Name each check of docs/trust.md, then check it; return the block's height and whether links lead to it."""
    genesis, sealed, packed, path_0, role, shown, (runs, gaps), links = fields
    anchor, roots = header(sealed), split(packed)

    yield "pixels"
    need(shown == pixel_hash)
    yield "header"
    genesis = read_genesis(genesis)
    check_headers([anchor], genesis)
    need(holds(entry(roots, ROLES, b"r\x02" + anchor.producer, role), anchor.height))
    yield "work"
    target, limit = ((bits & 0x7FFFFF) << 8 * (bits >> 24) >> 24 for bits in (anchor.bits, genesis.bits))
    need(compact(target) == anchor.bits and int.from_bytes(anchor.hash, "big") < target <= limit)
    need(genesis.params[0] != 2 or target == limit)
    yield "chain"
    need(genesis.network == network and state_root(roots) == anchor.state)
    need(climb(sha(b"\x00", genesis.block_0), 0, anchor.height, path_0) == roots[HISTORY])
    need(not links or follow(links, genesis)[0] == sealed)
    yield "record index"
    need(anchor.version > 1)  # before, a state commits to no records
    root = sha()
    for run, gap in zip(split(runs, 57), gaps, strict=True):
        root = sha(INDEX_TAG, root, run)
        check_gap(run, gap, pixel_hash)
    need(root == roots[INDEX])


def judge(data, network, pixel_hash):
    """Return the answer and, of a proof that fails, the layer."""
    layer = "form"
    try:
        need(data[:10] == b"FCABSENT\x00\x01")
        fields = unpack(data[10:], 8)
        for layer in layers(fields, network, pixel_hash):
            pass
    except ERRORS:
        return "failed", layer
    return "not-found" if fields[7] else "unvouched", None


if __name__ == "__main__":
    wanted, name, trusted = sys.argv[1:4]
    content = Path(name).read_bytes()
    answer, layer = judge(content, bytes.fromhex(trusted), bytes.fromhex(wanted))
    height = header(unpack(content[10:], 8)[1]).height if layer is None else None
    print(answer, layer or f"up to block {height}")
