"""The record index and what is counted of images: the project's code and the page's second reading must agree."""

import random

from facechain.consensus.payloads import Attestation, ProtocolUpgrade, Retract
from facechain.consensus.statement import Statement
from support.agreement import A0, P0, S0, Pair
from support.chain import make_batch, make_genesis, seed


def register(pair: Pair, draw: random.Random, name: str) -> list[Statement]:
    """Register some images, and say something of one that was registered before."""
    chain, said = pair.chain, []
    payload, header = make_batch(draw.randrange(1, 40), name=name)
    batch = pair.say(S0, payload, batch=header)
    for key in (S0, A0, S0):
        said.append(pair.say(key, Retract(target=batch.id, record=draw.randrange(2), reason="")))
        pixels = seed(f"pixels {draw.randrange(2)}")
        said.append(pair.say(key, Attestation(batch=batch.id, record=0, pixel_hash=pixels, note="")))
    chain._waiting.clear()
    return [batch, *said]


def test_records_of_a_network_that_begins_with_version_2() -> None:
    genesis = make_genesis(administrators=(A0,), producers=(P0,), submitters=(S0,), version=2)
    pair, draw = Pair.of(genesis), random.Random(1)
    for number in range(20):
        pair.mine(*(register(pair, draw, f"batch {number}") if number % 5 else ()))
    assert [run.level for run in pair.reference.state.runs] == [1, *[0] * 8]


def test_records_from_before_version_2_are_committed_to_when_it_begins() -> None:
    genesis = make_genesis(administrators=(A0,), producers=(P0,), submitters=(S0,))
    pair, draw = Pair.of(genesis), random.Random(2)
    for number in range(10):
        pair.mine(*register(pair, draw, f"batch {number}"))
    pair.mine(pair.say(A0, ProtocolUpgrade(version=2, activation_height=13)))
    pair.mine()
    assert pair.reference.state.said == {}
    pair.mine()
    assert pair.chain.tip.header.version == 2
    for number in range(10, 20):
        pair.mine(*register(pair, draw, f"batch {number}"))
    assert pair.reference.state.said
