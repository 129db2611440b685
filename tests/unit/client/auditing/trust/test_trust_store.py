"""What an auditor keeps of a network, and how it is brought up to a node's chain."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from facechain.client.auditing.image.registration_evidence import PrefetchedVerifier
from facechain.client.auditing.trust import trust_store
from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.client.base.errors import UsageError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.judgement import Result, TrustAnchors
from facechain.consensus.payloads import Checkpoint
from support.api_thread import ApiThread
from support.chain import ADMIN, SUBMITTER, make_genesis
from support.pictures import make_picture, picture_batch
from support.submitting import PAST_MS

PICTURE = make_picture(1)


@pytest.fixture
def node() -> Iterator[ApiThread]:
    """A node with one registered picture."""
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS)) as thread:
        payload, header = picture_batch([PICTURE])
        thread._call(thread.node.put(SUBMITTER, payload, header))
        thread.seal()
        yield thread


class Counting(NodeApi):
    """Remembers which headers it asked for."""

    asked: list[tuple[int, int]]

    async def header_proofs(self, first: int, limit: int) -> bytes:
        self.asked.append((first, limit))
        return await super().header_proofs(first, limit)


def follow(node: ApiThread, store: TrustStore) -> tuple[TrustAnchors, list[tuple[int, int]]]:
    """Bring what is kept up to the node's chain; return it, and the pages of headers that were asked for."""

    async def run() -> tuple[TrustAnchors, list[tuple[int, int]]]:
        async with Counting(node.url, token=node.token) as client:
            client.asked = []
            return await store.follow(client, node.genesis), client.asked

    return asyncio.run(run())


def vouch(node: ApiThread, height: int) -> None:
    node._call(node.node.put(ADMIN, Checkpoint(height=height, block_hash=node.block_hash(height))))
    node.seal()


def test_headers_are_followed_from_the_genesis_and_then_from_what_is_kept(
    node: ApiThread, tmp_path: Path
) -> None:
    node.seal(30)
    store = TrustStore(tmp_path / "audits", node.genesis.network_id)
    assert store.own(node.genesis).headers is None
    own, asked = follow(node, store)
    assert own.headers is not None
    assert (own.headers.base.height, own.headers.tip.hash, own.seen) == (0, node.block_hash(31), None)
    assert asked[0][0] == 1
    node.seal(3)
    again, asked = follow(node, TrustStore(tmp_path / "audits", node.genesis.network_id))
    assert again.headers is not None
    assert again.headers.tip.hash == node.block_hash(34)
    assert asked[0][0] == 24
    kept = store.own(node.genesis).headers
    assert kept is not None
    assert kept.tip.hash == node.block_hash(34)
    assert store.own().headers is None
    assert store.own(make_genesis(name="another")).headers is None


@pytest.mark.parametrize("height", [1, 2, 7, 20])
def test_the_newest_link_is_the_start_where_there_is_one(
    node: ApiThread, tmp_path: Path, height: int
) -> None:
    node.seal(height)
    vouch(node, height)
    node.seal(2)
    store = TrustStore(tmp_path / "audits", node.genesis.network_id)
    own, _ = follow(node, store)
    assert own.headers is not None
    assert own.seen is not None
    assert (own.headers.base.height, own.seen.height) == (height, height)
    assert own.headers.tip.hash == node.node.chain.tree.tip.hash
    assert store.own().seen == own.seen


def test_an_image_that_is_not_final_is_reached_from_the_checkpoint_below_it(tmp_path, monkeypatch):
    monkeypatch.setattr(trust_store, "HEADERS_FOLLOWED_MAX", 10)
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS)) as node:
        node.seal(20)
        vouch(node, 20)
        node._call(node.node.put(SUBMITTER, *picture_batch([PICTURE])))
        node.seal()
        own, _ = follow(node, TrustStore(tmp_path, node.genesis.network_id))
        assert own.headers.tip.hash == node.block_hash(22)


def test_a_node_on_another_chain_moves_nothing(node: ApiThread, tmp_path: Path) -> None:
    node.seal(12)
    store = TrustStore(tmp_path / "audits", node.genesis.network_id)
    before, _ = follow(node, store)
    with ApiThread(node.genesis) as other:
        payload, header = picture_batch([PICTURE, make_picture(2)])
        other._call(other.node.put(SUBMITTER, payload, header))
        other.seal(5)
        after, _ = follow(other, store)
    assert before.headers is not None
    assert after.headers is not None
    assert after.headers.tip.hash == before.headers.tip.hash


def test_damaged_headers_are_fetched_again_and_a_damaged_link_is_said(
    node: ApiThread, tmp_path: Path
) -> None:
    vouch(node, 1)
    store = TrustStore(tmp_path / "audits", node.genesis.network_id)
    whole, _ = follow(node, store)
    headers, link = sorted((tmp_path / "audits").iterdir())
    headers.write_bytes(headers.read_bytes()[:-5])
    again, _ = follow(node, store)
    assert whole.headers is not None
    assert again.headers is not None
    assert again.headers.tip.hash == whole.headers.tip.hash
    link.write_bytes(b"something else")
    with pytest.raises(UsageError, match="remove it to start again from the genesis"):
        store.own()


def evidence(node: ApiThread, *, linked: bool = False) -> tuple[bytes]:
    async def run() -> bytes:
        async with NodeApi(node.url, token=node.token) as client:
            ask = client.linked_evidence if linked else client.evidence
            return await ask(PICTURE.pixel_hash, 0)

    return (asyncio.run(run()),)


def test_evidence_is_judged_without_the_node_only_if_what_is_kept_suffices(node, tmp_path):
    node.seal(5)
    store = TrustStore(tmp_path / "audits", node.genesis.network_id)

    def judged(proofs):
        return PrefetchedVerifier(node.genesis.network_id, store).judge(PICTURE.pixel_hash, None, proofs)

    assert judged(evidence(node)) is None, "there are no headers yet"
    follow(node, store)
    found = judged(evidence(node))
    assert found is not None
    assert found.judgement.result is Result.VERIFIED
    node.seal()
    assert judged(evidence(node)) is None, "the tip is another one"
    vouch(node, 3)
    follow(node, store)
    assert judged(evidence(node)) is not None
    assert store.own().seen.height == 3
    vouch(node, 5)
    assert judged(evidence(node, linked=True)) is None, "it has a link that is to be kept"
    with ApiThread(node.genesis) as other:
        payload, header = picture_batch([PICTURE, make_picture(2)])
        other._call(other.node.put(SUBMITTER, payload, header))
        other.seal(3)
        assert judged(evidence(other)) is None, "the node may have gone over to another branch"
    assert judged((b"no evidence",)) is None
    assert judged(()) is None


def test_evidence_without_headers_of_ones_own_is_held_against_links_by_the_node(node):
    found = PrefetchedVerifier(node.genesis.network_id, None).judge(PICTURE.pixel_hash, None, evidence(node))
    assert found is None
