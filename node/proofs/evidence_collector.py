"""Collects the contents of a proof file for one registered image, from one snapshot of the chain.

Besides the image's record and batch, the file contains the steps that produced the batch (such as training),
measurements of the model, and withdrawals. It also has attestations, which say that somebody generated the
same pixels again. Clients verify the file with `consensus.audit.evidence_verification`.
"""

from collections.abc import Iterator
from dataclasses import replace

from facechain.consensus.audit.checkpoint_chain import CheckpointLink
from facechain.consensus.audit.counting_statements import (
    attesting_keys,
    disputed_since,
    later_signers,
    lineage,
    role_entries_in,
    stage_ids,
)
from facechain.consensus.audit.proof_file_format import (
    MAX_LATER,
    MAX_STATEMENT_PAYLOAD_BYTES,
    MAX_STATEMENTS,
    BlockProof,
    CheckpointProof,
    Counts,
    Evidence,
    RecordProof,
    RelatedEntries,
    StatementProof,
)
from facechain.consensus.audit.proof_part_checks import read_checkpoint
from facechain.consensus.audit.state_proof import EntryProof
from facechain.consensus.base import merkle
from facechain.consensus.base.kv import Bucket, StateReader
from facechain.consensus.block import Body, Header, SealedHeader
from facechain.consensus.enums_and_permissions import PERMISSIONS, SEALING_ROLE, Kind, Role
from facechain.consensus.image_records import Record
from facechain.consensus.params import MEDIAN_TIME_SPAN
from facechain.consensus.payloads import ImageBatch, Retract, Stage
from facechain.consensus.state import (
    CHECKPOINT_KEY,
    StateView,
    attested_key,
    prove_entry,
    prove_history,
    role_key,
    sub_roots,
    withdrawn_key,
)
from facechain.consensus.statement import ABSENT, Statement
from facechain.consensus.upgrade import has_v2_rules, has_v3_rules
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD
from facechain.node.index.chain_index import ChainReader, Place, RecordPlace
from facechain.node.index.errors import RowDamaged
from facechain.node.store.meta_keys import GENESIS_KEY
from facechain.node.store.schema import Table

from .errors import EvidenceUnavailable
from .key_names import naming_statements
from .past_state import PastState, sealed_header
from .related_statements import PlacedStatement, RelatedStatements


def build_evidence(chain: ChainReader, place: RecordPlace) -> bytes:
    """Return the encoded proof file that shows that the image at `place` is registered as of the current tip.

    Raises:
        EvidenceUnavailable: no record is there, or its block's body was pruned.
    """
    return collect_evidence(chain, place).encode()


def collect_evidence(chain: ChainReader, place: RecordPlace) -> Evidence:
    """Collect the proof that the image at `place` is registered as of the tip. Raises EvidenceUnavailable."""
    tip = sealed_header(chain, chain.tip_hash())
    return _EvidenceCollector(chain, chain.reader, tip).collect(place)


def collect_linked_evidence(
    chain: ChainReader, place: RecordPlace, state: PastState, links: tuple[CheckpointLink, ...]
) -> Evidence:
    """Collect the proof that the image at `place` is registered as of a checkpoint, the last one in `links`.

    `links` is a series of checkpoints that starts from the genesis. `state` must be the ledger state after
    the last checkpoint's block.

    If the image's status has changed since then in a way that such a proof cannot show, the proof is made as
    of the tip instead. It then needs headers to verify, but never contradicts an audit.

    Raises:
        EvidenceUnavailable: no record is there, or its block's body was pruned.
    """
    collector = _EvidenceCollector(chain, state, state.block)
    included = replace(collector.collect(place), links=links)
    later = collector.later(included)
    if later is None or _is_outdated(included, StateView(chain.reader)):
        return collect_evidence(chain, place)
    return replace(included, later=later)


def _is_outdated(evidence: Evidence, tip: StateView) -> bool:
    """Return whether a reinstatement or a change of the author's dispute is newer than the proof's last block."""
    batch, height = evidence.batch.statement, evidence.blocks[0].sealed.height
    before = disputed_since(role_entries_in(evidence.author_roles), height)
    now = disputed_since((tip.role(role, batch.author) for role in PERMISSIONS[batch.kind]), height)
    reinstated = max(
        tip.reinstated_height(batch.id, evidence.record.index),
        *(tip.reinstated_height(reference) for reference in (batch.id, *stage_ids(evidence))),
    )
    return (before is None) != (now is None) or reinstated > evidence.anchor.height


def prove_counts(state: StateReader, batch: bytes, index: int, pixel_hash: bytes) -> Counts:
    """Return Merkle proofs of whether image number `index` in `batch` was withdrawn, and whether it was attested.

    An attestation says that somebody generated the same pixels again. From protocol version 2 on, the ledger
    state keeps track of withdrawals and attestations.
    """
    return Counts(
        withdrawn=prove_value(state, Bucket.STAGES, withdrawn_key(batch, index)),
        attested=prove_value(state, Bucket.STAGES, attested_key(batch, index, pixel_hash)),
    )


def prove_value(state: StateReader, bucket: Bucket, key: bytes) -> EntryProof:
    """Return the value under `key` in a table of the state, or None, with its Merkle proof."""
    return EntryProof(value=state.get(bucket, key), proof=prove_entry(state, bucket, key))


class _EvidenceCollector:
    """Assembles the contents of the proof file for one registered image, caching the block bodies that it reads."""

    def __init__(self, chain: ChainReader, state: StateReader, anchor: SealedHeader) -> None:
        """Prepare to collect a proof as of the block `anchor`. `state` is the ledger state after that block."""
        self.chain = chain
        self.state = state
        self.mentions = RelatedStatements(chain)
        self.anchor = anchor
        self.bodies: dict[int, Body] = {}
        self.blocks: dict[int, BlockProof] = {}
        """The blocks that the proof file refers to, by height, each with a Merkle proof that it is on the chain.

        They are in the order in which they appear in the file.
        """
        self.after: list[Statement] = []
        """The withdrawals that affect this image, but were mined after the block as of which the proof is made."""

    def collect(self, place: RecordPlace) -> Evidence:
        batch = self._statement(place.place)
        payload = batch.decode_payload()
        if not isinstance(payload, ImageBatch) or place.record >= len(payload.records):
            raise EvidenceUnavailable(f"a record that it needs from block {place.height}")
        proof = self._proof(place.place, Statement(batch.header_bytes, batch.signature, b""))
        sealed = self.blocks[place.height].sealed
        record = payload.records[place.record]
        statements = tuple(self._proof(at, item) for at, item in self._related(batch, record, place.record))
        genesis = self.chain.reader.get(Table.META, GENESIS_KEY)
        if genesis is None:
            raise EvidenceUnavailable("the genesis")
        tree = self.chain.cached(("records", batch.id), payload.records.tree, lambda item: item.byte_count)
        evidence = Evidence(
            genesis=genesis,
            anchor=self.anchor,
            sub_roots=sub_roots(self.state),
            genesis_path=prove_history(self.state, 0),
            anchor_role=self._role(self.anchor.header.producer),
            blocks=tuple(self.blocks.values()),
            ancestors=self._ancestors(sealed.header),
            sealer_role=self._role(sealed.header.producer),
            author_roles=tuple(
                self._entry(Bucket.ROLES, role_key(role, batch.author))
                for role in sorted(PERMISSIONS[Kind.IMAGE_BATCH])
            ),
            batch=proof,
            batch_entry=self._entry(Bucket.STAGES, batch.id),
            record=RecordProof(
                record=payload.records.raw(place.record),
                index=place.record,
                path=tree.prove(place.record),
            ),
            statements=statements,
            checkpoint=self._checkpoint(),
            counts=prove_counts(self.state, batch.id, place.record, record.pixel_hash)
            if has_v2_rules(self.anchor.header.version)
            else None,
        )
        if not has_v3_rules(self.anchor.header.version):
            return evidence
        entries = RelatedEntries(
            stages=tuple(self._entry(Bucket.STAGES, reference) for reference in stage_ids(evidence)),
            attesters=tuple(
                tuple(self._entry(Bucket.ROLES, role_key(role, key)) for role in Role)
                for key in attesting_keys(evidence)
            ),
        )
        return replace(evidence, entries=entries)

    def _body(self, height: int) -> Body:
        if height not in self.bodies:
            block_hash = self.chain.block_hash(height)
            body = None if block_hash is None else self.chain.body(block_hash)
            if body is None:
                if height <= self.anchor.height:
                    self.chain.statements_at(height)  # raises if the body was lost, not pruned
                raise EvidenceUnavailable(f"the body of block {height}")
            self.bodies[height] = body
        return self.bodies[height]

    def _statement(self, place: Place) -> Statement:
        statements = self._body(place.height).statements
        if place.index >= len(statements):
            raise EvidenceUnavailable(f"statement {place.index} of block {place.height}")
        return statements[place.index]

    def _proof(self, place: Place, statement: Statement) -> StatementProof:
        body = self._body(place.height)

        def read() -> tuple[merkle.Tree, bytes, int]:
            leaves = [merkle.leaf_hash(leaf) for leaf in body.leaves()]
            return merkle.Tree(leaves), merkle.root(leaves), body.byte_count()

        key = "statements", self.chain.block_hash(place.height)
        tree, root, byte_count = self.chain.cached(key, read, lambda item: item[0].byte_count)
        return StatementProof(
            block=self._block(place.height),
            statement=statement,
            index=place.index,
            count=tree.size,
            byte_count=byte_count,
            tree_root=root,
            path=tree.prove(place.index),
        )

    def _block(self, height: int) -> int:
        """Add the proof that a block is on the chain to the proof file, if it is new. Return its index in that file."""
        if height not in self.blocks:
            sealed = sealed_header(self.chain, self.chain.block_hash(height))
            is_anchor = height == self.anchor.height
            path = () if is_anchor else prove_history(self.state, height)
            self.blocks[height] = BlockProof(sealed=sealed, path=path)
        return list(self.blocks).index(height)

    def _ancestors(self, header: Header) -> tuple[Header, ...]:
        found: list[Header] = []
        while header.height > 0 and len(found) < MEDIAN_TIME_SPAN:
            header = sealed_header(self.chain, header.previous).header
            found.append(header)
        return tuple(reversed(found))

    def _entry(self, bucket: Bucket, key: bytes) -> EntryProof:
        return prove_value(self.state, bucket, key)

    def _role(self, key: bytes) -> EntryProof:
        return self._entry(Bucket.ROLES, role_key(SEALING_ROLE, key))

    def _checkpoint(self) -> CheckpointProof:
        entry = self._entry(Bucket.PARAMETERS, CHECKPOINT_KEY)
        if entry.value is None:
            return CheckpointProof(entry=entry, path=())
        height, _ = read_checkpoint(entry.value)
        return CheckpointProof(entry=entry, path=prove_history(self.state, height))

    def _related(self, batch: Statement, record: Record, index: int) -> list[PlacedStatement]:
        """Return the statements about an image's origin and status to put into its proof file.

        The most important come first, and those that exceed the file's limits are left out.
        """
        included: dict[bytes, PlacedStatement] = {}
        for found in self._groups(batch, record, index):
            group = tuple(item for item in found if item[0].height <= self.anchor.height)
            if not group and any(item[1].kind is not Kind.RETRACT for item in found):
                continue
            self.after += [item[1] for item in found if item not in group]
            new = {item[1].id: item for item in group if item[1].id not in included}
            fits = all(len(item[1].payload) <= MAX_STATEMENT_PAYLOAD_BYTES for item in new.values())
            if fits and len(included) + len(new) <= MAX_STATEMENTS:
                included |= new
        return list(included.values())

    def later(self, included: Evidence) -> tuple[Statement, ...] | None:
        """Return the withdrawals that affect a proof but are newer than the checkpoint on which it is based.

        Return None if one of them is by a key whose authority the proof cannot show, such as an administrator
        who was appointed after that checkpoint.
        """
        authors = {
            proof.statement.id: proof.statement.author for proof in (included.batch, *included.statements)
        }
        found, administrators = [], included.links[-1].administrators_after
        for statement in self.after:
            payload = statement.decode_payload()
            if isinstance(payload, Retract) and payload.target in authors:
                if statement.author not in later_signers(included, authors[payload.target], administrators):
                    return None
                found.append(statement)
        return tuple(dict.fromkeys(found))[:MAX_LATER]

    def _groups(self, batch: Statement, record: Record, index: int) -> Iterator[tuple[PlacedStatement, ...]]:
        """Yield the statements about an image's origin and status, most important first.

        They come in groups that a proof file must include whole or not at all, such as a training step and
        its withdrawals. The steps that the batch cites and the batch's own withdrawals come first, and always
        fit within a proof file's size limits. Third parties' statements come last.
        """
        header = batch.header.batch
        named = () if header is None else (header.model, header.clustering, header.filter)
        stages = list(self._find(reference for reference in named if reference != ABSENT))
        if has_v3_rules(self.anchor.header.version):
            yield from self._required(batch, index)
        yield from map(self._with_retractions, stages)
        for scope in (index, None):
            yield self.mentions.retractions(batch.id, scope)
        yield from ((item,) for item in self.mentions.erasures(batch.id, index))
        yield self._naming(batch.author)
        yield self.mentions.erasures(batch.id, ATTACHMENTS_RECORD)[:1]
        inputs = self._inputs(statement for _, statement in stages)
        yield from map(self._with_retractions, inputs)
        model = next((stage for _, stage in stages if header is not None and stage.id == header.model), None)
        own, others = ((), ()) if model is None else self.mentions.measurements(model.id, model.author)
        yield from map(self._with_retractions, own)
        for attestation in self.mentions.attestations(batch, index, record.pixel_hash):
            yield (attestation,)
        yield from map(self._with_retractions, others)

    def _required(self, batch: Statement, index: int) -> Iterator[tuple[PlacedStatement, ...]]:
        """Yield what a proof must show since protocol version 3, with only the first withdrawal of each stage."""
        for mention in self._find(item for item in lineage(batch, self._stage) if self._stage(item)):
            yield self._with_retractions(mention)[:2]
        for scope in (index, None):
            yield self.mentions.retractions(batch.id, scope)

    def _stage(self, reference: bytes) -> Statement | None:
        ((_, statement),) = self._find(iter([reference]))
        return statement if statement.kind is Kind.STAGE else None

    def _naming(self, author: bytes) -> tuple[PlacedStatement, ...]:
        """Return the statements that gave the key `author` its display name.

        If they were pruned, the result is empty, because a proof is valid without the name.
        """
        found = naming_statements(self.chain, StateView(self.chain.reader), author)
        try:
            for place, _ in found:
                self._body(place.height)
        except EvidenceUnavailable:
            return ()
        return found

    def _with_retractions(self, mention: PlacedStatement) -> tuple[PlacedStatement, ...]:
        return (mention, *self.mentions.retractions(mention[1].id))

    def _find(self, ids: Iterator[bytes]) -> Iterator[PlacedStatement]:
        for wanted in ids:
            place = self.chain.place_of(wanted)
            if place is None:
                raise RowDamaged(f"index entry of statement {wanted.hex()}")
            yield place, self._statement(place)

    def _inputs(self, statements: Iterator[Statement]) -> Iterator[PlacedStatement]:
        """Yield all earlier steps of production (stages) that `statements` build on, nearest first."""
        waiting = list(statements)
        seen = {statement.id for statement in waiting}
        while waiting and len(seen) <= MAX_STATEMENTS:
            payload = waiting.pop(0).decode_payload()
            if not isinstance(payload, Stage):
                continue
            for place, statement in self._find(item for item in payload.inputs if item not in seen):
                seen.add(statement.id)
                waiting.append(statement)
                yield place, statement
