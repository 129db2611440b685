"""Writes the rounds of a producer straight into a store, at a few milliseconds each.

A round is one block with a generation stage, a clustering stage, a batch, and an administrator's vote for the block
before. The blocks are valid, but nothing verifies their signatures while they are written.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from facechain.consensus import validation
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block, Body, Header, seal_header
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import AnyPayload, Checkpoint, Stage
from facechain.consensus.state import StateView
from facechain.consensus.state_transition import CheckedStatement, Transition
from facechain.consensus.statement import BatchHeader, sign_statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.block_store import write_connected, write_header_and_body
from facechain.node.index.chain_index import ChainReader
from facechain.node.store.interface import Store, Writer
from facechain.node.store.meta_keys import CHECKPOINT_KEY
from facechain.node.store.record_runs.absence_proof_trees import RunTrees, StoredRuns
from facechain.node.store.schema import Table, height_key
from support.chain import ADMIN, KIND_OF, PRODUCER, SUBMITTER, make_batch, make_stage, seed, solve

ROUNDS_PER_TRANSACTION: Final = 250


@dataclass(frozen=True, kw_only=True)
class RoundTemplate:
    """The stages that the rounds copy. Their inputs, and the hashes that differ in each round, are replaced."""

    dataset: Stage
    training: Stage
    generation: Stage
    clustering: Stage
    images: int = 2
    side: int = 32


PLAIN: Final = RoundTemplate(
    dataset=make_stage(StageType.DATASET, name="blobs"),
    training=make_stage(StageType.TRAINING, name="house model"),
    generation=make_stage(StageType.GENERATION),
    clustering=make_stage(StageType.CLUSTERING, title="Test people"),
)


def write_rounds(store: Store, genesis: Genesis, count: int, template: RoundTemplate = PLAIN) -> bytes:
    """Fill an empty store with a model in block 1 and `count` rounds after it. Return the model's id."""
    ActiveChain.open(store, genesis)
    trees = RunTrees()

    def begin(writer: Writer) -> bytes:
        block = _NextBlock(writer, genesis, trees)
        dataset = block.put(SUBMITTER, template.dataset)
        model = block.put(SUBMITTER, replace(template.training, inputs=(dataset,)))
        block.write()
        return model

    def go_on(numbers: Sequence[int], writer: Writer) -> None:
        for number in numbers:
            _write_round(_NextBlock(writer, genesis, trees), template, model, number)
        writer.put(Table.META, CHECKPOINT_KEY, height_key(numbers[-1] + 1))

    model = store.transact(begin)
    for first in range(0, count, ROUNDS_PER_TRANSACTION):
        store.transact(partial(go_on, range(count)[first : first + ROUNDS_PER_TRANSACTION]))
    return model


def round_name(number: int) -> str:
    """Return the name from which `make_batch` derives the hashes of a round."""
    return f"round {number}"


def _write_round(block: _NextBlock, template: RoundTemplate, model: bytes, number: int) -> None:
    name = round_name(number)
    payload, header = make_batch(
        template.images, name=name, model=model, width=template.side, height=template.side
    )
    details = dict(template.generation.details) | {"seed_commitment": header.seed_commitment.hex()}
    fields: dict[str, Any] = {"artifact": header.manifest_hash, "details": tuple(sorted(details.items()))}
    generation = block.put(SUBMITTER, replace(template.generation, inputs=(model,), **fields))
    clustering = block.put(SUBMITTER, replace(template.clustering, inputs=(generation,), artifact=seed(name)))
    block.put(SUBMITTER, payload, replace(header, clustering=clustering))
    block.put(ADMIN, Checkpoint(height=block.parent.height, block_hash=block.parent.hash))
    block.write()


class _NextBlock:
    """Collects the statements of the block that follows the store's tip."""

    def __init__(self, writer: Writer, genesis: Genesis, trees: RunTrees) -> None:
        self._writer, self._genesis, chain = writer, genesis, ChainReader(writer)
        tip = chain.sealed_header(chain.tip_hash())
        assert tip is not None
        self.parent, self._time_ms = tip.header, tip.header.time_ms + genesis.params.spacing_ms
        self._checked: list[CheckedStatement] = []
        self._sequences: dict[bytes, int] = {}
        self._transition = Transition(
            writer,
            genesis.params,
            height=tip.height + 1,
            parent_hash=tip.hash,
            sealer=PRODUCER.public,
            records=StoredRuns(writer, trees),
        )

    def put(self, key: LedgerKey, payload: AnyPayload, batch: BatchHeader | None = None) -> bytes:
        sequence = self._sequences.get(key.public) or StateView(self._writer).next_sequence(key.public)
        self._sequences[key.public] = sequence + 1
        statement = sign_statement(
            key,
            self._genesis.network_id,
            payload=payload,
            kind=KIND_OF[type(payload)],
            sequence=sequence,
            claimed_time_ms=self._time_ms,
            batch=batch,
        )
        self._checked.append(CheckedStatement(statement, payload))
        self._transition.add(self._checked[-1])
        return statement.id

    def write(self) -> None:
        genesis, parent = self._genesis, self.parent
        delta, root = self._transition.finish()
        body = Body(tuple(item.statement for item in self._checked))
        bits = validation.next_bits(
            genesis.params,
            parent_height=parent.height,
            parent_time_ms=parent.time_ms,
            anchor_time_ms=genesis.time_ms + genesis.params.spacing_ms if parent.height else None,
        )
        header = Header(
            version=genesis.version,
            height=parent.height + 1,
            previous=parent.hash,
            body_root=body.root(),
            state_root=root,
            time_ms=self._time_ms,
            bits=bits,
            producer=PRODUCER.public,
            nonce=0,
        )
        block = Block(seal_header(PRODUCER, genesis.network_id, solve(header)), body)
        write_header_and_body(self._writer, block)
        write_connected(self._writer, block, delta, self._checked)
