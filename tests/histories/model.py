"""What the manual says that a chain means, from its decoded statements. No rule of the product is called.

The model is recomputed from the first block, so it knows no cache, index or reorganisation.
"""

from collections import defaultdict
from dataclasses import dataclass
from itertools import takewhile

from facechain.consensus.enums_and_permissions import Role, RoleAction
from facechain.consensus.payloads import (
    Cancel,
    Checkpoint,
    ImageBatch,
    KeyRotate,
    Retract,
    RoleApproval,
    RoleProposal,
)
from facechain.consensus.reinstatement import split_targets
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD


@dataclass(frozen=True)
class Claim:
    """One registration of one image."""

    order: int
    height: int
    batch: bytes
    record: int
    model: bytes
    author: bytes
    pixels: bytes
    file: bytes
    group: bytes

    @property
    def targets(self):
        return {(self.batch, self.record), (self.batch, None), (self.model, None)}


class Chain:
    def __init__(self, genesis, blocks):
        self.blocks, self.height, self.quorum = blocks, len(blocks), genesis.params.quorum
        self.hashes = {block.hash for block in blocks}
        self.roles = {(Role.ADMIN, key) for key in genesis.administrators}
        self.roles |= {(grant.role, grant.subject) for grant in genesis.grants}
        self.claims, self.statements, self.batches = [], {}, defaultdict(list)
        self.dropped = set()
        """The registrations that an erasure names. Their sets lose them, even if the file is another key's."""
        self.sets = {}
        """For each part, the registrations of all parts of its set."""
        self._groups, self._part_index, self._withdrawn_at, self.without_attachments = {}, {}, {}, set()
        self.withdrawn, self.reinstated, self.erased = set(), {}, set()
        self.withdrawn_beside_proposal = set()
        """The targets that were withdrawn in the very block that proposes to reinstate them."""
        self.suspect_since, self.successor, self.final_height = {}, {}, 0
        self.proposals, self._signers = {}, defaultdict(set)
        for block in blocks:
            for statement in block.body.statements:
                self._apply(statement, block.header.height)
            self._note_void_targets(block)

    def _note_void_targets(self, block):
        for statement in block.body.statements:
            if packed := getattr(self.proposals.get(statement.id), "targets", None):
                for target in ((item.statement, item.record) for item in split_targets(packed)):
                    if self._withdrawn_at.get(target) == block.header.height:
                        self.withdrawn_beside_proposal.add(target)

    def _apply(self, statement, height):
        author = statement.header.author
        self.statements[statement.id] = height
        match payload := statement.decode_payload():
            case ImageBatch():
                for number, record in enumerate(payload.records):
                    place = len(self.claims), height, statement.id, number, statement.header.batch.model
                    self.claims.append(
                        Claim(
                            *place, author, record.pixel_hash, record.file_hash, statement.header.batch.group
                        )
                    )
                    self.batches[statement.id].append(self.claims[-1])
                self._join(statement)
            case Retract():
                self.withdrawn.add((payload.target, payload.record))
                self._withdrawn_at[payload.target, payload.record] = height
            case Cancel() if erasure := Erasure.read(payload):
                self._erase(erasure, author)
            case KeyRotate():
                self.successor[author] = payload.new_key
                self.roles = {(role, payload.new_key if key == author else key) for role, key in self.roles}
            case Checkpoint() if self._completes_quorum(payload.block_hash, author):
                self.final_height = max(self.final_height, payload.height)
            case RoleProposal() | RoleApproval():
                proposal = getattr(payload, "proposal", statement.id)
                self.proposals.setdefault(proposal, payload)
                if self._completes_quorum(proposal, author):
                    self._decide(self.proposals[proposal], self.statements[proposal], height)

    def _join(self, part):
        """Add a part to its set. After a restore, the parts can come back in any order."""
        header = part.header.batch
        claims = self.sets[part.id] = self._groups.setdefault((header.group, header.clustering), [])
        self._part_index[part.id] = header.part_index
        claims += self.batches[part.id]
        claims.sort(key=lambda claim: self._part_index[claim.batch])

    def _erase(self, erasure, signer):
        for claim in self.batches.get(erasure.batch, ()):
            is_allowed = signer == claim.author or signer in self.administrators
            if is_allowed and erasure.record == ATTACHMENTS_RECORD:
                self.without_attachments.add(erasure.batch)
            if is_allowed and erasure.record in {None, claim.record}:
                self.dropped.add(claim)
                if claim.author == self.first(claim.file).author:
                    self.erased.add(claim.file)

    def _completes_quorum(self, subject, signer):
        self._signers[subject].add(signer)
        return len(self._signers[subject] & self.administrators) == self.quorum

    def _decide(self, proposal, proposed_height, height):
        if proposal.targets is not None:
            for target in split_targets(proposal.targets):
                if self._withdrawn_at.get((target.statement, target.record), height) >= proposed_height:
                    continue  # a proposal undoes only the withdrawals of earlier blocks
                self.withdrawn.discard((target.statement, target.record))
                self.reinstated[target.statement, target.record] = height
        elif proposal.action is RoleAction.GRANT:
            self.roles.add((proposal.role, proposal.subject))
        else:
            self.roles.discard((proposal.role, proposal.subject))
            if proposal.suspect_since is not None:
                self.suspect_since[proposal.subject] = proposal.suspect_since

    @property
    def administrators(self):
        return {key for role, key in self.roles if role is Role.ADMIN}

    @property
    def final(self):
        """The hash of the newest final block, or None."""
        return self.blocks[self.final_height - 1].hash if self.final_height else None

    def extends(self, other):
        return other.hashes <= self.hashes

    def first(self, file):
        return next((claim for claim in self.claims if claim.file == file), None)

    def parts_with(self, file):
        return {claim.batch for claim in self.claims if claim.file == file}

    def of_pixels(self, pixels):
        return [claim for claim in self.claims if claim.pixels == pixels]

    def is_disputed(self, claim):
        return claim.height >= self.suspect_since.get(claim.author, self.height + 1)

    def is_withdrawn(self, claim):
        return bool(claim.targets & self.withdrawn)

    def is_batch_valid(self, batch):
        claim = self.batches[batch][0]
        return not self.is_disputed(claim) and not {(batch, None), (claim.model, None)} & self.withdrawn

    def reinstated_height(self, pixels):
        targets = (target for claim in self.of_pixels(pixels) for target in claim.targets)
        return max((self.reinstated.get(target, 0) for target in targets), default=0)

    def deciding(self, pixels):
        """Return the oldest registration, where disputed ones come last, or None."""
        return min(self.of_pixels(pixels), key=self.is_disputed, default=None)

    def result(self, pixels):
        """Return the result of an audit."""
        if (deciding := self.deciding(pixels)) is None:
            return "not-found"
        if self.is_withdrawn(deciding):
            return "withdrawn"
        return "disputed" if self.is_disputed(deciding) else "verified"

    def is_removed(self, file):
        """Return whether a file is erased, or its image is withdrawn."""
        first = self.first(file)
        return first is not None and (file in self.erased or self.result(first.pixels) == "withdrawn")

    def is_withheld(self, file):
        """Return whether a withdrawal or an erasure forbids nodes to hand out a file."""
        if (first := self.first(file)) is None:
            return False
        if self.is_removed(file) or self.is_withdrawn(first):
            return True
        older = [claim for claim in self.of_pixels(first.pixels) if claim.order < first.order]
        if self.is_disputed(first) and any(map(self.is_withdrawn, self._decided_before_disputes(older))):
            return True
        erased = (self.first(claim.file) for claim in older if claim.file in self.erased)
        return any(first.author in self.with_successors(claim.author) for claim in erased)

    def _decided_before_disputes(self, claims):
        """Return the disputed registrations that may once have decided: the oldest of each key."""
        oldest = {}
        for claim in takewhile(self.is_disputed, claims):
            oldest.setdefault(claim.author, claim)
        return oldest.values()

    def with_successors(self, key):
        yield key
        while key not in self.suspect_since and (key := self.successor.get(key)):
            yield key
