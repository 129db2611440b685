"""True proofs of absence, and every way in which one part of such a file is another."""

from collections.abc import Iterator
from typing import Any

import msgpack

from facechain.consensus.audit.absence_file import AbsenceFile
from facechain.consensus.audit.judgement import Result, TrustAnchors
from facechain.consensus.audit.verify_absence import judge_absence
from facechain.consensus.base.errors import DecodeError
from facechain.node.proofs.absence import AbsenceProver
from facechain.node.proofs.checkpoint_chain import LinkProver
from support.chain import make_genesis, seed
from support.registry import make_png, register
from tampering.fields import PREFIX_BYTES, Tampering

GENESIS = make_genesis(version=2)
PIXELS = seed("nobody registered these pixels")
LAYERS = ("header", "header", "chain", "chain", "header", "pixels", "record index", "chain")
"""The layer that must notice a change, by field."""


def honest() -> tuple[bytes, bytes]:
    """Return proofs with and without links, over 40 images."""
    made = []
    for blocks_after in (1, 0):
        files = [make_png(number) for number in range(40)]
        chain = register(files, genesis=GENESIS, with_stages=False, blocks_after=blocks_after).chain
        with chain.snapshot() as reader:
            made.append(AbsenceProver(LinkProver()).prove(reader, chain.trees, PIXELS))
    return made[0], made[1]


def judged(proof: bytes) -> tuple[str, str | None]:
    """Return the product's result and the layer that fails; `form` for bytes that are no such file."""
    try:
        found = judge_absence(
            AbsenceFile.decode(proof), TrustAnchors(network_id=GENESIS.network_id), pixel_hash=PIXELS
        )
    except DecodeError:
        return Result.FAILED.value, "form"
    return found.result.value, None if found.verdict.failure is None else found.verdict.failure.name


def _changed(value: Any, at: str) -> Iterator[tuple[str, Any]]:
    if isinstance(value, bytes):
        yield f"{at} changed", value[:-1] + bytes([value[-1] ^ 1]) if value else b"x"
        if len(value) > 32:
            yield f"{at} changed at its start", bytes([value[0] ^ 1]) + value[1:]
            yield f"{at} without its end", value[:-32]
    elif isinstance(value, int):
        yield f"{at} changed", value + 1
    elif isinstance(value, list):
        for number, item in enumerate(value):
            for what, other in _changed(item, f"{at}.{number}"):
                yield what, [*value[:number], other, *value[number + 1 :]]
        if value:
            yield f"{at} without its last part", value[:-1]


def tamperings(proof: bytes) -> Iterator[Tampering]:
    """Yield proofs of which one part is another."""
    fields = msgpack.unpackb(proof[PREFIX_BYTES:])
    for number, value in enumerate(fields):
        for what, other in _changed(value, str(number)):
            changed = [*fields[:number], other, *fields[number + 1 :]]
            data = proof[:PREFIX_BYTES] + bytes(msgpack.packb(changed))
            yield Tampering(what=what, layer=LAYERS[number], proof=data)
