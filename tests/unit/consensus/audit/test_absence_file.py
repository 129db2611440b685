"""Each layer of a proof of absence, and what vouches for it."""

from dataclasses import replace
from functools import cache
from typing import Any

import pytest

from facechain.consensus.audit.absence_file import MAGIC, AbsenceFile, is_absence_file
from facechain.consensus.audit.checkpoint_chain import SeenLink
from facechain.consensus.audit.judgement import Result, TrustAnchorKind, TrustAnchors, other_network
from facechain.consensus.audit.light_client import LightClient
from facechain.consensus.audit.verify_absence import PIXEL_HASH_ONLY, JudgedAbsence, judge_absence
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import SealedHeader, seal_header
from facechain.node.proofs.absence import AbsenceProver
from facechain.node.proofs.checkpoint_chain import LinkProver
from support.chain import PRODUCER, STRANGER, make_genesis, seed, solve
from support.light import active_blocks, proven
from support.registry import Registered, make_png, register

PIXELS = seed("pixels that nobody registered")
GENESIS = make_genesis(version=2)
OWN = TrustAnchors(network_id=GENESIS.network_id)


@cache
def registered(version: int = 2) -> Registered:
    return register([make_png(0)], genesis=make_genesis(version=version), with_stages=False)


def prove(chain: Registered) -> AbsenceFile:
    with chain.chain.snapshot() as reader:
        return AbsenceFile.decode(AbsenceProver(LinkProver()).prove(reader, chain.chain.trees, PIXELS))


@cache
def linked() -> AbsenceFile:
    return prove(registered())


@cache
def plain() -> AbsenceFile:
    """Return a file under the tip of a chain that nobody vouched for."""
    return prove(register([make_png(0)], genesis=GENESIS, with_stages=False, blocks_after=0))


def judge(file: AbsenceFile, own: TrustAnchors = OWN, pixel_hash: bytes | None = PIXELS) -> JudgedAbsence:
    return judge_absence(AbsenceFile.decode(file.encode()), own, pixel_hash=pixel_hash)


def refusal(file: AbsenceFile, own: TrustAnchors = OWN, pixel_hash: bytes | None = PIXELS) -> tuple[str, str]:
    found = judge(file, own, pixel_hash)
    assert (found.result, found.voucher, found.seen) == (Result.FAILED, None, own.seen)
    assert found.verdict.failure is not None
    return found.verdict.failure.name, found.verdict.failure.detail


def resealed(
    sealed: SealedHeader, *, key: LedgerKey = PRODUCER, mined: bool = True, **changes: Any
) -> SealedHeader:
    header = replace(sealed.header, **changes)
    return seal_header(key, GENESIS.network_id, solve(header) if mined else header)


def test_administrators_vouch_for_a_proof_with_links() -> None:
    found = judge(linked())
    assert (found.result, found.voucher, found.height) == (Result.NOT_FOUND, TrustAnchorKind.LINKS, 1)
    assert found.headline == "proven: these pixels are not registered up to block 1"
    assert found.seen == SeenLink.of(GENESIS, linked().links[-1])
    assert [layer.detail for layer in found.verdict.layers][-1] == "1 records, none with these pixels"
    assert judge(linked(), replace(OWN, seen=found.seen)).seen == found.seen
    assert judge(linked(), pixel_hash=None).result is Result.NOT_FOUND


def test_without_anything_of_ones_own_it_is_unvouched() -> None:
    for file, own in ((plain(), OWN), (linked(), TrustAnchors())):
        found = judge(file, own)
        assert (found.result, found.voucher, found.seen) == (Result.UNVOUCHED, None, None)


def test_headers_or_a_node_of_ones_own_vouch_for_its_tip() -> None:
    found = judge(plain(), replace(OWN, block=plain().anchor.hash))
    assert (found.result, found.voucher) == (Result.NOT_FOUND, TrustAnchorKind.BLOCK)
    headers = LightClient.from_genesis(GENESIS)
    assert judge(plain(), replace(OWN, headers=headers)).result is Result.UNVOUCHED
    chain = register([make_png(0)], genesis=GENESIS, with_stages=False, blocks_after=0)
    for item in proven(chain.builder, active_blocks(chain.builder)):
        headers.accept(item, now_ms=10**14)
    assert judge(plain(), replace(OWN, headers=headers)).voucher is TrustAnchorKind.HEADERS


def test_the_pixels_in_hand_count() -> None:
    assert refusal(linked(), pixel_hash=seed("others"))[0] == "pixels"


def test_a_producer_sealed_the_block() -> None:
    anchor = linked().anchor
    strangers = resealed(anchor, key=STRANGER, producer=STRANGER.public)
    assert refusal(replace(linked(), anchor=strangers))[0] == "header"
    stranger = replace(anchor, seal=bytes(64))
    assert refusal(replace(linked(), anchor=stranger)) == (
        "header",
        f"seal of block 1: expected one by {PRODUCER.public.hex()}, got another",
    )


def test_a_key_without_the_role_is_named() -> None:
    """The entry that is shown is the stranger's own, and true: it has no interval."""
    from facechain.consensus.audit.state_proof import prove_role_entry
    from facechain.consensus.enums_and_permissions import SEALING_ROLE

    block = registered().builder.blocks[linked().anchor.hash]
    role = prove_role_entry(registered().builder.state(block), SEALING_ROLE, STRANGER.public)
    strangers = resealed(linked().anchor, key=STRANGER, producer=STRANGER.public)
    layer, detail = refusal(replace(linked(), anchor=strangers, anchor_role=role))
    assert (layer, detail) == (
        "header",
        f"seal: expected a producer at height 1, got {STRANGER.public.hex()}",
    )


def test_the_block_was_worked_for() -> None:
    anchor = linked().anchor
    for nonce in range(100):
        idle = resealed(anchor, mined=False, nonce=nonce)
        if solve(idle.header) != idle.header:
            break
    assert refusal(replace(linked(), anchor=idle))[0] == "work"


def test_the_chain_is_the_one_that_counts() -> None:
    assert refusal(linked(), TrustAnchors(network_id=bytes(32)))[0] == "chain"
    assert refusal(replace(linked(), genesis_path=(bytes(32),)))[0] == "chain"
    other = resealed(linked().anchor, time_ms=linked().anchor.header.time_ms + 1)
    layer, detail = refusal(replace(linked(), anchor=other))
    assert (layer, detail[:9]) == ("chain", "last link")


def test_a_state_of_version_1_says_nothing_of_records() -> None:
    """Its record index is empty whatever is registered."""
    file = linked()
    anchor = resealed(file.anchor, version=1)
    layer, detail = refusal(replace(file, anchor=anchor, links=()))
    assert (layer, detail) == (
        "record index",
        "header version: expected 2 or later, which commits to records, got 1",
    )


def test_a_run_that_is_left_out_is_missed() -> None:
    empty = replace(linked().proof, runs=(), gaps=())
    assert refusal(replace(linked(), proof=empty))[0] == "record index"


def test_other_files_are_refused() -> None:
    data = linked().encode()
    assert is_absence_file(data)
    assert not is_absence_file(b"FCPROOF\x00")
    with pytest.raises(DecodeError, match="other content"):
        AbsenceFile.decode(b"FCPROOF\x00" + data[8:])
    with pytest.raises(DecodeError, match="expected 1, got 2"):
        AbsenceFile.decode(MAGIC + b"\x00\x02" + data[10:])


def test_absence_of_a_bare_hash_speaks_only_of_pixel_hashes() -> None:
    found = judge(linked()).for_bare_hash()
    assert found.headline == "no image with this pixel hash is registered up to block 1"
    assert found.reasons == (PIXEL_HASH_ONLY,)
    unconfirmed = judge(plain())
    assert unconfirmed.for_bare_hash().headline == unconfirmed.headline


def test_proof_of_another_network_names_both() -> None:
    other = judge(linked(), TrustAnchors(network_id=bytes(32))).other_network
    assert other.text == f"comes from network {GENESIS.network_id.hex()}, but you trust network {'00' * 32}"
    assert other_network(b"damaged", bytes(32), lambda _: True) is None
