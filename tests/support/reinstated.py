"""A chain on which an image, its batch and its stages are withdrawn and reinstated, with the node's proofs of it."""

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Judgement, TrustAnchors, judge
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Attestation, Checkpoint, ProtocolUpgrade
from facechain.consensus.reinstatement import Target
from facechain.node.index.chain_index import RecordPlace
from facechain.node.proofs.proof_file_builder import ProofFiles
from support.chain import ADMIN, make_genesis
from support.registry import make_png, register

DAY_MS = 86_400_000
ONE_BLOCK_A_DAY = {"spacing_ms": DAY_MS, "half_life_ms": 30 * DAY_MS, "heartbeat_ms": 0}
"""An upgrade's day of notice then passes with one block."""
FILES = [make_png(number) for number in range(5)]
RECORD = 2
TARGETS = ("image", "batch", "model", "data")


class History:
    """One batch in block 2, on a network whose only administrator is a quorum."""

    def __init__(self, version=3, files=FILES):
        self.genesis = make_genesis(version=version, time_ms=1_700_000_000_000, **ONE_BLOCK_A_DAY)
        self.registered = register(files, genesis=self.genesis, blocks_after=0)
        self.builder, batch, stages = self.registered.builder, self.registered.batch, self.registered.stages
        self.record = batch.decode_payload().records[RECORD]
        self.targets = {
            "image": Target(statement=batch.id, record=RECORD),
            "batch": Target(statement=batch.id),
            "model": Target(statement=stages[StageType.TRAINING].id),
            "data": Target(statement=stages[StageType.DATASET].id),
        }
        self._files = ProofFiles()

    def mine(self, key, *payloads):
        """Mine a block with a key's statements, and return them."""
        statements = [self.builder.statement(key, payload) for payload in payloads]
        self.registered.mine(statements)
        return statements

    def attest(self, key):
        self.mine(
            key,
            Attestation(
                batch=self.registered.batch.id, record=RECORD, pixel_hash=self.record.pixel_hash, note=""
            ),
        )

    def upgrade(self, version=3):
        if self.builder.tip.header.version < version:
            self.mine(ADMIN, ProtocolUpgrade(version=version, activation_height=self.builder.height + 2))

    def checkpoint(self):
        self.mine(ADMIN, Checkpoint(height=self.builder.height, block_hash=self.builder.tip.hash))

    def evidence(self, *, linked=False, record=RECORD, height=2) -> Evidence:
        with self.registered.chain.snapshot() as chain:
            return Evidence.decode(self._files.prove(chain, RecordPlace(height, 0, record), linked=linked))

    def judge(self, evidence=None) -> Judgement:
        """Judge a proof as an auditor who knows the network and its tip."""
        own = TrustAnchors(network_id=self.genesis.network_id, block=self.builder.tip.hash)
        return judge([evidence or self.evidence()], Subject(), own)
