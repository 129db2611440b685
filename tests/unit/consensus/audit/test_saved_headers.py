"""A light client that goes on from the end of the chain it kept."""

from dataclasses import replace
from functools import cache

import pytest

from facechain.consensus.audit.light_client import LightClient
from facechain.consensus.audit.saved_headers import SavedHeaders
from facechain.consensus.base.errors import ConsensusError, DecodeError, ProofError
from support.chain import ChainBuilder, make_genesis
from support.light import active_blocks, authority_chain, proven, trusted_start

NOW_MS = 10**14


@cache
def scenario() -> ChainBuilder:
    return authority_chain()


def client(count: int | None = None) -> LightClient:
    light = LightClient.from_genesis(scenario().genesis)
    for item in proven(scenario(), active_blocks(scenario())[:count]):
        light.accept(item, now_ms=NOW_MS)
    return light


@pytest.mark.parametrize("count", [0, 1, 9, 14, 20])
@pytest.mark.parametrize("kept", [1, 4, 100])
def test_a_client_goes_on_where_it_was(count: int, kept: int) -> None:
    data = client(count).keep(kept).encode()
    resumed = LightClient.from_kept(scenario().genesis, SavedHeaders.decode(data))
    assert resumed.tip.hash == client(count).tip.hash
    assert resumed.tip.chainwork == client(count).tip.chainwork
    for item in proven(scenario(), active_blocks(scenario())[count:]):
        resumed.accept(item, now_ms=NOW_MS)
    assert resumed.tip.hash == scenario().tip.hash
    assert resumed.check_on_chain(active_blocks(scenario())[count].header) == scenario().height - count
    # What was kept of that client is kept of this one too.
    again = LightClient.from_kept(scenario().genesis, resumed.keep(2))
    assert (again.tip.hash, again.tip.chainwork) == (resumed.tip.hash, resumed.tip.chainwork)


def test_roles_are_learnt_again_from_headers_that_are_known() -> None:
    """A node proves a role once, where it is needed first: that may be below what was kept."""
    items = proven(scenario(), active_blocks(scenario()))
    resumed = LightClient.from_kept(scenario().genesis, client(20).keep(5))
    with pytest.raises(ProofError, match="expected a proof"):
        resumed.accept(replace(items[20], role=None), now_ms=NOW_MS)
    known = resumed.accept(replace(items[19], role=None), now_ms=NOW_MS)
    assert resumed.accept(items[19], now_ms=NOW_MS) is known
    assert resumed.accept(replace(items[20], role=None), now_ms=NOW_MS).parent is known


def test_a_client_that_began_with_a_trusted_block_goes_on_as_well() -> None:
    block = active_blocks(scenario())[14]
    start = trusted_start(scenario(), block)
    light = LightClient.from_trusted(scenario().genesis, start, block.hash)
    resumed = LightClient.from_kept(scenario().genesis, light.keep(5))
    for item in proven(scenario(), active_blocks(scenario())[15:]):
        resumed.accept(item, now_ms=NOW_MS)
    assert resumed.tip.hash == scenario().tip.hash


def test_headers_of_another_network_and_too_few_are_refused() -> None:
    kept = client(20).keep(3)
    with pytest.raises(ProofError, match="network"):
        LightClient.from_kept(make_genesis(name="another"), kept)
    with pytest.raises(ProofError, match="saved block headers: expected more than 10, got 10"):
        LightClient.from_kept(scenario().genesis, replace(kept, headers=kept.headers[:10]))


def test_damage_of_the_file_is_noticed() -> None:
    kept = client(20).keep(3)
    data = kept.encode()
    wrong = (
        b"",
        data[:9],
        data[:-1],
        b"FCHEADS\x00" + data[8:],
        data[:200] + bytes([data[200] ^ 1]) + data[201:],
        replace(kept, headers=()).encode(),
        replace(kept, headers=(kept.headers[0], *kept.headers[2:])).encode(),
    )
    for item in wrong:
        with pytest.raises(DecodeError):
            SavedHeaders.decode(item)
    assert issubclass(DecodeError, ConsensusError)
