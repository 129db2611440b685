"""With the default limits, what a node remembers of statements, bans and addresses stays bounded."""

from dataclasses import replace

import pytest

from facechain.node.chain.relayed_statements import Orphans
from facechain.node.peers.rules.address_relay import AddressAllowance, relay_targets
from facechain.node.peers.rules.bans import BanList
from facechain.node.sync.equivocation import Equivocations
from support.chain import SUBMITTER, ChainBuilder, make_genesis, make_stage, seed
from support.peer_books import DAY_MS, NOW_MS, SECRET, heard, make_book, public_host, tell


@pytest.fixture(scope="module")
def rivals():
    """Two statements with the same author and sequence number."""
    builder = ChainBuilder(make_genesis())
    return [builder.statement(SUBMITTER, make_stage(name=name), sequence=0) for name in ("one", "two")]


def changed(statement, **fields):
    """Return a copy with other header fields. It is not signed again, because only callers check signatures."""
    return replace(statement, header_bytes=replace(statement.header, **fields).encode())


def watch_of(statements):
    watch = Equivocations()
    for statement in statements:
        watch.on_statement(statement, height=1, now_ms=NOW_MS)
    return watch


@pytest.mark.parametrize("size, kept", [(1, 5_000), (1_000_000, 33)], ids=["orphan-count", "orphan-bytes"])
def test_orphans_are_bounded(rivals, size, kept):
    orphans, statement = Orphans(), replace(rivals[0], payload=bytes(size))
    for sequence in range(kept + 1):
        orphans.keep(changed(statement, sequence=sequence + 1))
    assert len(orphans) == kept


def test_32_equivocations_of_a_key_are_kept(rivals):
    watch = watch_of(changed(item, sequence=number) for number in range(33) for item in rivals)
    assert len(watch.of(SUBMITTER.public)) == 32


def test_equivocations_of_128_keys_are_kept(rivals):
    watch = watch_of(changed(item, author=seed(str(number))) for number in range(129) for item in rivals)
    assert len(watch) == 128


def test_16384_statements_are_kept_for_comparison(rivals):
    statements = [changed(rivals[0], sequence=number) for number in range(16_385)]
    watch = watch_of(statements)
    assert [watch.knows(item) for item in statements[:2]] == [False, True]


def test_4096_bans_are_kept():
    bans = BanList()
    for number in range(4_097):
        bans.on_offence(seed(str(number)), public_host(1), "bad-seal", "", NOW_MS)
    assert len(bans) == 4_096


def test_one_unrequested_address_is_taken_every_ten_seconds():
    allowance, flood = AddressAllowance(0.0), heard(*map(public_host, range(10)))
    assert [len(allowance.take(flood, now)) for now in (0.0, 5.0, 11.0)] == [1, 0, 1]


def test_one_source_fills_at_most_16_buckets_and_leaves_space_for_another():
    book = make_book()
    tell(book, map(public_host, range(1_000)), "99.1.0.1")
    assert 0 < len(book) <= 16 * 32
    assert tell(book, map(public_host, range(1_000, 1_020)), "99.2.0.1") > 10


def test_new_address_is_relayed_to_two_peers():
    assert len(relay_targets(*heard(public_host(1)), range(20), SECRET, NOW_MS)) == 2


@pytest.mark.parametrize("days, taken", [(29, 1), (31, 0)])
def test_address_unseen_for_thirty_days_is_ignored(days, taken):
    addresses = heard(public_host(1), seen_ms=NOW_MS - days * DAY_MS)
    assert len(make_book().add_heard(addresses, source_host="99.1.0.1", now_ms=NOW_MS)) == taken
