"""The search for near perceptual hashes, against one that compares them one by one."""

import random

import pytest

from facechain.media.pixels.perceptual_hashing import hamming
from facechain.node.index import hamming_scan
from facechain.node.index.chain_index import Place, RecordPlace
from facechain.node.index.hamming_scan import HashMatch, HashQuery, find_near


def columns(sizes: list[int]) -> list[tuple[Place, bytes]]:
    draw = random.Random(4)
    return [(Place(height, 1), draw.randbytes(32 * size)) for height, size in enumerate(sizes)]


def one_by_one(held: list[tuple[Place, bytes]], wanted: list[HashQuery]) -> list[HashMatch]:
    found = []
    for place, column in held:
        for record in range(len(column) // 32):
            phash = column[32 * record : 32 * record + 32]
            near = [(hamming(phash, item.phash), number) for number, item in enumerate(wanted)]
            near = [
                (distance, number) for distance, number in near if distance <= wanted[number].max_distance
            ]
            if near:
                distance, number = min(near)
                found.append(HashMatch(distance, RecordPlace(place.height, place.index, record), number))
    return sorted(found)


def test_it_finds_what_a_comparison_one_by_one_finds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hamming_scan, "HASHES_AT_ONCE", 16)
    held = columns([1, 40, 0, 3, 9, 17, 1, 1])
    draw = random.Random(5)
    wanted = [HashQuery(phash=draw.randbytes(32), max_distance=distance) for distance in (256, 120, 110)]
    expected = one_by_one(held, wanted)
    assert find_near(held, wanted, limit=100) == (expected, 72)
    assert find_near(held, wanted, limit=5) == (expected[:5], 72)
    assert find_near(held, wanted[1:], limit=99)[0] == one_by_one(held, wanted[1:])


def test_the_opposite_of_a_hash_is_the_farthest() -> None:
    held = [(Place(3, 0), b"\xff" * 32 + bytes(32))]
    found, _ = find_near(held, [HashQuery(phash=bytes(32), max_distance=256)], limit=9)
    assert [(near.distance, near.place.record) for near in found] == [(0, 1), (256, 0)]
