"""What a chain under protocol version 2 commits to of its records, as a node keeps it."""

from collections.abc import Sequence

import pytest

from facechain.consensus import pixel_hash_index as rules
from facechain.consensus.audit.absence_file import AbsenceFile
from facechain.consensus.audit.judgement import Result, TrustAnchors
from facechain.consensus.audit.verify_absence import judge_absence
from facechain.consensus.base.kv import Bucket
from facechain.consensus.block import Block
from facechain.consensus.payloads import ProtocolUpgrade
from facechain.consensus.state import record_index
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index import chain_index
from facechain.node.proofs.absence import AbsenceProver, AbsenceUnprovable
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.store.memory import MemoryStore
from facechain.node.store.record_runs.absence_proof_trees import RunTrees
from support.chain import ADMIN, SUBMITTER, ChainBuilder, make_batch, make_genesis, make_records, seed
from support.links import vouch
from support.registry import follow
from support.whole_steps import accept_block

COUNTS = (1, 20, 3, 1, 1, 40, 2, 1, 1, 1, 5)


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let runs merge after three blocks, as long as they have at most 60 records together."""
    monkeypatch.setattr(rules, "MERGE_FAN_IN", 3)
    monkeypatch.setattr(rules, "MAX_RUN_ROWS", 60)


def start(version: int = 2) -> tuple[ChainBuilder, ActiveChain]:
    builder = ChainBuilder(make_genesis(version=version))
    return builder, ActiveChain.open(MemoryStore.open(), builder.genesis)


def mine_batch(
    builder: ChainBuilder, chain: ActiveChain, count: int, name: str, parent: Block | None = None
) -> Block:
    """Add a block with so many records, which the node takes: its state root is that of the builder."""
    payload, header = make_batch(count, name=name)
    sequence = builder.view(parent).next_sequence(SUBMITTER.public)
    block = builder.mine(
        [builder.statement(SUBMITTER, payload, batch=header, sequence=sequence)], parent=parent
    )
    update = accept_block(chain, block, now_ms=block.header.time_ms)
    assert not update.refused
    return block


def extend(
    builder: ChainBuilder, chain: ActiveChain, counts: Sequence[int], *, name: str = "a"
) -> list[Block]:
    made = [mine_batch(builder, chain, count, f"{name} {number}") for number, count in enumerate(counts)]
    assert chain.tree.tip.hash == builder.tip.hash
    return made


def stored(chain: ActiveChain) -> dict[str, list[tuple[bytes, bytes]]]:
    with chain.store.read() as reader:
        return {bucket.value: list(reader.scan(bucket.value)) for bucket in Bucket}


def prove(chain: ActiveChain, pixel_hash: bytes, trees: RunTrees | None = None) -> AbsenceFile:
    with chain.snapshot() as reader:
        data = AbsenceProver(LinkProver()).prove(reader, trees or chain.trees, pixel_hash)
    file = AbsenceFile.decode(data)
    assert file.encode() == data
    return file


def verdict(chain: ActiveChain, file: AbsenceFile) -> Result:
    own = TrustAnchors(network_id=chain.network_id, block=file.anchor.hash)
    return judge_absence(file, own, pixel_hash=file.pixel_hash).result


def test_a_node_merges_as_the_rules_say_and_goes_on_after_a_restart() -> None:
    builder, chain = start()
    extend(builder, chain, COUNTS)
    again = ActiveChain.open(chain.store, builder.genesis)
    extend(builder, again, (2, 1, 1), name="b")
    with again.store.read() as reader:
        runs = record_index(reader).runs()
    assert sum(rooted.run.rows for rooted in runs) == sum(COUNTS) + 4
    assert len(runs) < len(COUNTS)


@pytest.mark.slow
def test_a_reorganisation_leaves_what_the_straight_way_leaves() -> None:
    builder, chain = start()
    blocks = extend(builder, chain, COUNTS)
    before = stored(chain)
    branch = blocks[4:5]
    for number in range(len(COUNTS)):
        branch.append(mine_batch(builder, chain, number + 1, f"other {number}", branch[-1]))
    assert chain.tree.tip.hash == branch[-1].hash
    _, straight = start()
    for block in (*blocks[:5], *branch[1:]):
        follow(straight, block)
    assert stored(chain) == stored(straight) != before


@pytest.mark.slow
def test_what_is_not_registered_is_proven_absent_and_what_is_has_no_proof() -> None:
    builder, chain = start()
    extend(builder, chain, COUNTS)
    for number in range(12):
        assert verdict(chain, prove(chain, seed(f"nothing {number}"))) is Result.NOT_FOUND
    registered = make_records(COUNTS[5], name="a 5")
    for pixel_hash in registered.pixel_hashes():
        with pytest.raises(AbsenceUnprovable, match="is registered"):
            prove(chain, pixel_hash)


def test_look_ups_pass_over_runs_without_the_hash(monkeypatch: pytest.MonkeyPatch) -> None:
    builder, chain = start()
    extend(builder, chain, COUNTS)
    visited, find = [], chain_index.find
    monkeypatch.setattr(
        chain_index,
        "find",
        lambda *given, runs, limit: visited.append(len(runs)) or find(*given, runs=runs, limit=limit),
    )
    for _ in COUNTS:
        with chain.snapshot() as reader:
            assert not reader.claims_of_pixels(seed("nothing"), limit=1)
    assert visited[0] > 1
    assert visited[-1] == 0


def test_the_newest_link_is_proven_when_its_runs_were_merged_since() -> None:
    builder, chain = start()
    blocks = extend(builder, chain, COUNTS[:5])
    follow(chain, builder.mine(vouch(builder, blocks[-1], (ADMIN,))))
    extend(builder, chain, COUNTS[5:], name="b")
    file = prove(chain, seed("nothing"), RunTrees())
    assert file.anchor.hash == blocks[-1].hash
    assert judge_absence(file, TrustAnchors(network_id=chain.network_id)).result is Result.NOT_FOUND
    assert file.proof.records == sum(COUNTS[:5])
    later = next(make_records(1, name="b 0").pixel_hashes())
    assert prove(chain, later).anchor.hash == blocks[-1].hash


@pytest.mark.slow
def test_the_first_block_of_version_2_commits_to_all_records_before_it() -> None:
    builder, chain = start(version=1)
    blocks = extend(builder, chain, COUNTS)
    with pytest.raises(AbsenceUnprovable, match="protocol version 2"):
        prove(chain, seed("nothing"))
    with chain.store.read() as reader:
        assert not reader.count(Bucket.RECORD_INDEX)
    upgrade = ProtocolUpgrade(version=2, activation_height=len(blocks) + 2)
    follow(chain, builder.mine([builder.statement(ADMIN, upgrade)]))
    follow(chain, builder.mine())
    file = prove(chain, seed("nothing"))
    assert file.proof.records == sum(COUNTS)
    assert verdict(chain, file) is Result.NOT_FOUND
    extend(builder, chain, COUNTS, name="b")
    assert prove(chain, seed("nothing")).proof.records == 2 * sum(COUNTS)
